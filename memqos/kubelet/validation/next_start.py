"""Report mistakes in the files that start kubelet, and how they differ from its process."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from attrs import evolve

from memqos.base.wording import join_words
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.faults import EditedFlag, NextStart
from memqos.kubelet.sources.command_line import READ_FLAGS, flag_setting
from memqos.kubelet.sources.flags import FLAGS, flag_form, how_to_set, mistaken_field, parse_flag
from memqos.kubelet.sources.kubeadm import KUBEADM_CONFIG, NO_CONFIG_FLAG
from memqos.kubelet.validation.decoding import RELOAD_CAUTION
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT
from memqos.kubelet.validation.unit_mistakes import after_unit_fix, mistakes_in, unit_mistakes
from memqos.reporting.advice import MissingInput, SkippedCheck, fix
from memqos.reporting.findings import Finding, Location, Note, Report
from memqos.reporting.rules.memory_manager import FLAG_EDITED


_RELOAD = "if you edited the unit or a drop-in, run 'systemctl daemon-reload' before the restart"
#: The CPU Manager's checkpoint depends on these flags, but does not record them.
_CPU_FLAGS = ("reserved-cpus", "cpu-manager-policy-options")
_LOST_CONFIG = Finding(
    rule=FLAG_EDITED,
    message="This drop-in replaces the settings that pass --config, so kubelet will not read its "
    "configuration file.",
    summary="kubelet's unit has lost its --config flag",
    advice=fix(
        "Restore --config, and run 'systemctl daemon-reload' before you start kubelet.",
        side_effects=[RELOAD_CAUTION],
    ),
)
_LOST_DROP_IN = evolve(
    _LOST_CONFIG,
    message="This unit starts kubelet without flags, so kubelet will not read its configuration "
    "file.",
    advice=fix(
        "Restore kubeadm's drop-in, 10-kubeadm.conf, and run 'systemctl daemon-reload' before "
        "you start kubelet.",
        side_effects=[RELOAD_CAUTION],
    ),
)


def new_value(edit: EditedFlag) -> object:
    """Return the value that an edit gives its KubeletConfiguration field, or None."""
    return parse_flag(edit.flag, edit.values)[flag_setting(edit.flag)] if edit.values else None


def without_checked(start: NextStart, fields: Mapping[str, Any]) -> NextStart:
    """Drop the edits whose new values the user has passed as `fields`."""
    edits = (
        edit
        for edit in start.edits
        if not edit.values or new_value(edit) != fields.get(flag_setting(edit.flag))
    )
    return evolve(start, edits=tuple(edits))


def report_next_start(start: NextStart, checks: Report) -> Report:
    """Say what stands between the result of the startup `checks` and the next start."""
    has_undo = any(finding.advice.undo for finding in checks.findings)
    findings = mistakes_in(start)
    if start.replacing_file and not has_undo:  # An undo names the `lost_flags`.
        lost = _LOST_CONFIG if start.replacing_file.endswith(".conf") else _LOST_DROP_IN
        findings.append(evolve(lost, location=Location(start.replacing_file)))
    if start.has_full_command and findings:
        return Report(findings=findings)
    if start.has_full_command:
        is_advised = any(RELOAD_CAUTION in item.advice.side_effects for item in checks.findings)
        return Report(notes=[Note(_RELOAD)] if start.may_need_reload and not is_advised else [])
    problem = "memqos could not read this file, which can set kubelet's flags"
    return Report(
        findings=[*map(_edit_warning, start.edits), *findings],
        skipped=[SkippedCheck("next-start-flags", MissingInput.KUBELET_COMMAND)],
        notes=[Note.for_file(start.unread_file, problem)] if start.unread_file else [],
    )


def _edit_warning(edit: EditedFlag) -> Finding:
    flag, setting = f"--{edit.flag}", flag_setting(edit.flag)
    advice = fix(FLAG_EDITED.fix.replace("`", ""))
    if edit.values == ():
        problem = f"kubelet runs with {flag}, which its unit no longer passes"
    elif path := mistaken_field(edit.flag):
        problem = f"This file adds {flag}, but kubelet has no such flag"
        advice = fix(f"{how_to_set(path)}.")
    elif edit.values is None and edit.flag in FLAGS:
        problem = f"{flag} in this file is not in the form {flag_form(edit.flag)}"
    else:
        problem = f"{flag} in this file has a value that kubelet does not use yet"
    return Finding(
        rule=FLAG_EDITED,
        message=f"{problem}. memqos checked the running flags, so a restart can fail.",
        advice=advice,
        setting=setting or None,
        location=Location(edit.file, edit.line),
    )


def explain_failures(report: Report, config: KubeletConfig | None) -> Report:
    """Name the flags that differ in the first startup failure, and put the unit's fix first."""
    flags = [f"--{edit.flag}" for edit in _checked_edits(config)]
    findings = []
    for finding in report.findings:
        message, advice = finding.message, finding.advice
        if finding.prevents_startup:
            if unit_mistakes(config) and not advice.condition:
                advice = after_unit_fix(None if advice.steps else advice, config)
            if flags:
                difference = (
                    f"The next start differs from the running kubelet in {join_words(flags)}"
                )
                message, flags = f"{message.removesuffix('.')}. {difference}.", []
        findings.append(evolve(finding, message=message, advice=advice))
    return evolve(report, findings=findings)


def lost_flags(config: KubeletConfig | None, state_files: Collection[str]) -> dict[str, str]:
    """Return each flag that kubelet's next start has lost, and a sentence on restoring it.

    Some differences count only if the fix would replace these `state_files`.
    """
    if config is None:
        return {}
    unrecorded = _CPU_FLAGS if CPU_CHECKPOINT in state_files else ()
    flags = {
        f"--{edit.flag}": _restore_running_flag(edit, config)
        for edit in _checked_edits(config)
        if edit.flag in (READ_FLAGS if edit.is_deleted else unrecorded)
    }
    start = config.source.next_start
    replacing_file = start.replacing_file if start else None
    if replacing_file and replacing_file.endswith(".conf"):
        flags["--config"] = f"Restore --config as kubelet's unit has it without {replacing_file}."
    elif replacing_file:
        flags["--config"] = "Restore --config with the rest of kubeadm's drop-in, 10-kubeadm.conf."
    elif state_files and NO_CONFIG_FLAG in config.notes:
        flags["--config"] = f"Add --config={KUBEADM_CONFIG} to the command in kubelet's unit."
    return flags


def _restore_running_flag(edit: EditedFlag, config: KubeletConfig) -> str:
    if config.source.distribution.flags_file:
        flag, place = edit.flag, "kubelet-arg"
    elif edit.is_deleted:  # No file shows where it was.
        flag, place = f"--{edit.flag}", "kubelet's unit or its environment file"
    else:
        flag, place = f"--{edit.flag}", edit.file
    return f"Restore {flag} in {place}, as the running kubelet has it."


def _checked_edits(config: KubeletConfig | None) -> tuple[EditedFlag, ...]:
    start = config.source.next_start if config else None
    return start.edits if start and start.has_full_command else ()
