"""Read the CPU Manager checkpoint, the online CPUs, and the other hardware that kubelet checks."""

from __future__ import annotations

import errno
import posixpath
from collections.abc import Iterable

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import CHECKPOINT_LIMIT, read_capacity, read_machine
from memqos.errors import HostIOError, InputError
from memqos.formats.cpu_list import parse_cpu_list
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT
from memqos.kubelet.validation.review import Hardware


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


def read_hardware(host: Host) -> Hardware:
    """Read what kubelet checks its settings against. Whatever cannot be read is unknown."""
    try:
        machine, _ = read_machine(host)
    except HostIOError, InputError:
        return Hardware(capacity_bytes=read_capacity(host), online_cpus=read_online_cpus(host, ()))
    numa_nodes = tuple(node.id for node in machine.nodes)
    return Hardware(
        capacity_bytes=machine.capacity_bytes,
        hugepages=machine.hugepages_bytes,
        numa_nodes=numa_nodes,
        online_cpus=read_online_cpus(host, numa_nodes),
    )
