"""Render the result of check-oom-config."""

from __future__ import annotations

from collections.abc import Collection

from memqos.findings import Finding
from memqos.oom.config import problem_position, single_expression_note
from memqos.oom.config_check import ConfigCheck
from memqos.rules.oom import KILLS_LIMITED, TRIGGER_CONSTANT
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import assumed_talos


def config_screen(check: ConfigCheck, fail_on: Collection[str], *, talos: str) -> Screen:
    """Describe whether Talos accepts the configuration."""
    failures = check.report.failures(fail_on)
    if check.is_valid is None:
        headline = "an expression uses CEL that memqos does not support."
    elif not check.is_valid:
        headline = f"the OOMConfig is invalid. Talos will reject {failures[0].setting or 'it'}."
    elif check.config and not check.config.has_document:
        outcome = f"and {failures[0].summary}" if failures else "so Talos' defaults apply"
        headline = f"there is no OOMConfig, {outcome}."
    elif failures:
        headline = f"Talos accepts the OOMConfig, but {failures[0].summary}."
    else:
        headline = "the OOMConfig is valid."
    assumed = assumed_talos(check.talos) if check.depends_on_version else ""
    ignored = check.config.ignored_field if check.config else None
    return Screen(
        headline=headline,
        assumed=assumed,
        always_shown=[KILLS_LIMITED.code, TRIGGER_CONSTANT.code],
        describe=_describe,
        scope="" if assumed else talos,
        shown_notes=[single_expression_note(ignored)] if ignored else [],  # It is a finding.
    )


def _describe(finding: Finding) -> tuple[str, str]:
    return problem_position(finding), finding.message
