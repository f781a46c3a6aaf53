"""Decide how much of each finding's advice a screen shows.

A screen with every fix would bury the one that matters. Without -v, only the findings that
*decide the result* get their fix: those that fail the command, or else those that leave the result
open, or else those with the code in the headline.
See "The layout of a screen" in CONTRIBUTING.md.
"""

from __future__ import annotations

from collections.abc import Collection

from attrs import evolve

from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules.manifests import NOT_CHECKED, NOT_RENDERED
from memqos_cli.output.advice import without_repeats
from memqos_cli.output.model import Output, Screen


def main_problem(report: Report, fail_on: Collection[str]) -> Finding | None:
    """Return the finding for the headline: the most urgent failure, or else warning."""
    problems = report.failures(fail_on) or report.failures([Severity.WARNING])
    return max(problems, key=lambda item: (item.prevents_startup, urgency(item)), default=None)


def urgency(finding: Finding) -> tuple[Severity, bool, bool]:
    """Rank a finding by its severity, and then by whether it leaves the result open.

    A doubt about a size is probably a mistake, so it precedes what memqos could not check at all,
    which a correct repository can have too.
    """
    return finding.severity, finding.is_open, finding.rule not in (NOT_RENDERED, NOT_CHECKED)


class AdviceFilter:
    """Selects advice by the importance of its finding, wherever that is on the screen."""

    def __init__(self, report: Report, screen: Screen, output: Output) -> None:
        self._output = output
        self._main_problem = main_problem(report, output.fail_on)
        self._shows_all_fixes = output.verbose or screen.lists_edits or self._main_problem is None

    def decides_result(self, finding: Finding) -> bool:
        """Return whether a finding is a reason for the screen's verdict."""
        if self._main_problem is None:
            return False
        if self._output.fails(self._main_problem):
            return self._output.fails(finding)
        if self._main_problem.is_open:
            return finding.is_open
        return finding.code == self._main_problem.code

    def shows_fix(self, finding: Finding) -> bool:
        """Return whether the screen has a finding's fix, and not only its problem."""
        return self._shows_all_fixes or self.decides_result(finding)

    def advice(self, finding: Finding) -> Advice:
        """Return a finding's advice, without an alternative or ignore annotation that needs -v."""
        if self._output.verbose or self._output.fails(finding):
            return finding.advice
        alternative = finding.advice.alternative if self.decides_result(finding) else None
        return evolve(finding.advice, alternative=alternative, annotation=None)


class AdviceHistory:
    """Remembers the advice on one screen, so that a fix for several codes is printed once."""

    def __init__(self) -> None:
        self._first_finding_by_fix: dict[Advice, Finding] = {}  # in the order of the screen
        self._printed_parts: set[object] = set()  # cautions, alternatives and annotations

    def add(self, finding: Finding, advice: Advice) -> Advice:
        """Record the next advice on the screen, and return what is left of it to print."""
        fix = _comparable_fix(advice)
        first_finding = self._first_finding_by_fix.setdefault(fix, finding)
        was_printed_for_other_code = first_finding.code != finding.code
        if was_printed_for_other_code and (reference := self._reference_to(fix, finding)):
            new_fields = _alternative_fields(finding) - _alternative_fields(first_finding)
            is_new_alternative = new_fields or first_finding.advice.alternative is None
            advice = Advice(
                advice.type,
                reference,
                annotation=advice.annotation,
                alternative=advice.alternative if is_new_alternative else None,
            )
        return without_repeats(advice, self._printed_parts)

    def _reference_to(self, fix: Advice, finding: Finding) -> str | None:
        """Return a sentence that points to a fix above, or None to print the fix again."""
        if finding.prevents_startup and fix.steps:
            return "The steps above also correct this error."
        # A reference is no shorter than a fix of one sentence.
        has_several_sentences = bool(fix.side_effects) or ". " in fix.explanation
        first_fix_on_screen = next(iter(self._first_finding_by_fix))
        if has_several_sentences and fix == first_fix_on_screen:
            return "The advice for the first finding also applies here."
        return None


def _comparable_fix(advice: Advice) -> Advice:
    """Reduce advice to what is equal for all findings that have the same fix."""
    cautions = tuple(sorted(advice.side_effects))  # Each finding lists its own caution first.
    return evolve(advice, side_effects=cautions, alternative=None, annotation=None)


def _alternative_fields(finding: Finding) -> set[str]:
    """Return the fields that the alternative to a finding's fix would edit."""
    step = finding.advice.alternative
    return set(step.edit.fields) if step and step.edit else set()
