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
from math import isclose
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_compared
from memqos.base.subjects import Subject
from memqos.base.wording import format_names
from memqos.kubelet.config import unknown_reservations
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.manifests.admission.api_server import default_requests
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.advice import while_drained
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.pod_checks import fits_node
from memqos.memory_qos.plan.node.values import node_after_change, node_allocatable, plan_files
from memqos.reporting.advice import Advice, Step, fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


#: The `Note.cause` of a doubt about whether the pods still fit.
UNEXPLAINED_RESERVATION = "a Node shows a reservation that the current configuration lacks"
# Machines of one type differ slightly in their capacity. This margin is not a measured one.
_SAME_SIZE_TOLERANCE = 0.05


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
    is_in_other_pool: bool = False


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
    present = current or plan
    other_pools = _nodes_of_other_pools([present.node, *other_nodes], present.config)
    shortages = []
    doubts: list[Note] = []
    for name, node_pods in _bound_pods(pods).items():
        if name in others:
            node, room = others[name], _room_on_other_node(others[name], plan, current)
        elif plan.node.name in (None, name):  # An unnamed node stands for every node.
            node, room = present.node, room_of(plan, current)
        else:
            continue
        shortage = _find_shortage(name, node_pods, room, plan, is_change=current is not None)
        if shortage:
            shortages.append(shortage._replace(is_in_other_pool=name in other_pools))
        elif name not in other_pools:
            doubts += _unexplained_reservation(name, node, room, _total_request(node_pods, plan))
    if not shortages and not doubts:
        return plan
    # One node is enough to show the doubt, because the same input settles it for all.
    report = Report(findings=_findings(shortages), unchecked=doubts[:1])
    return evolve(plan, report=report + plan.report)


def _nodes_of_other_pools(nodes: Sequence[NodeFacts], config: MemoryQOSConfig) -> set[str | None]:
    """Name the nodes that a configuration is probably not meant for.

    Their Node shows other settings, while the configuration is in effect on nodes of another size.
    With the same size, a node is more probably waiting for its turn in a rollout.
    """
    configured_sizes, differing_sizes = set(), {}
    for node in nodes:
        allocatable = node_allocatable(config, node)
        if not node.capacity_bytes or node.allocatable_bytes is None or allocatable.is_estimate:
            continue
        if node.allocatable_bytes == allocatable.status:
            configured_sizes.add(node.capacity_bytes)
        else:
            differing_sizes[node.name] = node.capacity_bytes
    if not configured_sizes:
        return set()
    return {
        name
        for name, size in differing_sizes.items()
        if not any(
            isclose(size, other, rel_tol=_SAME_SIZE_TOLERANCE) for other in configured_sizes
        )
    }


def _unexplained_reservation(
    name: str, node: NodeFacts, room: Room, requested: int
) -> Iterator[Note]:
    """Yield a doubt if the pods fit only without a reservation that the Node alone shows."""
    reported = node.allocatable_bytes
    if reported is None or room.before is None or room.after is None:
        return
    if reported == room.after:  # The node has the change already.
        return
    lost_bytes = room.before - room.after
    if reported - lost_bytes < requested <= reported < room.before:
        actual, expected = format_compared(reported, room.before)
        yield Note(
            f"node {name} reports {actual} allocatable, but the current configuration gives "
            f"{expected}. If a flag or another file reserves the rest, its running pods will no "
            "longer fit after the change. Use the node's configz as the current configuration, "
            "and an edited copy as the proposed one",
            cause=UNEXPLAINED_RESERVATION,
        )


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
    """Yield one error for the new shortages, and one warning for each kind of the others."""
    worst_first = sorted(
        shortages,
        key=lambda item: (item.remains_after_drain, item.requested - item.allocatable),
        reverse=True,
    )
    in_pool = [item for item in worst_first if not item.is_in_other_pool]
    if new := [item for item in in_pool if item.is_new]:
        yield _finding(Severity.ERROR, *new)
    if existing := [item for item in in_pool if not item.is_new]:
        yield _finding(Severity.WARNING, *existing)
    if elsewhere := [item for item in worst_first if item.is_in_other_pool]:
        yield _finding(Severity.WARNING, *elsewhere)


def _finding(severity: Severity, worst: _Shortage, *others: _Shortage) -> Finding:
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
        severity=severity,
        message=message,
        evidence={
            "node": worst.node,
            "requested_bytes": worst.requested,
            "allocatable_bytes": worst.allocatable,
        },
        advice=_advice(worst),
    )


def _advice(shortage: _Shortage) -> Advice:
    if shortage.is_in_other_pool:
        return fix(
            "Check each node pool with its own configuration. That node has another size and "
            "other settings, so it is probably in another pool. If it will get this "
            "configuration too, drain it first, or leave more memory allocatable."
        )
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
