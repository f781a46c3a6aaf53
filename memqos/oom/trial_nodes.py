"""Make up the nodes on which a trigger is tried: healthy ones, and ones that are short of memory.

A trigger can be an error because of these nodes, so each must be one that can exist under Talos.
There, only Guaranteed pods give their class a memory.max, and the node's services always use some
memory. The variables of a class are sums over its cgroups, so one cgroup stands for each class.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import product
from typing import NamedTuple

from memqos.base.quantity import MIB
from memqos.core.expression import OOMClass
from memqos.oom.config import OOMConfig
from memqos.oom.variables import Variables


# More than any threshold for a size in bytes, or for a stall total in microseconds.
_HUGE = 10**14
_SMALL_BYTES = 64 * MIB
_SERVICES = (OOMClass.PODRUNTIME, OOMClass.SYSTEM)
# Talos adds up the pressure of the cgroups init and system, and that of all Guaranteed pods. Any
# other class is one cgroup, whose pressure cannot exceed 100%.
_CGROUP_COUNTS = {OOMClass.SYSTEM: 2, OOMClass.GUARANTEED: 110}
_SHORTAGE_PERCENTS = (1, 3, 6, 12, 25, 40, 60, 80, 100)
_WITH_AND_WITHOUT_GUARANTEED = (
    tuple(OOMClass),
    tuple(oom_class for oom_class in OOMClass if oom_class is not OOMClass.GUARANTEED),
)


class _Cgroup(NamedTuple):
    """The state of a cgroup. Its averages were half as high at the previous sample."""

    avg10: float = 0
    long_average: float = 0  # avg60 and avg300
    total_us: int = 0  # the stall total at the previous sample
    stall_us: int = 0  # the stall since then
    current: int = _SMALL_BYTES
    growth: int = 0  # the rise of `current` since the previous sample
    peak: int = _SMALL_BYTES
    limit: int = _HUGE  # It counts only for Guaranteed pods.


_AT_REST = _Cgroup()


def idle_node(config: OOMConfig) -> Variables:
    """Return a node that has never stalled, and has no pods yet."""
    return _node(config, _AT_REST, dict.fromkeys(_SERVICES, _AT_REST))


def recovered_nodes(config: OOMConfig) -> Iterator[Variables]:
    """Yield healthy nodes that once ran short of memory.

    Their totals and peaks are huge, because those never fall. Each class has also just stalled for
    7 ms, as one did in a recording with half of the memory available.
    """
    cgroup = _Cgroup(avg10=0.06, long_average=0.01, total_us=_HUGE, stall_us=7_000, peak=_HUGE)
    for classes in _WITH_AND_WITHOUT_GUARANTEED:
        yield _node(config, cgroup, dict.fromkeys(classes, cgroup))


def nodes_with_pod_at_limit(config: OOMConfig) -> Iterator[Variables]:
    """Yield nodes with free memory, on which one small pod stalls at its own limit."""
    beginning = _stalling(config, 100, _SMALL_BYTES)._replace(growth=0)
    lasting = beginning._replace(long_average=100)
    for oom_class, pod in product((OOMClass.BURSTABLE, OOMClass.GUARANTEED), (beginning, lasting)):
        yield _node(config, pod, dict.fromkeys(OOMClass, _AT_REST) | {oom_class: pod})


def stalled_nodes(config: OOMConfig) -> Iterator[Variables]:
    """Yield completely stalled nodes, whose pressure and usage are still rising."""

    def stalled(count: int) -> _Cgroup:
        # A stalled Talos samples late, but divides by the configured interval. So no rate is too
        # high to occur.
        cgroup = _stalling(config, 100 * count, _HUGE)
        return cgroup._replace(long_average=cgroup.avg10, stall_us=_HUGE)

    for classes in _WITH_AND_WITHOUT_GUARANTEED:
        cgroups = {oom_class: stalled(_CGROUP_COUNTS.get(oom_class, 1)) for oom_class in classes}
        yield _node(config, stalled(1), cgroups)


def partly_stalled_nodes(config: OOMConfig) -> Iterator[Variables]:
    """Yield nodes at several stages of a shortage, in all classes or only in some."""
    affected = (tuple(OOMClass), _SERVICES, *((oom_class,) for oom_class in OOMClass))
    for classes, percent in product(affected, _SHORTAGE_PERCENTS):
        cgroup = _stalling(config, percent, percent * 1024 * MIB)
        cgroups = dict.fromkeys(OOMClass, _AT_REST) | dict.fromkeys(classes, cgroup)
        yield _node(config, cgroup, cgroups)


def _stalling(config: OOMConfig, percent: int, size: int) -> _Cgroup:
    """Return a cgroup that has begun to stall for a share of the time, and fills its limit."""
    return _Cgroup(
        avg10=percent,
        long_average=percent / 10,
        total_us=_HUGE,
        stall_us=config.interval_ns * percent // 100_000,
        current=size,
        growth=size // 2,
        peak=size,
        limit=size,
    )


def _node(config: OOMConfig, root: _Cgroup, cgroups: Mapping[OOMClass, _Cgroup]) -> Variables:
    """Return the variables that the configured Talos release computes for a node."""
    members = tuple(
        (oom_class.label, oom_class)
        for oom_class in cgroups
        if oom_class not in config.talos.ignored_classes
    )
    by_path = {"": root, **{path: cgroups[oom_class] for path, oom_class in members}}
    return Variables(
        tree={path: _files(path, cgroup) for path, cgroup in by_path.items()},
        previous={
            path: _files(path, _previous_sample(cgroup, sees_growth=config.talos.has_size_rates))
            for path, cgroup in by_path.items()
        },
        members=members,
        interval_ns=config.interval_ns,
    )


def _previous_sample(cgroup: _Cgroup, *, sees_growth: bool) -> _Cgroup:
    growth = cgroup.growth if sees_growth else 0
    return cgroup._replace(
        avg10=cgroup.avg10 / 2,
        long_average=cgroup.long_average / 2,
        stall_us=0,
        current=cgroup.current - growth,
        peak=cgroup.peak - growth,
        limit=cgroup.limit - growth,  # Guaranteed pods have started.
    )


def _files(path: str, cgroup: _Cgroup) -> dict[str, str]:
    pressure = (
        f"avg10={cgroup.avg10:.2f} avg60={cgroup.long_average:.2f} "
        f"avg300={cgroup.long_average:.2f} total={cgroup.total_us + cgroup.stall_us}"
    )
    return {
        "memory.pressure": f"some {pressure}\nfull {pressure}\n",
        "memory.current": str(cgroup.current),
        "memory.peak": str(cgroup.peak),
        "memory.max": str(cgroup.limit) if path == OOMClass.GUARANTEED.label else "max",
    }
