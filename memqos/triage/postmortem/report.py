"""Explain the OOM events in a log, and group them by workload and cause."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from attrs import asdict, evolve, frozen

from memqos.base.distributions import Distribution
from memqos.base.quantity import format_bytes
from memqos.base.wording import counted, join_words
from memqos.cgroup.paths import find_pod
from memqos.manifests.owners import workload_name
from memqos.manifests.pod import Pod, limits_declared, workload_of
from memqos.placement.logs import previous_boot
from memqos.placement.site import Site, site_of
from memqos.placement.steps import place
from memqos.reporting.advice import Advice, MissingInput, SkippedCheck
from memqos.reporting.findings import Finding, Location, Note, Report
from memqos.reporting.rules.postmortem import PROCESS_MEMORY, TMPFS
from memqos.reporting.serialize import document, pick
from memqos.triage.postmortem.causes.accounting import account_memory
from memqos.triage.postmortem.causes.incident import (
    UNKNOWN_NODE,
    Incident,
    KnownNode,
    is_certain,
    uncertainty_label,
)
from memqos.triage.postmortem.causes.kernel_rules import (
    blamed_programs,
    diagnose_kernel_kill,
    explain_victim_choice,
    missing_statistics,
    victim_program,
)
from memqos.triage.postmortem.causes.recurrence import (
    KillsAtLimit,
    add_peaks,
    as_possible_leak,
    find_rising_limits,
)
from memqos.triage.postmortem.causes.status_rules import describe_termination
from memqos.triage.postmortem.causes.talos_memory import (
    fired_on_node_pressure,
    mark_aftermath,
    suggests_unprotected_runtime,
)
from memqos.triage.postmortem.causes.userspace_rules import (
    diagnose_talos_nodes,
    diagnose_userspace_kill,
    find_runaway,
)
from memqos.triage.postmortem.events import (
    CONTAINER_ID,
    KillCause,
    Killer,
    KillOutcome,
    OOMEvent,
    TalosAction,
    classify_trigger,
)
from memqos.triage.postmortem.exits import describe_exit, unchecked_exits
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.parsing.log_times import seconds_between
from memqos.triage.postmortem.parsing.parser import ParsedLog, parse_log
from memqos.triage.postmortem.parsing.pod_statuses import (
    PodObjects,
    add_statuses,
    name_likely_victims,
    nodes_of_log,
)
from memqos.triage.postmortem.summaries import summarize


#: How many of the largest processes are reported for an event.
LISTED_CONSUMERS = 10
#: What remains unchecked if a node was low on memory, and kubelet evicted nothing because of that.
PRESSURE_WITHOUT_EVICTION = Note(
    "kubelet reported memory pressure, but the input does not show an eviction that followed it"
)
UNLISTED = " The pod is not in the pod list."
#: The noun for each kind of event, in the order of the output, and the words that follow it.
_KINDS = {"OOM kill": "", "eviction": "", "rejected pod": "", "OOM event": " without a victim"}
_SHORT_ID_LENGTH = 12
_SHORT_UID_LENGTH = 8
_NEXT_KILL_SECONDS = 60
_MAX_NEXT_KILLS = 100  # Keeps the analysis linear in an OOM storm.


@frozen(kw_only=True)
class OOMAnalysis:
    """The analysis of a log.

    Attributes:
        events: Every event, oldest first, including those that found no victim.
        groups: The events by workload and cause, most frequent first.
        node_findings: The problems of a node or its OOM handler that no single event shows.
        exits: The containers that exited with code 137 without an OOM event, as information.
        report: `node_findings`, `exits` and the causes of each group. The main cause is an error,
            so the status is OK only for a log without events.
    """

    events: tuple[KillExplanation, ...]
    groups: tuple[KillGroup, ...]
    node_findings: tuple[Finding, ...] = ()
    exits: tuple[Finding, ...] = ()
    report: Report

    def count_events(self) -> str:
        """Count the events by kind, as in ``2 OOM kills, 1 eviction, and 5 rejected pods``.

        If there are several groups, the text also says how many evictions were for low memory.
        """
        counts: Counter[str] = Counter()
        for_memory = 0
        for item in self.events:
            counts[_kind(item.event)] += item.event.count
            if item.event.eviction and item.event.eviction.resource == "memory":
                for_memory += item.event.count
        kinds = dict(_KINDS)
        if for_memory and len(self.groups) > 1:
            is_all = for_memory == counts["eviction"]
            kinds["eviction"] = (
                (" for low memory") if is_all else f" ({for_memory} for low memory)"
            )
        return join_words(
            [
                counted(counts[noun], noun) + suffix
                for noun, suffix in kinds.items()
                if counts[noun]
            ]
        )

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``OOMKills`` document. See `Report.failures` for `fail_on`."""
        events = [_event_fields(item) for item in self.events]
        fields = {
            "groups": [_group_fields(group) for group in self.groups],
            "kills": [item for item in events if item["outcome"] != KillOutcome.NO_VICTIM],
            "withoutVictim": [item for item in events if item["outcome"] == KillOutcome.NO_VICTIM],
        }
        return document("OOMKills", self.report.to_dict(fail_on), fields)


def find_bursts(events: Iterable[KillExplanation]) -> list[list[KillExplanation]]:
    """Group the events from Talos action records, oldest first.

    A node's burst ends after a quiet minute, when another QoS class or group of services holds
    the most memory, or when a storm of kills has freed most of the memory.
    """
    bursts: list[list[KillExplanation]] = []
    latest: dict[str, list[KillExplanation]] = {}
    for item in events:
        if item.event.action is None:
            continue
        burst = latest.get(item.event.node)
        if burst is None or not _is_same_burst(burst[-1], item):
            burst = latest[item.event.node] = []
            bursts.append(burst)
        burst.append(item)
    return bursts


def _is_same_burst(previous: KillExplanation, current: KillExplanation) -> bool:
    if previous.is_aftermath != current.is_aftermath:
        return False
    action, later = previous.event.action, current.event.action
    if action is None or later is None or action.time is None or later.time is None:
        return False
    is_soon = later.time - action.time <= _NEXT_KILL_SECONDS
    return is_soon and action.largest_class is later.largest_class


def _kind(event: OOMEvent) -> str:
    if event.eviction:
        return "rejected pod" if event.is_rejection else "eviction"
    return "OOM kill" if event.outcome is KillOutcome.KILLED else "OOM event"


def explain_text(
    text: str,
    pods: Iterable[Pod] = (),
    *,
    source: str = "-",
    min_equals_max: Mapping[str, Advice | None] | None = None,
    pod_objects: PodObjects | None = None,
    node: KnownNode = UNKNOWN_NODE,
) -> OOMAnalysis:
    """Find the OOM kills and evictions in a log, and diagnose their causes.

    Source: the kernel's ``mm/oom_kill.c``, kubelet's eviction manager and the Talos OOM
    controller.

    Args:
        text: The kernel, kubelet or OOM handler log of one or more nodes, or Pods, Events or
            Talos OOMActions as JSON or YAML.
        pods: Pods from the API server. They are used to look up pod and container names, and to
            explain why Talos chose a victim.
        source: The name of the log, for the locations of findings.
        min_equals_max: The node's cgroups by path, if they were read. The value is the advice of
            ``min-equals-max`` if ``memory.min`` is at the cgroup's limit, and otherwise None.
            This can confirm protected page cache, but not rule it out.
        pod_objects: The same pods as Pod objects, by the name of their file. The kills and
            evictions in the statuses of the log's nodes are added, unless the log has them.
        node: What was read from the node itself.

    Returns:
        Every event with its diagnosis, and the events grouped by workload and cause. Without
        events, the report is UNKNOWN if a container exited with code 137 on Talos, or at a time
        that no kernel log covers.

    Raises:
        InputError: The format is unsupported, or the input cannot show whether a kill occurred.
    """
    log, pods = parse_log(text), tuple(pods)
    if pod_objects:
        log = add_statuses(log, pods, pod_objects, nodes_of_log(log, pods, pod_objects))
        log = name_likely_victims(log, pod_objects)
    analysis = explain_log(
        log,
        pods if pods or pod_objects else None,
        source=source,
        min_equals_max=min_equals_max,
        node=node,
    )
    if analysis.report.failures():
        return analysis
    site = _site(log.distribution, node)
    gaps = Report(unchecked=unchecked_exits(log, site))
    if log.starts_at_boot and gaps.is_conclusive:
        gaps = Report(notes=previous_boot(site))
    return evolve(analysis, report=analysis.report + gaps)


def explain_log(
    log: ParsedLog,
    pods: Iterable[Pod] | None,
    *,
    source: str,
    min_equals_max: Mapping[str, Advice | None] | None,
    node: KnownNode = UNKNOWN_NODE,
) -> OOMAnalysis:
    """Diagnose the events of a log that is already parsed. See `explain_text`.

    `pods` is None without a pod list.
    """
    pod_index = {
        key: pod for pod in pods or () for key in (pod.uid, f"{pod.namespace}/{pod.name}") if key
    }
    logged = [
        evolve(event, distribution=_site(event.distribution, node).distribution)
        for event in log.events
    ]
    incidents = [
        _build_incident(logged, index, pod_index, min_equals_max or {}, node)
        for index in range(len(logged))
    ]
    if pods is not None:
        incidents = [
            evolve(item, is_unlisted=bool(item.pod) and not _has_pod_name(item))
            for item in incidents
        ]
    if node.capacity_bytes is None:
        incidents = _add_logged_capacity(incidents)
    incidents = add_peaks(_mark_blamed(_add_replacements(incidents, pod_index.values())))
    incidents = list(mark_aftermath(_mark_repeated(incidents)))
    reports = list(map(_diagnose, incidents))
    keyed = _with_group_keys(_with_distinct_names(list(map(_explain, incidents, reports))))
    explanations = tuple(explanation for _, explanation in keyed)
    by_key: dict[Hashable, list[KillExplanation]] = defaultdict(list)
    for key, explanation in keyed:
        by_key[key].append(explanation)
    grouped = (
        group_events(events, source)
        for similar in by_key.values()
        for events in _split_by_edit(similar)
    )
    groups = tuple(sorted(grouped, key=lambda group: group.count, reverse=True))
    notes = list(filter(None, map(_page_size_note, incidents)))
    unparsed = Note(
        f"memqos could not read {counted(log.unparsed_lines, 'line')} about a kill in an "
        "unsupported format"
    )
    unchecked = [unparsed] if log.unparsed_lines else []
    resources = {event.eviction.resource for event in logged if event.eviction}
    if log.has_pressure and "memory" not in resources:
        unchecked.append(PRESSURE_WITHOUT_EVICTION)
    skipped = [check for incident in incidents for check in _skipped_checks(incident)]
    skipped += [check for report in reports for check in report.skipped]
    skipped = [check for check in skipped if pods is None or check.needs is not MissingInput.PODS]
    causes = [finding for group in groups for finding in group.findings]
    node_findings = tuple(diagnose_talos_nodes(log.events, log.failures, source))
    exits = tuple(describe_exit(event, source) for event in log.exits)
    report = Report(
        findings=[*causes, *node_findings, *exits],
        skipped=[*log.skipped, *skipped],
        notes=notes,
        unchecked=unchecked,
    )
    return OOMAnalysis(
        events=explanations, groups=groups, node_findings=node_findings, exits=exits, report=report
    )


def _add_logged_capacity(incidents: list[Incident]) -> list[Incident]:
    """Take the size of each node from its node-wide OOM reports. dmesg prints no host name."""
    nodes = {
        item.event.node: evolve(item.node, capacity_bytes=item.memory.total_bytes)
        for item in sorted(incidents, key=lambda item: item.memory.total_bytes or 0)
        if item.is_node_shortage and item.event.page_size
    }
    return [
        evolve(item, node=nodes.get(item.event.node) or nodes.get("", item.node))
        for item in incidents
    ]


def _add_replacements(incidents: list[Incident], pods: Iterable[Pod]) -> list[Incident]:
    """Find the current pods, whose limits can be newer than those of a pod that has ended."""
    manifests = [item.manifest or item.event.manifest for item in incidents]
    active = (pod for pod in (*pods, *manifests) if pod and pod.active)
    # During a rollout, a pod without limits wins, because it may be the newer one.
    current = {workload_of(pod): pod for pod in sorted(active, key=limits_declared, reverse=True)}
    return [
        evolve(item, replacement=current.get(workload_of(pod))) if pod and not pod.active else item
        for item, pod in zip(incidents, manifests)
    ]


def _mark_blamed(incidents: list[Incident]) -> list[Incident]:
    """Mark each kill whose victim's program is blamed for a shortage in the same report.

    This keeps the report from advising both a limit and a higher limit for one daemon.
    """
    if not any(item.cause is KillCause.OTHER_LIMIT for item in incidents):
        return incidents
    blamed = {program for item in incidents for program in blamed_programs(item)}
    return [
        evolve(item, is_blamed=not blamed.isdisjoint(victim_program(item))) for item in incidents
    ]


def _mark_repeated(incidents: list[Incident]) -> list[Incident]:
    """Mark the Talos records that can share a finding, which must not give one victim's size."""
    counts = Counter(_workload(item) for item in incidents if item.event.action)
    return [
        evolve(item, is_repeated=counts[_workload(item)] > 1) if item.event.action else item
        for item in incidents
    ]


def _page_size_note(incident: Incident) -> Note | None:
    event = incident.event
    if event.page_size or not (event.tasks or event.node_pages):
        return None
    if event.tasks and not incident.memory.consumers:
        return Note(
            "the largest processes are not shown, because the kernel's process list is "
            "incomplete or the page size is not 4Ki"
        )
    return Note("the log does not show the page size, so memqos assumes 4Ki")


def group_events(events: Iterable[KillExplanation], source: str) -> KillGroup:
    """Combine events that have the same workload and cause. `source` is the name of their log."""
    group = KillGroup(tuple(events))
    return evolve(group, findings=tuple(_group_findings(group, source)))


def _group_findings(group: KillGroup, source: str) -> Iterator[Finding]:
    """Report the causes of a group once, from its most complete event."""
    example = group.example
    pod = example.pod_name
    summary, predicate = summarize(group)
    for finding in example.diagnoses:
        label = uncertainty_label(finding, example.event)
        cause = f"{label}: {finding.message}" if label else finding.message
        if finding is example.diagnoses[0]:
            message = f"{example.message} {cause}"
        else:  # The first finding describes the event.
            message = f"{label or 'Another finding'} for the same OOM event: {finding.message}"
        yield evolve(
            finding,
            message=message,
            summary=summary,
            predicate=predicate,
            pod=f"Pod/{pod}" if pod and "/" in pod else None,
            container=example.container,
            path=example.event.cgroup or example.event.limited_cgroup,
            location=Location(example.event.source or source, example.event.line),
            evidence={
                **finding.evidence,
                "workload": example.workload,
                "count": group.count,
                "limit_bytes": example.event.limit_bytes,
            },
        )


def _build_incident(
    events: Sequence[OOMEvent],
    index: int,
    pods: Mapping[str, Pod],
    min_equals_max: Mapping[str, Advice | None],
    node: KnownNode,
) -> Incident:
    event = events[index]
    cause = classify_trigger(event)
    in_pod = find_pod(event.cgroup or event.limited_cgroup or "")
    pod = in_pod.uid if in_pod else event.pod
    manifest = pods.get(pod or "")
    container, short_id = event.container, None
    if in_pod and in_pod.child:
        short_id = container_name(in_pod.child, None, {})
        container = container_name(in_pod.child, manifest, node.container_names)
        if manifest and len(manifest.containers) == 1:  # The status has only the last two IDs.
            container = manifest.containers[0].name
    elif event.eviction and len(event.eviction.containers) == 1:
        container = event.eviction.containers[0].name
    needs_context = cause is KillCause.NODE and not event.tasks
    later_events = events[index + 1 : index + 1 + _MAX_NEXT_KILLS] if needs_context else ()
    return Incident(
        event=event,
        cause=cause,
        memory=account_memory(event),
        pod=f"{manifest.namespace}/{manifest.name}" if manifest else pod,
        container=container,
        has_container_name=container != short_id,
        node=node,
        manifest=manifest,
        pinned=event.cpuset and _describe_cpuset(event.cpuset, pods.values()),
        min_equals_max=min_equals_max,
        next_kills=tuple(later for later in later_events if _is_same_shortage(event, later)),
    )


def _describe_cpuset(name: str, pods: Iterable[Pod]) -> str:
    """Name the container of a cgroup, whose path the kernel does not log for a cpuset."""
    identifier = CONTAINER_ID.search(name)
    if identifier is None:
        return f"cgroup {name}"
    for pod in pods:
        for container, known_id in (*pod.container_ids, *pod.ended_ids):
            if known_id == identifier[0]:
                return f"container {container} in pod {pod.namespace}/{pod.name}"
    return f"container {identifier[0][:_SHORT_ID_LENGTH]}"


def _is_same_shortage(event: OOMEvent, later: OOMEvent) -> bool:
    if later.node != event.node or classify_trigger(later) is not KillCause.NODE:
        return False
    elapsed = seconds_between(event.when, later.when)
    return elapsed is not None and 0 <= elapsed <= _NEXT_KILL_SECONDS


def container_name(child_cgroup: str, pod: Pod | None, names: Mapping[str, str]) -> str:
    """Name the container of a path below a pod's cgroup, or else return its short ID."""
    match = CONTAINER_ID.search(child_cgroup)
    identifier = match[0] if match else child_cgroup.removesuffix(".scope").rpartition("-")[2]
    for name, known_id in (*pod.container_ids, *pod.ended_ids) if pod else ():
        if known_id == identifier:
            return name
    return names.get(identifier, identifier[:_SHORT_ID_LENGTH])


def _diagnose(incident: Incident) -> Report:
    event = incident.event
    if event.killer is Killer.KERNEL:
        report = Report(findings=diagnose_kernel_kill(incident))
    else:
        report = diagnose_userspace_kill(incident)
    return place(report, _site(event.distribution, incident.node, event.node))


def _site(logged: Distribution, node: KnownNode, name: str = "") -> Site:
    """Combine the distribution that a log shows with what was read from the node."""
    return site_of(node.site.config, logged, node.site.distribution, node=name)


def _explain(incident: Incident, report: Report) -> KillExplanation:
    unlisted = UNLISTED if incident.is_unlisted else ""
    return KillExplanation(
        **asdict(incident, recurse=False),
        workload=_workload(incident),
        message=_describe_event(incident) + unlisted,
        diagnoses=report.findings,
    )


def _has_pod_name(incident: Incident) -> bool:
    return incident.manifest is not None or incident.event.pod is not None


def _workload(incident: Incident) -> str:
    event = incident.event
    if incident.pod and _has_pod_name(incident):
        return incident.owner or workload_name(incident.pod)
    if event.victim:
        return event.victim.name
    if incident.pod:
        return f"pod {incident.pod[:_SHORT_UID_LENGTH]}"
    unnamed = "unknown process" if event.outcome is KillOutcome.KILLED else "<none>"
    return event.cgroup or event.limited_cgroup or ",".join(event.programs) or unnamed


def _with_distinct_names(kills: list[KillExplanation]) -> list[KillExplanation]:
    """Name a pod by its whole UID if the start of that UID would also name another pod."""
    uids = {kill.pod for kill in kills if kill.pod}
    counts = Counter(f"pod {uid[:_SHORT_UID_LENGTH]}" for uid in uids)
    return [
        evolve(it, workload=f"pod {it.pod}") if counts[it.workload] > 1 else it for it in kills
    ]


def _with_group_keys(kills: Sequence[KillExplanation]) -> list[tuple[Hashable, KillExplanation]]:
    """Give each kill the key of its group. Kills at rising limits are one possible leak."""
    keyed = [(_group_key(kill), kill) for kill in kills]
    histories: list[list[KillsAtLimit]] = []
    for rule in (PROCESS_MEMORY, TMPFS):
        candidates = [index for index, kill in enumerate(kills) if kill.diagnoses[0].rule is rule]
        histories += find_rising_limits(kills, candidates)
    for *earlier, latest in histories:
        key = _group_key(kills[max(latest.kills)])
        for stage in earlier:
            for index in stage.kills:
                keyed[index] = key, kills[index]
        for index in latest.kills:
            cause, *others = kills[index].diagnoses
            cause = as_possible_leak(cause, kills[index], earlier[-1])
            keyed[index] = key, evolve(kills[index], diagnoses=(cause, *others))
    return keyed


def _group_key(kill: KillExplanation) -> Hashable:
    event = kill.event
    # Without pod names, the limit separates workloads that run the same program.
    identity: Hashable = event.limit_bytes
    if _has_pod_name(kill):  # Each limit of a workload needs its own edit.
        identity = event.container, event.limit_bytes if kill.is_own_limit else None
    elif event.victim is None:
        identity = kill.pod
    # The limits of a single-container pod and its container are equal, and either can trigger.
    trigger = KillCause.POD_LIMIT if kill.cause is KillCause.CONTAINER_LIMIT else kill.cause
    eviction = event.eviction
    # The advice differs for a pod within its request, above it, and far above it.
    reason = eviction and (
        eviction.resource,
        eviction.reason,
        bool(eviction.containers),
        bool(find_runaway(eviction)),
    )
    holder = event.action and (
        event.action.largest_class,
        fired_on_node_pressure(event.action),
        suggests_unprotected_runtime(kill),
        kill.is_aftermath,
    )
    return kill.workload, identity, event.killer, trigger, reason, holder, kill.diagnoses[0].code


def _split_by_edit(kills: Sequence[KillExplanation]) -> Iterable[list[KillExplanation]]:
    """Separate similar kills that need different edits, as two containers with equal limits do.

    The name of a container is soon lost after it restarts. A kill without an edit therefore joins
    the latest one that has an edit, preferably with the same pod and process.
    """

    def traits(kill: KillExplanation) -> tuple[Hashable, ...]:
        process = kill.event.victim.name if kill.event.victim else ""
        return (kill.pod, process), process, None

    limits = list(map(_edited_limit, kills))
    latest = {
        trait: limit for kill, limit in zip(kills, limits) if limit for trait in traits(kill)
    }
    parts: dict[Hashable, list[KillExplanation]] = defaultdict(list)
    for kill, limit in zip(kills, limits):
        likely = (latest[trait] for trait in traits(kill) if trait in latest)
        parts[limit or next(likely, None)].append(kill)
    return parts.values()


def _edited_limit(kill: KillExplanation) -> tuple[str, str] | None:
    """Return the workload and the field of the limit that the advice edits, if it has an edit."""
    edits = kill.diagnoses[0].advice.edits
    if not (kill.is_own_limit and kill.pod_name and edits):
        return None
    workload = kill.workload if _has_pod_name(kill) else workload_name(kill.pod_name)
    return workload, next(iter(edits[0].fields))


def _skipped_checks(incident: Incident) -> Iterator[SkippedCheck]:
    if incident.event.termination and incident.event.killer is Killer.KERNEL:
        yield SkippedCheck("memory-breakdown", MissingInput.KERNEL_LOG)
    elif incident.event.killer is Killer.KERNEL:
        yield from missing_statistics(incident)
    if (incident.pod or incident.event.programs) and not incident.pod_name:
        yield SkippedCheck("pod-names", MissingInput.PODS)


def _describe_event(incident: Incident) -> str:
    event = incident.event
    if event.is_rejection:
        return "kubelet did not admit the pod."
    if event.killer is Killer.KUBELET:
        return "kubelet evicted the pod."
    if event.termination:
        return describe_termination(incident.subject, event.termination)
    if event.action and event.pod:
        return (
            f"The Talos OOM handler killed {incident.killed_cgroup}. This pod is the likely "
            "victim, because it is the only one on the node that exited with code 137 at that "
            "time."
        )
    if event.was_empty:
        return "The Talos OOM handler chose a cgroup that had no processes."
    if event.killer is not Killer.KERNEL:
        action = (
            f"killed {incident.subject}"
            if event.outcome is KillOutcome.KILLED
            else "was triggered"
        )
        return f"The {event.killer} OOM handler {action}."
    sentences = [_describe_trigger(incident)]
    if victim := event.victim:
        size = f" ({format_bytes(victim.rss_bytes)} RSS)" if victim.rss_bytes else ""
        sentences.append(f"The kernel killed process {victim.name}{size}.")
    elif event.outcome is KillOutcome.UNKNOWN:
        sentences.append("The log does not name a victim.")
    if choice := explain_victim_choice(incident):
        sentences.append(choice)
    return " ".join(sentences)


def _describe_trigger(incident: Incident) -> str:
    event = incident.event
    if incident.cause is KillCause.SYSRQ:
        return "The OOM killer was triggered manually with SysRq."
    if incident.cause is KillCause.NODE:
        if event.numa_nodes is None:
            return "The node ran out of memory."
        nodes = f"NUMA node {event.numa_nodes}" if event.numa_nodes else "A NUMA node"
        return f"{nodes} ran out of memory."
    if event.by_limit is None:
        return "Either the node or a cgroup ran out of memory."
    holders = {
        KillCause.CONTAINER_LIMIT: f"Container {incident.container}",
        KillCause.POD_LIMIT: "The pod",
        KillCause.NOT_LOGGED: "An unidentified cgroup",
    }
    holder = holders.get(incident.cause, f"Cgroup {event.limited_cgroup}")
    if combined := event.combined_limit_bytes:
        return f"{holder} reached its {format_bytes(combined)} limit of memory plus swap."
    limit = "memory" if event.limit_bytes is None else format_bytes(event.limit_bytes)
    return f"{holder} reached its {limit} limit."


def _group_fields(group: KillGroup) -> dict[str, Any]:
    example = group.example
    return {
        **pick(example, "workload cause"),
        "diagnosis": example.diagnoses[0].code,
        "certain": is_certain(example.diagnoses[0]),
        "count": group.count,
        "first": group.first_time,
        "last": group.events[-1].event.when,
        **pick(group, "pods nodes"),
    }


def _class_fields(action: TalosAction) -> dict[str, Any]:
    return {
        "usageBytes": {key.label: size for key, size in action.usage_bytes.items()},
        "stallPercent": {key.label: percent for key, percent in action.stall_percent.items()},
    }


def _event_fields(item: KillExplanation) -> dict[str, Any]:
    event = item.event
    return {
        **pick(event, "node when killer outcome"),
        **pick(item, "cause workload pod container"),
        **pick(event, "cgroup limited_cgroup"),
        "memoryUsage": event.usage_bytes,
        "memoryLimit": event.limit_bytes,
        "held": event.cgroup_stats,
        "memory": {
            **pick(item.memory, "total_bytes breakdown"),
            "largestProcesses": [
                pick(consumer, "name count rss_bytes swap_bytes oom_score_adj")
                for consumer in item.memory.consumers[:LISTED_CONSUMERS]
            ],
        },
        "processes": [
            {
                **pick(process, "pid name"),
                "anon": process.anon_bytes,
                "file": process.file_bytes,
                "shmem": process.shmem_bytes,
                "oomScoreAdj": process.oom_score_adj,
            }
            for process in event.processes
        ],
        **({"classes": _class_fields(event.action)} if event.action else {}),
        "group": event.is_group,
        "message": item.message,
        "diagnoses": [
            {
                **pick(diagnosis, "code severity"),
                "certain": is_certain(diagnosis),
                "evidence": diagnosis.message,
                "advice": diagnosis.advice.to_dict(),
            }
            for diagnosis in item.diagnoses
        ],
    }
