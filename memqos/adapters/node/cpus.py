"""Read the CPU Manager checkpoint and the online CPUs."""

from __future__ import annotations

import errno
import posixpath
from collections.abc import Iterable

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import CHECKPOINT_LIMIT
from memqos.errors import HostIOError, InputError
from memqos.formats.cpu_list import parse_cpu_list
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT


ONLINE_CPUS = "sys/devices/system/cpu/online"


def read_cpu_checkpoint(host: Host, root_dir: str) -> bytes | None:
    """Read ``cpu_manager_state`` in kubelet's root directory; None if it is missing.

    Raises:
        HostIOError: The file exists, but cannot be read.
    """
    path = posixpath.join(root_dir, CPU_CHECKPOINT).lstrip("/")
    try:
        return host.read(path, limit=CHECKPOINT_LIMIT)
    except HostIOError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR):
            raise
        return None


def read_online_cpus(host: Host, numa_nodes: Iterable[int]) -> frozenset[int] | None:
    """Return the IDs of the online CPUs, or None if they are unknown.

    If the kernel's list of online CPUs is missing, combine the CPU lists of the NUMA nodes.
    """
    cpu_lists = [host.find_text(ONLINE_CPUS)]
    if not all(cpu_lists):
        paths = (f"sys/devices/system/node/node{node_id}/cpulist" for node_id in numa_nodes)
        cpu_lists = [host.find_text(path) for path in paths]
    if not all(cpu_lists):
        return None
    ranges = filter(None, (text.strip() for text in cpu_lists))
    try:
        return parse_cpu_list(",".join(ranges)) or None
    except InputError:
        return None
