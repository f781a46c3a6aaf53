"""Detect cgroup values that look wrong only because the wrong kubelet version was assumed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from attrs import evolve

from memqos.base.versions import DEFAULT_KUBELET, VERIFIED_KUBELETS
from memqos.base.wording import counted
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.hierarchy import identify
from memqos.memory_qos.model import BURSTABLE
from memqos.reporting.advice import MissingInput, SkippedCheck, fix
from memqos.reporting.findings import Finding, Note, Report, Severity, expand_findings
from memqos.reporting.rules import memory_qos as rules


_VERSION_DEPENDENT = SkippedCheck("version-dependent-values", MissingInput.KUBELET_VERSION)
_MISMATCHES = rules.STALE | {
    rules.VALUE_MISSING,
    rules.VALUE_DIFFERS,
    rules.UNEXPECTED,
}


def _match_version(assumed: Audit, audit_with: Callable[[MemoryQOSConfig], Audit]) -> Audit:
    """Repeat the audit assuming other kubelet versions, and return the best-matching result."""
    others = map(audit_with, other_versions(assumed.config, assumed.report.findings))
    better = [
        audit for audit in others if matches_better(audit.report.findings, assumed.report.findings)
    ]
    if not better:
        if not may_throttle_by_default(assumed.config, assumed.report.findings):
            return assumed
        note = (
            "the kubelet version is unknown, and versions before 1.37 set memory.high by "
            "default, so check the version before you reset memory.high"
        )
        return evolve(
            assumed,
            report=Report(notes=[Note(note)], skipped=[_VERSION_DEPENDENT]) + assumed.report,
        )
    fewest = min(count_mismatches(audit.report.findings) for audit in better)
    matches = [audit for audit in better if count_mismatches(audit.report.findings) == fewest]
    versions = " or ".join(f"1.{audit.config.minor_version}" for audit in matches)
    note = (
        f"the kubelet version is unknown, and the cgroup values match {versions}, but not "
        f"1.{assumed.config.minor_version}"
    )
    audit = matches[0]
    warnings = possibly_stale(
        assumed.report.findings, audit.report.findings, versions, assumed.protected
    )
    report = Report(findings=warnings, notes=[Note(note)], skipped=[_VERSION_DEPENDENT])
    return evolve(audit, report=report + audit.report)


def other_versions(
    config: MemoryQOSConfig, findings: Sequence[Finding]
) -> Iterator[MemoryQOSConfig]:
    """Yield the settings of other kubelet versions that could have written these values."""
    if not config.version_assumed or not _mismatches(_errors(findings)):
        return
    # Only a kubelet that has memoryReservationPolicy writes memory.low.
    has_low = any(
        item.rule in rules.STALE and item.file == "memory.low"
        for item in expand_findings(findings)
    )
    for minor_version in sorted(VERIFIED_KUBELETS.keys() - {config.minor_version}):
        other = resolve_config(config.kubelet, minor_version=minor_version)
        # An older kubelet ignores the policy, but missing values alone do not suggest one.
        needs_policy = has_low or (config.protects and not other.enabled)
        if not other.errors and (other.has_policy or not needs_policy):
            yield evolve(other, version_assumed=True)


def matches_better(findings: Sequence[Finding], assumed: Sequence[Finding]) -> bool:
    """Return whether another kubelet version explains the cgroup values better.

    `findings` are the results for the other version, and `assumed` are the results for the assumed
    version. The other version must resolve at least one error about a wrong value, and must not
    add a mismatch.
    """
    if any(item.prevents_startup for item in findings):
        return False
    remaining = _mismatches(findings)
    resolved = _mismatches(_errors(assumed)) - remaining
    return bool(resolved) and remaining <= _mismatches(assumed)


def possibly_stale(
    assumed: Sequence[Finding], matched: Sequence[Finding], versions: str, paths: Iterable[str]
) -> Iterator[Finding]:
    """Warn about values that are either stale or written by an older kubelet version.

    The values left by a rollback can be exactly those that an older kubelet writes by default.

    Args:
        assumed: The findings for the default kubelet version.
        matched: The findings for the version that matches the tree.
        versions: The matching versions, such as ``1.34 or 1.35``.
        paths: The paths of all cgroups in the tree.
    """
    reported = _mismatches(matched)
    stale = [
        item
        for item in expand_findings(assumed)
        if item.rule in rules.ACTIVE_STALE and (item.path, item.file) not in reported
    ]
    identities = identify(sorted(paths))
    roles = {
        identities[item.path].role for item in stale if item.path and item.file == "memory.min"
    }
    if BURSTABLE in roles:
        return  # No configuration of the default version writes this, so it was not rolled back.
    files = ", ".join(sorted({item.file or "" for item in stale}))
    for finding in stale:
        yield evolve(
            finding,
            severity=Severity.WARNING,
            message=f"{counted(len(stale), 'value')} ({files}) may be left over from a rollback. "
            f"Such values are normal in kubelet {versions}, but not in 1.{DEFAULT_KUBELET}.",
            advice=fix(
                "Run memqos again with the node's kubelet version before you clear any value."
            ),
            evidence={**finding.evidence, "cleared_by": None},
            cause=("kubelet", "version"),
        )


def may_throttle_by_default(config: MemoryQOSConfig, findings: Iterable[Finding]) -> bool:
    """Return whether an older kubelet could have set a memory.high that looks stale.

    Before 1.37, memoryThrottlingFactor has a default value.
    """
    has_stale_high = any(rules.STALE_HIGH.code in finding.codes for finding in findings)
    return has_stale_high and "memory.high" in set_by_other_versions(config)


def set_by_other_versions(config: MemoryQOSConfig) -> set[str]:
    """Return the files that another kubelet version may set where the assumed one does not."""
    files: set[str] = set()
    for minor_version in VERIFIED_KUBELETS if config.version_assumed else ():
        other = resolve_config(config.kubelet, minor_version=minor_version)
        if other.throttles and not (config.throttles or other.errors):
            files.add("memory.high")
        if other.protects and not (other.has_policy or other.errors):
            files.add("memory.min")  # in every pod, whatever the policy
    return files


def count_mismatches(findings: Iterable[Finding]) -> int:
    """Count the files that do not have their expected value."""
    return len(_mismatches(findings))


def _errors(findings: Iterable[Finding]) -> Iterator[Finding]:
    return (item for item in expand_findings(findings) if item.severity is Severity.ERROR)


def _mismatches(findings: Iterable[Finding]) -> set[tuple[str | None, str | None]]:
    return {
        (item.path, item.file) for item in expand_findings(findings) if item.rule in _MISMATCHES
    }
