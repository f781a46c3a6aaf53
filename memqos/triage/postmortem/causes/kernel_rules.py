"""Diagnose a kill by the kernel's OOM killer.

Each rule requires positive evidence, so lines that are missing from a log never count as proof of
a cause.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator
from functools import partial

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.manifests.pod import Pod, pod_request, to_bytes
from memqos.reporting.advice import Advice, AdviceType, MissingInput, SkippedCheck
from memqos.reporting.findings import Evidence, Finding, Rule, Severity
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes import remedies
from memqos.triage.postmortem.causes.accounting import Consumer, MemoryKind
from memqos.triage.postmortem.causes.incident import Incident, diagnosis, is_certain
from memqos.triage.postmortem.causes.status_rules import diagnose_termination
from memqos.triage.postmortem.events import KillCause, KilledProcess, KillOutcome


#: The shares of the memory above which a consumer is the cause, or a possible cause.
CERTAIN_SHARE = 0.5
POSSIBLE_SHARE = 0.3
# A process that maps this share of all shared memory is its user.
_MAPPED_SHARE = 0.9
# A victim is a bystander if another process was at least this many times larger.
_BYSTANDER_RATIO = 2
# Without statistics, only a process of this size is suspected of exhausting a node.
_LARGE_PROCESS_BYTES = 1 << 30
# runc needs several MiB to start a container. Docker rejects a limit below this one.
_MIN_RUNTIME_BYTES = 6 << 20
_UNKILLABLE_SCORE_ADJ = -1000
_TALOS_SERVICE = re.compile(r"/system/([a-z-]+)")
_KERNEL_MEMORY = {
    MemoryKind.SLAB: ("slab", remedies.KERNEL_MEMORY),
    MemoryKind.OTHER_KERNEL: ("slab and other objects", remedies.KERNEL_MEMORY),
    MemoryKind.PAGE_TABLES: ("page tables", remedies.PAGE_TABLES),
    MemoryKind.SOCKETS: ("socket buffers", None),  # The advice depends on whose they are.
}


def diagnose_kernel_kill(incident: Incident) -> tuple[Finding, ...]:
    """Return one or more diagnoses for a kernel OOM kill, with the main cause first."""
    if finding := diagnose_termination(incident) or _limit_below_runtime(incident):
        return (finding,)
    if incident.cause is KillCause.SYSRQ:
        evidence = "The kernel's report has order=-1, so no memory allocation failed."
        return (diagnosis(rules.SYSRQ, evidence),)
    causes = [finding for check in CAUSE_RULES if (finding := check(incident))]
    causes.sort(key=is_certain, reverse=True)
    main, *others = causes or [_undetermined(incident)]
    if incident.cause is KillCause.PODS_LIMIT:
        main = evolve(main, message=" ".join((main.message, *_pods_above_request(incident))))
    findings = (
        main,
        *(evolve(finding, severity=Severity.WARNING) for finding in others),
        *filter(None, (_jvm_heap(incident), _group_kill(incident, main))),
    )
    if incident.event.outcome is KillOutcome.UNKNOWN:  # The rest of the report could disagree.
        return tuple(map(_as_possible, findings))
    return findings


def _pods_above_request(incident: Incident) -> Iterator[str]:
    """Name the pods that exceed their requests. The log shows only the usage of the victim."""
    named = None
    if incident.manifest and (usage := remedies.usage_above_request(incident)):
        named = incident.pod
        request = format_bytes(to_bytes(pod_request(incident.manifest)))
        yield f"Pod {incident.pod} used at least {format_bytes(usage)}, but requests {request}."
    if others := incident.node.describe_above_request(omitted=named):
        yield others


def blamed_programs(incident: Incident) -> Iterator[Hashable]:
    """Identify the programs that a kill's advice limits, with the keys of `victim_program`."""
    if incident.cause not in (KillCause.NODE, KillCause.OTHER_LIMIT):
        return
    if _victim_filled_node(incident):
        yield from victim_program(incident)
    if (suspect := _suspect(incident)) and (_bystander(incident) or _other_filled_node(incident)):
        yield _program_key(incident, suspect)


def blamed_process(incident: Incident) -> KilledProcess | None:
    """Return the process that filled the node or kubepods, whether or not it was the victim."""
    event, suspect = incident.event, _suspect(incident)
    if not incident.is_shared:
        return None
    if suspect and (_bystander(incident) or _other_filled_node(incident)):
        key = suspect.name, suspect.oom_score_adj
        tasks = (task for task in event.tasks if (task.name, task.oom_score_adj) == key)
        task = max(tasks, key=lambda task: task.rss_pages)
        size = _private_bytes(incident, suspect) - suspect.swap_bytes
        return KilledProcess(task.pid, task.name, size, oom_score_adj=task.oom_score_adj)
    if event.victim and (finding := _victim_filled_node(incident)):
        is_one_of_many = incident.cause is KillCause.PODS_LIMIT and not is_certain(finding)
        return None if is_one_of_many else evolve(event.victim, anon_bytes=incident.victim_bytes)
    return _largest_next_victim(incident) if _bystander_by_next_kill(incident) else None


def victim_program(incident: Incident) -> Iterator[Hashable]:
    """Yield the keys that identify a victim across restarts: its cgroup and its process."""
    if incident.event.cgroup:
        yield incident.event.node, incident.event.cgroup
    if incident.memory.victim:
        yield _program_key(incident, incident.memory.victim)


def _program_key(incident: Incident, process: Consumer) -> Hashable:
    # oom_score_adj tells a daemon from a pod that runs a program of the same name.
    return incident.event.node, process.name, process.oom_score_adj or 0


def _as_possible(finding: Finding) -> Finding:
    return evolve(finding, evidence={**finding.evidence, "certain": False})


def _by_share(
    incident: Incident,
    rule: Rule,
    size_bytes: int,
    holder: str,
    advice: Advice | None = None,
    detail: str = "",
    amount: str = "",
) -> Finding | None:
    """Return a diagnosis if `size_bytes` is a large enough share of total memory to matter."""
    share = incident.memory.share(size_bytes)
    if share <= POSSIBLE_SHARE:
        return None
    has_total = incident.memory.total_bytes is not None
    percent = int(share * 100)  # Rounding up could make several shares exceed 100%.
    suffix = f" ({percent}% of {_describe_total(incident)})" if has_total else ""
    message = f"{holder} used {amount or format_bytes(size_bytes)}{suffix}. {detail}".rstrip()
    finding = diagnosis(rule, message, advice, certain=has_total and share > CERTAIN_SHARE)
    usage: Evidence = {"bytes": size_bytes, "percent": percent if has_total else None}
    return evolve(finding, evidence={**finding.evidence, **usage})


def _describe_total(incident: Incident) -> str:
    """Return what a percentage refers to, such as ``the pod's memory``."""
    event, owner = incident.event, "node"
    if event.by_limit:
        owners = {KillCause.CONTAINER_LIMIT: "container", KillCause.POD_LIMIT: "pod"}
        owner = owners.get(incident.cause, "cgroup")
    has_swap = event.swap_bytes or any(item.swap_bytes for item in incident.memory.consumers)
    return f"the {owner}'s memory and used swap" if has_swap else f"the {owner}'s memory"


def _by_process(
    incident: Incident, rule: Rule, process: Consumer, advice: Advice, detail: str = ""
) -> Finding | None:
    """Return a diagnosis if one process used a large share of the memory."""
    holder = f"Process {process.name}"
    if process.count > 1:
        holder = f"The largest of {process.count} {process.name} processes"
    amount = f"{format_bytes(process.rss_bytes)} RSS"
    if process.swap_bytes:
        amount += f" and {format_bytes(process.swap_bytes)} of swap"
    finding = _by_share(incident, rule, process.size_bytes, holder, advice, detail, amount)
    share = incident.memory.share(_private_bytes(incident, process))
    if finding is None or share <= POSSIBLE_SHARE:
        return None
    return finding if share > CERTAIN_SHARE else _as_possible(finding)


def _limit_below_runtime(incident: Incident) -> Finding | None:
    """Detect a tiny limit that was reached before any process of the workload ran.

    There is no victim if the limit is too low even to create the container's cgroup.
    """
    event, limit = incident.event, incident.event.limit_bytes
    if incident.cause not in (KillCause.POD_LIMIT, KillCause.CONTAINER_LIMIT):
        return None
    if event.outcome is KillOutcome.UNKNOWN or limit is None or limit >= _MIN_RUNTIME_BYTES:
        return None
    names = [task.name for task in event.tasks] + [process.name for process in event.processes]
    if not all(name.startswith("runc:[") for name in names):
        return None
    evidence = "The memory limit is too low for the container runtime to start a container."
    return diagnosis(rules.LIMIT_BELOW_RUNTIME, evidence, remedies.fit_runtime(incident, limit))


def _nothing_killable(incident: Incident) -> Finding | None:
    if incident.event.outcome is not KillOutcome.NO_VICTIM:
        return None
    advice = (_unaccounted(incident) or _undetermined(incident)).advice
    largest = _suspect(incident)
    # Stopping a small process, such as sshd, frees nothing and can lock the operator out.
    share = incident.memory.share(_private_bytes(incident, largest)) if largest else 0
    if largest and incident.memory.total_bytes and share > POSSIBLE_SHARE:
        advice = remedies.stop_unkillable(largest.name)
    evidence = "The kernel found no process that it could kill."
    if {task.oom_score_adj for task in incident.event.tasks} == {_UNKILLABLE_SCORE_ADJ}:
        evidence += (
            f" Every listed process had oom_score_adj {_UNKILLABLE_SCORE_ADJ}, which exempts it "
            "from OOM kills."
        )
    evidence += " Allocations stall or fail until memory is freed."
    return diagnosis(rules.NOTHING_KILLABLE, evidence, advice)


def _talos_service(incident: Incident) -> Finding | None:
    match = _TALOS_SERVICE.fullmatch(incident.event.limited_cgroup or "")
    if match is None:
        return None
    evidence = f"The limit of the {match[1]} service is built into Talos and cannot be changed."
    return diagnosis(rules.TALOS_SERVICE, evidence)


def _numa_exhausted(incident: Incident) -> Finding | None:
    if incident.event.numa_nodes is None:
        return None
    binding = (
        f"The cpuset of {incident.pinned}" if incident.pinned else "A cpuset or memory policy"
    )
    return diagnosis(
        rules.NUMA_EXHAUSTED,
        f"{binding} prevented the use of other NUMA nodes, which may have had free memory.",
        remedies.free_numa_nodes(incident),
    )


def _hugepages(incident: Incident) -> Finding | None:
    size = incident.memory.size_of(MemoryKind.HUGEPAGES)
    idle = format_bytes(incident.event.free_hugepages_bytes)
    detail = f"{idle} of the hugepage pool was idle, but ordinary allocations cannot use it."
    return _by_share(incident, rules.HUGEPAGES, size, "Hugepages", remedies.HUGEPAGES, detail)


def _kernel_memory(incident: Incident) -> Finding | None:
    size = incident.memory.size_of(*_KERNEL_MEMORY)
    largest, advice = _KERNEL_MEMORY[max(_KERNEL_MEMORY, key=incident.memory.size_of)]
    advice = advice or remedies.find_sockets(incident)
    holder = f"Kernel memory, mainly {largest},"
    detail = ""
    if caches := incident.event.slab_caches:
        name, cache_bytes = max(caches.items(), key=lambda cache: cache[1])
        detail = f"The largest slab cache in the log is {name} ({format_bytes(cache_bytes)})."
    return _by_share(incident, rules.KERNEL_MEMORY, size, holder, advice, detail)


def _tmpfs(incident: Incident) -> Finding | None:
    size = _shared_bytes(incident)
    if user := shared_memory_user(incident):
        advice = remedies.shrink_shared_memory(incident, user.name)
        detail = f"Process {user.name} ({format_bytes(user.rss_bytes)} RSS) maps most of it."
        return _by_share(incident, rules.TMPFS, size, "Shared memory", advice, detail)
    in_pod = incident.pod and not incident.is_shared
    advice = remedies.fit_tmpfs(incident) if in_pod else remedies.HOST_TMPFS
    detail = "Neither an OOM kill nor a container restart frees tmpfs."
    return _by_share(
        incident, rules.TMPFS, size, "Files in tmpfs and shared memory", advice, detail
    )


def _lacks_statistics(incident: Incident) -> bool:
    """Return whether the log omits the counters of user memory. cgroup v1 logs kmem apart."""
    kinds = MemoryKind.ANON, MemoryKind.CACHE, MemoryKind.DIRTY, MemoryKind.SHMEM
    return not incident.memory.size_of(*kinds)


def _shared_bytes(incident: Incident) -> int:
    if _lacks_statistics(incident) and incident.event.victim:
        return incident.event.victim.shmem_bytes or 0
    return incident.memory.size_of(MemoryKind.SHMEM)


def shared_memory_user(incident: Incident) -> Consumer | None:
    """Return the process that maps nearly all shared memory, as a virtual machine does."""
    memory, shared_bytes = incident.memory, _shared_bytes(incident)
    cache_bytes = memory.size_of(MemoryKind.CACHE, MemoryKind.DIRTY)
    other_bytes = cache_bytes + memory.size_of(MemoryKind.ANON, MemoryKind.UNEVICTABLE)
    # Before Linux 6.8, the task table has only the RSS. It counts if other kinds of memory cannot
    # explain most of it or, if nearly all shared memory is mapped, all of it.
    is_mapped = memory.mapped_bytes - cache_bytes >= _MAPPED_SHARE * shared_bytes
    min_rss_bytes = other_bytes if is_mapped else 2 * other_bytes
    for process in filter(None, (*memory.consumers, memory.victim)):
        mapped = process.shmem_bytes
        if mapped is None and process.rss_bytes > min_rss_bytes > 0:
            mapped = process.rss_bytes
        if mapped and mapped >= _MAPPED_SHARE * shared_bytes:
            return process
    return None


def _dirty_pages(incident: Incident) -> Finding | None:
    if _is_protection_confirmed(incident) and _protected_page_cache(incident):
        return None  # That cause includes the dirty pages, and a higher limit would not cure it.
    size = incident.memory.size_of(MemoryKind.DIRTY)
    holder = "Dirty and writeback pages"
    detail = "The kernel cannot reclaim dirty pages until they are written to disk."
    advice = remedies.reduce_dirty_pages(incident)
    return _by_share(incident, rules.DIRTY_PAGES, size, holder, advice, detail)


def _protected_page_cache(incident: Incident) -> Finding | None:
    """Detect page cache that memory.min kept from being reclaimed at a pod's limit.

    memory.min exists only on cgroup v2, and does not apply at a cgroup's own limit.
    """
    event, cgroup = incident.event, incident.event.limited_cgroup or ""
    if incident.cause is not KillCause.POD_LIMIT or not event.is_cgroup_v2:
        return None
    if not event.cgroup_stats.keys() >= {"shmem", "file_dirty"}:  # The cache may not be clean.
        return None
    is_confirmed = _is_protection_confirmed(incident)
    holder = "Clean page cache"
    size = incident.memory.size_of(MemoryKind.CACHE) - event.cgroup_stats.get("unevictable", 0)
    dirty_bytes = incident.memory.size_of(MemoryKind.DIRTY)
    if is_confirmed and dirty_bytes:  # These pages stay protected after they are written to disk.
        holder = "Page cache"
        size += dirty_bytes
    advice = incident.min_equals_max.get(cgroup, remedies.lower_request(incident))
    if advice is None:  # The current cgroups cannot rule out a past cause.
        if incident.memory.share(size) <= CERTAIN_SHARE:
            return None
        advice = remedies.raise_limit_unless(incident, "memory.min equaled the limit")
    elif advice.type is AdviceType.NO_ACTION:  # The audit did not see the killed container.
        advice = remedies.lower_request(incident)
    elif not is_confirmed and _requests_less_than_limit(incident.manifest):
        return None
    reason = "because memory.min equals" if is_confirmed else "probably because memory.min equaled"
    detail = f"The kernel did not reclaim it, {reason} the limit."
    rule = rules.PROTECTED_PAGE_CACHE
    finding = _by_share(incident, rule, size, holder, advice, detail)
    if finding is None:
        return None
    # Even if processes used more, reclaiming the cache would have avoided this kill.
    return evolve(finding, evidence={**finding.evidence, "certain": is_confirmed})


def _is_protection_confirmed(incident: Incident) -> bool:
    """Return whether the node's cgroups show that memory.min equals the limit that was reached."""
    return incident.min_equals_max.get(incident.event.limited_cgroup or "") is not None


def _requests_less_than_limit(pod: Pod | None) -> bool:
    if pod is None or pod.limits:
        return False
    return all(
        (container.requests.memory or 0) < container.limits.memory
        for container in pod.containers
        if container.limits.memory
    )


def _bystander(incident: Incident) -> Finding | None:
    """Detect a victim that was much smaller than a process in another container."""
    own, largest = incident.memory.victim, _suspect(incident)
    if own is None or largest is None or incident.cause is KillCause.CONTAINER_LIMIT:
        return None
    is_same_container = not incident.is_shared and largest.oom_score_adj == own.oom_score_adj
    size = max(own.size_bytes, incident.memory.group_bytes)
    if is_same_container or _private_bytes(incident, largest) < _BYSTANDER_RATIO * size:
        return None
    advice = remedies.limit_other_process(incident, largest.name, largest.oom_score_adj)
    is_spared = _was_spared_by_score(largest, own)
    detail = f"Its oom_score_adj was only {largest.oom_score_adj}." if is_spared else ""
    return _by_process(incident, rules.BYSTANDER, largest, advice, detail)


def _bystander_by_next_kill(incident: Incident) -> Finding | None:
    """Detect a victim that probably did not cause the memory shortage.

    The evidence is that the kernel killed a much larger process soon afterward. This rule applies
    only if the log has no task table.
    """
    victim = incident.event.victim
    if victim is None or not victim.rss_bytes or incident.memory.consumers:
        return None
    largest = _largest_next_victim(incident) or victim
    if largest.rss_bytes < max(_BYSTANDER_RATIO * victim.rss_bytes, _LARGE_PROCESS_BYTES):
        return None
    return diagnosis(
        rules.BYSTANDER,
        f"Within a minute, the kernel also killed process {largest.name}, which used "
        f"{format_bytes(largest.rss_bytes)} RSS.",
        remedies.limit_other_process(incident, largest.name, largest.oom_score_adj),
        certain=False,
    )


def _own_limit(incident: Incident) -> Finding | None:
    """Detect a workload whose own processes used up its memory limit."""
    if incident.is_shared or not incident.event.by_limit:
        return None
    if _talos_service(incident) or _bystander(incident):
        return None
    rule, advice, largest = rules.PROCESS_MEMORY, remedies.resize(incident), _suspect(incident)
    finding = _by_share(incident, rule, _process_bytes(incident), "Processes", advice)
    if not finding and largest:
        finding = _by_process(incident, rule, largest, advice)
    return _victim_filled_limit(incident) or finding


def _victim_filled_limit(incident: Incident) -> Finding | None:
    """Detect a victim whose anonymous and shared memory fill the limit only together."""
    victim, share = incident.event.victim, incident.memory.share
    if victim is None or not _lacks_statistics(incident):
        return None
    sizes = victim.anon_bytes or 0, victim.shmem_bytes or 0
    if not share(max(sizes)) <= CERTAIN_SHARE < share(sum(sizes)):
        return None
    holder = f"Process {victim.name}"
    detail = "This is the sum of its anonymous and shared memory."
    advice = remedies.resize(incident)
    return _by_share(incident, rules.PROCESS_MEMORY, sum(sizes), holder, advice, detail)


def _victim_filled_node(incident: Incident) -> Finding | None:
    own = incident.memory.victim
    if own is None or not incident.is_shared or _bystander_by_next_kill(incident):
        return None
    advice, group = remedies.resize(incident), _blamed_group_bytes(incident)
    if share := incident.memory.share(group or own.size_bytes):
        if incident.cause is KillCause.PODS_LIMIT and share <= CERTAIN_SHARE:
            # A higher request for the victim alone would move the kill to the next pod.
            advice = remedies.reduce_overcommitment(incident)
        if group:
            holder = f"The {len(incident.event.processes)} processes of {incident.subject}"
            return _by_share(incident, rules.PROCESS_MEMORY, group, holder, advice)
        return _by_process(incident, rules.PROCESS_MEMORY, own, advice)
    if _private_bytes(incident, own) < _LARGE_PROCESS_BYTES:
        return None
    return diagnosis(
        rules.PROCESS_MEMORY,
        f"Process {own.name} used {format_bytes(own.rss_bytes)} RSS. The log does not show what "
        "else used memory.",
        advice,
        certain=False,
    )


def _blamed_group_bytes(incident: Incident) -> int:
    """Return the size of a killed group if it explains a shortage better than one process."""
    memory = incident.memory
    own = memory.share(_private_bytes(incident, memory.victim)) if memory.victim else 0
    group = memory.share(memory.group_bytes)
    is_better = any(own <= share < group for share in (POSSIBLE_SHARE, CERTAIN_SHARE))
    return memory.group_bytes if incident.is_shared and is_better else 0


def _other_filled_node(incident: Incident) -> Finding | None:
    """Detect a process that used up the memory, if the victim is large too, or is not named."""
    own, largest = incident.memory.victim, _suspect(incident)
    if largest is None or largest == own or not incident.is_shared or _bystander(incident):
        return None
    advice = remedies.limit_other_process(incident, largest.name, largest.oom_score_adj)
    finding = _by_process(incident, rules.PROCESS_MEMORY, largest, advice)
    return finding if finding and (own is None or is_certain(finding)) else None


def _lacks_tasks(incident: Incident) -> bool:
    """Return whether the task table is missing or appears to be incomplete."""
    event, memory = incident.event, incident.memory
    listed = sum(task.rss_pages for task in event.tasks) * (event.page_size or DEFAULT_PAGE_SIZE)
    unlisted = memory.size_of(MemoryKind.ANON) - listed
    return not memory.consumers or memory.share(unlisted) > POSSIBLE_SHARE


def _overcommitted(incident: Incident) -> Finding | None:
    """Detect a node whose memory was exhausted by many processes rather than by one."""
    event = incident.event
    if not incident.is_shared or event.numa_nodes or _lacks_tasks(incident) or not event.victim:
        return None
    if _bystander(incident) or _victim_filled_node(incident) or _other_filled_node(incident):
        return None
    size, holder = _process_bytes(incident), "All processes together"
    detail = "No single process used most of the memory."
    pool = max(incident.memory.consumers, key=lambda it: it.count * _private_bytes(incident, it))
    if pool.count > 1:
        detail += f" There were {pool.count} processes named {pool.name}."
    advice = remedies.reduce_overcommitment(incident)
    return _by_share(incident, rules.OVERCOMMITTED, size, holder, advice, detail)


def _unaccounted(incident: Incident) -> Finding | None:
    if incident.cause is not KillCause.NODE:
        return None
    size = incident.memory.size_of(MemoryKind.UNEXPLAINED)
    holder = "Allocations that the kernel's report does not list"
    finding = _by_share(incident, rules.UNACCOUNTED, size, holder)
    return _as_possible(finding) if finding else None


def _jvm_heap(incident: Incident) -> Finding | None:
    victim = incident.event.victim
    if victim is None or victim.name != "java":
        return None
    if remedies.lower_heap(incident) and _own_limit(incident):  # That fix names the option.
        return None
    lacks_statistics = not incident.is_shared and not incident.memory.breakdown
    if not (lacks_statistics or _own_limit(incident) or _victim_filled_node(incident)):
        return None
    return diagnosis(
        rules.JVM_HEAP,
        "The JVM's maximum heap (-Xmx or -XX:MaxRAMPercentage) may be too large. Older JDKs do "
        "not detect the limit on cgroup v2 and size the heap from the node's memory.",
        remedies.JVM_HEAP,
        certain=False,
    )


def _group_kill(incident: Incident, cause: Finding) -> Finding | None:
    event = incident.event
    if not event.is_group or incident.pod is None or len(event.processes) < 2:
        return None
    processes = counted(len(event.processes), "process")
    may_be_processes = cause.rule in (rules.PROCESS_MEMORY, rules.UNDETERMINED)
    may_be_one_process = may_be_processes and not _blamed_group_bytes(incident)
    text = f"The kernel killed the whole container ({processes}), because memory.oom.group is set"
    if not may_be_one_process:
        return diagnosis(rules.GROUP_KILL, f"{text}.", remedies.KEEP_GROUP_KILL)
    text += ". kubelet sets it unless singleProcessOOMKill is true."
    return diagnosis(rules.GROUP_KILL, text, remedies.kill_single_process(incident))


def _undetermined(incident: Incident) -> Finding:
    if missing_statistics(incident):
        evidence = "The input does not show what used the memory."
        advice = remedies.collect_log(incident)
    else:
        evidence = "The kernel's memory statistics do not point to a single cause."
        advice = remedies.COLLECT_STATISTICS
    return diagnosis(rules.UNDETERMINED, evidence, advice, certain=False)


#: Rules for what used the memory, most specific first.
CAUSE_RULES = (
    _nothing_killable,
    _talos_service,
    _numa_exhausted,
    _hugepages,
    _kernel_memory,
    _tmpfs,
    _dirty_pages,
    _protected_page_cache,
    _bystander,
    _bystander_by_next_kill,
    _own_limit,
    _victim_filled_node,
    _other_filled_node,
    _unaccounted,
    _overcommitted,
)


def missing_statistics(incident: Incident) -> tuple[SkippedCheck, ...]:
    """List the memory statistics that are missing from the kernel's report."""
    checks = []
    if MemoryKind.UNEXPLAINED not in incident.memory.breakdown:
        checks.append("memory-breakdown")
    is_truncated = incident.event.outcome is KillOutcome.UNKNOWN
    if is_truncated or (incident.is_shared and _lacks_tasks(incident)):
        checks.append("largest-processes")
    return tuple(SkippedCheck(check, MissingInput.KERNEL_REPORT) for check in checks)


def explain_victim_choice(incident: Incident) -> str | None:
    """If the kernel killed a small process instead of the largest one, explain why.

    The kernel kills the process with the highest score. The score is approximately
    ``RSS + swap + page tables + total memory * oom_score_adj / 1000`` (oom_badness in
    mm/oom_kill.c).
    """
    memory, own = incident.memory, incident.memory.victim
    if own is None or (_overcommitted(incident) and own == memory.consumers[0]):
        return None
    # The victim's group must be small even if its processes share nothing.
    size = max(own.count * own.size_bytes, memory.group_bytes)
    is_small = memory.total_bytes and memory.share(size) <= POSSIBLE_SHARE
    is_minor = incident.is_shared and is_small and incident.event.numa_nodes is None
    if not (is_minor or _bystander(incident) or _bystander_by_next_kill(incident)):
        return None
    rival = memory.consumers[0] if memory.consumers else _largest_next_victim(incident)
    if rival == own:
        reason = "no other process was larger"
    elif rival is None or not _was_spared_by_score(rival, own):
        reason = "it had the highest OOM score"
    elif (own.oom_score_adj or 0) > 0:
        reason = f"its oom_score_adj of {own.oom_score_adj} gave it the highest OOM score"
    else:
        reason = f"an oom_score_adj of {rival.oom_score_adj} protected process {rival.name}"
    qualifier = "probably " if memory.total_bytes is None else ""
    return (
        f"That process {qualifier}did not use most of the memory, but the kernel chose it "
        f"because {reason}."
    )


def _largest_next_victim(incident: Incident) -> KilledProcess | None:
    victims = [event.victim for event in incident.next_kills if event.victim]
    return max(victims, key=lambda process: process.rss_bytes, default=None)


def _was_spared_by_score(rival: Consumer | KilledProcess, victim: Consumer) -> bool:
    if rival.oom_score_adj is None or victim.oom_score_adj is None:
        return False
    return rival.oom_score_adj < victim.oom_score_adj


def _process_bytes(incident: Incident) -> int:
    """Return the counter for anonymous memory, plus that for swap unless tmpfs used the swap."""
    memory = incident.memory
    swap = memory.size_of(MemoryKind.SWAP)
    is_listed = 2 * sum(item.count * item.swap_bytes for item in memory.consumers) > swap
    return memory.size_of(MemoryKind.ANON) + (swap if is_listed else 0)


def _suspect(incident: Incident) -> Consumer | None:
    """Return the process that can have had the most memory of its own."""
    memory = incident.memory
    return max(memory.consumers, key=partial(_private_bytes, incident), default=memory.victim)


def _private_bytes(incident: Incident, process: Consumer) -> int:
    """Return how much of a process's size counts against it. This number is never printed."""
    memory, size = incident.memory, process.anon_bytes
    if size is None:
        may_share = process.count > 1 and 2 * memory.size_of(MemoryKind.SHMEM) > process.rss_bytes
        size = 0 if may_share else process.rss_bytes
    if MemoryKind.UNEXPLAINED in memory.breakdown:
        kinds = MemoryKind.ANON, MemoryKind.UNEVICTABLE, MemoryKind.UNEXPLAINED
        size = min(size, memory.size_of(*kinds))
    return size + process.swap_bytes
