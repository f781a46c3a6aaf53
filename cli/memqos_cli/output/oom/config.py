"""Render the result of check-oom-config."""

from __future__ import annotations

from collections.abc import Collection

from memqos.base.wording import sentence
from memqos.oom.config import single_expression_note
from memqos.oom.config_check import OOMConfigCheck
from memqos.reporting.findings import Finding
from memqos.reporting.rules.oom import KILLS_LIMITED, TRIGGER_CONSTANT
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import assumed_talos


_ABSENT = "There is no OOMConfig, so Talos' defaults apply."


def config_screen(check: OOMConfigCheck, fail_on: Collection[str], *, talos: str) -> Screen:
    """Describe whether Talos accepts the configuration."""
    assumed = assumed_talos(check.talos) if check.depends_on_version else ""
    ignored = check.config.ignored_field if check.config else None
    return Screen(
        headline=_headlines(check, fail_on),
        caveat=_ABSENT if _is_absent(check) and check.report.failures(fail_on) else "",
        assumed=assumed,
        always_shown=[KILLS_LIMITED.code, TRIGGER_CONSTANT.code],
        describe=_describe,
        scope="" if assumed else f"the OOM configuration for {talos}",
        shown_notes=[single_expression_note(ignored)] if ignored else [],  # It is a finding.
    )


def _headlines(check: OOMConfigCheck, fail_on: Collection[str]) -> list[str]:
    failures = check.report.failures(fail_on)
    if check.is_valid is None:
        if all("undeclared" in finding.evidence for finding in check.report.findings):
            return ["The OOMConfig uses a name that memqos does not know."]
        return ["The OOMConfig uses a CEL feature that memqos does not support."]
    if not check.is_valid:
        return [
            f"Talos will reject the OOMConfig because {subject} is invalid."
            for subject in (failures[0].setting, "it")
            if subject
        ]
    if failures:
        problem = failures[0].summary
        accepted = [] if _is_absent(check) else [f"Talos accepts the OOMConfig, but {problem}."]
        return [*accepted, sentence(problem)]
    return [_ABSENT if _is_absent(check) else "The OOMConfig is valid."]


def _is_absent(check: OOMConfigCheck) -> bool:
    return check.config is not None and not check.config.has_document


def _describe(finding: Finding) -> tuple[str, str]:
    subject, evidence = finding.setting or "", finding.evidence
    if "line" in evidence:
        subject += f" (line {evidence['line']}, column {evidence['column']})"
    return subject, finding.message
