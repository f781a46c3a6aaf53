"""Detect cgroup values that look wrong only because the wrong kubelet version was assumed.

The same configuration gives different values in different versions. If the node's version is
unknown, the audit assumes the default one. If that shows errors, it tries the others, and prefers
the version with the fewest *mismatches*: files that do not have their expected value.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from attrs import evolve

from memqos.base.versions import DEFAULT_KUBELET, VERIFIED_KUBELETS
from memqos.base.wording import counted
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.hierarchy import identify
from memqos.memory_qos.model import BURSTABLE
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note, expand_findings
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


VERSION_DEPENDENT = SkippedCheck("version-dependent-values", MissingInput.KUBELET_VERSION)
_MISMATCHES = rules.STALE | {
    rules.VALUE_MISSING,
    rules.VALUE_DIFFERS,
    rules.UNEXPECTED,
}


def audit_with_best_version(
    config: MemoryQOSConfig, audit_with: Callable[[MemoryQOSConfig], Audit]
) -> Audit:
    """Return the audit for `config`, or for another kubelet version that matches better."""
    assumed = audit_with(config)
    findings = assumed.report.findings
    others = (audit_with(other) for other in _other_versions(config, findings))
    better = [audit for audit in others if _matches_better(audit.report.findings, findings)]
    if better:
        fewest = min(_count_mismatches(audit) for audit in better)
        best = [audit for audit in better if _count_mismatches(audit) == fewest]
        return _with_matching_versions_named(best, assumed)
    if _may_throttle_by_default(config, findings):
        return _with_throttling_caveat(assumed)
    return assumed


def _with_matching_versions_named(matches: Sequence[Audit], assumed: Audit) -> Audit:
    """Return the first of several equally good audits, and say why it replaces `assumed`."""
    versions = " or ".join(f"1.{audit.config.minor_version}" for audit in matches)
    note = (
        f"the kubelet version is unknown, and the cgroup values match {versions}, but not "
        f"1.{assumed.config.minor_version}"
    )
    audit = matches[0]
    warnings = _warn_of_possible_leftovers(
        assumed.report.findings, audit.report.findings, versions, assumed.protected
    )
    report = Report(findings=warnings, notes=[Note(note)], skipped=[VERSION_DEPENDENT])
    return evolve(audit, report=report + audit.report)


def _with_throttling_caveat(audit: Audit) -> Audit:
    note = Note(
        "the kubelet version is unknown, and versions before 1.37 set memory.high by default, so "
        "check the version before you reset memory.high"
    )
    return evolve(audit, report=Report(notes=[note], skipped=[VERSION_DEPENDENT]) + audit.report)


def _other_versions(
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
        # An older kubelet would ignore the policy and leave Memory QoS off. That would explain
        # any missing value, so missing values alone are no sign of such a version.
        needs_policy = has_low or (config.protects and not other.enabled)
        if needs_policy and not other.has_policy:
            continue
        if not other.errors:
            yield evolve(other, version_assumed=True)


def _matches_better(findings: Sequence[Finding], assumed: Sequence[Finding]) -> bool:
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


def _warn_of_possible_leftovers(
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
        # The default version never sets memory.min on the Burstable cgroup, so the values come
        # from an older kubelet and not from a rollback.
        return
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
            # The value may be intended, so name no event that will clear it.
            evidence={**finding.evidence, "cleared_by": None},
            cause=("kubelet", "version"),
        )


def _may_throttle_by_default(config: MemoryQOSConfig, findings: Iterable[Finding]) -> bool:
    """Return whether an older kubelet could have set a memory.high that looks stale.

    Before 1.37, memoryThrottlingFactor has a default value.
    """
    has_stale_high = any(rules.STALE_HIGH.code in finding.codes for finding in findings)
    return has_stale_high and "memory.high" in set_by_other_versions(config)


def set_by_other_versions(config: MemoryQOSConfig) -> set[str]:
    """Return the files that another kubelet version may set where the assumed one does not."""
    if not config.version_assumed:
        return set()
    files = set()
    for minor_version in VERIFIED_KUBELETS:
        other = resolve_config(config.kubelet, minor_version=minor_version)
        if other.errors:
            continue  # That version would not start with this configuration.
        if other.throttles and not config.throttles:
            files.add("memory.high")
        if other.protects and not other.has_policy:
            files.add("memory.min")  # Before memoryReservationPolicy, every request gets one.
    return files


def _count_mismatches(audit: Audit) -> int:
    return len(_mismatches(audit.report.findings))


def _errors(findings: Iterable[Finding]) -> Iterator[Finding]:
    return (item for item in expand_findings(findings) if item.severity is Severity.ERROR)


def _mismatches(findings: Iterable[Finding]) -> set[tuple[str | None, str | None]]:
    return {
        (item.path, item.file) for item in expand_findings(findings) if item.rule in _MISMATCHES
    }
