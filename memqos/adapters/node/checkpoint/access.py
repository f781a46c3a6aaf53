"""Read what advice must know about a node: kubelet's unit, its paths and pod names."""

from __future__ import annotations

import re
from collections.abc import Mapping

from memqos.adapters.fs.host import Host, list_or_empty
from memqos.adapters.node.kubelet.service.discovery import DISTRIBUTION_UNITS, find_process_service
from memqos.adapters.node.kubelet.service.node_name import read_node_name
from memqos.adapters.node.kubelet.service.processes import find_kubelet
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir, read_recorded_root_dir
from memqos.adapters.node.memory import locate_checkpoint
from memqos.memory_manager.remediation.node_access import NodeAccess


def find_unit(host: Host) -> str | None:
    """Find the running or enabled systemd unit for kubelet. Return None without systemd."""
    if not host.exists("run/systemd/system"):
        return None
    processes = find_kubelet(host).verified
    cgroup = processes[0].cgroup if processes else ""
    # 0::/system.slice/snap.kubelet-eks.daemon.service
    match = re.search(r"/([\w@.-]+)\.service", cgroup)
    if match:
        return find_process_service(host, processes[0])[1].name or match[1]
    for unit in DISTRIBUTION_UNITS:
        if host.is_link(f"etc/systemd/system/multi-user.target.wants/{unit}.service"):
            return unit
    return "kubelet"


def read_node_access(host: Host, configured_dir: str | None = None) -> NodeAccess:
    """Find the checkpoint's path on the node, and the unit that runs kubelet.

    `configured_dir` is the ``--root-dir`` in a configuration that the user supplied.
    """
    location = locate_checkpoint(
        read_recorded_root_dir(host) or find_root_dir(host, configured_dir)
    )
    return NodeAccess(
        name=read_node_name(host),
        checkpoint=f"/{location}",
        unit=find_unit(host),
        is_local=host.is_local,
    )


def read_pod_names(host: Host) -> Mapping[str, str]:
    """Return each pod's ``namespace/name``, keyed by pod UID.

    The values come from the directory names in /var/log/pods.
    """
    directories = [name.split("_") for name in list_or_empty(host, "var/log/pods")]
    return {parts[2]: f"{parts[0]}/{parts[1]}" for parts in directories if len(parts) == 3}
