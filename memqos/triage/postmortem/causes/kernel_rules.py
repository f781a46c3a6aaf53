"""Diagnose a kill by the kernel's OOM killer."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.manifests.pod import pod_request, to_bytes
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.estimates import (
    POSSIBLE_SHARE,
    find_suspect,
    missing_statistics,
    private_bytes,
)
from memqos.triage.postmortem.causes.incident import Incident, diagnosis, is_certain
from memqos.triage.postmortem.causes.memory_rules import (
    diagnose_dirty_pages,
    diagnose_hugepages,
    diagnose_kernel_memory,
    diagnose_protected_page_cache,
    diagnose_tmpfs,
    diagnose_unaccounted,
)
from memqos.triage.postmortem.causes.process_rules import (
    blamed_group_bytes,
    diagnose_bystander,
    diagnose_bystander_by_next_kill,
    diagnose_other_filled_node,
    diagnose_overcommitted,
    diagnose_own_limit,
    diagnose_talos_service,
    diagnose_victim_filled_node,
)
from memqos.triage.postmortem.causes.remedies.evidence import COLLECT_STATISTICS, collect_log
from memqos.triage.postmortem.causes.remedies.processes import (
    CAP_JVM_HEAP,
    KEEP_GROUP_KILL,
    fit_runtime,
    kill_single_process,
    lower_heap,
    stop_unkillable,
)
from memqos.triage.postmortem.causes.remedies.shortages import free_numa_nodes, usage_above_request
from memqos.triage.postmortem.causes.shares import as_possible
from memqos.triage.postmortem.causes.status_rules import diagnose_termination
from memqos.triage.postmortem.events import KillCause, KillOutcome


# runc needs several MiB to start a container. Docker rejects a limit below this one.
_MIN_RUNTIME_BYTES = 6 << 20
_UNKILLABLE_SCORE_ADJ = -1000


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
        return tuple(map(as_possible, findings))
    return findings


def _pods_above_request(incident: Incident) -> Iterator[str]:
    """Name the pods that exceed their requests. The log shows only the usage of the victim."""
    named = None
    if incident.manifest and (usage := usage_above_request(incident)):
        named = incident.pod
        request = format_bytes(to_bytes(pod_request(incident.manifest)))
        yield f"Pod {incident.pod} used at least {format_bytes(usage)}, but requests {request}."
    if others := incident.node.describe_above_request(omitted=named):
        yield others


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
    return diagnosis(rules.LIMIT_BELOW_RUNTIME, evidence, fit_runtime(incident, limit))


def _nothing_killable(incident: Incident) -> Finding | None:
    if incident.event.outcome is not KillOutcome.NO_VICTIM:
        return None
    advice = (diagnose_unaccounted(incident) or _undetermined(incident)).advice
    largest = find_suspect(incident)
    # Stopping a small process, such as sshd, frees nothing and can lock the operator out.
    share = incident.memory.share(private_bytes(incident, largest)) if largest else 0
    if largest and incident.memory.total_bytes and share > POSSIBLE_SHARE:
        advice = stop_unkillable(largest.name)
    evidence = "The kernel found no process that it could kill."
    if {task.oom_score_adj for task in incident.event.tasks} == {_UNKILLABLE_SCORE_ADJ}:
        evidence += (
            f" Every listed process had oom_score_adj {_UNKILLABLE_SCORE_ADJ}, which exempts it "
            "from OOM kills."
        )
    evidence += " Allocations stall or fail until memory is freed."
    return diagnosis(rules.NOTHING_KILLABLE, evidence, advice)


def _numa_exhausted(incident: Incident) -> Finding | None:
    if incident.event.numa_nodes is None:
        return None
    binding = (
        f"The cpuset of {incident.pinned}" if incident.pinned else "A cpuset or memory policy"
    )
    return diagnosis(
        rules.NUMA_EXHAUSTED,
        f"{binding} prevented the use of other NUMA nodes, which may have had free memory.",
        free_numa_nodes(incident),
    )


def _jvm_heap(incident: Incident) -> Finding | None:
    victim = incident.event.victim
    if victim is None or victim.name != "java":
        return None
    if lower_heap(incident) and diagnose_own_limit(incident):  # That fix names the option.
        return None
    lacks_statistics = not incident.is_shared and not incident.memory.breakdown
    if not (
        lacks_statistics or diagnose_own_limit(incident) or diagnose_victim_filled_node(incident)
    ):
        return None
    return diagnosis(
        rules.JVM_HEAP,
        "The JVM's maximum heap (-Xmx or -XX:MaxRAMPercentage) may be too large. Older JDKs do "
        "not detect the limit on cgroup v2 and size the heap from the node's memory.",
        CAP_JVM_HEAP,
        certain=False,
    )


def _group_kill(incident: Incident, cause: Finding) -> Finding | None:
    event = incident.event
    if not event.is_group or incident.pod is None or len(event.processes) < 2:
        return None
    processes = counted(len(event.processes), "process")
    may_be_processes = cause.rule in (rules.PROCESS_MEMORY, rules.UNDETERMINED)
    may_be_one_process = may_be_processes and not blamed_group_bytes(incident)
    text = f"The kernel killed the whole container ({processes}), because memory.oom.group is set"
    if not may_be_one_process:
        return diagnosis(rules.GROUP_KILL, f"{text}.", KEEP_GROUP_KILL)
    text += ". kubelet sets it unless singleProcessOOMKill is true."
    return diagnosis(rules.GROUP_KILL, text, kill_single_process(incident))


def _undetermined(incident: Incident) -> Finding:
    if missing_statistics(incident):
        evidence = "The input does not show what used the memory."
        advice = collect_log(incident)
    else:
        evidence = "The kernel's memory statistics do not point to a single cause."
        advice = COLLECT_STATISTICS
    return diagnosis(rules.UNDETERMINED, evidence, advice, certain=False)


#: Rules for what used the memory, most specific first.
CAUSE_RULES = (
    _nothing_killable,
    diagnose_talos_service,
    _numa_exhausted,
    diagnose_hugepages,
    diagnose_kernel_memory,
    diagnose_tmpfs,
    diagnose_dirty_pages,
    diagnose_protected_page_cache,
    diagnose_bystander,
    diagnose_bystander_by_next_kill,
    diagnose_own_limit,
    diagnose_victim_filled_node,
    diagnose_other_filled_node,
    diagnose_unaccounted,
    diagnose_overcommitted,
)
