"""Explain the OOM events in a log."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping

from attrs import asdict, evolve

from memqos.base.distributions import Distribution
from memqos.base.wording import counted
from memqos.manifests.pod import Pod
from memqos.placement.logs import previous_boot
from memqos.placement.site import Site, site_of
from memqos.placement.steps import place
from memqos.reporting.advice import Advice, MissingInput, SkippedCheck
from memqos.reporting.findings import Note, Report
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.causes.estimates import missing_statistics
from memqos.triage.postmortem.causes.incident import UNKNOWN_NODE, Incident, KnownNode
from memqos.triage.postmortem.causes.kernel_rules import diagnose_kernel_kill
from memqos.triage.postmortem.causes.peaks import add_peaks
from memqos.triage.postmortem.causes.talos_memory import mark_aftermath
from memqos.triage.postmortem.causes.userspace_rules import (
    diagnose_talos_nodes,
    diagnose_userspace_kill,
)
from memqos.triage.postmortem.context import (
    add_logged_capacity,
    add_replacements,
    build_incident,
    mark_blamed,
    mark_repeated,
)
from memqos.triage.postmortem.descriptions import UNLISTED, describe_event
from memqos.triage.postmortem.events import Killer
from memqos.triage.postmortem.exits import describe_exit, unchecked_exits
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.grouping import group_events, split_by_edit, with_group_keys
from memqos.triage.postmortem.parsing.parser import ParsedLog, parse_log
from memqos.triage.postmortem.parsing.pod_statuses import (
    PodObjects,
    add_statuses,
    name_likely_victims,
    nodes_of_log,
)
from memqos.triage.postmortem.victim_names import (
    is_named_by_kubernetes,
    with_distinct_names,
    workload_label,
)


#: What remains unchecked if a node was low on memory, and kubelet evicted nothing because of that.
PRESSURE_WITHOUT_EVICTION = Note(
    "kubelet reported memory pressure, but the input does not show an eviction that followed it"
)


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
        build_incident(logged, index, pod_index, min_equals_max or {}, node)
        for index in range(len(logged))
    ]
    if pods is not None:
        incidents = [
            evolve(item, is_unlisted=bool(item.pod) and not is_named_by_kubernetes(item))
            for item in incidents
        ]
    if node.capacity_bytes is None:
        incidents = add_logged_capacity(incidents)
    incidents = add_peaks(mark_blamed(add_replacements(incidents, pod_index.values())))
    incidents = list(mark_aftermath(mark_repeated(incidents)))
    reports = list(map(_diagnose, incidents))
    keyed = with_group_keys(with_distinct_names(list(map(_explain, incidents, reports))))
    explanations = tuple(explanation for _, explanation in keyed)
    by_key: dict[Hashable, list[KillExplanation]] = defaultdict(list)
    for key, explanation in keyed:
        by_key[key].append(explanation)
    grouped = (
        group_events(events, source)
        for similar in by_key.values()
        for events in split_by_edit(similar)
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
        workload=workload_label(incident),
        message=describe_event(incident) + unlisted,
        diagnoses=report.findings,
    )


def _skipped_checks(incident: Incident) -> Iterator[SkippedCheck]:
    if incident.event.termination and incident.event.killer is Killer.KERNEL:
        yield SkippedCheck("memory-breakdown", MissingInput.KERNEL_LOG)
    elif incident.event.killer is Killer.KERNEL:
        yield from missing_statistics(incident)
    if (incident.pod or incident.event.programs) and not incident.pod_name:
        yield SkippedCheck("pod-names", MissingInput.PODS)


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
