"""Report how kubelet's next start differs from the running kubelet.

An *edit* is a flag whose value in the files of kubelet's unit differs from that in its process.
If those files show the *full command*, the startup checks have used the new values, and the edits
help to explain a failure. Otherwise, they have used the running flags, and each edit leaves the
result open.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from attrs import evolve

from memqos.base.wording import join_words
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.faults import EditedFlag, NextStart
from memqos.kubelet.sources.flags.conversion import (
    FLAGS,
    flag_form,
    how_to_set,
    mistaken_field,
    parse_flag,
)
from memqos.kubelet.sources.node.command_line import READ_FLAGS, flag_setting
from memqos.kubelet.sources.node.kubeadm import KUBEADM_CONFIG, NO_CONFIG_FLAG
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT
from memqos.kubelet.validation.reload import RELOAD, RELOAD_CAUTION
from memqos.kubelet.validation.unit_mistakes import after_unit_fix, mistakes_in, unit_mistakes
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules.memory_manager import FLAG_EDITED


RELOAD_REMINDER = Note(
    "if you edited the unit or a drop-in, run 'systemctl daemon-reload' before the restart"
)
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


def report_next_start(start: NextStart, checks: Report) -> Report:
    """Report what the startup `checks` do not already say about the next start."""
    findings = mistakes_in(start)
    # Advice that offers to restore earlier settings already names --config; see `lost_flags`.
    offers_undo = any(finding.advice.undo for finding in checks.findings)
    if start.replacing_file and not offers_undo:
        lost_config = _LOST_CONFIG if _is_drop_in(start.replacing_file) else _LOST_DROP_IN
        findings.append(evolve(lost_config, location=Location(start.replacing_file)))

    if not start.checks_file_flags or start.unread_file:
        # The files may not show the full command, so the checks did not use all of their flags.
        # kubelet may reject any of the edits, so warn about each one.
        problem = "memqos could not read this file, which can set kubelet's flags"
        return Report(
            findings=[*map(_edit_warning, start.edits), *findings],
            skipped=[SkippedCheck("next-start-flags", MissingInput.KUBELET_COMMAND)],
            notes=[Note.for_file(start.unread_file, problem)] if start.unread_file else [],
        )
    if findings:
        return Report(findings=findings)
    # The checks used the files, but systemd keeps the old command until it reloads the unit.
    # Remind the user of that, unless the advice for a failure already does.
    advises_reload = any(RELOAD_CAUTION in item.advice.side_effects for item in checks.findings)
    if start.may_need_reload and not advises_reload:
        return Report(notes=[RELOAD_REMINDER])
    return Report()


def _is_drop_in(replacing_file: str) -> bool:
    """Tell a drop-in that removes ``--config`` from a unit that has lost kubeadm's drop-in."""
    return replacing_file.endswith(".conf")


def _edit_warning(edit: EditedFlag) -> Finding:
    flag, setting = f"--{edit.flag}", flag_setting(edit.flag)
    # The rule's text has Markdown for the documentation, but advice is plain text.
    advice = FLAG_EDITED.advice
    is_no_longer_passed = edit.values == ()
    # An edit keeps its values only if they are valid for one of `FLAGS`, which memqos can parse.
    has_invalid_value = edit.values is None and edit.flag in FLAGS
    if is_no_longer_passed:
        problem = f"kubelet runs with {flag}, which its unit no longer passes"
    elif path := mistaken_field(edit.flag):
        problem = f"This file adds {flag}, but kubelet has no such flag"
        advice = fix(f"{how_to_set(path)}.")
    elif has_invalid_value:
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
    """Put any fix of the unit first in each startup failure, and name the edits in the first."""
    findings = [_with_unit_fix_first(finding, config) for finding in report.findings]
    edits = _checked_edits(config)
    for index, finding in enumerate(findings):
        if edits and finding.prevents_startup:
            flags = join_words([f"--{edit.flag}" for edit in edits])
            difference = f"The configuration on disk differs from the running kubelet in {flags}."
            message = f"{finding.message.removesuffix('.')}. {difference}"
            findings[index] = evolve(finding, message=message)
            break
    return evolve(report, findings=findings)


def _with_unit_fix_first(finding: Finding, config: KubeletConfig | None) -> Finding:
    if not finding.prevents_startup or not unit_mistakes(config):
        return finding
    if finding.advice.condition:  # The advice already tells the user what to confirm first.
        return finding
    # Correcting the unit may cure the failure, so withhold a procedure, such as a drain.
    remaining_advice = None if finding.advice.steps else finding.advice
    return evolve(finding, advice=after_unit_fix(remaining_advice, config))


def lost_flags(config: KubeletConfig | None, state_files: Collection[str]) -> dict[str, str]:
    """Return each flag that kubelet's next start has lost, and a sentence on restoring it.

    The loss may be an accident. The user should consider that before applying a fix that replaces
    `state_files`, which are the names of kubelet's checkpoints.
    """
    if config is None:
        return {}
    instructions = {}
    for edit in _checked_edits(config):
        if edit.is_deleted:
            is_lost = edit.flag in READ_FLAGS  # the flags that memqos' checks depend on
        else:
            # A changed --reserved-cpus can invalidate the CPU checkpoint, which does not record
            # the flag. Only the running process still has the value that would avoid a reset.
            is_lost = edit.flag in _CPU_FLAGS and CPU_CHECKPOINT in state_files
        if is_lost:
            instructions[f"--{edit.flag}"] = _restore_running_flag(edit, config)
    if instruction := _restore_config_flag(config, replaces_checkpoint=bool(state_files)):
        instructions["--config"] = f"{instruction} {RELOAD}"
    return instructions


def _restore_config_flag(config: KubeletConfig, *, replaces_checkpoint: bool) -> str | None:
    """Say how to restore ``--config``, if the files of a stopped kubelet suggest its loss."""
    start = config.source.next_start
    if start and start.replacing_file:
        if _is_drop_in(start.replacing_file):
            return f"Restore --config as kubelet's unit has it without {start.replacing_file}."
        return "Restore --config with the rest of kubeadm's drop-in, 10-kubeadm.conf."
    ignores_kubeadm_file = NO_CONFIG_FLAG in config.notes
    if ignores_kubeadm_file and replaces_checkpoint:
        return f"Add --config={KUBEADM_CONFIG} to the command in kubelet's unit."
    return None


def _restore_running_flag(edit: EditedFlag, config: KubeletConfig) -> str:
    if config.source.distribution.flags_file:  # k3s and RKE2 list the flags without dashes.
        flag, place = edit.flag, "kubelet-arg"
    elif edit.is_deleted:  # No file shows where it was.
        flag, place = f"--{edit.flag}", "kubelet's unit or its environment file"
    else:
        flag, place = f"--{edit.flag}", edit.file
    return f"Restore {flag} in {place}, as the running kubelet has it."


def _checked_edits(config: KubeletConfig | None) -> tuple[EditedFlag, ...]:
    """Return the edits whose new values the startup checks have used."""
    start = config.source.next_start if config else None
    return start.edits if start and start.checks_file_flags else ()


def without_checked(start: NextStart, fields: Mapping[str, Any]) -> NextStart:
    """Drop the edits whose new values the user has passed to memqos, which are in `fields`.

    If the unit now has ``--kube-reserved=memory=2Gi`` and the user passes the same value, the
    checks cover it. A warning that only the running flags were checked would then be wrong.
    """
    edits = (
        edit
        for edit in start.edits
        if not edit.values or new_value(edit) != fields.get(flag_setting(edit.flag))
    )
    return evolve(start, edits=tuple(edits))


def new_value(edit: EditedFlag) -> object:
    """Return the value that an edit gives its KubeletConfiguration field, or None."""
    return parse_flag(edit.flag, edit.values)[flag_setting(edit.flag)] if edit.values else None
