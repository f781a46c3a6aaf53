"""Render the result of check-oom-config."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from attrs import asdict

from memqos.oom import ConfigError, LintWarning, OOMConfig, ProblemCode, UnsupportedExpressionError
from memqos.serialize import pick
from memqos_cli.output.oom.labels import fix_text, notes_text, with_hint
from memqos_cli.output.screen import finding_block, sections, sentence, summary_line, verdict_line
from memqos_cli.output.terminal import printable


def config_fields(
    result: OOMConfig | ConfigError | UnsupportedExpressionError,
    warnings: Sequence[LintWarning] = (),
) -> dict[str, Any]:
    """Return the fields of an OOMConfigCheck document."""
    fields: dict[str, Any] = {
        "valid": None,
        "errors": [],
        "unsupported": [],
        "effective": None,
        "warnings": [asdict(warning) for warning in warnings],
        "notes": [],
    }
    if isinstance(result, OOMConfig):
        effective = {
            "triggerExpression": result.trigger.text,
            "cgroupRankingExpression": result.ranking.text,
            "strictCgroupClassOrdering": result.strict,
            "sampleIntervalNanoseconds": result.interval_ns,
        }
        return {**fields, "valid": True, "effective": effective, "notes": result.notes}
    problems = [pick(problem, "field message line column") for problem in result.problems]
    if isinstance(result, ConfigError):
        return {**fields, "valid": False, "errors": problems}
    return {**fields, "unsupported": problems}


def valid_config_text(
    config: OOMConfig,
    warnings: Sequence[LintWarning],
    locations: Mapping[str, str],
    *,
    talos: str,
    passed: bool,
) -> str:
    """Format the warnings about a valid OOMConfig.

    `locations` maps each configuration field to its ``file:line``.
    """
    qualifier = "" if passed else ", but a warning matches --fail-on"
    findings = [
        finding_block(
            "warning",
            warning.code,
            warning.field,
            sentence(warning.message),
            location=locations.get(warning.field),
        )
        + fix_text(warning.fix)
        for warning in warnings
    ]
    return sections(
        verdict_line(passed, f"the OOMConfig is valid{qualifier}."),
        *findings,
        notes_text(config.notes) + summary_line(talos, ["warning"] * len(warnings)),
    )


def problems_text(
    error: ConfigError | UnsupportedExpressionError, locations: Mapping[str, str], *, talos: str
) -> str:
    """Format the problems of an invalid or unsupported configuration."""
    if isinstance(error, ConfigError):
        verdict = verdict_line(False, "the OOMConfig is invalid. Talos will reject it.")
        code = ProblemCode.INVALID
    else:
        verdict = verdict_line(None, "an expression uses CEL that memqos does not support.")
        code = ProblemCode.UNSUPPORTED
    findings = []
    for problem in error.problems:
        message = with_hint(problem.message)
        location = locations.get(problem.field)
        block = finding_block("error", code, problem.position, message, location=location)
        findings.append(
            block + "".join(f" {printable(line)}\n" for line in problem.excerpt.splitlines())
        )
    return sections(verdict, *findings, summary_line(talos, ["error"] * len(findings)))
