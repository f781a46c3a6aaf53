"""Render the summary of a change of the kubelet configuration or version."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

from memqos.base._util import group_by
from memqos.base.subjects import Subject
from memqos.base.versions import Feature, kubelet_has
from memqos.base.wording import counted, format_names
from memqos.memory_qos.config import LEGACY_POLICY
from memqos.memory_qos.model import (
    BehaviorChange,
    ChangeSummary,
    ContainerMin,
    ContainerRoom,
    OtherChange,
    Plan,
)
from memqos.memory_qos.plan.change.summary import (
    SUMMARY_ROWS,
    by_largest_min,
    by_least_room,
    overlays_of,
)
from memqos.memory_qos.updates import When
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED
from memqos_cli.output.memory_qos.labels import size_cell
from memqos_cli.output.memory_qos.preview import other_setting_texts, threshold_texts
from memqos_cli.output.replicas import group_name
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


_OVERLAYS_PER_ROW = 2
# The event that applies a value with every runtime. The tables of -v also name a resize.
_APPLIES = {
    When.KUBELET_START: "when kubelet starts",
    When.RESIZE: "on container restart",
    When.CONTAINER_RESTART: "on container restart",
    When.POD_RECREATE: "when a pod is recreated",
    When.NEVER: "after a reboot",
}


def affected_text(summary: ChangeSummary) -> str:
    """Count the affected containers, as a lowercase clause."""
    if not summary.containers:
        return "no pods were previewed"
    total = counted(summary.containers, "container")
    return f"the change affects {summary.affected_containers:,} of {total}"


def settings_text(plan: Plan, behavior: BehaviorChange, summary: ChangeSummary) -> str:
    """Format what changes, for how many containers, and when."""
    old, new = behavior.minor_versions
    rows = [("kubelet version", f"1.{old}", f"1.{new}", "-")] if old != new else []
    has_policy = kubelet_has(max(old, new), Feature.RESERVATION_POLICY)
    labels = {
        "throttling": "memoryThrottlingFactor",
        "protection": "memoryReservationPolicy" if has_policy else "memory protection",
    }
    timing = ""
    state = plan.config.state(plan.node.cgroup_version)
    for name, change, count in (
        ("throttling", behavior.throttling, summary.throttling_containers),
        ("protection", behavior.protection, summary.protection_containers),
    ):
        proposed = _setting_cell(change.after) if change.when else "unchanged"
        if isinstance(change.after, float) and not state[name]["explicit"]:
            proposed = f"{change.after} (default)"
        containers = counted(count, "container") if change.when and summary.containers else "-"
        rows.append((labels[name], _setting_cell(change.before), proposed, containers))
        if change.when:
            timing += f"The change to memory {name} takes effect {_APPLIES[change.when]}.\n"
    if eviction := behavior.eviction_threshold:
        rows.append(("hard eviction threshold", *threshold_texts(eviction), "the node"))
        timing += "The change to the eviction threshold takes effect when kubelet starts.\n"
    rows += [(*texts, "the node") for texts in other_setting_texts(behavior)]
    text = table(("EFFECTIVE SETTING", "CURRENT", "PROPOSED", "AFFECTS"), rows) + timing
    if behavior.throttling.when and behavior.throttling.before == behavior.throttling.after:
        text += f"Only kubelet 1.{max(old, new)} also throttles BestEffort pods.\n"
    return text + _other_text(summary.other_changes)


def _setting_cell(value: object) -> str:
    return "uses memory.min" if value == LEGACY_POLICY else str(value or "off")


def _other_text(changes: Iterable[OtherChange]) -> str:
    by_event: dict[str, list[str]] = {}
    for change in changes:
        kind = change.cgroup
        subject = counted(change.count, kind) if kind in ("pod", "container") else kind
        event = _APPLIES[When.POD_RECREATE if kind == "pod" else change.when]
        by_event.setdefault(event, []).append(f"{change.file} of {subject}")
    return "".join(
        paragraph(f"These other values will change {event}: {', '.join(files)}.", hanging=2)
        for event, files in by_event.items()
    )


def least_room_text(plan: Plan, workloads: Mapping[str, str]) -> str:
    """Format the containers that are throttled soonest. See `Screen.workloads`."""
    rows = _summary_rows(
        plan,
        by_least_room(plan),
        lambda item: (item.request_bytes, item.high_bytes, item.limit_bytes),
        workloads,
    )
    if not rows:
        return ""
    header = ("WORKLOAD", "CONTAINER", "REQUEST", "HIGH", "LIMIT")
    title = "These containers have the least room between their request and new memory.high:\n"
    return title + table(header, rows, align_right=(2, 3, 4))


def largest_min_text(plan: Plan, workloads: Mapping[str, str]) -> str:
    """Format the containers that get the most memory that cannot be reclaimed."""
    rows = _summary_rows(plan, by_largest_min(plan), lambda item: (item.min_bytes,), workloads)
    if not rows:
        return ""
    title = "These containers get the largest memory.min, which the kernel never reclaims:\n"
    return title + table(("WORKLOAD", "CONTAINER", "MIN"), rows, align_right=[2])


def _summary_rows[Row: ContainerRoom | ContainerMin](
    plan: Plan,
    containers: Sequence[Row],
    sizes: Callable[[Row], tuple[int | None, ...]],
    workloads: Mapping[str, str],
) -> list[tuple[str, ...]]:
    """Return the first rows, with replicas grouped. An ambiguous workload keeps its full name."""
    groups = group_by(containers, lambda item: (workloads[item.pod], item.container, sizes(item)))
    shown = [group[0] for group in groups[:SUMMARY_ROWS]]
    names = {item: _short_name(plan, item) for item in shown}
    counts = Counter((names[item], item.container) for item in shown)
    rows = []
    for group in groups[:SUMMARY_ROWS]:
        first = group[0]
        is_unique = counts[names[first], first.container] == 1
        pod = names[first] if is_unique else first.pod
        name = group_name(pod, workloads[first.pod], len(group))
        rows.append((name, first.container or "(whole pod)", *map(size_cell, sizes(first))))
    return rows


def _short_name(plan: Plan, row: ContainerRoom | ContainerMin) -> str:
    name = Subject.parse(row.pod).namespaced_name
    overlays = overlays_of(plan, row)
    return f"{name}@{format_names(overlays, _OVERLAYS_PER_ROW)}" if overlays else name


def not_previewed_text(plan: Plan) -> str:
    """Count the ``resources`` blocks that got no values, and show how to preview their pods."""
    has_warning = any(finding.rule is NOTHING_PREVIEWED for finding in plan.report.findings)
    if has_warning or not plan.unplanned_amounts:
        return ""
    blocks = counted(plan.unplanned_amounts, "'resources' block")
    verb = "was" if plan.unplanned_amounts == 1 else "were"
    return (
        paragraph(
            f"{blocks} outside pod specs, such as in Helm values or custom resources, {verb} not "
            "previewed. To preview the pods that run in the cluster, pass the same options to "
            "this command:"
        )
        + "  kubectl get pods -A -o json | memqos plan-cgroups -\n"
    )
