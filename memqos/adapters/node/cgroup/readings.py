"""Take the readings of a cgroup tree that a measurement of memory events compares."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import compression_of
from memqos.adapters.node.cgroup.mount import CGROUP_MOUNT
from memqos.adapters.node.cgroup.tree import EVENT_FILES, check_v2, read_cgroups
from memqos.cgroup.tree import CgroupTree


def is_snapshot(name: str) -> bool:
    """Return whether a name is that of a snapshot, rather than the path of a cgroup."""
    if name == "-" or compression_of(name) is not None:
        return True
    path = Path(name)
    try:
        return path.is_file() or (bool(path.name) and (path / CGROUP_MOUNT).is_dir())
    except OSError:
        return False


def find_copied_mount(host: Host) -> str | None:
    """Return the node's cgroup directory if it is a copy, whose counters never change."""
    mount = Path(host.resolve(CGROUP_MOUNT))
    return str(mount) if mount.is_dir() and not mount.is_mount() else None


def read_repeatedly(
    host: Host,
    interval_seconds: float,
    *,
    root: str | None = None,
    track: Callable[[range], Iterable[int]] = iter,
) -> Iterator[CgroupTree]:
    """Read the event counters of a live cgroup tree at each interval, without end.

    Args:
        host: The node.
        interval_seconds: The time to wait after each reading.
        root: A directory with a cgroup tree to read instead of the node's.
        track: Wraps the steps of each wait, which last at most a second, to show progress.

    Raises:
        HostIOError: The tree cannot be read, or uses cgroup v1.
    """
    if root is None:
        host.check()
    check_v2(host, root=root)
    epoch = time.time() - time.monotonic()  # Adjusting the clock must not distort a window.
    steps = math.ceil(interval_seconds)

    def readings() -> Iterator[CgroupTree]:
        while True:
            tree = read_cgroups(host, EVENT_FILES, root=root)
            yield evolve(tree, captured_at=epoch + time.monotonic())
            for _ in track(range(steps)):
                time.sleep(interval_seconds / steps)

    return readings()
