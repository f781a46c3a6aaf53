"""Explain the kills and evictions on a node with what its cgroups show now."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from attrs import evolve

from memqos.base.distributions import Distribution
from memqos.base.qos import QOSClass
from memqos.base.wording import counted, sentence
from memqos.cgroup.paths import find_pod
from memqos.core.calculator import request_protection
from memqos.formats.timestamps import parse_log_time
from memqos.kubelet.config import may_be_static
from memqos.memory_qos.audit.headroom import missing_threshold
from memqos.memory_qos.audit.usage_checks import pods_killed_from_outside
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups, node_of
from memqos.placement.site import site_of
from memqos.reporting.advice import Advice, MissingInput, SkippedCheck, fix
from memqos.reporting.findings import Finding, Report, expand_findings
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import EVICTION
from memqos.reporting.suppressions import ANNOTATIONS, Suppressions, suppress
from memqos.triage.doctor.areas import Area, AreaName, Omission, as_warning, findings_of
from memqos.triage.doctor.fixes import Workloads


if TYPE_CHECKING:  # A healthy node needs few of these.
    from memqos.cgroup.tree import CgroupTree
    from memqos.manifests.pod import Pod
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.changes import ChangeSinceKill
    from memqos.triage.postmortem.current_node import CurrentNode
    from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
    from memqos.triage.postmortem.parsing.parser import ParsedLog
    from memqos.triage.postmortem.parsing.pod_statuses import PodObjects


#: An OOM kill counts as a current problem for this long.
RECENT_SECONDS = 3600
_FIRST_EPOCH_SECONDS = 1e9  # No uptime is this long.
_LISTED_LIMITS = 3
NO_KERNEL_LOG = SkippedCheck("kernel-kills", MissingInput.KERNEL_LOG)
NO_PODS = SkippedCheck("evictions", MissingInput.PODS)
NO_PODS_OF_NODE = SkippedCheck("evictions", MissingInput.NODE_NAME)


class KillRecords(NamedTuple):
    """What was read from a node about its kills.

    Attributes:
        log: The kernel log, or None if it was not read or mentions no kill.
        source: The name of that log.
        gaps: Why it was not read.
        node_name: The name of the Node, or None if it is unknown.
        log_names: The entries of /var/log/pods and of /var/log/containers.
        has_pod_logs: Whether /var/log/pods could be listed.
        distribution: The node's distribution.
        is_live: See `CurrentNode`.
    """

    log: ParsedLog | None
    source: str
    gaps: Report
    node_name: str | None
    log_names: tuple[list[str], list[str]]
    has_pod_logs: bool
    distribution: Distribution
    is_live: bool


def analyze_kills(
    records: KillRecords,
    pods: Sequence[Pod] | None,
    objects: PodObjects,
    *,
    names: CgroupNames | None,
    audit: Audit | None,
    tree: CgroupTree | None,
    hidden_pods: Collection[str],
) -> tuple[OOMAnalysis | None, CurrentNode | None, Report]:
    """Explain the kills in the kernel log and in the statuses of this node's pods.

    Return the arguments ``analysis``, ``node`` and ``gaps`` of `oom_area`.
    """
    gaps, node, own = records.gaps, None, []
    if pods is not None:
        node = records.node_name or node_of(pods, names.identities if names else {})
        own = [pod for pod in pods if pod.node and pod.node == node]
    if not own:
        gaps += Report(skipped=[NO_PODS if pods is None else NO_PODS_OF_NODE])
    if records.log is None and not own:
        return None, None, gaps
    # These modules are slow to import.
    from memqos.triage.postmortem.causes.incident import KnownNode  # noqa: PLC0415
    from memqos.triage.postmortem.current_node import CurrentNode  # noqa: PLC0415
    from memqos.triage.postmortem.parsing.parser import ParsedLog  # noqa: PLC0415
    from memqos.triage.postmortem.parsing.pod_statuses import add_statuses  # noqa: PLC0415
    from memqos.triage.postmortem.rejections import find_rejections  # noqa: PLC0415
    from memqos.triage.postmortem.report import explain_log  # noqa: PLC0415

    log = records.log or ParsedLog((), 0)
    if own:
        log = add_statuses(log, own, objects, [node] if node else [])
    logged = name_cgroups((), logs=records.log_names)
    config = audit.config.kubelet if audit and audit.has_config else None
    known = KnownNode(
        pod_names={**logged.pods, **(names.pods if names else {})},
        container_names=logged.containers,
        running_pods={item.uid for item in names.identities.values() if item.uid} if names else (),
        killed_from_outside=pods_killed_from_outside(tree) if tree else (),
        capacity_bytes=audit.memory.capacity_bytes if audit else None,
        allocatable_bytes=audit.memory.allocatable_bytes if audit else None,
        above_request=audit.memory.above_request if audit else (),
        site=site_of(config, records.distribution),
    )
    analysis = explain_log(
        log,
        pods,
        source=records.source,
        min_equals_max=min_equals_max(audit) if audit else None,
        node=known,
    )
    rejections = find_rejections(own, objects, may_be_static=may_be_static(config))
    analysis = evolve(analysis, node_findings=(*analysis.node_findings, *rejections))
    if tree is None:
        return analysis, None, gaps
    uids = logged.pods if records.has_pod_logs else None
    # Any pod can claim to be a mirror, so its own UID counts too.
    own_uids = {uid for pod in own for uid in (pod.uid, pod.mirror_uid) if uid}
    listed = own_uids.union(hidden_pods) if own else ()
    current = CurrentNode(
        tree, records.source, uids, logged.containers, listed_pods=listed, is_live=records.is_live
    )
    return analysis, current, gaps


def min_equals_max(audit: Audit) -> dict[str, Advice | None]:
    """Return the argument of `explain_log` that confirms protected page cache."""
    advice = {item.path: item.advice for item in findings_of(audit, rules.MIN_EQUALS_MAX)}
    return {
        path: advice.get(path)
        for path in audit.protected
        if path in advice or not _predates_memory_min(audit, path)
    }


def _predates_memory_min(audit: Audit, path: str) -> bool:
    """Return whether a pod lacks the memory.min that its containers get when they restart.

    A container in a crash loop usually has no cgroup that would show the value.
    """
    pod = find_pod(path)
    if pod is None or audit.protected[path].cgroup.min:
        return False
    return audit.has_config and _sets_memory_min(audit, pod.qos)


def oom_area(
    analysis: OOMAnalysis | None,
    gaps: Report,
    audit: Audit | None,
    *,
    node: CurrentNode | None,
    names: CgroupNames | None,
    now: float | None,
    uptime: float | None,
    suppressions: Suppressions = ANNOTATIONS,
) -> Area:
    """Summarize the kills and evictions. Those older than an hour, or undated, are warnings.

    Args:
        analysis: The analysis of the node's kernel log and pod statuses; None without any event.
        gaps: Why the kernel log or the pod statuses were not read.
        audit: The node's cgroups, which can show the cause of a kill.
        node: What to compare the kills with; None if the cgroups were not read.
        names: The names of the cgroups, if they were read.
        now: When the node was read, in seconds since the epoch; None if unknown.
        uptime: The same time in seconds since boot; None if unknown.
        suppressions: They apply to a missing eviction threshold, but never to a kill.
    """
    report = gaps
    has_pods = {NO_PODS, NO_PODS_OF_NODE}.isdisjoint(gaps.skipped)
    if analysis is not None:
        findings = _kill_findings(analysis, audit, node, now, uptime)
        findings = map(names.add_subject, findings) if names else findings
        report += evolve(analysis.report, findings=findings)
        ignored = [it for it in suppressions.rules if it.code == rules.NO_EVICTION_THRESHOLD.code]
        if ignored:
            report = suppress(report, Suppressions(rules=tuple(ignored)))
    sources = {"kernel log": was_log_read(gaps), "pod list": has_pods}
    read = " or the ".join(name for name, is_read in sources.items() if is_read)
    # A missing log is listed as a skipped check, so the summary does not repeat that.
    lacks_log = NO_KERNEL_LOG in gaps.skipped
    is_skipped = lacks_log and not report.findings
    parts = []
    if analysis and report.findings:
        events = analysis.count_events()
        found = f"the pod list shows {events}" if lacks_log else f"memqos found {events}"
        other = f"no kill is listed, but {report.findings[0].summary}"
        parts.append(sentence(found if events else other))
        parts += _raised_limits(report)
    elif is_skipped and has_pods:
        parts.append("The pod list alone cannot rule out OOM kills.")
    elif is_skipped:
        parts.append("This check needs the kernel log.")
    elif read:
        parts.append(f"There are no OOM kills in the {read}.")
    if any(note.needs is MissingInput.ROOT_ACCESS for note in gaps.unchecked):
        parts.append("memqos needs root access to read the kernel log.")
    elif not gaps.is_conclusive and not lacks_log:
        parts.append("The kernel log was not checked.")
    omission = Omission.SKIPPED if is_skipped else None
    report += Report(findings=analysis.exits if analysis else ())
    kills = analysis.events if analysis else ()
    recent = tuple(kill for kill in kills if _is_recent(_kill_age(kill, now, uptime)))
    return Area(AreaName.OOM_KILLS, " ".join(parts), report, omission, recent)


def was_log_read(gaps: Report) -> bool:
    """Return whether the kernel log was read, given the ``gaps`` of `oom_area`."""
    return gaps.is_conclusive and NO_KERNEL_LOG not in gaps.skipped


def _raised_limits(report: Report) -> Iterator[str]:
    """Yield a sentence for each of the first few limits that were raised after a kill."""
    raised = dict.fromkeys(
        f"{(item.pod or item.path or '').removeprefix('Pod/')} {item.predicate}."
        for item in report.findings
        if item.evidence.get("change") == "limit-raised"
    )
    yield from list(raised)[:_LISTED_LIMITS]
    if len(raised) > _LISTED_LIMITS:
        yield f"memqos found {counted(len(raised) - _LISTED_LIMITS, 'more raised limit')}."


def _kill_findings(
    analysis: OOMAnalysis,
    audit: Audit | None,
    node: CurrentNode | None,
    now: float | None,
    uptime: float | None,
) -> Iterator[Finding]:
    """Yield the causes of the kills, latest first. Those with the same pod and cause merge."""
    age_of = partial(_kill_age, now=now, uptime=uptime)
    groups = (
        node.split(analysis, age_of, RECENT_SECONDS)
        if node
        else [(item, None) for item in analysis.groups]
    )
    ages = [(_smallest_age(map(age_of, group.events)), group, change) for group, change in groups]
    has_named_pods = False
    for age, group, change in sorted(ages, key=lambda it: math.inf if it[0] is None else it[0]):
        kill = group.example
        main, *others = (
            evolve(item, cause=(kill.pod, item.code) if kill.pod else None)
            for item in group.findings
        )
        if kill.is_node_shortage and _is_recent(age):
            main = evolve(main, evidence={**main.evidence, "recent_node_shortage": True})
        for finding in (_with_cause_from_cgroups(main, kill, audit), *others):
            dated = _with_age(_without_outdated_advice(finding, kill, audit), age, group, change)
            if kill.is_node_shortage and kill.event.eviction and not (change or has_named_pods):
                dated, has_named_pods = _with_pods_above_request(dated, kill), True
            dated = change.apply(dated) if change else dated
            # The main finding says when the event happened, and what has changed since.
            yield evolve(dated, message=finding.message) if finding in others else dated
    recent = [group.example for age, group, _ in ages if _is_recent(age)]
    for finding in analysis.node_findings:  # These have no time of their own.
        yield finding if recent else as_warning(finding)
    if audit is not None:
        yield from _check_threshold(recent, audit)


def _with_pods_above_request(eviction: Finding, kill: KillExplanation) -> Finding:
    """Add the running pods that share the blame. kubelet's message names only its victim."""
    if not kill.node.above_request:
        return eviction
    return evolve(
        eviction,
        message=f"{eviction.message} {kill.node.describe_above_request()}",
        evidence={**eviction.evidence, "pods": [name for name, _, _ in kill.node.above_request]},
    )


def lower_cured_evictions(area: Area, audit: Audit, pods: Sequence[Pod]) -> Area:
    """Make an eviction a warning if its fix is applied, and nothing points to another one."""
    memory = audit.memory
    is_short = memory.available_bytes is None or findings_of(audit, rules.EVICTION_HEADROOM)
    if is_short or not memory.is_within_shares or not area.recent_kills:
        return area
    workloads = Workloads(pods, memory.allocatable_bytes)
    findings = (
        as_warning(item) if item.rule is EVICTION and workloads.is_applied(item) else item
        for item in expand_findings(area.report.findings)
    )
    return evolve(area, report=evolve(area.report, findings=findings))


def _check_threshold(kills: Iterable[KillExplanation], audit: Audit) -> Iterator[Finding]:
    """Report a missing eviction threshold if a kill ended the shortage before the audit ran."""
    kill = next((item for item in kills if item.is_shared and item.event.numa_nodes is None), None)
    is_reported = findings_of(audit, rules.NO_EVICTION_THRESHOLD)
    if kill and audit.memory.eviction_threshold_bytes == 0 and not is_reported:
        yield missing_threshold(audit.memory, audit.config.kubelet)


def _with_cause_from_cgroups(
    finding: Finding, kill: KillExplanation, audit: Audit | None
) -> Finding:
    """Complete the cause of a kill with what the audit knows about the limit that was reached."""
    limited = kill.event.limited_cgroup
    for counter in findings_of(audit, rules.OOM_KILL) if limited else ():
        if counter.evidence.get("ancestor") == limited:
            return evolve(
                finding,
                summary=counter.summary,
                predicate=counter.predicate,
                advice=counter.advice,
                cause=counter.cause,
            )
    return finding


def _without_outdated_advice(
    finding: Finding, kill: KillExplanation, audit: Audit | None
) -> Finding:
    """Do not advise against a memory.min that went with its pod, and that no new pod gets."""
    if finding.code != "protected-page-cache" or audit is None:
        return finding
    if kill.event.limited_cgroup in audit.protected or _sets_memory_min(audit, kill.qos):
        return finding
    advice = fix(
        "Keep the pod's memory request, because the node does not currently set memory.min for "
        "such a pod. If a new pod is killed too, run memqos again while it exists."
    )
    return evolve(finding, advice=advice)


def _sets_memory_min(audit: Audit, qos: QOSClass | None) -> bool:
    """Return whether a new pod of a QoS class can get memory.min."""
    config = audit.config
    if not audit.has_config or qos is None:
        return any(item.cgroup.min for path, item in audit.protected.items() if find_pod(path))
    protection = request_protection(1, config.policy, qos, config.minor_version)
    return config.enabled and "memory.min" in protection


def _smallest_age(ages: Iterable[float | None]) -> float | None:
    return min((max(0.0, age) for age in ages if age is not None), default=None)


def _is_recent(age: float | None) -> bool:
    return age is not None and age <= RECENT_SECONDS


def _kill_age(kill: KillExplanation, now: float | None, uptime: float | None) -> float | None:
    ages = (_age(when, now, uptime) for when in (kill.event.when, kill.event.status_time))
    return next((age for age in ages if age is not None), None)


def _age(when: str, now: float | None, uptime: float | None) -> float | None:
    """Return the age of a log timestamp in seconds, or None if it has no year or time zone."""
    moment = parse_log_time(when)
    if moment is None:
        return None
    reference = now if moment >= _FIRST_EPOCH_SECONDS else uptime
    # A log is often saved shortly after the snapshot. A much later time is from another boot.
    if reference is None or moment > reference + RECENT_SECONDS:
        return None
    return reference - moment


def _with_age(
    finding: Finding, age: float | None, group: KillGroup, change: ChangeSinceKill | None
) -> Finding:
    count = group.count
    is_counted = change and change.name == "recurring"  # Its sentence counts the pods.
    pods = f" in {len(group.pods)} pods" if len(group.pods) > 1 and not is_counted else ""
    repeats = "" if count == 1 else f" {count} times{pods}, most recently"
    if age is None:
        when = "at an unknown time"
    elif age <= RECENT_SECONDS:
        when = (
            f"{counted(int(age // 60), 'minute')} ago" if age >= 60 else "less than a minute ago"
        )
    else:
        when = f"{counted(int(age // 3600), 'hour')} ago"
    return evolve(
        finding if _is_recent(age) else as_warning(finding),
        message=f"{finding.message} This happened{repeats} {when}.",
        evidence={**finding.evidence, "age_seconds": age and round(age)},
    )
