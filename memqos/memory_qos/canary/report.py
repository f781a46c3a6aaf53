"""Measure the memory events between two readings of a node's cgroups, and report problems."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from attrs import evolve, frozen

from memqos.base.arguments import require_type
from memqos.cgroup.paths import container_scope, is_below
from memqos.cgroup.tree import CgroupTree
from memqos.errors import InputError
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import EventDelta, event_deltas
from memqos.memory_qos.canary.comparison import (
    MeasurementComparison,
    QueryComparison,
    Trend,
    compare_measurements,
)
from memqos.memory_qos.canary.measurement import Measurement, measure_workloads
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups
from memqos.placement.site import site_of
from memqos.placement.steps import place
from memqos.reporting.findings import Note
from memqos.reporting.report import Report
from memqos.reporting.serialize import document, pick


_COUNTER_FILES = frozenset({"memory.events", "memory.events.local", "memory.pressure"})
_SAMPLE_FIELDS = (
    "workload container request_bytes limit_bytes throttles limit_hits oom_kills stall_percent "
    "usage_bytes partial"
)


@frozen(kw_only=True)
class MeasuredEvents:
    """The result of `measure_events`.

    Attributes:
        report: The throttling, limit hits, OOM kills and stalls, and what was not checked.
        deltas: The change in each cgroup, by path.
        measurement: The same events by workload and container.
        names: The names of the pods and containers in both readings.
        interval_seconds: The time between the readings, or None if it is unknown.
        comparison: The comparison with an earlier measurement; see `compared_with`.
    """

    report: Report
    deltas: Mapping[str, EventDelta]
    measurement: Measurement
    names: CgroupNames
    interval_seconds: float | None
    comparison: MeasurementComparison | None = None

    def compared_with(
        self, earlier: Measurement, queries: Sequence[QueryComparison] = ()
    ) -> MeasuredEvents:
        """Add the result of `compare_measurements`, which describes the arguments.

        The report is inconclusive if the measurements have no container in common.

        Raises:
            InputError: A measurement has no window times.
        """
        comparison = compare_measurements(earlier, self.measurement, queries)
        report = self.report + Report(skipped=comparison.skipped)
        if all(item.change is Trend.UNMATCHED for item in comparison.containers):
            report += Report(unchecked=[Note("no container appears in both measurements")])
        return evolve(self, report=report, comparison=comparison)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the EventDeltas document. `fail_on` selects the findings that set its status."""
        measurement = self.measurement
        window = measurement.window
        fields = {
            "intervalSeconds": self.interval_seconds,
            **(window.to_dict() if window else {"startTime": None, "endTime": None}),
            "nodeStallPercent": measurement.node_stall_percent,
            "cgroups": [{"path": path, **delta.to_dict()} for path, delta in self.deltas.items()],
            "containers": [pick(sample, _SAMPLE_FIELDS) for sample in measurement.containers],
            "comparison": self.comparison and self.comparison.to_dict(),
        }
        return document("EventDeltas", self.report.to_dict(fail_on), fields)


def measure_events(
    before: CgroupTree,
    after: CgroupTree,
    pods: Sequence[Pod] | None = None,
    *,
    names: CgroupNames | None = None,
    subtrees: Collection[str] = ("/",),
    interval_seconds: float | None = None,
) -> MeasuredEvents:
    """Measure throttling, limit hits, OOM kills, stalls and usage between two readings.

    Source: the kernel's ``admin-guide/cgroup-v2.rst`` and ``accounting/psi.rst``. The stall
    thresholds come from KEP-2570.

    Args:
        before: The earlier reading, with memory.events, memory.events.local, memory.pressure and
            memory.current. Missing files yield None values.
        after: The later reading.
        pods: The node's pods, for their names, requests and owners.
        names: The result of `name_cgroups` for both readings. Defaults to the names in `pods`.
        subtrees: Report only these cgroups and their descendants. A finding can still name an
            ancestor as its cause.
        interval_seconds: The interval that was requested. Defaults to the measured one.

    Returns:
        The findings, and the change in each cgroup and container.

    Raises:
        InputError: The subtrees have no counters, the readings are the same or out of order, or a
            file is malformed.

    Example:
        >>> from memqos import CgroupFiles, CgroupTree
        >>> trees = [
        ...     CgroupTree(cgroups=(CgroupFiles("/a", 1, {"memory.events": f"oom_kill {count}"}),))
        ...     for count in (1, 3)
        ... ]
        >>> measured = measure_events(*trees)
        >>> measured.deltas["/a"].events, measured.report.findings[0].code
        ({'oom_kill': 2}, 'oom-kill')
    """
    require_type(before, CgroupTree, "before")
    require_type(after, CgroupTree, "after")
    if before.captured_at is not None and before == after:
        raise InputError("both snapshots are the same; pass an earlier and a later one")
    subtrees = [container_scope(path) for path in subtrees]
    selected = before.below(subtrees), after.below(subtrees)
    if all(_COUNTER_FILES.isdisjoint(item.files) for tree in selected for item in tree.cgroups):
        raise InputError("no cgroup has memory.events or memory.pressure")
    if names is None:
        names = name_cgroups((item.path for item in (*before.cgroups, *after.cgroups)), pods)
    deltas = event_deltas(before, after)
    measurement = measure_workloads(before, after, names, pods or (), subtrees)
    findings = map(names.add_subject, event_findings(deltas, subtrees=subtrees, pods=pods or ()))
    report = Report(findings=findings, skipped=measurement.skipped)
    if interval_seconds is None and measurement.window:
        interval_seconds = round(measurement.window.seconds, 6)
    return MeasuredEvents(
        report=place(report, site_of(None, after.distribution)),
        deltas={path: delta for path, delta in deltas.items() if is_below(path, subtrees)},
        measurement=measurement,
        names=names,
        interval_seconds=interval_seconds,
    )
