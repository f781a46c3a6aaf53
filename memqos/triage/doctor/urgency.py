"""Rank the findings about a node, so that the operator sees the most pressing one first.

Severity decides, but a node often has many warnings. Among those, what is happening now comes
before what has happened, and that before what might happen.
"""

from __future__ import annotations

from enum import IntEnum

from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.memory_manager import STAYS_DOWN


#: A workload or the whole node is short of memory now.
SHORTAGE_RULES = (
    rules.THROTTLED,
    rules.PRESSURE,
    rules.EVICTION_HEADROOM,
    rules.NO_EVICTION_THRESHOLD,
)
#: Something can go wrong later, such as at the next reboot.
_RISK_RULES = (rules.MIN_EQUALS_MAX, rules.RESERVATION_EXCEEDED, STAYS_DOWN)


class _Rank(IntEnum):
    """The order among findings of the same severity, from least to most urgent."""

    RISK = 0
    UNDATED_KILL = 1
    ORDINARY = 2
    SHORTAGE = 3


def urgency(finding: Finding) -> tuple[Severity, int]:
    """Return a sort key that is highest for the most urgent finding."""
    return finding.severity, _rank(finding)


def _rank(finding: Finding) -> _Rank:
    if finding.severity is not Severity.WARNING:
        return _Rank.ORDINARY
    if finding.rule in SHORTAGE_RULES:
        return _Rank.SHORTAGE
    if finding.rule in _RISK_RULES:
        return _Rank.RISK
    is_kill_counter = finding.rule is rules.OOM_KILL  # A cgroup's counter has no timestamps.
    has_unknown_age = "age_seconds" in finding.evidence and finding.evidence["age_seconds"] is None
    return _Rank.UNDATED_KILL if is_kill_counter or has_unknown_age else _Rank.ORDINARY
