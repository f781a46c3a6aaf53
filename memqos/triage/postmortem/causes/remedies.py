"""Advice for the causes of kernel OOM kills."""

from __future__ import annotations

from attrs import evolve

from memqos.base.qos import ADVISED_RATIO, QOSClass
from memqos.base.quantity import format_bytes
from memqos.manifests.pod import limit_bytes_of, pod_request, qos_class, to_bytes
from memqos.memory_qos.advice import change_unit
from memqos.memory_qos.plan.pod_edits import edit_memory, scale_requests
from memqos.memory_qos.sizing import (
    FEWER_PODS_FIT,
    NODE_SERVICE,
    ReachedLimit,
    double_limit,
    limit_daemon,
    only_if,
    raise_request,
)
from memqos.oom.killable import control_plane_limit
from memqos.reporting.advice import (
    Advice,
    Command,
    ReservationChange,
    Step,
    fix,
    no_action,
    workaround,
)
from memqos.reporting.rules.memory_qos import EVICTS_PODS
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import CONTAINER_ID, KillCause


# The cgroups that kubelet limits on Talos if it enforces a reservation.
_TALOS_RESERVATIONS = {"podruntime": "kubeReserved", "system": "systemReserved"}
# Ordinary writes can fill a limit below this size before the disk catches up.
_SMALL_LIMIT_BYTES = 1 << 30
# If the size of the node is unknown, only a limit above this is questioned.
_LARGE_LIMIT_BYTES = 8 << 30
# Usage exceeds a limit by this factor only if the limit was lowered.
_LOWERED_LIMIT_RATIO = 1.1
_TMPFS_CAUTION = (
    "Recreating the pod will delete these files. If you set sizeLimit, writes beyond that size "
    "will fail."
)


def command_step(description: str, *argv: str, needs_root: bool = False) -> Step:
    """Build a step that runs a command."""
    return Step(description, Command(argv, needs_root))


KERNEL_MEMORY = fix(
    "Find the growing slab cache. Then fix the workload, or update the kernel or driver. Adding "
    "memory only delays the next kill.",
    command_step(
        "List the slab caches on the node:", "slabtop", "--once", "--sort=c", needs_root=True
    ),
)
PAGE_TABLES = fix(
    "Run fewer processes that map the same large memory region, or use hugepages for that region."
)
_LIST_SOCKETS = ("ss", "--memory", "--processes", "--tcp", "--udp")
_HOST_SOCKETS = command_step("List the sockets on the node:", *_LIST_SOCKETS, needs_root=True)
_POD_SOCKETS = Step(
    "List the sockets in a pod's network namespace. Run this on the node, with the PID of a "
    "running process of that pod:",
    Command(("nsenter", "--target", "PID", "--net", *_LIST_SOCKETS), needs_root=True),
    on_talos=_HOST_SOCKETS,  # talosctl shows all network namespaces.
)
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
HUGEPAGES = fix(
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
HOST_TMPFS = fix(
    "If a database uses this memory, shrink its shared buffers. Otherwise, delete the files in "
    "tmpfs, and limit its size with the size= mount option, or with sizeLimit for an emptyDir.",
    command_step("Find the full tmpfs:", "df", "-h", "-t", "tmpfs", needs_root=True),
    command_step("Check System V shared memory:", "ipcs", "-m", needs_root=True),
)
JVM_HEAP = fix(
    "Keep the container's total heap near 75% of its memory limit, with -Xmx or "
    "-XX:MaxRAMPercentage. If the JDK does not detect the limit, update the JDK.",
    command_step(
        "To see which limit the JDK detects, run this in the container:",
        "java",
        "-XshowSettings:system",
        "-version",
    ),
)
KEEP_GROUP_KILL = no_action("Killing fewer processes would not remove the cause.")
COLLECT_STATISTICS = fix(
    "Collect /proc/meminfo and the cgroup's memory.stat while usage is high. "
    "Check for locked memory, or a memory.min that prevents reclaim."
)
COLLECT_LOG = Step(
    "Print the node's kernel log, which has the details unless kills were very frequent:",
    Command(("journalctl", "-k", "--no-pager"), needs_root=True),
)


def kill_single_process(incident: Incident) -> Advice:
    """Return how to keep the kernel from killing a whole container."""
    distribution = incident.event.distribution
    then = "" if distribution.generates_config else ", restart kubelet"
    if not distribution.rollout_resets_checkpoints:
        then += ", and recreate the pod"
    effect = (
        "After this change, any container on the node will be able to keep running after one of "
        "its processes is killed."
    )
    advice = workaround(
        "To kill only the largest process, set singleProcessOOMKill: true in the kubelet "
        f"configuration (1.32 or later){then}.",
        side_effects=filter(None, (effect, distribution.rollout_caution)),
    )
    return evolve(advice, setting="singleProcessOOMKill")


def find_sockets(incident: Incident) -> Advice:
    """Return advice for socket buffers. ss shows only one network namespace."""
    explanation = (
        "Find the sockets with large queues, then reduce the connections or their buffer sizes."
    )
    if incident.cause is KillCause.NODE:
        return fix(explanation, _HOST_SOCKETS, _POD_SOCKETS)
    return fix(explanation, _POD_SOCKETS if incident.pod or incident.is_shared else _HOST_SOCKETS)


def fit_tmpfs(incident: Incident) -> Advice:
    """Return advice for a pod whose files in tmpfs filled its limit."""
    advice = double_limit(reached_limit(incident)) if incident.is_own_limit else resize(incident)
    return evolve(
        advice,
        explanation=f"{advice.explanation} Alternatively, store less in emptyDir "
        "volumes, /dev/shm, or a database's shared buffers, and then recreate the pod. If the "
        "files keep growing, set the emptyDir's sizeLimit below the memory limit.",
        side_effects=(*advice.side_effects, _TMPFS_CAUTION),
    )


def stop_tmpfs_growth(incident: Incident) -> Advice:
    """Return advice for a pod whose files in tmpfs also filled a higher limit."""
    return _with_fallback(
        incident,
        "Make the program remove its old files from emptyDir volumes and /dev/shm, and keep the "
        "emptyDir's sizeLimit below the memory limit. Then recreate the pod. If the program "
        "needs all of these files",
        _TMPFS_CAUTION,
    )


def fit_runtime(incident: Incident, limit_bytes: int | None) -> Advice | None:
    """Return advice for a limit that is too low for the runtime, or None to suspect its unit."""
    if limit_bytes is None or limit_bytes < 1 << 20:
        return None
    target = reached_limit(incident).target
    return edit_memory(target, "Raise resources.limits.memory of the pod's containers.")


def recreate_pod(incident: Incident) -> Advice:
    """Return advice for a container that leftover shared memory keeps from starting."""
    return _with_fallback(
        incident,
        "Unless the container has since started, recreate the pod to free its shared memory. If "
        "the new pod fills up too, make the program remove its old files and shared memory "
        "segments. If it needs them",
        "Recreating the pod will delete the files in its emptyDir volumes.",
    )


def _with_fallback(incident: Incident, remedy: str, *side_effects: str) -> Advice:
    """Add a higher limit to a remedy that ends in a condition. An edit would hide the remedy."""
    limit = reached_limit(incident)
    advice = only_if(remedy, double_limit(evolve(limit, pod=None)))
    effects = (*side_effects, *advice.side_effects)
    return edit_memory(
        limit.target,
        advice.explanation,
        raises_request=advice.raises_request,
        side_effects=effects,
    )


def lower_request(incident: Incident) -> Advice:
    """Return advice for page cache that memory.min probably protected."""
    limit = reached_limit(incident)
    explanation = (
        "If Memory QoS is on and the pod's memory request equals its limit, lower the request "
        f"(resources.requests.memory) to {ADVISED_RATIO:.0%} of the limit. Otherwise, raise the "
        "limit."
    )
    if limit.target and limit.manifest and limit.qos is QOSClass.GUARANTEED:
        advice = scale_requests(limit.manifest, explanation, ADVISED_RATIO)
    else:
        advice = edit_memory(limit.target, explanation)
    effect = (
        "A lower request will allow the kernel to throttle the pod. A Guaranteed pod will become "
        "Burstable and lose its CPU and NUMA pinning."
    )
    return evolve(advice, side_effects=(effect,))


def reduce_overcommitment(incident: Incident) -> Advice:
    """Return advice for memory that many processes used up together."""
    if incident.cause is not KillCause.PODS_LIMIT:
        advice = edit_memory(
            None,
            "If the processes are not in pods, run fewer or smaller ones, or add memory to the "
            "node. For pods, set resources.requests.memory to their real usage, and reserve "
            "memory for the host with systemReserved.",
            for_any_pod=True,
            raises_request=True,
        )
        return evolve(advice, setting=ReservationChange("systemReserved"))
    # A larger reservation would lower the limit that was reached.
    explanation = (
        "Raise resources.requests.memory of the pods that use more than they request, so that "
        "the scheduler places some pods on other nodes."
    )
    if usage := usage_above_request(incident):
        return raise_request(reached_limit(incident), explanation, usage)
    return edit_memory(
        None, explanation, for_any_pod=True, raises_request=True, side_effects=[FEWER_PODS_FIT]
    )


def usage_above_request(incident: Incident) -> int | None:
    """Return the victim's anonymous memory in bytes, if that alone exceeded its pod's request."""
    pod, usage = incident.manifest, incident.victim_bytes
    return usage if pod and usage > to_bytes(pod_request(pod)) else None


def limit_other_process(incident: Incident, name: str, oom_score_adj: int | None) -> Advice:
    """Return advice for a process that used up the memory but was not the victim."""
    # Any pod can use these names, but only a few pods have a negative oom_score_adj.
    is_node_service = NODE_SERVICE.fullmatch(name) and (oom_score_adj or 0) <= 0
    if is_node_service and incident.cause is KillCause.OTHER_LIMIT:
        return resize(incident)
    if is_node_service and incident.cause is KillCause.NODE:
        return _node_service_advice(name)
    start = f"Reduce or limit the memory of process {name}. To set a limit, use"
    in_pod = "resources.limits.memory for a pod"
    if incident.cause is KillCause.POD_LIMIT:  # The process is in the victim's pod.
        return edit_memory(reached_limit(incident).target, f"{start} {in_pod}.")
    advice = edit_memory(None, f"{start} {in_pod}.", for_any_pod=True)
    if incident.cause is KillCause.PODS_LIMIT:
        return advice
    on_talos = resize(incident) if incident.cause is KillCause.OTHER_LIMIT else advice
    explanation = f"{start} MemoryMax= for a systemd unit, or {in_pod}."
    advice = edit_memory(None, explanation, for_any_pod=True)
    return evolve(limit_daemon(advice), on_talos=on_talos)


def shrink_shared_memory(incident: Incident, name: str) -> Advice:
    """Return advice for a process that maps nearly all shared memory."""
    reduce = (
        f"Reduce the shared memory of {name}, such as the RAM of a virtual machine or the shared "
        "buffers of a database"
    )
    if incident.is_own_limit:
        return only_if(f"{reduce}. Alternatively", double_limit(reached_limit(incident)))
    return fix(f"{reduce}, or {'add memory' if incident.is_shared else 'raise the limit'}.")


def free_numa_nodes(incident: Incident) -> Advice:
    """Return advice for the process that needed memory on full NUMA nodes, not for the victim."""
    if incident.pinned is None:
        remedy = (
            ", or widen the cpuset or memory policy of the process that invoked the OOM killer"
        )
    elif CONTAINER_ID.search(incident.event.cpuset or ""):  # kubelet owns a container's cpuset.
        remedy = (
            f" for {incident.pinned}. Pinned pods that share a NUMA node can fill it, and so can "
            "workloads that are not pinned. Limit the largest of them, or run them on another node"
        )
        if incident.node.capacity_bytes is None:  # Otherwise, doctor has just read the node.
            remedy += ". 'memqos doctor' reports any incorrect pinning"
    else:
        remedy = f", or widen the cpuset of {incident.pinned}"
    return fix(
        f"Free up memory on the full NUMA nodes{remedy}.",
        command_step("Show the free memory of each NUMA node:", "numastat", "-m"),
    )


def stop_unkillable(name: str) -> Advice:
    """Return advice for a process that used up the memory, and that the kernel cannot kill."""
    return fix(
        f"Stop the process {name}, or give it more memory. Keep oom_score_adj above -1000 for "
        "processes that can grow."
    )


def _node_service_advice(name: str) -> Advice:
    return fix(
        f"Check {name} for a memory leak. If its usage is normal, add memory or raise "
        "kubeReserved.",
        setting=ReservationChange("kubeReserved"),
    )


def resize(incident: Incident) -> Advice:
    """Return advice to adjust the victim's memory limit or request to fit its usage."""
    if incident.is_shared:
        is_pod = incident.pod or incident.cause is KillCause.PODS_LIMIT
        return fit_pod_to_node(incident) if is_pod else _fit_service_to_node(incident)
    if incident.cause is KillCause.OTHER_LIMIT:
        return _raise_other_limit(incident)
    return lower_heap(incident) or double_limit(reached_limit(incident))


def lower_heap(incident: Incident) -> Advice | None:
    """Return advice for a container whose JVM may use nearly all of any limit for its heap."""
    limit = reached_limit(incident)
    percent = limit.high_heap_percent
    if percent is None:
        return None
    return _with_fallback(
        incident,
        f"Lower -XX:MaxRAMPercentage of container {limit.container} from {percent:g} to about 75, "
        "because the JVM also needs memory outside its heap. If the smaller heap is not enough",
        "If the heap is too small, the JVM will throw OutOfMemoryError.",
    )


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
        advice = double_limit(reached_limit(incident))
        return evolve(advice, explanation=f"{advice.explanation} Alternatively, make {sync}")
    return fix(
        f"Make {sync} Alternatively, lower vm.dirty_bytes.",
        side_effects=[
            "Writes will slow down, and a lower vm.dirty_bytes will affect the whole node."
        ],
    )


def raise_limit_unless(incident: Incident, condition: str) -> Advice:
    """Return advice for a kill whose likely cause, the clause `condition`, does not hold now."""
    unless = f"If {condition} at the time of the kill, keep the limit. Otherwise"
    return only_if(unless, resize(incident))


def reached_limit(incident: Incident) -> ReachedLimit:
    """Describe the victim's container and the limit that was reached."""
    event = incident.event
    container, unnamed = _container_to_resize(incident)
    manifest = incident.manifest or event.manifest
    return ReachedLimit(
        size_bytes=event.limit_bytes,
        is_pod_cgroup=incident.cause is KillCause.POD_LIMIT,
        pod=incident.pod_name,
        manifest=manifest,
        replacement=incident.replacement,
        qos=incident.qos or (qos_class(manifest) if manifest else None),
        container=container,
        unnamed=unnamed,
        setting=control_plane_limit(manifest) if incident.pod else "the limit",
        node_bytes=incident.node.allocatable_bytes or incident.node.capacity_bytes,
        peak=incident.peak,
    )


def _container_to_resize(incident: Incident) -> tuple[str | None, str]:
    """Return the name of the container that used the memory, if known, and a description."""
    victim, consumers = incident.event.victim, incident.memory.consumers
    if incident.manifest and len(incident.manifest.containers) == 1:
        return incident.manifest.containers[0].name, "the container"
    if incident.cause is KillCause.POD_LIMIT and victim:  # The kernel kills in any container.
        if consumers and consumers[0] != incident.memory.victim:
            return None, _container_of(consumers[0].name)
        if victim.name == "pause":
            return None, "the pod's containers"
    name = incident.container if incident.has_container_name else None
    return name, _container_of(victim.name) if victim else "the container"


def _container_of(process: str) -> str:
    is_runtime = process.startswith("runc:[")
    return "the starting container" if is_runtime else f"the container that runs {process}"


def declared_limit(incident: Incident, container: str | None) -> int | None:
    """Return the bytes to which the latest spec limits a container, or else its pod, if any."""
    pod = incident.replacement or incident.manifest or incident.event.manifest
    return limit_bytes_of(pod, container) if pod else None


def _node_bytes(incident: Incident) -> int:
    """Return the size of the memory that ran out, or 0 if it is unknown."""
    node = incident.node
    return node.allocatable_bytes or node.capacity_bytes or incident.memory.total_bytes or 0


def may_fill(incident: Incident, limit_bytes: int) -> bool:
    """Return whether a limit may let one container use most of the node."""
    return limit_bytes > (_node_bytes(incident) // 2 or _LARGE_LIMIT_BYTES)


def lower_limit(incident: Incident, limit_bytes: int) -> str:
    """Return the clause that advises a lower limit, with a condition if the node is unknown."""
    end = "to fit on the node" if _node_bytes(incident) else "unless that fits on the node"
    return f"lower its {format_bytes(limit_bytes)} limit {end}"


def fit_pod_to_node(incident: Incident, usage_bytes: int | None = None) -> Advice:
    """Return advice for a pod that was killed because memory that it shares ran out.

    `usage_bytes` is the container's usage, if that can have been normal.
    """
    if incident.qos is not QOSClass.GUARANTEED:
        explanation = f"Set resources.requests.memory of {incident.subject} to its normal usage"
        limit = declared_limit(incident, incident.container)
        is_filled = usage_bytes and incident.node.is_filled_by(usage_bytes)
        peak = usage_bytes if is_filled else usage_above_request(incident)
        if limit is None:
            explanation += ", and set a memory limit that fits on the node"
        elif incident.is_limit_above_node or (peak and peak < limit and may_fill(incident, limit)):
            usage_bytes = None  # A request of the peak would exceed the new limit.
            explanation += f", and {lower_limit(incident, limit)}"
        return raise_request(reached_limit(incident), f"{explanation}.", usage_bytes)
    start = "The pod is Guaranteed, so it used no more than it requests."
    move = "pods that exceed their requests to other nodes."
    if incident.event.numa_nodes is not None:
        return fix(f"{start} Run fewer pinned workloads on those NUMA nodes.")
    if incident.cause is KillCause.PODS_LIMIT:
        return fix(f"{start} Move {move}")
    return fix(
        f"{start} Raise systemReserved, or move {move}",
        setting=ReservationChange("systemReserved"),
    )


def _fit_service_to_node(incident: Incident) -> Advice:
    event, subject = incident.event, incident.subject
    for name in (event.victim.name if event.victim else "", event.cgroup.rpartition("/")[2]):
        if NODE_SERVICE.fullmatch(name):
            return _node_service_advice(name)
    start = f"Reduce the memory usage of {subject}"
    name = _talos_reservation(event.cgroup) or "systemReserved"
    on_talos = fix(f"{start}, add memory, or raise {name}.", setting=ReservationChange(name))
    advice = fix(f"{start}, or cap it with {_limit_setting(subject)}.")
    return evolve(_with_unit_cautions(advice, subject), on_talos=on_talos)


def _raise_other_limit(incident: Incident) -> Advice:
    event = incident.event
    cgroup = event.limited_cgroup or ""
    if reservation := _talos_reservation(cgroup):
        return fix(
            f"The limit of {cgroup} comes from {reservation}, which kubelet enforces. Raise "
            f"{reservation} above the peak usage.",
            setting=ReservationChange(reservation),
        )
    name = cgroup.rpartition("/")[2]
    if NODE_SERVICE.fullmatch(name):
        advice = fix(
            f"Remove the limit of {name}, because every pod on the node depends on this service. "
            "Reserve its memory with kubeReserved instead.",
            setting=ReservationChange("kubeReserved"),
        )
        return change_unit(advice, "MemoryMax=infinity", cgroup)
    size, usage = event.combined_limit_bytes or event.limit_bytes, event.usage_bytes
    earlier_usage = ""
    if size and usage and usage > size * _LOWERED_LIMIT_RATIO:
        earlier_usage = f", which already used {format_bytes(usage)} when it got this limit"
    if incident.is_blamed:
        return fix(
            f"Look for a memory leak in {incident.subject}{earlier_usage}. Keep the limit, "
            "because the same program also used up memory that other processes need. If the kill "
            "stopped the program, start it again."
        )
    setting = _limit_setting(cgroup)
    if event.combined_limit_bytes:
        setting = "memory.memsw.limit_in_bytes (--memory-swap of docker or podman)"
    if earlier_usage:
        advice = fix(
            f"Look for a memory leak in {name}{earlier_usage}. If that usage is normal, set "
            f"{setting} above it."
        )
    else:
        limit = ReachedLimit(
            size_bytes=size,
            setting=setting,
            node_bytes=incident.node.capacity_bytes,
        )
        advice = double_limit(limit)
        if name.endswith(".service"):  # Nothing records what it used before it got the limit.
            advice = only_if(
                "If you set this limit to contain a leak, keep it, and start the service again if "
                "the kill stopped it. Otherwise",
                advice,
            )
    return _with_unit_cautions(advice, cgroup)


def _with_unit_cautions(advice: Advice, cgroup: str) -> Advice:
    """Complete advice that changes the `_limit_setting` of a cgroup, if it is a systemd unit."""
    if not _is_unit(cgroup):
        return advice
    if cgroup.endswith(".slice"):
        advice = evolve(advice, setting=ReservationChange("systemReserved"))
    return limit_daemon(advice)


def _is_unit(cgroup: str) -> bool:
    is_container = cgroup.startswith("/lxc") or CONTAINER_ID.search(cgroup.rpartition("/")[2])
    return not is_container and cgroup.endswith((".slice", ".service", ".scope"))


def _talos_reservation(cgroup: str) -> str | None:
    return _TALOS_RESERVATIONS.get(cgroup.removeprefix("/").partition("/")[0])


def collect_log(incident: Incident) -> Advice:
    """Advise collecting the kernel's full report."""
    node = incident.event.node or "the node"
    explanation = f"Collect the unfiltered kernel log of {node}, and pass it to memqos."
    condition = f"{explanation} If you expect this much memory usage"
    if incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT):
        return evolve(_with_fallback(incident, condition), steps=(COLLECT_LOG,))
    if reservation := _talos_reservation(incident.event.limited_cgroup or ""):
        explanation = f"{condition}, raise {reservation}, which sets this limit."
        return fix(explanation, COLLECT_LOG, setting=ReservationChange(reservation))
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
        return "MemoryMax= for its systemd unit"
    return "memory.max of its cgroup"
