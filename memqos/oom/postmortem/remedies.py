"""Advice for the causes of kernel OOM kills."""

from __future__ import annotations

import re

from memqos.oom.postmortem.events import CONTAINER_ID, KillCause
from memqos.oom.postmortem.incident import Incident
from memqos.results import Advice, AdviceType, Command, Step, fix


def run(description: str, *argv: str, needs_root: bool = False) -> Step:
    """Build a step that runs a command."""
    return Step(description, Command(argv, needs_root))


def kubectl_pod(verb: str, pod: str) -> tuple[str, ...]:
    """Return the kubectl arguments for a validated ``namespace/name`` or ``name``."""
    namespace, _, name = pod.rpartition("/")
    return ("kubectl", verb, "pod", *(("-n", namespace) if namespace else ()), name)


KERNEL_MEMORY = fix(
    "Find the growing slab cache. Then fix the workload, or update the kernel or driver. Adding "
    "memory only delays the next kill.",
    run("", "slabtop", "--once", "--sort=c", needs_root=True),
)
PAGE_TABLES = fix(
    "Run fewer processes that map the same large memory region, or use hugepages for that region."
)
SOCKETS = fix(
    "Find the sockets with large queues, then reduce the connections or their buffer sizes.",
    run("", "ss", "--memory", "--processes", "--tcp", "--udp", needs_root=True),
)
HUGEPAGES = fix(
    "Shrink the hugepage pool to what the pods request.",
    Step("Drain the node."),
    Step("Lower vm.nr_hugepages, or hugepages= on the kernel command line."),
    Step("Reboot the node or restart kubelet to update the node's reported capacity."),
    Step("Uncordon the node."),
    side_effects=["With the Static memory manager policy, kubelet rejects its old checkpoint."],
)
POD_TMPFS = fix(
    "Keep the total size of memory-backed emptyDir volumes and /dev/shm below the limit.",
    Step("Set sizeLimit on the emptyDir well below the memory limit, or move it to disk."),
    Step("Delete the pod to free the existing files."),
    side_effects=["The files are lost, and writes beyond sizeLimit fail."],
)
HOST_TMPFS = fix(
    "Delete the files in tmpfs. Then limit its size with the size= mount option, or with "
    "sizeLimit for an emptyDir.",
    run("Find the full tmpfs:", "df", "-h", "-t", "tmpfs", needs_root=True),
    run("Check System V shared memory:", "ipcs", "-m", needs_root=True),
)
DIRTY_PAGES = fix(
    "Make the process that writes the files sync regularly or use direct I/O. Alternatively, "
    "lower vm.dirty_bytes. On cgroup v1, migrate to cgroup v2, which throttles "
    "writers per cgroup.",
    side_effects=["Writes slow down, and vm.dirty_bytes affects the whole node."],
)
UNACCOUNTED = fix(
    "Check for a hypervisor balloon, the ZFS ARC, and GPU or network drivers. Collect "
    "/proc/meminfo and /proc/vmallocinfo while usage is high."
)
NUMA = fix(
    "Free memory on those NUMA nodes, or widen the process's cpuset or memory policy.",
    run("", "numastat", "-m"),
)
JVM_HEAP = fix(
    "Keep the heap near 75% of the memory limit, with -Xmx or -XX:MaxRAMPercentage. If the JDK "
    "does not detect the limit, update the JDK.",
    run("Check in the container:", "java", "-XshowSettings:system", "-version"),
)
GROUP_KILL = Advice(
    AdviceType.WORKAROUND,
    "To kill only the largest process, set singleProcessOOMKill: true in the kubelet "
    "configuration (1.32 or later), restart kubelet, and recreate the pod.",
    side_effects=(
        "Any container on the node can then keep running after one of its processes is killed.",
    ),
)
TALOS_SERVICE = fix(
    "Upgrade Talos; newer releases have higher memory limits for Talos services. If the kills "
    "continue, reduce the load on the service and report the log to the Talos project."
)
NOTHING_KILLABLE = fix(
    "Stop the process that has oom_score_adj -1000, or give it more memory. Keep oom_score_adj "
    "above -1000 for processes that can grow."
)
SYSRQ = fix(
    "Find the program that writes 'f' to /proc/sysrq-trigger, such as a watchdog or a test."
)
OVERCOMMITTED = fix(
    "Set the memory requests of the node's pods to their real usage, and reserve memory for the "
    "host with systemReserved.",
    side_effects=["Fewer pods fit on the node."],
)
COLLECT_STATISTICS = fix(
    "Collect /proc/meminfo and the cgroup's memory.stat while usage is high. "
    "Check for locked memory, or a memory.min that prevents reclaim."
)
_COLLECT_LOG = run("", "journalctl", "-k", "--no-pager", needs_root=True)


def limit_other_process(name: str) -> Advice:
    """Return advice to limit a process that used up the memory but was not the victim."""
    return fix(
        f"Reduce or limit the memory of {name}. Use MemoryMax= for a systemd unit, "
        "or resources.limits.memory for a pod."
    )


def resize(incident: Incident) -> Advice:
    """Return advice to adjust the victim's memory limit or request to fit its usage."""
    subject = incident.subject
    if incident.is_shared and incident.pod:
        return fix(
            f"Set resources.requests.memory of {subject} to its normal usage, and set a limit "
            "that the node can provide.",
            side_effects=["Fewer pods fit on the node, and the pod's QoS class can change."],
        )
    if incident.is_shared:
        return fix(f"Reduce the usage of {subject}, or cap it with {_limit_setting(subject)}.")
    if incident.cause is KillCause.OTHER_LIMIT:
        setting = _limit_setting(incident.event.limited_cgroup or "")
        return fix(f"Reduce the usage, or raise the limit with {setting}.")
    if incident.cause is KillCause.NOT_LOGGED:
        return fix("Reduce the usage, or raise the limit.")
    return fix(
        f"Reduce the usage, or raise resources.limits.memory of {subject}.",
        side_effects=["A Guaranteed pod becomes Burstable unless you also raise the request."],
    )


def collect_log(incident: Incident) -> Advice:
    """Advise collecting the kernel's full report."""
    node = incident.event.node or "the node"
    explanation = f"Collect the unfiltered kernel log of {node}, and analyze it again."
    if incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT):
        explanation += (
            f" If the usage is normal, raise resources.limits.memory of {incident.subject}."
        )
    return fix(explanation, _COLLECT_LOG)


def _limit_setting(cgroup: str) -> str:
    """Return the name of the setting that controls the memory limit of a non-pod cgroup."""
    name = cgroup.removesuffix("/container").rpartition("/")[2]
    if cgroup.startswith("/lxc"):
        return "lxc.cgroup2.memory.max"
    if re.match(r"/(?:system|podruntime|init)(?:/|$)", cgroup):
        return "the service's own settings, because Talos manages this cgroup"
    if CONTAINER_ID.search(name):
        return "--memory of docker or podman"
    if name.endswith(".slice"):
        return "kubeReserved or systemReserved if kubelet enforces them, or else MemoryMax="
    if name.endswith((".service", ".scope")):
        return "MemoryMax= in its systemd unit"
    return "memory.max of its cgroup"
