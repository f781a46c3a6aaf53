"""Distinguish incorrect cgroup values from those of a different kubelet version."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.findings import Finding, FindingCode, Severity
from memqos.memory_qos.verdict import STALE_CODES
from memqos.versions import VERIFIED_KUBELETS


_MISMATCH_CODES = STALE_CODES | {
    FindingCode.VALUE_MISSING,
    FindingCode.VALUE_DIFFERS,
    FindingCode.UNEXPECTED,
}


def other_versions(
    config: MemoryQOSConfig, findings: Sequence[Finding]
) -> Iterator[MemoryQOSConfig]:
    """Yield the settings of each version that might explain the value errors, oldest first."""
    if not config.version_assumed or not _mismatches(_errors(findings)):
        return
    # Only a kubelet that has memoryReservationPolicy writes memory.low.
    has_low = any(item.code in STALE_CODES and item.file == "memory.low" for item in findings)
    for minor_version in sorted(VERIFIED_KUBELETS.keys() - {config.minor_version}):
        other = resolve_config(config.kubelet, minor_version=minor_version)
        # An older kubelet ignores the policy, but missing values alone do not suggest one.
        needs_policy = has_low or (config.protects and not other.enabled)
        if not other.errors and (other.has_policy or not needs_policy):
            yield evolve(other, version_assumed=True)


def matches_better(findings: Sequence[Finding], assumed: Sequence[Finding]) -> bool:
    """Return whether a version resolves a value error in `assumed` and adds no mismatch."""
    if any(item.prevents_startup for item in findings):
        return False
    remaining = _mismatches(findings)
    resolved = _mismatches(_errors(assumed)) - remaining
    return bool(resolved) and remaining <= _mismatches(assumed)


def count_mismatches(findings: Iterable[Finding]) -> int:
    """Count the files that do not have their expected value."""
    return len(_mismatches(findings))


def _errors(findings: Iterable[Finding]) -> Iterator[Finding]:
    return (item for item in findings if item.severity is Severity.ERROR)


def _mismatches(findings: Iterable[Finding]) -> set[tuple[str | None, str | None]]:
    return {(item.path, item.file) for item in findings if item.code in _MISMATCH_CODES}
