"""List the cgroups that memory.high can throttle, and find the sizes that suit their usage."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from math import ceil
from typing import NamedTuple

from memqos.base.quantity import MIB
from memqos.core.calculator import memory_high
from memqos.manifests.pods.pod import Container, Pod, to_bytes
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.usage_table import FACTORS, HEADROOM, NO_THROTTLING


class NodeSize(NamedTuple):
    """A node, and its allocatable memory in bytes."""

    name: str
    allocatable: int


class Consumer(NamedTuple):
    """A container, or a pod with its own memory.high or limit. Sizes are in bytes.

    Attributes:
        ceiling: The size that memory.high is calculated from: the limit or node allocatable.
            It is 0 if there is no limit and node allocatable memory is unknown.
        container: None for a pod.
        high: memory.high, or None if it is unset or unknown, or if usage cannot pass it.
        node: The node that `high` is for, if it is not that of the plan.
    """

    pod: Pod
    cgroup: PlannedCgroup
    request: int
    ceiling: int
    swap: int
    container: Container | None
    high: int | None
    node: str | None = None

    @property
    def key(self) -> tuple[str, str | None]:
        """Its key in `NodeUsage.readings`."""
        return self.pod.uid or "", self.cgroup.container

    @property
    def limit(self) -> int | None:
        """memory.max, which a container without a limit can have from its pod."""
        return self.cgroup.size("memory.max") or None

    @property
    def own_limit(self) -> int | None:
        """The limit that it states itself."""
        return self.ceiling if self.container is None or self.container.limits.memory else None


def memory_consumers(plan: Plan) -> Iterator[Consumer]:
    """Yield each container of a plan, and each pod whose own memory.high or limit matters."""
    config, allocatable = plan.config, plan.allocatable.absolute or 0
    cgroups = {(cgroup.pod, cgroup.container): cgroup for cgroup in plan.cgroups}
    for pod in plan.pods:
        path = pod.path
        if (path, None) not in cgroups:  # See `Plan.without_pods`.
            continue
        pod_swap = 0
        for container in pod.containers:
            cgroup = cgroups[path, container.name]
            dra = container.dra.request if config.dra_memory else 0
            request = to_bytes(container.requests.memory) + to_bytes(dra)
            limit = cgroup.size("memory.max") if container.limits.memory else 0
            swap = cgroup.size("memory.swap.max")
            pod_swap += swap
            high = _reachable_high(plan, cgroup)
            yield Consumer(pod, cgroup, request, limit or allocatable, swap, container, high)
        cgroup = cgroups[path, None]
        if "memory.high" in cgroup.files or (config.pod_level_resources and _shares_limit(pod)):
            request, high = config.request_bytes(pod), _reachable_high(plan, cgroup)
            if "memory.swap.max" in cgroup.files:
                pod_swap = min(pod_swap, cgroup.size("memory.swap.max"))
            yield Consumer(pod, cgroup, request, cgroup.size("memory.max"), pod_swap, None, high)


def _shares_limit(pod: Pod) -> bool:
    """Return whether a pod-level limit is the only one that some container has."""
    has_pod_limit = bool(pod.limits and pod.limits.memory)
    return has_pod_limit and not all(container.limits.memory for container in pod.containers)


def on_smaller_node(plan: Plan, consumer: Consumer, node: NodeSize | None) -> Consumer:
    """Give a container without a limit the ceiling and the memory.high of a smaller node."""
    if node is None or consumer.own_limit or node.allocatable >= consumer.ceiling:
        return consumer
    moved = consumer._replace(ceiling=node.allocatable, node=node.name)
    return moved._replace(high=high_under(plan, moved))


def high_under(plan: Plan, consumer: Consumer) -> int | None:
    """Return the memory.high that a throttled consumer has with the factor of some plan."""
    factor = plan.config.factor
    if not (consumer.high and factor and plan.config.throttles):
        return None
    return memory_high(consumer.request, consumer.ceiling, None, factor, plan.node.page_size)


def _reachable_high(plan: Plan, cgroup: PlannedCgroup) -> int | None:
    # The kernel throttles only above memory.high, which usage cannot pass if it is the limit.
    high = cgroup.size("memory.high")
    bound = cgroup.size("memory.max") or plan.allocatable.absolute or 0
    return high if 0 < high <= bound - plan.node.page_size else None


def with_headroom(usage: int) -> int:
    """Return the lowest memory.high that leaves some anonymous memory enough headroom."""
    return ceil(usage * (1 + HEADROOM))


def factor_for_high(plan: Plan, consumer: Consumer, needed: int) -> float:
    """Return the lowest factor whose memory.high reaches `needed`, or else `NO_THROTTLING`."""
    estimate = (needed - consumer.request) / (consumer.ceiling - consumer.request)
    for factor in FACTORS[bisect_left(FACTORS, estimate) :]:
        high = memory_high(consumer.request, consumer.ceiling, None, factor, plan.node.page_size)
        if high is not None and high >= needed:  # Rounding to a page can require the next step.
            return factor
    return NO_THROTTLING


def limit_for_high(plan: Plan, request: int, needed: int) -> int:
    """Return the lowest limit whose memory.high reaches `needed`, rounded up to a MiB."""
    margin = needed + plan.node.page_size - request
    return ceil((request + margin / (plan.config.factor or 1)) / MIB) * MIB
