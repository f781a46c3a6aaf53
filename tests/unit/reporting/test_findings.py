"""Tests for the verdict rule, and for combining reports."""

from typing import Any

import pytest
from attrs import evolve

from memqos import Finding, Report, Severity, Status
from memqos.errors import InputError
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.rules.catalog import RULES
from memqos.reporting.rules.kubelet import FACTOR_RANGE
from memqos.reporting.rules.memory_qos import MIN_EQUALS_MAX
from memqos.reporting.suppressions import IgnoreRule, Suppressions, suppress


ERROR = Finding(rule=FACTOR_RANGE, message="Too large.", setting="memoryThrottlingFactor")
WARNING = Finding(rule=MIN_EQUALS_MAX, message="Equal.", pod="Pod/default/web")
UNREADABLE = Note("cannot read pods.yaml")


def test_severities_are_ordered_by_level_and_not_by_name() -> None:
    assert Severity.ERROR >= Severity.WARNING > Severity.INFO
    assert Severity.WARNING < Severity.ERROR <= Severity.ERROR
    assert sorted(Severity, reverse=True) == ["error", "warning", "info"]


@pytest.mark.parametrize(
    ("report", "fail_on", "status"),
    [
        (Report(), [], Status.OK),
        (Report(skipped=[SkippedCheck("pod-values", MissingInput.PODS)]), [], Status.OK),
        (Report(findings=[WARNING]), [], Status.OK),
        (Report(findings=[WARNING]), ["info"], Status.FAIL),
        (Report(findings=[WARNING]), ["min-equals-max"], Status.FAIL),
        (Report(findings=[ERROR]), ["min-equals-max"], Status.FAIL),
        (Report(findings=[WARNING], unchecked=[UNREADABLE]), [], Status.UNKNOWN),
        (Report(findings=[ERROR], unchecked=[UNREADABLE]), [], Status.FAIL),
    ],
)
def test_status_follows_the_verdict_rule(
    report: Report, fail_on: list[str], status: Status
) -> None:
    assert report.status(fail_on) is status
    assert report.to_dict(fail_on)["status"] == status


@pytest.mark.parametrize("name", ["warnings", "Warning", "warn", "INFO"])
def test_misspelled_severity_is_rejected_instead_of_being_ignored(name: str) -> None:
    with pytest.raises(InputError, match="did you mean"):
        Report(findings=[WARNING]).status([name])


@pytest.mark.parametrize(
    ("name", "hint"), [("min-equal-max", "did you mean min-equals-max"), ("xyz", "memqos explain")]
)
def test_misspelled_code_is_rejected_instead_of_being_ignored(name: str, hint: str) -> None:
    with pytest.raises(InputError, match=hint):
        Report(findings=[WARNING]).status([name])


def test_constructing_a_rule_does_not_make_its_code_a_selector() -> None:
    rule = evolve(MIN_EQUALS_MAX, code="my-own-rule")

    with pytest.raises(InputError):
        Report().status([rule.code])


@pytest.mark.parametrize(
    ("subject", "text"),
    [
        ({"pod": "Pod/default/web", "container": "app"}, "Pod/default/web/app"),
        ({"path": "kubepods"}, "kubepods"),
        ({"setting": "featureGates"}, "featureGates"),
        ({}, "node"),
        ({"pod": "a\nerror\x1b[2J\u2028b"}, "a error [2J b"),
    ],
)
def test_finding_prints_as_one_line(subject: dict[str, Any], text: str) -> None:
    finding = Finding(rule=MIN_EQUALS_MAX, message="One.\nTwo.", **subject)

    assert str(finding) == f"warning[min-equals-max] {text}: One. Two."


def test_no_code_is_taken_for_a_misspelled_severity() -> None:
    assert Report().status(RULES) is Status.OK


def test_rule_in_place_of_its_code_is_a_type_error() -> None:
    fail_on: list[Any] = [WARNING.rule]
    with pytest.raises(TypeError, match="fail_on"):
        Report(findings=[WARNING]).status(fail_on)


def test_one_string_for_fail_on_is_rejected_instead_of_being_split() -> None:
    with pytest.raises(TypeError, match="fail_on"):
        Report(findings=[WARNING]).status("warning")


def test_combined_reports_count_a_problem_once_at_its_highest_severity() -> None:
    milder = Finding(
        rule=FACTOR_RANGE, severity=Severity.WARNING, message="Other.", setting=ERROR.setting
    )
    first = Report(findings=[milder, WARNING])
    second = Report(findings=[ERROR, WARNING], unchecked=[UNREADABLE])

    assert (first + second).findings == (WARNING, ERROR)
    assert (second + first).findings == (ERROR, WARNING)
    assert not (first + second).is_conclusive


def test_finding_that_stops_kubelet_is_never_suppressed() -> None:
    rules = [
        IgnoreRule(code=item.code, reason="accepted", source="test") for item in (ERROR, WARNING)
    ]

    report = suppress(Report(findings=[ERROR, WARNING]), Suppressions(rules=tuple(rules)))

    assert (report.findings, report.suppressed) == ((ERROR,), (WARNING,))


OPEN = evolve(WARNING, leaves_open=True)


@pytest.mark.parametrize(
    ("findings", "fail_on", "status"),
    [
        ([OPEN], [], Status.UNKNOWN),
        ([OPEN], ["warning"], Status.FAIL),
        ([OPEN, ERROR], [], Status.FAIL),
        ([evolve(OPEN, severity=Severity.INFO)], [], Status.OK),
        ([evolve(WARNING, symptoms=(OPEN,), cause=("web", "memory.min"))], [], Status.UNKNOWN),
    ],
)
def test_open_warning_makes_the_result_unknown_unless_something_fails(findings, fail_on, status):
    assert Report(findings=findings).status(fail_on) is status
