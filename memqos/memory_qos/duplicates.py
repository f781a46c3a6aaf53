"""Merge the findings that have the same cause, so that each problem is reported once."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.memory_qos.findings import Finding, FindingCode, Severity


# Among equally severe findings, the earliest of these codes describes the problem best.
_PRECEDENCE = (
    FindingCode.VALUE_MISSING,
    FindingCode.VALUE_DIFFERS,
    FindingCode.LIVELOCK_SUSPECTED,
    FindingCode.THROTTLED,
    FindingCode.OOM_KILL,
    FindingCode.OOM,
    FindingCode.MAX_HIT,
    FindingCode.REQUEST_ABOVE_ALLOCATABLE,
)
_CODE_RANK = {code: rank for rank, code in enumerate(_PRECEDENCE)}
_SEVERITY_RANK = {severity: rank for rank, severity in enumerate(reversed(Severity))}


def merge_findings(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Merge findings that have the same cause.

    The most severe one is kept, and the others become its `Finding.symptoms`.
    """
    problems: dict[object, list[Finding]] = defaultdict(list)
    for index, finding in enumerate(expand_findings(findings)):
        problems[finding.cause or index].append(finding)
    merged = []
    for group in problems.values():
        main, *symptoms = sorted(group, key=_rank)
        merged.append(evolve(main, symptoms=tuple(symptoms)) if symptoms else main)
    return tuple(merged)


def expand_findings(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Flatten merged findings, so that they can be filtered by cgroup or code.

    Args:
        findings: The findings of a plan, an audit or a measurement.

    Yields:
        Each finding and each of its symptoms, as separate findings.
    """
    for finding in findings:
        yield evolve(finding, symptoms=()) if finding.symptoms else finding
        yield from finding.symptoms


def _rank(finding: Finding) -> tuple[int, int]:
    return _SEVERITY_RANK[finding.severity], _CODE_RANK.get(finding.code, len(_CODE_RANK))
