"""Why a process was killed for memory, and what would have helped."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from attrs import frozen

from memqos._util import StrEnum
from memqos.manifests.pod import Pod
from memqos.oom.postmortem.kernel_log import KernelKill, find_kills


class KillCause(StrEnum):
    """Whose memory ran out.

    Attributes:
        CONTAINER_LIMIT: the container's own limit.
        POD_LIMIT: the limit of its pod.
        PODS_LIMIT: what kubelet leaves all pods together, or one of its QoS classes.
        OTHER_LIMIT: the limit of a cgroup that is not kubelet's.
        NODE: the node's memory, or that of the NUMA nodes that the process may use.
        SYSRQ: nobody's: somebody asked the kernel to kill.
        NOT_LOGGED: the log does not say.
        HANDLER: a userspace OOM handler killed it before the kernel had to.
        EVICTION: kubelet evicted its pod, as the node was short of something.
    """

    CONTAINER_LIMIT = "container-limit"
    POD_LIMIT = "pod-limit"
    PODS_LIMIT = "pods-limit"
    OTHER_LIMIT = "other-limit"
    NODE = "node"
    SYSRQ = "sysrq"
    NOT_LOGGED = "not-logged"
    HANDLER = "oom-handler"
    EVICTION = "eviction"


@frozen(kw_only=True)
class KillExplanation:
    """Why it happened, and what to do.

    Attributes:
        kill: what the log says.
        cause: whose memory ran out.
        pod: ``namespace/name``, its UID where no name is known, None outside pods.
        container: name, ID where no name is known, None outside containers.
        message: what happened, in words.
        next_step: the one thing to change.
    """

    kill: KernelKill
    cause: KillCause
    pod: str | None
    container: str | None
    message: str
    next_step: str


_UID = r"[0-9a-f]{8}(?:[-_][0-9a-f]{4}){3}[-_][0-9a-f]{12}|[0-9a-f]{32}"
_POD = re.compile(rf"^(.*?/[^/]*pod({_UID})(?:\.slice)?)(?:/(.+))?$")
_ID = re.compile(r"[0-9a-f]{64}")
_AFTER_HANDLER: Final = {
    "Talos": "talosctl{node} get oomactions -o yaml | memqos replay-oom -",
    "memqos": "memqos replay-oom, with the file of --actions, shows which clause fired",
    "earlyoom": "its options -m and -s say when it kills; disable it to leave pods to kubelet",
    "nohang": "its configuration says when it kills; disable it to leave pods to kubelet",
    "systemd-oomd": "oomctl lists what it watches: a slice with ManagedOOMMemoryPressure=kill or "
    "ManagedOOMSwap=kill; set auto there to leave pods to kubelet",
}


def explain_kills(text: str, pods: Iterable[Pod] = ()) -> tuple[KillExplanation, ...]:
    """Say of each OOM kill in a log whose memory ran out, and what would have helped.

    Args:
        text: of ``dmesg``, ``journalctl -k`` (JSON, too) or a console, also of several nodes.
        pods: as the API server has them with their status, for names.

    Raises:
        InputError: it is no log.
    """
    listed = tuple(pods)
    return tuple(_explain(kill, listed) for kill in find_kills(text))


def _explain(kill: KernelKill, pods: Iterable[Pod]) -> KillExplanation:
    parts = _POD.match(kill.cgroup or kill.limited or "")  # the victim is below who is limited
    uid = None if parts is None else parts[2].replace("_", "-")
    pod = next((pod for pod in pods if uid is not None and pod.uid == uid), None)
    container = None
    if parts is not None and parts[3]:
        container = _container(parts[3], pod)
    cause = _cause(kill)
    if len(kill.used) == 1:
        container = kill.used[0][0]
    message, next_step = _words(kill, cause, _who(kill, container), is_pods=parts is not None)
    return KillExplanation(
        kill=kill,
        cause=cause,
        pod=kill.pod or (uid if pod is None else f"{pod.namespace}/{pod.name}"),
        container=container,
        message=message,
        next_step=next_step,
    )


def _container(path: str, pod: Pod | None) -> str:
    """Name the container of a cgroup below its pod's; without its name, by its ID."""
    found = _ID.search(path)
    identifier = found[0] if found else path.removesuffix(".scope").rpartition("-")[2]
    if pod is None:
        return identifier[:12]
    names = {key: name for name, key in (*pod.ended_ids, *pod.container_ids)}
    if len(pod.containers) == 1:  # of many restarts, the status has only the last
        return pod.containers[0].name
    return names.get(identifier, identifier[:12])


def _who(kill: KernelKill, container: str | None) -> str:
    if container is not None:
        return f"container {container}"
    if kill.pod:
        return f"pod {kill.pod}"
    cgroup = kill.cgroup or kill.limited
    if cgroup and cgroup != "/":
        return cgroup
    if kill.processes:
        return f"process {kill.processes[0].name}"
    return "the pod" if kill.killer == "kubelet" else "a process"


def _cause(kill: KernelKill) -> KillCause:
    if kill.killer is not None:
        return KillCause.EVICTION if kill.killer == "kubelet" else KillCause.HANDLER
    if kill.by_sysrq:
        return KillCause.SYSRQ
    if kill.by_limit is False or kill.limited == "/":
        return KillCause.NODE
    if kill.limited is None:
        return KillCause.NOT_LOGGED
    if parts := _POD.match(kill.limited):
        if parts[3] is None:
            return KillCause.POD_LIMIT
        # crun has a cgroup of that name below the container's; others are those of a container
        # that runs containers or services itself.
        inner = parts[3].removesuffix("/container")
        return KillCause.OTHER_LIMIT if "/" in inner else KillCause.CONTAINER_LIMIT
    return KillCause.PODS_LIMIT if "kubepods" in kill.limited else KillCause.OTHER_LIMIT


def _words(kill: KernelKill, cause: KillCause, who: str, *, is_pods: bool) -> tuple[str, str]:
    """Return what happened and what to do."""
    limit = "" if kill.limit_bytes is None else f" of {_mib(kill.limit_bytes)}"
    limits = f"raise resources.limits.memory of {who}"
    no_request = "a higher request would not have helped"
    if kill.usage_bytes and 2 * kill.held.get("kernel", 0) > kill.usage_bytes:
        no_request += "; most of it is kernel memory: slabtop on the node shows of which kind"
    if cause is KillCause.CONTAINER_LIMIT:
        happened = f"{who} reached its own memory limit{limit}{_held(kill)}"
        return happened, f"{limits}, or let it use less; {no_request}"
    if cause is KillCause.POD_LIMIT:
        happened = f"its pod reached its memory limit{limit}{_held(kill)}"
        if not who.startswith("container "):  # the log does not name it
            limits = "raise resources.limits.memory of its containers"
        return happened, f"{limits}, or of the pod; {no_request}"
    if cause is KillCause.PODS_LIMIT:
        happened = f"the pods in {kill.limited} together reached its memory limit{limit}"
        return happened, _raise_request(who)
    if cause is KillCause.OTHER_LIMIT:
        happened = f"{kill.limited} reached its memory limit{limit}{_held(kill)}"
        return happened, f"raise the limit of {kill.limited}: {_limit_setting(str(kill.limited))}"
    if cause is KillCause.HANDLER:
        happened = f"a userspace OOM handler ({kill.killer}), not the kernel, killed {who}"
        node = f" -n {kill.node}" if kill.node else ""
        return happened, _AFTER_HANDLER[str(kill.killer)].format(node=node)
    if cause is KillCause.SYSRQ:
        happened = f"somebody triggered the OOM killer with SysRq f, and it killed {who}"
        return happened, "find who writes f to /proc/sysrq-trigger, or presses Alt+SysRq+F"
    if cause is KillCause.EVICTION:
        return _words_of_eviction(kill, who)
    if cause is KillCause.NOT_LOGGED:
        whole = (
            "give the whole log, with lines at full length, as from journalctl -k --no-pager; "
            "where many are killed within seconds, the kernel explains only the first"
        )
        died = f": {who} was killed" if kill.processes or kill.cgroup else ", or who died"
        if kill.by_limit is None:
            return f"memory ran out, and the log does not say whose{died}", whole
        happened = f"a memory limit was reached, and the log does not say whose{died}"
        return happened, f"{whole}. A higher limit would have helped, a higher request would not"
    return _words_of_node(kill, who, is_pods=is_pods)


def _limit_setting(cgroup: str) -> str:
    """Say where the limit of a cgroup is set that is not a pod's."""
    name = cgroup.removesuffix("/container").rpartition("/")[2]  # of crun
    if cgroup.startswith("/lxc"):
        return "lxc.cgroup2.memory.max of that container, or what sets it"
    if _ID.search(name):
        return "--memory of docker or podman"
    if name.endswith((".service", ".scope")):
        return "MemoryMax= of that unit"
    return (
        "kubeReserved or systemReserved, where kubelet's enforceNodeAllocatable has them; else "
        "where it is set, such as MemoryMax= of that unit"
    )


def _words_of_node(kill: KernelKill, who: str, *, is_pods: bool) -> tuple[str, str]:
    nodes = kill.numa_nodes
    where = "the node" if nodes is None else f"NUMA node {nodes}" if nodes else "a NUMA node"
    happened = f"{where} ran out of memory, and the kernel killed {who}"
    adj = kill.processes[0].oom_score_adj if kill.processes else None
    if adj is not None:
        happened += f" with oom_score_adj {adj} (1000 dies first, -1000 never)"
    other = "find what used the memory; OOMScoreAdjust= of a unit protects a service outside pods"
    if nodes is not None:
        return happened, (
            "numastat -m shows what fills it; a cpuset or memory policy keeps the process that "
            "invoked the OOM killer from other NUMA nodes, which may have free memory"
        )
    return happened, _raise_request(who) if is_pods else other


def _words_of_eviction(kill: KernelKill, who: str) -> tuple[str, str]:
    short_of = kill.short_of
    if kill.reason is not None and kill.reason.startswith("The node"):
        return f"kubelet rejected {who} before it started: {kill.reason}", (
            "kubectl describe node says what it is short of; for memory alone, kubelet rejects "
            "only BestEffort pods, so give its containers requests"
        )
    if kill.reason is not None:
        happened = f"kubelet, not the kernel, terminated {who}: {kill.reason}"
        return happened, "raise that limit, or let the pod write less"
    happened = f"kubelet, not the kernel, terminated {who}: the node was short of"
    if short_of == "memory":
        happened = f"{happened} memory, by evictionHard or evictionSoft"
        for name, used, requested in kill.used:
            it = "it" if len(kill.used) == 1 else f"container {name}"
            happened += f"; {it} used {used} and requests {requested}"
        return happened, _raise_request(who)
    if short_of is None:
        unknown = "a resource that the log does not name, or the pod was beyond a limit of its own"
        namespace, _, name = str(kill.pod).partition("/")
        return f"{happened} {unknown}", (
            f"kubectl describe pod -n {namespace} {name}; if that names memory, raise "
            "resources.requests.memory to what it uses"
        )
    return f"{happened} {short_of}, not of memory", f"find what uses up the node's {short_of}"


def _raise_request(who: str) -> str:
    return (
        f"raise resources.requests.memory of {who} to what it uses: fewer pods are placed on the "
        "node, and others die first; a higher limit would not have helped"
    )


def _held(kill: KernelKill) -> str:
    """Say what the cgroup held; where that was not logged, what its dead processes did."""
    held = {
        "anon": sum(each.anon_bytes or 0 for each in kill.processes),
        "file": sum(each.file_bytes or 0 for each in kill.processes),
        "shmem": sum(each.shmem_bytes or 0 for each in kill.processes),
    }
    who = "the killed processes"
    if "anon" in kill.held:
        who = "it"
        # Before Linux 5.18, slab is most of what is known of the kernel's.
        held = {"kernel": kill.held.get("slab", 0), **kill.held}
        # The page cache of a cgroup includes shmem, that of a process does not.
        held["file"] = held.get("file", 0) - held.get("shmem", 0)
    words = {
        "anon": "anonymous memory",
        "file": "page cache",
        "shmem": "shared memory and tmpfs",
        "kernel": "kernel memory",
    }
    parts = [
        f"{_mib(held[name])} of {word}"
        for name, word in words.items()
        if held.get(name, 0) >= 1 << 20
    ]
    return f"; {who} held {', '.join(parts)}" if parts else ""


def _mib(size: int) -> str:
    return f"{size / 1024**2:,.0f} MiB"
