"""Collect the findings of a check, and decide whether it is OK, FAIL or UNKNOWN."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from enum import StrEnum
from typing import Any, NamedTuple, Protocol

from attrs import evolve, field, frozen

from memqos.base.arguments import require_type
from memqos.base.wording import did_you_mean, nearest
from memqos.errors import InputError
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding, Note, expand_findings, merge_findings
from memqos.reporting.missing_inputs import SkippedCheck
from memqos.reporting.rules import LEVELS, Severity
from memqos.reporting.rules.catalog import RULES
from memqos.reporting.serialize import pick


class Status(StrEnum):
    """The overall result of a report.

    Attributes:
        OK: The checks ran, and no finding reached the threshold.
        FAIL: A finding reached the threshold.
        UNKNOWN: No finding reached the threshold, but something could not be checked.
    """

    OK = "OK"
    FAIL = "FAIL"
    UNKNOWN = "UNKNOWN"


def _distinct_skipped(skipped: Iterable[SkippedCheck]) -> tuple[SkippedCheck, ...]:
    return tuple(dict.fromkeys(skipped))


def _distinct_notes(notes: Iterable[Note]) -> tuple[Note, ...]:
    return tuple(dict.fromkeys(notes))


@frozen(kw_only=True)
class Report:
    """What a check found, and what it did not check.

    Add two reports to combine them. A problem that both contain is counted once.

    Attributes:
        findings: One finding per problem. Findings that have the same cause are merged.
        skipped: The checks whose optional input was not supplied.
        notes: Assumptions, and input that was ignored.
        unchecked: What memqos was asked to check, but could not read, render or evaluate. A
            report with such an entry is never OK.
        suppressed: The findings that an ignore rule or a baseline accepted.
        fail_on: What `failures` and `status` select if they get no argument.
    """

    findings: tuple[Finding, ...] = field(default=(), converter=merge_findings)
    skipped: tuple[SkippedCheck, ...] = field(default=(), converter=_distinct_skipped)
    notes: tuple[Note, ...] = field(default=(), converter=_distinct_notes)
    unchecked: tuple[Note, ...] = field(default=(), converter=_distinct_notes)
    suppressed: tuple[Finding, ...] = ()
    fail_on: tuple[str, ...] = field(default=(), repr=False)

    def __attrs_post_init__(self) -> None:
        # What is only a note for one check can leave another without a result. Say it once.
        unchecked = set(self.unchecked)
        notes = tuple(note for note in self.notes if note not in unchecked)
        object.__setattr__(self, "notes", notes)

    @property
    def open_findings(self) -> tuple[Finding, ...]:
        """The findings that leave the result open until the user accepts them."""
        return tuple(finding for finding in self.findings if finding.is_open)

    @property
    def is_conclusive(self) -> bool:
        """Whether memqos checked everything that it was asked to check."""
        return not (self.unchecked or self.open_findings)

    def failures(self, fail_on: Collection[str] | None = None) -> tuple[Finding, ...]:
        """Return all errors, and any other findings that `fail_on` selects.

        Args:
            fail_on: Finding codes and minimum severities, such as ``["warning"]``. The report of
                `plan_repository` defaults to those of its options and settings. Others have none.

        Raises:
            InputError: A code or a severity is misspelled, as in ``warnings``.
            TypeError: `fail_on` is not a collection of strings.
        """
        if fail_on is None:
            fail_on = self.fail_on
        if isinstance(fail_on, str):
            raise TypeError(f"fail_on is of type str; expected a list such as ['{fail_on}']")
        for name in fail_on:
            _require_selector(name)
        selectors = {Severity.ERROR, *fail_on}
        return tuple(finding for finding in self.findings if finding.matches(selectors))

    def status(self, fail_on: Collection[str] | None = None) -> Status:
        """Return the overall result. See `failures` for `fail_on`."""
        if self.failures(fail_on):
            return Status.FAIL
        return Status.OK if self.is_conclusive else Status.UNKNOWN

    def select(self, keep: Callable[[Finding], bool]) -> Report:
        """Return the report with only the findings and symptoms that `keep` accepts."""
        return evolve(self, findings=filter(keep, expand_findings(self.findings)))

    def with_advice(self, advise: Callable[[Finding], Advice]) -> Report:
        """Return the report with new advice for each finding, including the suppressed ones."""

        def replace(finding: Finding) -> Finding:
            advice = advise(finding)
            return finding if advice is finding.advice else evolve(finding, advice=advice)

        return evolve(
            self,
            findings=map(replace, expand_findings(self.findings)),
            suppressed=tuple(map(replace, self.suppressed)),
        )

    def to_dict(self, fail_on: Collection[str] | None = None) -> dict[str, Any]:
        """Convert the report to the JSON keys that all checking commands share.

        Each symptom gets its own entry in ``findings``, so that scripts can look it up by code.
        Its ``duplicateOf`` is the code of the main finding. See `failures` for `fail_on`.
        """
        return {
            "status": self.status(fail_on).value,
            "findings": [
                {
                    **finding.to_dict(),
                    "duplicateOf": None if finding is main else main.code,
                }
                for main in self.findings
                for finding in (main, *main.symptoms)
            ],
            "skippedChecks": [pick(item, "check needs") for item in self.skipped],
            "notes": _note_fields(self),
            "suppressed": len(self.suppressed),
        }

    def __add__(self, other: Report) -> Report:
        return Report(
            findings=_union(self.findings, other.findings),
            skipped=(*self.skipped, *other.skipped),
            notes=(*self.notes, *other.notes),
            unchecked=(*self.unchecked, *other.unchecked),
            suppressed=_union(self.suppressed, other.suppressed),
            fail_on=(*self.fail_on, *other.fail_on),
        )


class Result(Protocol):
    """What a check in the library returns."""

    @property
    def report(self) -> Report:
        """The findings, and what was not checked."""

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the document that ``-o json`` prints."""


class AmendedResult(NamedTuple):
    """A result, with the notes and the unchecked input that only its caller knows."""

    result: Result
    added: Report

    @property
    def report(self) -> Report:
        """The combined report."""
        return self.result.report + self.added

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the result's document, with the combined status and notes."""
        report = self.report
        return {
            **self.result.to_dict(fail_on),
            "status": report.status(fail_on).value,
            "notes": _note_fields(report),
        }


def _require_selector(name: str) -> None:
    """Raise InputError unless `name` is a severity or the code of a rule."""
    require_type(name, str, "an item of fail_on")
    if name in LEVELS or name in RULES:
        return
    if level := nearest(name.lower(), Severity, 0.7):
        raise InputError(f"fail_on: {name!r} is not a severity; did you mean {level}?")
    hint = did_you_mean(name, sorted(RULES)) or "'memqos explain' lists the codes"
    raise InputError(f"fail_on: {name!r} is not a finding code; {hint}")


def _note_fields(report: Report) -> list[dict[str, Any]]:
    return [
        {**pick(note, "message needs"), "unchecked": is_unchecked}
        for notes, is_unchecked in ((report.unchecked, True), (report.notes, False))
        for note in notes
    ]


def _union(first: tuple[Finding, ...], second: tuple[Finding, ...]) -> tuple[Finding, ...]:
    """Concatenate findings. Of a problem that both lists report, keep the more severe report."""
    if not (first and second):
        return first or second
    first_levels, second_levels = _levels(first), _levels(second)
    return (
        *(item for item in first if LEVELS[item.severity] >= second_levels[_problem_key(item)]),
        *(item for item in second if LEVELS[item.severity] > first_levels[_problem_key(item)]),
    )


def _levels(findings: Iterable[Finding]) -> Mapping[object, int]:
    """Return the highest severity level of each problem, or -1 for any other problem."""
    levels: dict[object, int] = defaultdict(lambda: -1)
    for finding in findings:
        key = _problem_key(finding)
        levels[key] = max(levels[key], LEVELS[finding.severity])
    return levels


def _problem_key(finding: Finding) -> object:
    # Two checks can report the same setting that stops kubelet in different words, and it must
    # count once. For other rules, another message or location means another problem.
    details = None if finding.rule.stops_kubelet else (finding.message, finding.location)
    return finding.code, finding.subject, finding.path, finding.setting, details
