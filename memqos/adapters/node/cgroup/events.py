"""Measure the memory events of a live node, or between two of its snapshots."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cgroup.tree import read_capture, read_log_names
from memqos.cgroup.tree import CgroupTree
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.canary.report import MeasuredEvents, measure_events
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups


#: Returns the cgroups of a reading to report on, with their descendants.
type Select = Callable[[CgroupTree, CgroupNames], tuple[str, ...]]


def measure_snapshots(
    before: Root, after: Root, pods: Sequence[Pod] | None, select: Select
) -> MeasuredEvents:
    """Run `measure_events` on two snapshots of a node.

    Args:
        before: The earlier snapshot.
        after: The later snapshot.
        pods: The running pods. Without them, the names come from the later snapshot.
        select: Chooses the cgroups in each snapshot.

    Raises:
        HostIOError: A snapshot cannot be read.
        InputError: See `measure_events`.
    """
    host = open_host(after)
    old, new = read_capture(before), read_capture(host)
    subtrees = [path for tree in (old, new) for path in select(tree, _name(host, pods, tree))]
    return measure_events(old, new, pods, names=_name(host, pods, old, new), subtrees=subtrees)


def measure_readings(
    readings: Iterator[CgroupTree],
    pods: Sequence[Pod] | None,
    select: Select,
    *,
    host: Host | None,
    interval_seconds: float,
) -> Iterator[MeasuredEvents]:
    """Run `measure_events` on each reading of a live node and the previous one.

    Args:
        readings: The result of `read_repeatedly`.
        pods: The running pods. Without them, the names are read from `host` after each interval,
            because restarted containers have new IDs.
        select: Chooses the cgroups in the first reading.
        host: The node, or None if the readings are those of a separate directory.
        interval_seconds: The interval of `readings`.

    Raises:
        HostIOError: The tree cannot be read.
        InputError: See `measure_events`.
    """
    old = next(readings)
    subtrees = select(old, _name(host, pods, old))
    for new in readings:
        names = _name(host, pods, old, new)
        yield measure_events(
            old, new, pods, names=names, subtrees=subtrees, interval_seconds=interval_seconds
        )
        old = new


def _name(host: Host | None, pods: Sequence[Pod] | None, *trees: CgroupTree) -> CgroupNames:
    logs = read_log_names(host) if pods is None and host is not None else ([], [])
    return name_cgroups((cgroup.path for tree in trees for cgroup in tree.cgroups), pods, logs)
