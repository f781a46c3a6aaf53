"""Decide which findings fail a plan, an audit or a measurement."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from memqos.memory_qos.findings import Finding, FindingCode, Severity


#: Stale values that still throttle or protect a cgroup.
ACTIVE_STALE_CODES = frozenset({FindingCode.STALE_HIGH, FindingCode.STALE_PROTECTION_EFFECTIVE})
STALE_CODES = ACTIVE_STALE_CODES | {FindingCode.STALE_PROTECTION_NEUTRAL}


def failing_findings(
    findings: Iterable[Finding],
    fail_on: Collection[str] = (Severity.ERROR,),
    *,
    rollback: bool = False,
) -> tuple[Finding, ...]:
    """Return all errors, and any other findings that `fail_on` selects.

    Args:
        findings: The findings that are not suppressed.
        fail_on: The finding codes and minimum severities that also fail the check.
        rollback: Whether stale values fail the check if they still throttle or protect a cgroup.

    Returns:
        The failing findings. The check passes if there are none.
    """
    selectors = {Severity.ERROR, *fail_on}
    if rollback:
        selectors |= ACTIVE_STALE_CODES
    return tuple(finding for finding in findings if finding.matches(selectors))
