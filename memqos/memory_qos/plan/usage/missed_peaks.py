"""Warn if the highest sample of Prometheus may be well below a container's real peak."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from memqos.memory_qos.plan.node.throttled import Consumer
from memqos.memory_qos.usage_table import PeakPeriod
from memqos.reporting.advice import Command, Step, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules.memory_qos import MISSED_PEAK


# With a retention of exactly 24 hours, the query can count 23.
_HOURS_IN_FULL_DAY: Final = 23


def short_period_findings(period: PeakPeriod) -> Iterator[Finding]:
    """Yield a warning unless the peaks are known to cover a day."""
    if (period.hours or 0) < _HOURS_IN_FULL_DAY:
        cover = "cover" if period.hours else "may cover"
        yield Finding(
            rule=MISSED_PEAK,
            summary=f"the peaks {cover} less than a day",
            message=f"The peaks {cover} less than a day, so they can miss a daily load or a "
            "nightly job.",
            advice=fix("Save the peaks again for a period of at least a day."),
            is_from_peak=True,
        )


def kill_finding(consumer: Consumer, pod: str) -> Finding:
    """Report a container that was OOM-killed in a pod. Nothing shows how much it needed."""
    get = "kubectl", "get", "pods,events", "-n", consumer.pod.namespace, "-o", "json"
    explain = Command(get, pipe_to=("memqos", "explain-oom", "-"))
    return Finding(
        rule=MISSED_PEAK,
        pod=consumer.pod.path,
        container=consumer.cgroup.container,
        summary="a container was OOM-killed, which its peak can miss",
        predicate="was OOM-killed, which its peak can miss",
        message=f"The container was OOM-killed in pod {pod}. The spike before a kill is often "
        "shorter than a scrape interval, so the container can need more than its peak shows.",
        advice=fix("Find the cause of the kill:", Step(command=explain)),
        is_from_peak=True,
    )
