"""Combine the reports about one node into one result, and connect their evidence."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from attrs import evolve, field, frozen

from memqos._util import StrEnum, counted, format_names, sentence
from memqos.advice import Advice, Command, MissingInput, SkippedCheck, Step, fix
from memqos.cgroup.paths import find_pod, parent_of
from memqos.core.calculator import request_protection
from memqos.doctor_plan import reconcile_fixes, urgency
from memqos.findings import Finding, Note, Report, Rule, Severity, Status, expand_findings
from memqos.formats.timestamps import parse_log_time
from memqos.kubelet.distribution_table import TALOS, Distribution
from memqos.kubelet.reservation_advice import setup_of
from memqos.memory_qos.audit.headroom import NodeMemory, missing_threshold
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups, node_of
from memqos.qos import QOSClass
from memqos.quantity import format_bytes
from memqos.rules import memory_qos as rules
from memqos.rules.kubelet import NOT_RUNNING
from memqos.serialize import document, pick
from memqos.suppressions import ANNOTATIONS, Suppressions, suppress


if TYPE_CHECKING:  # A healthy node without the Static policy needs few of these.
    from memqos.cgroup.tree import CgroupTree
    from memqos.manifests.pod import Pod
    from memqos.memory_manager.report import CheckpointValidation
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.postmortem.changes import CurrentNode
    from memqos.postmortem.explanations import KillExplanation, KillGroup
    from memqos.postmortem.parser import ParsedLog
    from memqos.postmortem.pod_statuses import PodObjects
    from memqos.postmortem.report import OOMAnalysis


#: An OOM kill counts as a current problem for this long.
RECENT_SECONDS = 3600
#: A kubelet in a crash loop runs for a moment at each attempt. An older process has started.
_STARTUP_SECONDS = 60
_FIRST_EPOCH_SECONDS = 1e9  # No uptime is this long.
_LISTED_LIMITS = 3
_INCOMPLETE = "memqos could not finish this check."
#: Thrashing is an error above this share of both the last 10 and the last 60 seconds.
_THRASHING_STALL_PERCENT = 10
#: These only show that a value differs from the expected one. Nothing has happened to the node.
_DIFFERENCES = (
    rules.VALUE_DIFFERS,
    rules.VALUE_MISSING,
    rules.FILE_MISSING,
    rules.STALE_PROTECTION_EFFECTIVE,
    rules.INEFFECTIVE_ANCESTOR,
    rules.HIGH_BELOW_PROTECTION,
    rules.CGROUP_V1,
    rules.CGROUP_HYBRID,
)
NO_KERNEL_LOG = SkippedCheck("kernel-kills", MissingInput.KERNEL_LOG)
NO_PODS = SkippedCheck("evictions", MissingInput.PODS)
NO_PODS_OF_NODE = SkippedCheck("evictions", MissingInput.NODE_NAME)


class AreaName(StrEnum):
    """The areas of a diagnosis, in the order of the output."""

    STARTUP = "kubelet-startup"
    REBOOT = "next-reboot"
    CGROUPS = "cgroups"
    OOM_KILLS = "oom-kills"


class Omission(StrEnum):
    """Why an area has no result."""

    SKIPPED = "SKIPPED"
    NOT_APPLICABLE = "NOT_APPLICABLE"


@frozen
class Area:
    """The result of one area.

    Attributes:
        name: The area.
        summary: Its state, in short sentences.
        report: Its findings, with the severities that they have in a diagnosis.
        omission: Set if the area was left out on purpose.
        recent_kills: The kills and evictions that are still a current problem.
    """

    name: AreaName
    summary: str
    report: Report = field(factory=Report)
    omission: Omission | None = None
    recent_kills: tuple[KillExplanation, ...] = ()

    def status(self, fail_on: Collection[str] = ()) -> str:
        """Return a `Status` or an `Omission`. See `Report.failures` for `fail_on`."""
        return str(self.omission or self.report.status(fail_on))


@frozen(kw_only=True)
class NodeDiagnosis:
    """The combined result for one node.

    Attributes:
        areas: One entry for each `AreaName`.
        audit: The cgroup audit, or None if the cgroups could not be read.
        is_running: Whether kubelet runs, or None if that is unknown.
        pods: The pod list, which shows the workload of each pod.
    """

    areas: tuple[Area, ...]
    audit: Audit | None
    is_running: bool | None = None
    pods: tuple[Pod, ...] = ()

    @property
    def report(self) -> Report:
        """The findings of all areas, each once, most urgent first, with fixes that agree."""
        # Running workloads come before the next start of kubelet, and that before a reboot.
        order = [AreaName.CGROUPS, AreaName.OOM_KILLS, AreaName.STARTUP, AreaName.REBOOT]
        if not self.is_running:  # Then its startup may be what is failing now.
            order.sort(key=lambda name: name is not AreaName.STARTUP)
        reports = {area.name: area.report for area in self.areas}
        # The audit also finds rejected settings, but only the startup checks know the whole fix.
        rejected = {item.code for item in reports[AreaName.STARTUP].findings}
        reports[AreaName.CGROUPS] = reports[AreaName.CGROUPS].select(
            lambda item: item.code not in rejected
        )
        report = sum((reports[name] for name in order), Report())
        findings = sorted(report.findings, key=urgency, reverse=True)
        memory = self.audit.memory if self.audit else NodeMemory()
        kills = [kill for area in self.areas for kill in area.recent_kills]
        return evolve(report, findings=reconcile_fixes(findings, memory, kills, self.pods))

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``NodeDiagnosis`` document. See `Report.failures` for `fail_on`."""
        fields = {
            "areas": [
                {**pick(area, "name summary"), "status": area.status(fail_on)}
                for area in self.areas
            ],
            "memory": self.audit and self.audit.memory.to_dict(),
        }
        return document("NodeDiagnosis", self.report.to_dict(fail_on), fields)


def unreadable_area(name: AreaName, reason: Note) -> Area:
    """Return an area whose status is UNKNOWN, because its input cannot be used."""
    needs_root = reason.needs is MissingInput.ROOT_ACCESS
    summary = "This check needs root access." if needs_root else "memqos could not run this check."
    return Area(name, summary, Report(unchecked=[reason]))


def startup_area(validation: CheckpointValidation, *, is_running: bool | None) -> Area:
    """Summarize kubelet's startup checks. `is_running` is None if it is unknown."""
    report = validation.report
    if not report.failures():  # Then `reboot_area` reports the risk.
        others = [item for item in report.findings if item != validation.reboot_risk]
        report = evolve(report, findings=others)
    if report.status() is Status.UNKNOWN:
        return Area(AreaName.STARTUP, _INCOMPLETE, report)
    if validation.result.starts:
        summary = "kubelet is running and passes the checks."
        if not is_running:
            summary = (
                "kubelet passes the memory checks. memqos did not check for other causes of "
                "failure."
            )
        return Area(AreaName.STARTUP, summary, report)
    if not is_running:
        return Area(AreaName.STARTUP, "kubelet cannot start.", report)
    summary = "kubelet is running, but will fail at its next start"
    findings = [
        evolve(item, summary=summary, predicate=None, message=f"{summary}. {item.message}")
        if item.prevents_startup
        else item
        for item in report.findings
    ]
    return Area(AreaName.STARTUP, sentence(summary), evolve(report, findings=findings))


def with_process_age(startup: Area, seconds: int | None) -> Area:
    """Say in the summary if kubelet's process is too young to show that kubelet has started."""
    if seconds is None or seconds >= _STARTUP_SECONDS:
        return startup
    doubt = f"kubelet started only {counted(seconds, 'second')} ago, and may be in a crash loop."
    return evolve(startup, summary=f"{startup.summary} {doubt}")


def stopped_area(startup: Area, *, unit: str | None, is_talos: bool) -> Area:
    """Report that kubelet is not running, unless the startup checks already show why.

    Args:
        startup: The result of the startup checks.
        unit: kubelet's systemd unit, or None if it is unknown.
        is_talos: Whether the node runs Talos.
    """
    if any(finding.prevents_startup for finding in startup.report.findings):
        return startup
    finding = Finding(
        rule=NOT_RUNNING,
        message="The node has kubelet's root directory, but no kubelet process. memqos did not "
        "find the cause.",
    )
    if is_talos:
        step = Step(command=Command(("talosctl", "logs", "kubelet")))
    else:
        command = Command(("journalctl", "-u", unit or "kubelet", "-n", "50"), needs_root=True)
        step = Step(
            "" if unit else "Run this on the node, with the name of kubelet's unit:", command
        )
    finding = evolve(finding, advice=evolve(finding.advice, steps=(step,)))
    return Area(
        AreaName.STARTUP, sentence(finding.summary), Report(findings=[finding]) + startup.report
    )


def reboot_area(
    validation: CheckpointValidation, distribution: Distribution, *, is_rebaselined: bool
) -> Area:
    """Say whether anything keeps the drift of a reboot from stopping kubelet."""
    name, inputs, report = AreaName.REBOOT, validation.inputs, validation.report
    is_static = inputs is not None and inputs.resolved.settings.policy_name == "Static"
    if not is_static and not validation.result.is_undecodable:
        summary = "The Memory Manager policy is not Static."
        return Area(name, summary, omission=Omission.NOT_APPLICABLE)
    if report.status() is Status.FAIL:
        return Area(name, "Fix kubelet's startup first.", omission=Omission.SKIPPED)
    if risk := validation.reboot_risk:
        return Area(
            name, sentence(risk.summary), Report(findings=[risk], unchecked=report.unchecked)
        )
    if not report.is_conclusive:
        return Area(name, _INCOMPLETE, Report(unchecked=report.unchecked))
    if distribution.deletes_checkpoints_at_boot:
        return Area(name, f"{distribution.name} deletes the Memory Manager checkpoint at boot.")
    measure = "kubelet has a drift tolerance for changes in the size of a NUMA node."
    if is_rebaselined:
        measure = (
            "memqos-rebaseline.service (or an equivalent drop-in) is enabled, and will update "
            "the Memory Manager checkpoint before kubelet starts."
        )
    caution = (
        "kubelet can still fail to start if pinned pods fill a NUMA node that then loses memory."
    )
    return Area(name, f"{measure} {caution}")


def cgroups_area(audit: Audit, analysis: OOMAnalysis | None, startup: Area) -> Area:
    """Summarize an audit. Only what happens to the node remains an error.

    Args:
        audit: The audit of the node's cgroups.
        analysis: The node's kills. The OOM kill counters that they account for are left out.
        startup: The result for kubelet's startup. If it fails, missing cgroups are left out.
    """
    kills = analysis.events if analysis else ()
    counters = {item.path: item.evidence["count"] for item in _findings(audit, rules.OOM_KILL)}
    logged: Counter[str] = Counter()
    for kill in kills:
        # Only the ancestors of a removed cgroup still count its kills.
        path = kill.event.cgroup
        while path and path not in counters:
            path = parent_of(path)
        # A group kill can count its first victim twice.
        logged[path] += len(kill.event.processes) + kill.event.is_group
    # A status does not say how many processes the kill of an earlier container ended.
    restarted = {f"Pod/{kill.pod}" for kill in kills if kill.event.termination}

    def is_accounted_for(counter: Finding) -> bool:
        in_status = counter.pod in restarted and counter.container is None
        return in_status or logged[counter.path or ""] >= counters[counter.path]

    report = audit.report.select(
        lambda item: item.rule != rules.OOM_KILL or not is_accounted_for(item)
    )
    is_down = startup.report.status() is Status.FAIL
    findings = _lower_differences(report, is_kubelet_down=is_down)
    report = evolve(report, findings=map(_raise_thrashing, findings))
    # The area for kubelet's startup describes a rejected configuration.
    problems = [item for item in report.failures([Severity.WARNING]) if not item.prevents_startup]
    if problems:
        summary = sentence(max(problems, key=urgency).summary)
    elif report.failures():
        summary = "kubelet rejects the configuration."
    else:
        summary = " ".join(_describe_healthy(audit.memory, report))
    return Area(AreaName.CGROUPS, summary, report)


def _describe_healthy(memory: NodeMemory, report: Report) -> Iterator[str]:
    """Yield the sentences for an audit without problems, including the available memory."""
    yield "No problems were found." if report.is_conclusive else _INCOMPLETE
    node, pods = memory.available_bytes, memory.allocatable_available_bytes
    if node is not None and pods is not None and pods <= node:
        yield (
            f"The node now has {format_bytes(node)} available, of which pods can use "
            f"{format_bytes(pods)}."
        )
        return
    if node is not None:
        yield f"The node now has {format_bytes(node)} available."
    if pods is not None:
        yield f"Total pod usage is {format_bytes(pods)} below the kubepods cgroup's limit."


def _lower_differences(report: Report, *, is_kubelet_down: bool) -> Iterator[Finding]:
    """Yield an audit's findings, with each difference from the inputs as a warning at most."""
    for finding in expand_findings(report.findings):
        # A cgroup driver mismatch has the same code, but no path.
        is_missing = finding.rule == rules.CGROUP_MISSING and finding.path is not None
        # The pod list and the cgroups are read at different times.
        if is_missing and (finding.pod is not None or is_kubelet_down):
            continue
        yield _as_warning(finding) if is_missing or finding.rule in _DIFFERENCES else finding


def _raise_thrashing(finding: Finding) -> Finding:
    """Make it an error if a container that thrashes has stalled for a sustained time."""
    if finding.evidence.get("thrashing_stall_percent", 0) > _THRASHING_STALL_PERCENT:
        return evolve(finding, severity=Severity.ERROR)
    return finding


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
        own = [pod for pod in pods if pod.node == node]
    if not own:
        gaps += Report(skipped=[NO_PODS if pods is None else NO_PODS_OF_NODE])
    if records.log is None and not own:
        return None, None, gaps
    # These modules are slow to import.
    from memqos.postmortem.changes import CurrentNode  # noqa: PLC0415
    from memqos.postmortem.incident import KnownNode  # noqa: PLC0415
    from memqos.postmortem.parser import ParsedLog  # noqa: PLC0415
    from memqos.postmortem.pod_statuses import add_statuses  # noqa: PLC0415
    from memqos.postmortem.report import explain_log  # noqa: PLC0415

    log = records.log or ParsedLog((), 0)
    if own:
        log = add_statuses(log, own, objects, [node] if node else [])
    logged = name_cgroups((), logs=records.log_names)
    config = audit.config.kubelet if audit and audit.has_config else None
    known = KnownNode(
        pod_names=logged.pods,
        container_names=logged.containers,
        running_pods={item.uid for item in names.identities.values() if item.uid} if names else (),
        capacity_bytes=audit.memory.capacity_bytes if audit else None,
        allocatable_bytes=audit.memory.allocatable_bytes if audit else None,
        above_request=audit.memory.above_request if audit else (),
        kubelet=setup_of(config, records.distribution),
    )
    analysis = explain_log(
        log,
        pods,
        source=records.source,
        is_talos=records.distribution == TALOS,
        min_equals_max=min_equals_max(audit) if audit else None,
        node=known,
    )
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
    advice = {item.path: item.advice for item in _findings(audit, rules.MIN_EQUALS_MAX)}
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


def _findings(audit: Audit | None, rule: Rule) -> list[Finding]:
    # An ignored finding can still be the cause of a kill.
    findings = expand_findings((*audit.report.findings, *audit.report.suppressed)) if audit else ()
    return [finding for finding in findings if finding.rule == rule]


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
    sources = {
        "kernel log": gaps.is_conclusive and NO_KERNEL_LOG not in gaps.skipped,
        "pod list": has_pods,
    }
    read = " or the ".join(name for name, is_read in sources.items() if is_read)
    # A missing log is listed as a skipped check, so the summary does not repeat that.
    lacks_log = NO_KERNEL_LOG in gaps.skipped
    is_skipped = lacks_log and not report.findings
    parts = []
    if analysis and report.findings:
        events = analysis.count_events()
        found = f"the pod list shows {events}" if lacks_log else f"memqos found {events}"
        parts.append(sentence(found if events else report.findings[0].summary))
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


def summarize_deleted_pods(diagnosis: NodeDiagnosis) -> NodeDiagnosis:
    """Merge the kills in deleted pods into one warning, which has them as its symptoms."""
    return evolve(diagnosis, areas=tuple(map(_with_one_warning, diagnosis.areas)))


def _with_one_warning(area: Area) -> Area:
    gone: list[Finding] = []
    others: list[Finding] = []
    for finding in expand_findings(area.report.findings):
        (gone if finding.evidence.get("change") == "pod-gone" else others).append(finding)
    if not gone:
        return area
    merged = [evolve(item, cause=("", "pod-gone")) for item in (_deleted_pods(gone), *gone)]
    return evolve(area, report=evolve(area.report, findings=[*others, *merged]))


def _deleted_pods(findings: Sequence[Finding]) -> Finding:
    """Describe the kills in deleted pods. The result has the code of the first finding."""
    main_causes: dict[object, Finding] = {}
    for finding in findings:  # Further causes of the same kills follow the main one.
        main_causes.setdefault((finding.location, finding.path), finding)
    victims = []
    for finding in main_causes.values():
        victim = finding.evidence["workload"]
        if limit := finding.evidence["limit_bytes"]:
            victim += f" at its {format_bytes(limit)} limit"
        victims.append(
            victim if finding.rule is findings[0].rule else f"{victim} [{finding.code}]"
        )
    kills = counted(sum(item.evidence["count"] for item in main_causes.values()), "OOM kill")
    return Finding(
        rule=findings[0].rule,
        severity=Severity.WARNING,
        summary=f"pods that are no longer on this node had {kills}",
        message=f"Pods that are no longer on this node had {kills}. The kernel killed "
        f"{format_names(victims)}.",
        advice=fix("If you have not fixed these workloads, pass -v to see the advice for each."),
    )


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
    ages = [(_latest(map(age_of, group.events)), group, change) for group, change in groups]
    for age, group, change in sorted(ages, key=lambda it: math.inf if it[0] is None else it[0]):
        kill = group.example
        main, *others = (
            evolve(item, cause=(kill.pod, item.code) if kill.pod else None)
            for item in group.findings
        )
        if kill.is_node_shortage and _is_recent(age):
            main = evolve(main, evidence={**main.evidence, "recent_node_shortage": True})
        for finding in (_with_cause_from_cgroups(main, kill, audit), *others):
            dated = _with_age(_without_outdated_advice(finding, kill, audit), age, group)
            yield change.apply(dated) if change else dated
    recent = [group.example for age, group, _ in ages if _is_recent(age)]
    for finding in analysis.node_findings:  # These have no time of their own.
        yield finding if recent else _as_warning(finding)
    if audit is not None:
        yield from _check_threshold(recent, audit)


def _check_threshold(kills: Iterable[KillExplanation], audit: Audit) -> Iterator[Finding]:
    """Report a missing eviction threshold if a kill ended the shortage before the audit ran."""
    kill = next((item for item in kills if item.is_shared and item.event.numa_nodes is None), None)
    is_reported = _findings(audit, rules.NO_EVICTION_THRESHOLD)
    if kill and audit.memory.eviction_threshold_bytes == 0 and not is_reported:
        yield missing_threshold(audit.memory, audit.config.kubelet, kill.node.kubelet)


def _with_cause_from_cgroups(
    finding: Finding, kill: KillExplanation, audit: Audit | None
) -> Finding:
    """Complete the cause of a kill with what the audit knows about the limit that was reached."""
    limited = kill.event.limited_cgroup
    for counter in _findings(audit, rules.OOM_KILL) if limited else ():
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
        "such a pod. If a new pod is killed too, run memqos doctor while it exists."
    )
    return evolve(finding, advice=advice)


def _sets_memory_min(audit: Audit, qos: QOSClass | None) -> bool:
    """Return whether a new pod of a QoS class can get memory.min."""
    config = audit.config
    if not audit.has_config or qos is None:
        return any(item.cgroup.min for path, item in audit.protected.items() if find_pod(path))
    protection = request_protection(1, config.policy, qos, config.minor_version)
    return config.enabled and "memory.min" in protection


def _latest(ages: Iterable[float | None]) -> float | None:
    return min((max(0.0, age) for age in ages if age is not None), default=None)


def _is_recent(age: float | None) -> bool:
    return age is not None and age <= RECENT_SECONDS


def _as_warning(finding: Finding) -> Finding:
    return evolve(finding, severity=min(finding.severity, Severity.WARNING))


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


def _with_age(finding: Finding, age: float | None, group: KillGroup) -> Finding:
    count = group.count
    subject = "This happened" if count == 1 else f"This happened {count} times, most recently"
    if age is None:
        when = "at an unknown time"
    elif age <= RECENT_SECONDS:
        when = (
            f"{counted(int(age // 60), 'minute')} ago" if age >= 60 else "less than a minute ago"
        )
    else:
        when = f"{counted(int(age // 3600), 'hour')} ago"
    return evolve(
        finding if _is_recent(age) else _as_warning(finding),
        message=f"{finding.message} {subject} {when}.",
        evidence={**finding.evidence, "age_seconds": age and round(age)},
    )
