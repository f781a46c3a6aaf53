"""Check that the pods on a node still fit when kubelet restarts with a configuration.

kubelet admits its pods again whenever it starts, and fails those whose requests no longer fit
into the node's allocatable memory, even if they are running. A higher reservation is enough to
cause that. It may take a second restart, because kubelet can admit the pods before its Node has
the new size.

A pod is *bound* if it has a node and has not finished. Other pods add to no total, because the
scheduler puts them wherever they fit.

Source: ``HandlePodAdditions`` and ``predicateAdmitHandler`` in kubelet.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_compared
from memqos.base.subjects import Subject
from memqos.base.wording import format_names
from memqos.kubelet.config import unknown_reservations
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.manifests.admission import default_requests
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.advice import while_drained
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.pod_checks import fits_node
from memqos.memory_qos.plan.values import node_after_change, plan_files
from memqos.reporting.advice import Advice, Step, fix
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


class Room(NamedTuple):
    """A node's allocatable memory in bytes, before and after a restart. None is unknown."""

    before: int | None
    after: int | None


class _Shortage(NamedTuple):
    """A node whose bound pods request more than it can allocate. Sizes are in bytes."""

    node: str
    requested: int
    allocatable: int
    is_new: bool  # whether the pods fit until kubelet gets the planned configuration
    remains_after_drain: bool


def check_room(
    plan: Plan,
    pods: Iterable[Pod],
    *,
    current: Plan | None = None,
    other_nodes: Sequence[NodeFacts] = (),
) -> Plan:
    """Add ``running-pods-do-not-fit`` to a plan if the bound pods of a node do not fit.

    Args:
        plan: The plan of the configuration with which kubelet will start.
        pods: Any pods and templates. The bound pods count, even if `plan` has their controller.
        current: The plan that is in effect, if `plan` is for a change. Without it, only the Node
            shows how much is allocatable now.
        other_nodes: The nodes that the node of `plan` stands for.
    """
    if not plan.has_values:
        return plan
    others = {node.name: node for node in other_nodes}
    shortages = []
    for name, node_pods in _bound_pods(pods).items():
        if name in others:
            room = _room_on_other_node(others[name], plan, current)
        elif plan.node.name in (None, name):  # An unnamed node stands for every node.
            room = room_of(plan, current)
        else:
            continue
        if shortage := _find_shortage(name, node_pods, room, plan, is_change=current is not None):
            shortages.append(shortage)
    if not shortages:
        return plan
    return evolve(plan, report=Report(findings=_findings(shortages)) + plan.report)


def _bound_pods(pods: Iterable[Pod]) -> dict[str, list[Pod]]:
    """Return the bound pods by node. A pod that is in several files counts once."""
    by_path = {
        Subject.parse(pod.path).object_path if pod.definition else pod.path: pod
        for pod in pods
        if pod.kind == "Pod" and pod.active
    }
    by_node = defaultdict(list)
    for pod in by_path.values():
        if pod.node:
            by_node[pod.node].append(pod)
    return by_node


def room_of(plan: Plan, current: Plan | None) -> Room:
    """Return the allocatable memory of a plan's node. See `check_room` for the arguments."""
    after = plan.allocatable.status
    if current is None:
        return Room(plan.node.allocatable_bytes, after)
    if not current.has_values:  # kubelet rejects that configuration, so it is not in effect.
        return Room(current.node.allocatable_bytes, after)

    before = current.allocatable.status
    lacks_reservations = after is None or plan.allocatable.is_estimate
    if before is not None and lacks_reservations and _hides_the_same(current, plan):
        # A platform such as EKS adds reservations that only the Node's figure includes. They
        # stay, so that figure falls by as much as the visible settings rise.
        after = max(0, before + _stated_bytes(current) - _stated_bytes(plan))
    return Room(before, after)


def _hides_the_same(current: Plan, plan: Plan) -> bool:
    old, new = current.config.kubelet, plan.config.kubelet
    has_same_limit = old.source.talos_resources.pods_limit == new.source.talos_resources.pods_limit
    return has_same_limit and unknown_reservations(old) == unknown_reservations(new)


def _stated_bytes(plan: Plan) -> int:
    """Return the memory that the visible settings withhold from pods."""
    threshold = plan.config.kubelet.memory_available
    threshold_bytes = eviction_threshold_bytes(threshold, plan.node.capacity_bytes or 0)
    return plan.config.reserved_bytes + threshold_bytes


def _room_on_other_node(node: NodeFacts, plan: Plan, current: Plan | None) -> Room:
    if current is None:
        return room_of(plan_files(plan.config, node, ()), None)
    before = evolve(plan_files(current.config, node, ()), report=current.report)
    after = plan_files(plan.config, node_after_change(before, plan.config.kubelet), ())
    return room_of(after, before)


def _find_shortage(
    node: str, pods: Sequence[Pod], room: Room, plan: Plan, *, is_change: bool
) -> _Shortage | None:
    if room.after is None:  # The plan lists node-allocatable as skipped.
        return None
    requested = _total_request(pods, plan)
    if requested <= room.after:
        return None
    # If a change gives Talos' pods a limit, the room can be known only afterward. The pods run
    # now, so they are assumed to fit.
    fits_now = is_change if room.before is None else requested <= room.before
    if not fits_now:
        # A pod that is too large by itself has its own warning, which may explain the shortage.
        other_pods = (pod for pod in pods if fits_node(plan, pod))
        if _total_request(other_pods, plan) <= room.after:
            return None
    return _Shortage(
        node,
        requested,
        room.after,
        is_new=fits_now,
        remains_after_drain=_total_request(filter(_survives_drain, pods), plan) > room.after,
    )


def _total_request(pods: Iterable[Pod], plan: Plan) -> int:
    config = plan.config
    defaulted = (default_requests(pod, minor_version=config.minor_version) for pod in pods)
    return sum(map(config.request_bytes, defaulted))


def _survives_drain(pod: Pod) -> bool:
    return pod.owner_kind == "DaemonSet" or pod.mirror_uid is not None


def _findings(shortages: Sequence[_Shortage]) -> Iterator[Finding]:
    """Yield one error for the new shortages, and one warning for those that exist already."""
    worst_first = sorted(
        shortages,
        key=lambda item: (item.remains_after_drain, item.requested - item.allocatable),
        reverse=True,
    )
    if new := [item for item in worst_first if item.is_new]:
        yield _finding(*new)
    if existing := [item for item in worst_first if not item.is_new]:
        yield _finding(*existing)


def _finding(worst: _Shortage, *others: _Shortage) -> Finding:
    requested, allocatable = format_compared(worst.requested, worst.allocatable)
    message = (
        f"The pods on node {worst.node} request {requested}, but this configuration leaves only "
        f"{allocatable} allocatable. kubelet admits its pods again when it starts, and fails "
        "those that do not fit (OutOfmemory). That may happen only at a later restart."
    )
    if others:
        message += f" This also occurs on {format_names([item.node for item in others])}."
    return Finding(
        rule=rules.RUNNING_PODS_DO_NOT_FIT,
        severity=Severity.ERROR if worst.is_new else Severity.WARNING,
        message=message,
        evidence={
            "node": worst.node,
            "requested_bytes": worst.requested,
            "allocatable_bytes": worst.allocatable,
        },
        advice=_advice(worst),
    )


def _advice(shortage: _Shortage) -> Advice:
    if shortage.remains_after_drain:
        return fix(
            "Leave more memory allocatable, or use a larger node. A drain is not enough, because "
            "the DaemonSet and static pods alone do not fit."
        )
    return while_drained(
        "Drain each affected node first, or leave more memory allocatable.",
        shortage.node,
        Step("Apply the configuration, and make sure that kubelet restarts with it."),
    )
