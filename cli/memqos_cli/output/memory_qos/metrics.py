"""Render a cgroup audit as Prometheus metrics."""

from __future__ import annotations

from collections import Counter

from memqos.cgroup.tree import CgroupTree
from memqos.memory_qos.audit.events import pod_events
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.audit.throttling import throttled_pods
from memqos_cli.output.prometheus import counter, gauge, render


def audit_metrics(audit: Audit, tree: CgroupTree) -> str:
    """Return Prometheus metrics that count an audit's findings and the cgroups' memory events."""
    counts = Counter(
        labels
        for finding in audit.report.findings
        for labels in {
            (str(item.code), str(item.severity)) for item in (finding, *finding.symptoms)
        }
    )
    throttled = throttled_pods(tree)
    metrics = [
        gauge(
            "memqos_cgroup_findings",
            "Findings in the last audit, by code. One problem can have several codes.",
            [
                ({"code": code, "severity": severity}, count)
                for (code, severity), count in sorted(counts.items())
            ],
        ),
        gauge(
            "memqos_audited_cgroups",
            "Cgroups that the last audit checked.",
            [({}, len(audit.protected))],
        ),
        counter(
            "memqos_pod_memory_events_total",
            "memory.events counters of all pods. The event named high means throttling.",
            [({"event": event}, count) for event, count in pod_events(tree).items()],
        ),
        counter(
            "memqos_pod_throttling_events_total",
            "Times that a pod exceeded memory.high. Pods with a count of 0 are omitted.",
            [({"uid": pod.uid}, pod.high_events) for pod in throttled],
        ),
        counter(
            "memqos_pod_memory_stall_seconds_total",
            "Time that any task in a throttled pod spent stalled on memory.",
            [
                ({"uid": pod.uid}, pod.stall_us / 1e6)
                for pod in throttled
                if pod.stall_us is not None
            ],
        ),
    ]
    return render(metrics)
