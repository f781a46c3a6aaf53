"""Find the name that kubelet registers its Node with."""

from __future__ import annotations

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.processes import read_process
from memqos.adapters.node.kubelet.service.unit_files import read_service
from memqos.adapters.node.records import NODE_NAME_RECORD
from memqos.errors import MemqosError
from memqos.kubelet.sources.flags.arguments import node_name


def read_node_name(host: Host) -> str | None:
    """Read the Node's name from a snapshot or from kubelet's flags; None if it is uncertain."""
    if not host.is_local and (recorded := host.find_text(NODE_NAME_RECORD).strip()):
        return recorded
    try:
        flags = read_process(host)[1] or read_service(host, "kubelet").flags
    except MemqosError:
        return None
    return node_name(flags, _read_hostname(host))


def _read_hostname(host: Host) -> str:
    """Return the node's hostname.

    Return an empty string if the hostname that this process sees might not be the node's, as in a
    container.
    """
    if not host.is_local or not host.exists("run/systemd/system"):
        return ""
    # After "chroot /host", the files are the node's, but the kernel reports the pod's hostname.
    hostname = host.find_text("proc/sys/kernel/hostname").strip()
    return hostname if hostname in host.find_text("etc/hostname").split() else ""
