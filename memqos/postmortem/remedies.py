"""Advice for the causes of kernel OOM kills."""

from __future__ import annotations

import re

from attrs import evolve

from memqos.advice import Advice, AdviceType, Command, Step, fix, no_action
from memqos.kubelet.reservations import with_talos_caution
from memqos.manifests.pod import qos_class
from memqos.memory_qos.sizing import ReachedLimit, double_limit, only_if
from memqos.oom.killable import control_plane_limit
from memqos.postmortem.events import CONTAINER_ID, KillCause, OOMEvent
from memqos.postmortem.incident import Incident
from memqos.qos import ADVISED_RATIO, QOSClass


_NODE_ADDRESS = re.compile(r"\w[\w.:-]*", re.ASCII)
# The process or unit name of kubelet, of a program that embeds it, or of a container runtime.
_NODE_SERVICE = re.compile(
    r"(?:kubelet|kubelite|k3s|rke2|k0s|microshift|containerd|crio|docker)"
    r"(?:d|worker|controller|[ -](?:server|agent|shim))?(?:\.service)?"
)
# The cgroups that kubelet limits on Talos if it enforces a reservation.
_TALOS_RESERVATIONS = {"podruntime": "kubeReserved", "system": "systemReserved"}
# Talos has no shell. These talosctl arguments replace each program.
_TALOS_COMMANDS = {
    "journalctl": ("dmesg",),
    "slabtop": ("read", "/proc/slabinfo"),
    "ss": ("netstat", "--all", "--pods"),
    "df": ("mounts",),
    "ipcs": ("read", "/proc/sysvipc/shm"),
    "numastat": ("read", "/proc/zoneinfo"),
}
# Ordinary writes can fill a limit below this size before the disk catches up.
_SMALL_LIMIT_BYTES = 1 << 30
_FEWER_PODS = "After this change, fewer pods will fit on the node."


def run(description: str, *argv: str, needs_root: bool = False) -> Step:
    """Build a step that runs a command."""
    return Step(description, Command(argv, needs_root))


def talosctl(node: str, *arguments: str) -> tuple[str, ...]:
    """Return a talosctl command for a node, whose name may be empty or hostile."""
    return ("talosctl", *(("-n", node) if _NODE_ADDRESS.fullmatch(node) else ()), *arguments)


def for_node(advice: Advice, event: OOMEvent) -> Advice:
    """Replace the commands that the event's node cannot run, and add the cautions for Talos."""

    def adapt(step: Step) -> Step:
        arguments = _TALOS_COMMANDS.get(step.command.argv[0]) if step.command else None
        if arguments is None:
            return step
        return evolve(step, command=Command(talosctl(event.node, *arguments)))

    if not event.is_talos:
        return advice
    return with_talos_caution(evolve(advice, steps=tuple(map(adapt, advice.steps))))


KERNEL_MEMORY = fix(
    "Find the growing slab cache. Then fix the workload, or update the kernel or driver. Adding "
    "memory only delays the next kill.",
    run("List the slab caches on the node:", "slabtop", "--once", "--sort=c", needs_root=True),
)
PAGE_TABLES = fix(
    "Run fewer processes that map the same large memory region, or use hugepages for that region."
)
SOCKETS = fix(
    "Find the sockets with large queues, then reduce the connections or their buffer sizes.",
    run(
        "List the sockets on the node:",
        "ss",
        "--memory",
        "--processes",
        "--tcp",
        "--udp",
        needs_root=True,
    ),
)
HUGEPAGES = fix(
    "Shrink the hugepage pool to what the pods request.",
    Step("Drain the node."),
    Step("Lower vm.nr_hugepages, or hugepages= on the kernel command line."),
    Step(
        "If the Memory Manager policy is Static, stop kubelet and rename the "
        "memory_manager_state file in kubelet's root directory."
    ),
    Step("Reboot the node or restart kubelet to update the node's reported capacity."),
    Step("Uncordon the node."),
    side_effects=[
        "With the Static policy, kubelet will not start if its old checkpoint is still in place."
    ],
)
POD_TMPFS = fix(
    "Raise the memory limit, and raise the request too if the pod must stay Guaranteed. "
    "Alternatively, store less in emptyDir volumes, /dev/shm, or a database's shared buffers, "
    "and then recreate the pod. If the files keep growing, set the emptyDir's sizeLimit below "
    "the memory limit.",
    side_effects=[
        (
            "Recreating the pod will delete these files. If you set sizeLimit, writes beyond that "
            "size will fail."
        )
    ],
)
RECREATE_POD = fix(
    "If the container still cannot start, recreate the pod to free its shared memory. If the new "
    "pod fills up too, make the program remove its old files and shared memory segments, or "
    "raise the memory limit.",
    side_effects=["Recreating the pod will delete the files in its emptyDir volumes."],
)
HOST_TMPFS = fix(
    "If a database uses this memory, shrink its shared buffers. Otherwise, delete the files in "
    "tmpfs, and limit its size with the size= mount option, or with sizeLimit for an emptyDir.",
    run("Find the full tmpfs:", "df", "-h", "-t", "tmpfs", needs_root=True),
    run("Check System V shared memory:", "ipcs", "-m", needs_root=True),
)
LOWER_REQUEST = fix(
    "If Memory QoS is on and the pod's memory request equals its limit, lower the request to "
    f"{ADVISED_RATIO:.0%} of the limit. Otherwise, raise the limit.",
    side_effects=[
        (
            "A lower request will allow the kernel to throttle the pod. A Guaranteed pod will "
            "become Burstable and lose its CPU and NUMA pinning."
        )
    ],
)
JVM_HEAP = fix(
    "Keep the heap near 75% of the memory limit, with -Xmx or -XX:MaxRAMPercentage. If the JDK "
    "does not detect the limit, update the JDK.",
    run(
        "To see which limit the JDK detects, run this in the container:",
        "java",
        "-XshowSettings:system",
        "-version",
    ),
)
KEEP_GROUP_KILL = no_action("Killing fewer processes would not remove the cause.")
SINGLE_KILL = Advice(
    AdviceType.WORKAROUND,
    "To kill only the largest process, set singleProcessOOMKill: true in the kubelet "
    "configuration (1.32 or later), restart kubelet, and recreate the pod.",
    side_effects=(
        (
            "After this change, any container on the node will be able to keep running after "
            "one of its processes is killed."
        ),
    ),
)
OVERCOMMITTED = fix(
    "Set the memory requests of the node's pods to their real usage, and reserve memory for the "
    "host with systemReserved. If the processes are not in pods, run fewer or smaller ones, or "
    "add memory to the node.",
    setting="systemReserved",
    side_effects=[_FEWER_PODS],
)
COLLECT_STATISTICS = fix(
    "Collect /proc/meminfo and the cgroup's memory.stat while usage is high. "
    "Check for locked memory, or a memory.min that prevents reclaim."
)
COLLECT_LOG = run(
    "Print the node's kernel log:", "journalctl", "-k", "--no-pager", needs_root=True
)


def limit_other_process(incident: Incident, name: str, oom_score_adj: int | None) -> Advice:
    """Return advice for a process that used up the memory but was not the victim."""
    # Any pod can use these names, but only a few pods have a negative oom_score_adj.
    is_node_service = _NODE_SERVICE.fullmatch(name) and (oom_score_adj or 0) <= 0
    if incident.cause is KillCause.OTHER_LIMIT and (is_node_service or incident.event.is_talos):
        return resize(incident)
    if is_node_service and incident.cause is KillCause.NODE:
        return _reserve_for(name)
    settings = "resources.limits.memory for a pod"
    if not incident.event.is_talos and incident.cause is not KillCause.POD_LIMIT:
        settings = f"MemoryMax= for a systemd unit, or {settings}"
    return fix(f"Reduce or limit the memory of process {name}. To set a limit, use {settings}.")


def shrink_shared_memory(incident: Incident, name: str) -> Advice:
    """Return advice for a process that maps nearly all shared memory."""
    more = "add memory" if incident.is_shared else "raise the limit"
    if incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT):
        more = f"raise {_reached_limit(incident).field}"
    return fix(
        f"Reduce the shared memory of {name}, such as the RAM of a virtual machine or the shared "
        f"buffers of a database, or {more}."
    )


def free_numa_nodes(incident: Incident) -> Advice:
    """Return advice for the process that needed memory on full NUMA nodes, not for the victim."""
    if incident.pinned is None:
        remedy = (
            ", or widen the cpuset or memory policy of the process that invoked the OOM killer"
        )
    elif CONTAINER_ID.search(incident.event.cpuset or ""):  # kubelet owns a container's cpuset.
        remedy = (
            f" for {incident.pinned}. Workloads that are not pinned can fill any NUMA node, so "
            "limit their memory or run them on another node"
        )
    else:
        remedy = f", or widen the cpuset of {incident.pinned}"
    return fix(
        f"Free up memory on the full NUMA nodes{remedy}.",
        run("Show the free memory of each NUMA node:", "numastat", "-m"),
    )


def stop_unkillable(name: str) -> Advice:
    """Return advice for a process that used up the memory, and that the kernel cannot kill."""
    return fix(
        f"Stop the process {name}, or give it more memory. Keep oom_score_adj above -1000 for "
        "processes that can grow."
    )


def _reserve_for(name: str) -> Advice:
    return fix(
        f"Check {name} for a memory leak. If its usage is normal, add memory or raise "
        "kubeReserved.",
        side_effects=[_FEWER_PODS],
    )


def resize(incident: Incident) -> Advice:
    """Return advice to adjust the victim's memory limit or request to fit its usage."""
    if incident.is_shared:
        return fit_pod_to_node(incident) if incident.pod else _fit_service_to_node(incident)
    if incident.cause is KillCause.OTHER_LIMIT:
        return _raise_other_limit(incident)
    return double_limit(_reached_limit(incident))


def reduce_dirty_pages(incident: Incident) -> Advice:
    """Return advice for memory that was full of data on its way to the disk."""
    event = incident.event
    sync = "sure that the process that writes the files calls fsync regularly or uses direct I/O."
    if not event.is_cgroup_v2:
        sync += (
            " If the node uses cgroup v1, migrate to cgroup v2, which throttles writers per "
            "cgroup."
        )
    if incident.is_own_limit and event.limit_bytes and event.limit_bytes < _SMALL_LIMIT_BYTES:
        advice = resize(incident)
        return evolve(advice, explanation=f"{advice.explanation} Alternatively, make {sync}")
    return fix(
        f"Make {sync} Alternatively, lower vm.dirty_bytes.",
        side_effects=[
            "Writes will slow down, and a lower vm.dirty_bytes will affect the whole node."
        ],
    )


def raise_limit_unless(incident: Incident, condition: str) -> Advice:
    """Return advice for a kill whose likely cause, the clause `condition`, does not hold now."""
    return only_if(
        f"If {condition} at the time of the kill, that cause no longer applies. Otherwise",
        resize(incident),
    )


def _reached_limit(incident: Incident) -> ReachedLimit:
    event, termination = incident.event, incident.event.termination
    container, unnamed = _container_to_resize(incident)
    manifest = incident.manifest or (termination.manifest if termination else None)
    return ReachedLimit(
        size_bytes=event.limit_bytes if incident.names_container else None,
        is_pod_cgroup=incident.cause is KillCause.POD_LIMIT,
        pod=incident.pod_name,
        manifest=manifest,
        qos=incident.qos or (qos_class(manifest) if manifest else None),
        container=container,
        unnamed=unnamed,
        setting=control_plane_limit(manifest) if incident.pod else "the limit",
        node_bytes=incident.node.allocatable_bytes,
    )


def _container_to_resize(incident: Incident) -> tuple[str | None, str]:
    """Return the name of the container that used the memory, if known, and a description."""
    victim, consumers = incident.event.victim, incident.memory.consumers
    if not incident.names_container:
        return None, "the container"
    if incident.manifest and len(incident.manifest.containers) == 1:
        return incident.manifest.containers[0].name, "the container"
    if incident.cause is KillCause.POD_LIMIT and victim:  # The kernel kills in any container.
        if consumers and consumers[0] != incident.memory.victim:
            return None, f"the container that runs {consumers[0].name}"
        if victim.name == "pause":
            return None, "the pod's containers"
    name = incident.container if incident.has_container_name else None
    return name, f"the container that runs {victim.name}" if victim else "the container"


def fit_pod_to_node(incident: Incident) -> Advice:
    """Return advice for a pod that was killed because memory that it shares ran out."""
    if incident.qos is QOSClass.GUARANTEED:
        remedy = (
            "Raise systemReserved, or move pods that exceed their requests to other nodes."
            if incident.event.numa_nodes is None
            else "Run fewer pinned workloads on those NUMA nodes."
        )
        return fix(
            f"The pod is Guaranteed, so it used no more than it requests. {remedy}",
            setting="systemReserved" if incident.event.numa_nodes is None else None,
            side_effects=[_FEWER_PODS],
        )
    class_change = ["The pod will no longer be BestEffort."] * (
        incident.qos is QOSClass.BEST_EFFORT
    )
    return fix(
        f"Set resources.requests.memory of {incident.subject} to its normal usage, and set a "
        "memory limit that fits on the node.",
        side_effects=[_FEWER_PODS, *class_change],
    )


def _fit_service_to_node(incident: Incident) -> Advice:
    event, subject = incident.event, incident.subject
    for name in (event.victim.name if event.victim else "", event.cgroup.rpartition("/")[2]):
        if _NODE_SERVICE.fullmatch(name):
            return _reserve_for(name)
    if event.is_talos:
        reservation = _talos_reservation(event.cgroup) or "systemReserved"
        return fix(
            f"Reduce the memory usage of {subject}, add memory, or raise {reservation}.",
            setting=reservation,
            side_effects=[_FEWER_PODS],
        )
    return fix(f"Reduce the memory usage of {subject}, or cap it with {_limit_setting(subject)}.")


def _raise_other_limit(incident: Incident) -> Advice:
    event = incident.event
    cgroup = event.limited_cgroup or ""
    if reservation := _talos_reservation(cgroup):
        return fix(
            f"The limit of {cgroup} comes from {reservation}, which kubelet enforces. Raise "
            f"{reservation} above the peak usage.",
            setting=reservation,
            side_effects=[_FEWER_PODS],
        )
    name = cgroup.rpartition("/")[2]
    if _NODE_SERVICE.fullmatch(name):
        return fix(
            f"Remove the limit of {name}, because every pod on the node depends on this service. "
            "Reserve its memory with kubeReserved instead.",
            side_effects=[_FEWER_PODS],
        )
    setting = _limit_setting(cgroup)
    if event.combined_limit_bytes:
        setting = "memory.memsw.limit_in_bytes (--memory-swap of docker or podman)"
    size = event.combined_limit_bytes or event.limit_bytes
    limit = ReachedLimit(
        size_bytes=size if incident.names_container else None,
        setting=setting,
        node_bytes=incident.node.capacity_bytes,
    )
    return double_limit(limit)


def _talos_reservation(cgroup: str) -> str | None:
    return _TALOS_RESERVATIONS.get(cgroup.removeprefix("/").partition("/")[0])


def collect_log(incident: Incident) -> Advice:
    """Advise collecting the kernel's full report."""
    node = incident.event.node or "the node"
    explanation = f"Collect the unfiltered kernel log of {node}, and pass it to memqos."
    if incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT):
        explanation += (
            f" If you expect this much memory usage, raise {_reached_limit(incident).field}."
        )
    elif reservation := _talos_reservation(incident.event.limited_cgroup or ""):
        explanation += (
            f" If you expect this much memory usage, raise {reservation}, which sets this limit."
        )
        return fix(explanation, COLLECT_LOG, setting=reservation)
    return fix(explanation, COLLECT_LOG)


def _limit_setting(cgroup: str) -> str:
    """Return the name of the setting that controls the memory limit of a non-pod cgroup."""
    name = cgroup.removesuffix("/container").rpartition("/")[2]
    if cgroup.startswith("/lxc"):
        return "lxc.cgroup2.memory.max"
    if CONTAINER_ID.search(name):
        return "--memory of docker or podman"
    if name.endswith(".slice"):
        return "kubeReserved or systemReserved if kubelet enforces them, or else MemoryMax="
    if name.endswith((".service", ".scope")):
        return "MemoryMax= in its systemd unit"
    return "memory.max of its cgroup"
