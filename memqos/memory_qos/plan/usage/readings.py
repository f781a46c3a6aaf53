"""Read the memory usage of a node's pods from its cgroups or from kubelet's Summary API."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, NamedTuple

from attrs import Factory, frozen

from memqos.base.quantity import MAX_INT64
from memqos.base.wording import format_names
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import parse_flat, parse_size
from memqos.errors import InputError
from memqos.formats.fields import lookup
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.memory_qos.livelock import unreclaimable_bytes
from memqos.memory_qos.usage_table import UsageSource
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput


class Usage(NamedTuple):
    """The memory that a cgroup uses, in bytes.

    Attributes:
        total_bytes: memory.current, which includes page cache.
        anon_bytes: The part that the kernel cannot drop. Only a cgroup's files show all of it,
            and not just the anonymous memory.
        possible_tmpfs_bytes: A further part that is either active page cache, or tmpfs and shared
            memory. The Summary API and Prometheus do not tell them apart.
        unswappable_bytes: How much of `anon_bytes` not even swap can take, such as kernel memory.
        stuck_percent: The share of time in which it is stuck above its present memory.high.
    """

    total_bytes: int
    anon_bytes: int
    possible_tmpfs_bytes: int = 0
    unswappable_bytes: int = 0
    stuck_percent: float = 0

    @property
    def working_set_bytes(self) -> int:
        """The most that the kernel may be unable to reclaim without swap."""
        return self.anon_bytes + self.possible_tmpfs_bytes

    def swappable_bytes(self, swap_limit: int) -> int:
        """Return how much of `anon_bytes` the kernel can move to swap."""
        return min(swap_limit, self.anon_bytes - self.unswappable_bytes)

    def would_stall(self, high: int, swap_limit: int) -> bool:
        """Return whether more than `high` bytes can be neither dropped nor swapped."""
        return self.anon_bytes - self.swappable_bytes(swap_limit) > high

    def as_stuck(self, unreclaimed: int, percent: float) -> Usage:
        """Return the usage of a livelock, which proves that `unreclaimed` is no page cache."""
        rest = self.working_set_bytes - unreclaimed
        return Usage(self.total_bytes, unreclaimed, rest, stuck_percent=percent)


class Waiting(NamedTuple):
    """The percentage of the last 10 and 60 seconds in which some task waited for memory."""

    avg10: float
    avg60: float


NO_WAITING: Final = Waiting(0, 0)


class Sample(NamedTuple):
    """A reading or a peak of a container, and the name of the pod that it is from."""

    usage: Usage
    source: UsageSource
    pod: str


@frozen(kw_only=True)
class NodeUsage:
    """The memory usage of the pods on one node.

    Attributes:
        readings: The usage by pod UID and container name. The name is None for the whole pod.
        waiting: The pressure of each container, and of each pod, for which kubelet measures it.
        includes_tmpfs: Whether `Usage.anon_bytes` includes tmpfs and shared memory.
        recursive: Whether the mount option memory_recursiveprot is set.
    """

    readings: Mapping[tuple[str, str | None], Usage]
    waiting: Mapping[tuple[str, str | None], Waiting] = Factory(dict)
    includes_tmpfs: bool = True
    recursive: bool = True

    @property
    def measures_pressure(self) -> bool:
        """Whether `waiting` has a container. With the runtime's statistics, it has only pods."""
        return any(container for _, container in self.waiting)


def usage_from_cgroups(tree: CgroupTree, pods: Iterable[Pod]) -> NodeUsage:
    """Read the usage of running pods from a cgroup tree.

    Args:
        tree: The node's cgroups. Those without memory.current or memory.stat are left out.
        pods: The node's pods, with the container IDs from their status.

    Raises:
        InputError: A file is malformed, or pods are running but none of them is in the tree.
    """
    running = [pod for pod in pods if pod.active and pod.container_ids]
    names = name_cgroups((cgroup.path for cgroup in tree.cgroups), running)
    present = {identity.uid for identity in names.identities.values()}
    if running and not any(pod.uid in present for pod in running):
        raise InputError("none of these pods is in the cgroup tree; pass the pods of this node")
    readings = {}
    for cgroup in tree.cgroups:
        identity = names.identities[cgroup.path]
        container = names.containers.get(identity.container_id or "")
        if not identity.role or not identity.uid or (identity.container_id and not container):
            continue
        if usage := cgroup_usage(cgroup):
            readings[identity.uid, container] = usage
    return NodeUsage(readings=readings, recursive=tree.recursive is not False)


def cgroup_usage(cgroup: CgroupFiles) -> Usage | None:
    """Return a cgroup's usage, or None if it lacks memory.current or memory.stat."""
    total = cgroup.value("memory.current", parse_size)
    stat = cgroup.value("memory.stat", parse_flat) or {}
    unreclaimable = unreclaimable_bytes(total, stat)
    if total is None or unreclaimable is None:
        return None
    swappable = stat.get("anon", 0) + stat.get("shmem", 0)
    return Usage(total, unreclaimable, unswappable_bytes=max(0, unreclaimable - swappable))


def parse_summary(response: object) -> NodeUsage:
    """Read the usage of pods from the decoded response of kubelet's ``/stats/summary``.

    Pods and containers without ``usageBytes`` or ``rssBytes`` are left out.

    Source: k8s.io/kubelet/pkg/apis/stats/v1alpha1.

    Raises:
        InputError: The response is not a Summary.
    """
    summary: Any = response
    readings, waiting = {}, {}
    try:
        # If the kernel has no PSI, kubelet reports zeros. Some task has always waited for a CPU.
        has_psi = lookup(summary, "node", "cpu", "psi", "some", "total") != 0
        for pod in summary["pods"] or ():
            containers = ((item["name"], item) for item in pod.get("containers") or ())
            for name, stats in ((None, pod), *containers):
                if usage := _summary_usage(stats.get("memory") or {}):
                    key = pod["podRef"]["uid"], name
                    readings[key] = usage
                    if has_psi and (psi := stats["memory"].get("psi")):
                        waiting[key] = _summary_waiting(psi["some"])
    except AttributeError, KeyError, TypeError, ValueError:
        raise InputError("the response is not a Summary", source="stats/summary") from None
    return NodeUsage(readings=readings, waiting=waiting, includes_tmpfs=False)


def _summary_waiting(some: Mapping[str, Any]) -> Waiting:
    waiting = Waiting(some["avg10"], some["avg60"])
    if waiting == NO_WAITING:  # Most can share one object.
        return NO_WAITING
    if not all(0 <= percent <= MAX_INT64 for percent in waiting):
        raise ValueError
    return waiting


def _summary_usage(memory: Mapping[str, Any]) -> Usage | None:
    total, anon = memory.get("usageBytes"), memory.get("rssBytes")
    if not total or anon is None:  # kubelet reports zeros for a container without statistics.
        return None
    working_set = memory.get("workingSetBytes", total)
    for size in total, anon, working_set:
        if type(size) is not int or not 0 <= size <= MAX_INT64:
            raise ValueError
    return usage_between(anon, working_set, total)


def usage_between(rss: int, working_set: int, total: int | None = None) -> Usage:
    """Derive a container's usage from the two sizes that cAdvisor reports.

    The working set leaves out only inactive page cache, which tmpfs never is. rss can be larger,
    because it still counts the pages that a program has released with MADV_FREE.
    """
    anon = min(rss, working_set)
    return Usage(total or working_set, anon, working_set - anon)


def unread_usage(files: Collection[str]) -> tuple[Note, ...]:
    """Return what a preview on a node leaves unchecked, given `ManifestSet.running_pod_files`."""
    if not files:
        return ()
    message = (
        f"memqos did not read the memory usage of the pods in {format_names(files)}, because it "
        "treats the files in a directory as manifests instead of running pods"
    )
    return (Note(message, MissingInput.RUNNING_PODS),)
