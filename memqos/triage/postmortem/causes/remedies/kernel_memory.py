"""Advice for an OOM kill in which the kernel held the memory.

That is slab, page tables, the hugepage pool, or socket buffers. No process's RSS shows these.
"""

from __future__ import annotations

from memqos.reporting.advice import Advice, Command, Step, command_step, fix
from memqos.reporting.rules.memory_qos import EVICTS_PODS
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import KillCause


FIND_SLAB_CACHE = fix(
    "Find the growing slab cache. Then fix the workload, or update the kernel or driver. Adding "
    "memory only delays the next kill.",
    command_step(
        "List the slab caches on the node:", "slabtop", "--once", "--sort=c", needs_root=True
    ),
)
SHRINK_PAGE_TABLES = fix(
    "Run fewer processes that map the same large memory region, or use hugepages for that region."
)

# The Memory Manager's checkpoint records the size of the hugepage pool.
_MOVE_CHECKPOINT = Step(
    "If the Memory Manager policy is Static, stop kubelet and rename the "
    "memory_manager_state file in kubelet's root directory.",
    # talosctl cannot stop kubelet.
    on_talos=Step(
        "If the Memory Manager policy is Static, remove any Guaranteed DaemonSet or static pods. "
        "Then rename the node's /var/lib/kubelet/memory_manager_state from a privileged pod "
        "while kubelet still runs."
    ),
)
SHRINK_HUGEPAGES = fix(
    "Shrink the hugepage pool to what the pods request.",
    Step(f"Drain the node. {EVICTS_PODS}"),
    Step("Lower vm.nr_hugepages, or hugepages= on the kernel command line."),
    _MOVE_CHECKPOINT,
    Step("Reboot the node or restart kubelet to update the node's reported capacity."),
    Step("Uncordon the node."),
    side_effects=[
        "With the Static policy, kubelet will not start if its old checkpoint is still in place."
    ],
)

_LIST_SOCKETS = ("ss", "--memory", "--processes", "--tcp", "--udp")
_HOST_SOCKETS = command_step("List the sockets on the node:", *_LIST_SOCKETS, needs_root=True)
_POD_SOCKETS = Step(
    "List the sockets in a pod's network namespace. Run this on the node, with the PID of a "
    "running process of that pod:",
    Command(("nsenter", "--target", "PID", "--net", *_LIST_SOCKETS), needs_root=True),
    on_talos=_HOST_SOCKETS,  # talosctl shows all network namespaces.
)


def find_sockets(incident: Incident) -> Advice:
    """Return advice for socket buffers. ss shows only one network namespace."""
    explanation = (
        "Find the sockets with large queues, then reduce the connections or their buffer sizes."
    )
    if incident.cause is KillCause.NODE:
        return fix(explanation, _HOST_SOCKETS, _POD_SOCKETS)
    if incident.pod or incident.cause is KillCause.PODS_LIMIT:
        return fix(explanation, _POD_SOCKETS)
    return fix(explanation, _HOST_SOCKETS)
