"""Find out whether a node's kubelet is running."""

from __future__ import annotations

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_flags import find_root_dir
from memqos.adapters.node.processes import find_kubelet
from memqos.errors import MemqosError


#: The file in which a snapshot records the answer, as ``true`` or ``false``.
RUNNING_RECORD = "memqos/kubelet-running"


def is_kubelet_running(host: Host) -> bool | None:
    """Return whether kubelet runs; None if that is unknown, or if kubelet has never run here."""
    if host.root != "/" and (recorded := host.find_text(RUNNING_RECORD).strip()):
        return {"true": True, "false": False}.get(recorded)
    is_running = find_kubelet(host).is_running
    if is_running is not False:
        return is_running
    try:
        return False if host.exists(find_root_dir(host).lstrip("/")) else None
    except MemqosError:
        return None
