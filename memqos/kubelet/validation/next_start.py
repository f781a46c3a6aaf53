"""Report mistakes in the files that start kubelet, and how they differ from its process."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import evolve

from memqos.base.wording import join_words
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.faults import EditedFlag, NextStart
from memqos.kubelet.sources.command_line import READ_FLAGS, flag_setting
from memqos.kubelet.sources.flags import CONFIG_ONLY_FIELDS, FLAGS, flag_form, parse_flag
from memqos.kubelet.validation.decoding import RELOAD_CAUTION, RELOAD_SYSTEMD
from memqos.reporting.advice import Advice, MissingInput, SkippedCheck, fix
from memqos.reporting.findings import Finding, Location, Note, Report
from memqos.reporting.rules.memory_manager import FLAG_EDITED


_RELOAD = "if you edited the unit or a drop-in, run 'systemctl daemon-reload' before the restart"
_SECOND_COMMAND = Finding(
    rule=FLAG_EDITED,
    message="kubelet's unit and its drop-ins have more than one ExecStart command, so systemd "
    "will refuse to restart kubelet once it has loaded them.",
    summary="kubelet's unit has more than one ExecStart command",
    advice=fix(
        "Add an empty 'ExecStart=' line before the last command, and run "
        "'systemctl daemon-reload' before the restart.",
        side_effects=[RELOAD_CAUTION],
    ),
)
_MISSING_FILE = Finding(
    rule=FLAG_EDITED,
    message="kubelet's unit requires this environment file, which does not exist, so a restart "
    "will probably fail.",
    summary="an environment file of kubelet's unit is missing",
    advice=fix("Restore the file before you restart kubelet."),
)
_MALFORMED_FILE = Finding(
    rule=FLAG_EDITED,
    message="This file has a syntax error, so a restart of kubelet will probably fail.",
    summary="a file that kubelet's next start needs has a syntax error",
    advice=fix("Correct its quotation marks, indentation or line ends, and run memqos again."),
)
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
    fails = any(finding.prevents_startup for finding in checks.findings)
    mistakes = (
        (_SECOND_COMMAND, start.rejected_file),
        (_MISSING_FILE, start.missing_file),
        (_MALFORMED_FILE, start.malformed_file),
        (_LOST_CONFIG, "" if fails else start.replacing_file),  # See `question_deletion`.
    )
    findings = [evolve(finding, location=Location(file)) for finding, file in mistakes if file]
    if start.has_full_command and findings:
        return Report(findings=findings)
    if start.has_full_command:
        is_advised = any(RELOAD_SYSTEMD in item.advice.explanation for item in checks.findings)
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
    elif edit.flag in CONFIG_ONLY_FIELDS:
        problem = f"This file adds {flag}, but kubelet has no such flag"
        advice = fix(
            f"Remove the flag, and set {setting} in kubelet's configuration file instead."
        )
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
    """Name the flags that differ in the first startup failure, and guard the fix of each."""
    flags = [f"--{edit.flag}" for edit in _checked_edits(config)]
    findings = []
    for finding in report.findings:
        message, advice = finding.message, finding.advice
        if finding.prevents_startup:
            advice = question_deletion(advice, config)
            if flags:
                difference = (
                    f"The next start differs from the running kubelet in {join_words(flags)}"
                )
                message, flags = f"{message.removesuffix('.')}. {difference}.", []
        findings.append(evolve(finding, message=message, advice=advice))
    return evolve(report, findings=findings)


def question_deletion(advice: Advice, config: KubeletConfig | None) -> Advice:
    """Make advice conditional if a flag seems deleted, as it does if its source is not visible."""
    flags = [f"--{flag}" for flag in deleted_flags(config)]
    if flags:
        condition = (
            f"First restore {join_words(flags)} to match the running kubelet, or check "
            "'systemctl cat' for kubelet's unit and 'systemctl show-environment' for a source "
            "that memqos cannot see. The other steps apply only if the deletion was intended."
        )
    elif config and config.source.next_start and config.source.next_start.replacing_file:
        condition = (
            "First restore --config, which a drop-in removes from kubelet's unit, and run memqos "
            "again. The other steps apply only if this error remains."
        )
    else:
        return advice
    return evolve(advice, explanation=f"{condition} {advice.explanation}", condition=condition)


def deleted_flags(config: KubeletConfig | None) -> list[str]:
    """Return the names of the running kubelet's flags that its next start lacks."""
    edits = _checked_edits(config)
    return [edit.flag for edit in edits if edit.is_deleted and edit.flag in READ_FLAGS]


def _checked_edits(config: KubeletConfig | None) -> tuple[EditedFlag, ...]:
    start = config.source.next_start if config else None
    return start.edits if start and start.has_full_command else ()
