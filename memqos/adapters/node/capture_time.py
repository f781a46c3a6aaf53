"""Determine when a node's cgroup counters were read."""

from __future__ import annotations

import os
import re
import time

from memqos.adapters.fs.host import Host
from memqos.adapters.node.records import CAPTURE_TIME_RECORD
from memqos.cgroup.paths import MOUNT


_SECONDS = re.compile(r"[0-9]{1,10}(?:\.[0-9]{1,9})?(?!\S)")  # the start of `60.50 100.00`
_BOOT_TIME = re.compile(r"^btime ([0-9]{1,10})$", re.MULTILINE)  # `btime 1767614400`


def read_capture_time(host: Host, cgroup_root: str | None = None) -> float | None:
    """Return when the cgroup counters were read, in seconds since the epoch.

    For a live cgroup tree, this is the current time. For a snapshot or copied directory, it is the
    time recorded there, or None if no time was recorded.
    """
    if cgroup_root is not None:
        return time.time() if os.path.ismount(cgroup_root) else None
    if recorded := _SECONDS.match(host.find_text(CAPTURE_TIME_RECORD)):
        return float(recorded[0])
    if not host.is_archive and os.path.ismount(host.resolve(MOUNT.lstrip("/"))):
        return time.time()
    # collect.sh copies these two files.
    boot_time = _BOOT_TIME.search(host.find_text("proc/stat"))
    uptime = read_uptime(host)
    return float(boot_time[1]) + uptime if boot_time and uptime is not None else None


def read_uptime(host: Host) -> float | None:
    """Return the seconds since the node booted, or None if unknown."""
    uptime = _SECONDS.match(host.find_text("proc/uptime"))
    return float(uptime[0]) if uptime else None


def encode_capture_time(host: Host) -> bytes:
    """Return the content of a new snapshot's `CAPTURE_TIME_RECORD` file.

    The file records when the cgroup counters were read; see `read_capture_time`. If that time is
    unknown, the result depends on `host`. For a directory, the current time is used. For an
    archive, the result is empty.
    """
    seconds = read_capture_time(host)
    if seconds is None and not host.is_archive:
        seconds = time.time()
    return b"" if seconds is None else f"{seconds:.3f}\n".encode()
