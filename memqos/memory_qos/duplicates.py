"""Link the findings that describe the same problem, so that it can be reported once."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from memqos.memory_qos.findings import Finding, FindingCode, Severity


# The symptoms of one problem in a cgroup, starting with the most informative.
_STALL_CODES = (FindingCode.LIVELOCK_SUSPECTED, FindingCode.THROTTLED, FindingCode.PRESSURE)
_LIMIT_CODES = (FindingCode.OOM_KILL, FindingCode.OOM, FindingCode.MAX_HIT)
_SIZE_CODES = (FindingCode.REQUEST_ABOVE_ALLOCATABLE, FindingCode.PROTECTION_EXCEEDS_ALLOCATABLE)
_PRECEDENCE = (*_STALL_CODES, *_LIMIT_CODES, *_SIZE_CODES, FindingCode.INEFFECTIVE_ANCESTOR)


def mark_duplicates(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Set `Finding.duplicate_of` on all but the main finding of each problem.

    Duplicates are kept, because thresholds and alerts can name their codes. Call this again after
    removing findings, so that no duplicate refers to one that is gone.
    """
    marked = list(findings)
    symptoms = [index for index, finding in enumerate(marked) if _is_symptom(finding)]
    main_codes: dict[tuple[str | None, str | None], FindingCode] = {}
    for index in sorted(symptoms, key=lambda index: _rank(marked[index])):
        finding = marked[index]
        problem = _problem(finding)
        marked[index] = evolve(finding, duplicate_of=main_codes.get(problem))
        main_codes.setdefault(problem, finding.code)
    return tuple(marked)


def _is_symptom(finding: Finding) -> bool:
    is_node_total = finding.code in _SIZE_CODES and finding.pod is None
    return finding.code in _PRECEDENCE and not is_node_total


def _rank(finding: Finding) -> tuple[int, int]:
    return -list(Severity).index(finding.severity), _PRECEDENCE.index(finding.code)


def _problem(finding: Finding) -> tuple[str | None, str | None]:
    """Return the cgroup or pod, and the setting, that cause a finding."""
    if finding.code in _SIZE_CODES:
        return finding.pod, "requests.memory"
    if finding.code in _STALL_CODES:
        return finding.path, "memory.high"
    if finding.code in _LIMIT_CODES:
        return finding.path, "memory.max"
    return finding.ancestor, finding.file
