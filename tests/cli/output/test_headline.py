"""Tests of the headline that every screen starts with."""

import pytest

from memqos.reporting.findings import Finding, Note
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules.catalog import RULES
from memqos.reporting.rules.memory_qos import MIN_EQUALS_MAX
from memqos_cli.output.headline import headline, qualifications, status_label
from memqos_cli.output.model import Screen


def report(severity: Severity = Severity.WARNING, name: str = "db") -> Report:
    finding = Finding(
        rule=MIN_EQUALS_MAX,
        severity=severity,
        pod=f"Job/shop/{name}",
        message="Problem.",
        summary="a container is slow",
        predicate="is slow",
    )
    return Report(findings=[finding])


@pytest.mark.parametrize(
    ("result", "fail_on", "label"),
    [
        (report(Severity.INFO), (), "OK"),
        (report(), (), "WARNING"),
        (report(), ("warning",), "FAIL"),
        (report(Severity.ERROR), (), "FAIL"),
        (report() + Report(unchecked=[Note("cannot read a file")]), (), "UNKNOWN"),
        (Report(suppressed=report().findings), (), "OK"),
    ],
)
def test_label_is_warning_only_if_the_command_passes_with_a_warning(
    result: Report, fail_on: tuple[str, ...], label: str
) -> None:
    assert status_label(result, fail_on) == label


@pytest.mark.parametrize(("length", "is_named"), [(53, True), (54, False)])
def test_headline_names_the_workload_if_it_fits_in_80_columns(length: int, is_named: bool) -> None:
    name = "x" * length

    text = headline(report(name=name), (), Screen())

    assert text == (f"Job shop/{name} is slow." if is_named else "A container is slow.")


def test_warning_moves_the_answer_of_the_command_to_the_next_line() -> None:
    screen = Screen(headline="The answer.", assumed="kubelet 1.37")

    assert headline(report(), (), screen) == "Job shop/db is slow."
    assert qualifications(report(), (), screen) == "The answer. This result assumes kubelet 1.37."


def test_summary_of_every_rule_can_be_a_headline() -> None:
    unfit = [
        code
        for code, rule in RULES.items()
        if len(f"WARNING: {rule.clause}.") > 80 or ". " in rule.clause
    ]

    assert unfit == []
