"""Findings that describe the same problem."""

import pytest

from memqos.memory_qos import (
    Finding,
    FindingCode,
    IgnoreRule,
    Severity,
    Suppressions,
    apply_suppressions,
)
from memqos.memory_qos.advice import fix
from memqos.memory_qos.duplicates import mark_duplicates


def finding(
    code: str, path: str = "/a", ancestor: str | None = None, severity: str = "warning"
) -> Finding:
    return Finding(
        code=FindingCode(code),
        severity=Severity(severity),
        message="",
        advice=fix(""),
        path=path,
        ancestor=ancestor,
    )


@pytest.mark.parametrize(
    ("findings", "expected"),
    [
        ([finding("pressure"), finding("throttled")], ["throttled", None]),
        ([finding("pressure"), finding("throttled", severity="info")], [None, "pressure"]),
        ([finding("pressure"), finding("throttled", "/b")], [None, None]),
        (
            [finding("max-hit"), finding("oom-kill"), finding("throttled")],
            ["oom-kill", None, None],
        ),
        (
            [finding("ineffective-ancestor", path, path[:2]) for path in ("/a/1", "/a/2", "/b/1")],
            [None, "ineffective-ancestor", None],
        ),
    ],
)
def test_each_problem_has_one_main_finding(
    findings: list[Finding], expected: list[str | None]
) -> None:
    assert [item.duplicate_of for item in mark_duplicates(findings)] == expected


def test_suppressing_the_main_finding_promotes_its_duplicate() -> None:
    findings = mark_duplicates([finding("max-hit"), finding("oom-kill")])
    rule = IgnoreRule(code="oom-kill", reason="expected", source="test")

    active, _ = apply_suppressions(findings, Suppressions(rules=(rule,)))

    assert active == (finding("max-hit"),)
