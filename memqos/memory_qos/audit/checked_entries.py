"""Tell which entries of a baseline an audit can confirm or refute.

A baseline can also have the entries of manifests, of other nodes, and of the pods that a selector
leaves out.
"""

from __future__ import annotations

from memqos.base.subjects import Subject
from memqos.memory_qos.audit.result import Audit
from memqos.reporting.baseline import Baseline, BaselineEntry, entries_in
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.kubelet import REJECTED


_RESIZE_RULES = (rules.RESIZE_INFEASIBLE, rules.RESIZE_IN_PROGRESS, rules.RESIZE_PENDING)
_POD_RULES = (rules.MIN_EQUALS_MAX, *_RESIZE_RULES)
# The rules of a plan that an audit checks too.
_SHARED_RULES = (
    *(rules.CGROUP_V1, rules.KERNEL_LIVELOCK, rules.PROTECTION_EXCEEDS_ALLOCATABLE),
    *_POD_RULES,
)
# For each check that an audit can skip, its rules, besides one of the same name.
_COVERED_RULES = {
    "pod-values": (rules.CGROUP_MISSING, rules.VALUE_MISSING, rules.VALUE_DIFFERS, *_POD_RULES),
    "stale-values": (rules.UNEXPECTED, *rules.STALE),
    "stalls": (rules.PRESSURE, rules.LIVELOCK_SUSPECTED),
    "node-allocatable": (rules.PROTECTION_EXCEEDS_ALLOCATABLE,),
}


def entries_outside_audit(audit: Audit, baseline: Baseline) -> set[BaselineEntry]:
    """Return the entries whose findings an audit could not have reported."""
    codes = _checked_codes(audit)
    labels = (audit.labels.get(path, "") for path in audit.protected)
    pods = {label.partition(" ")[0] for label in labels}

    def is_checked(entry: BaselineEntry) -> bool:
        if entry.code not in codes or entry.file or entry.source:  # Only a plan has those.
            return False
        if entry.path:
            return entry.path in audit.protected
        return not entry.pod or Subject.parse(entry.pod).label in pods

    return {entry for entry in entries_in(baseline) if not is_checked(entry)}


def _checked_codes(audit: Audit) -> set[str]:
    checked = set(rules.STALE) if audit.rollback else {*rules.AUDIT, *_SHARED_RULES}
    if audit.has_config:
        checked.update(REJECTED)
    skipped = {item.check for item in audit.report.skipped}
    for check in skipped:
        checked.difference_update(_COVERED_RULES.get(check, ()))
    return {rule.code for rule in checked} - skipped
