"""Rank the findings of a diagnosis."""

from __future__ import annotations

from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.memory_manager import STAYS_DOWN


SHORTAGE_RULES = (
    rules.THROTTLED,
    rules.PRESSURE,
    rules.EVICTION_HEADROOM,
    rules.NO_EVICTION_THRESHOLD,
)
_RISKS = (rules.MIN_EQUALS_MAX, rules.RESERVATION_EXCEEDED, STAYS_DOWN)


def urgency(finding: Finding) -> tuple[Severity, bool, bool, bool]:
    """Rank by severity. Warnings rank as shortages, other events, undated kills and mere risks."""
    is_warning = finding.severity is Severity.WARNING
    is_undated = finding.rule is rules.OOM_KILL or finding.evidence.get("age_seconds", 0) is None
    return (
        finding.severity,
        is_warning and finding.rule in SHORTAGE_RULES,
        not (is_warning and finding.rule in _RISKS),
        not (is_warning and is_undated),
    )
