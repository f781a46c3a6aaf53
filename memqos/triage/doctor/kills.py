"""Report the OOM kills and evictions on a node as one *area*, or section, of its diagnosis.

The kills come from the kernel log and from the statuses in the pod list. Either can be missing,
so the area's summary must claim no more than the sources that were read can show.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.wording import counted, sentence
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.advice import FixState
from memqos.reporting.findings import expand_findings
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import EVICTION
from memqos.reporting.suppressions import ANNOTATIONS, Suppressions, suppress
from memqos.triage.doctor.areas import Area, AreaName, Omission, as_warning, findings_of
from memqos.triage.doctor.kill_analysis import NO_KERNEL_LOG, was_log_read, were_statuses_read
from memqos.triage.doctor.kill_findings import kill_findings
from memqos.triage.doctor.kill_times import ReadTime, is_recent


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.memory_qos.audit.result import Audit
    from memqos.triage.doctor.possible_kills import NodeLog
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.current_node import CurrentNode


_LISTED_LIMITS = 3


def oom_area(
    analysis: OOMAnalysis | None,
    gaps: Report,
    audit: Audit | None,
    *,
    node: CurrentNode | None,
    names: CgroupNames | None,
    now: float | None,
    uptime: float | None,
    node_log: NodeLog | None = None,
    suppressions: Suppressions = ANNOTATIONS,
) -> Area:
    """Summarize the kills and evictions. Those older than an hour are warnings.

    Args:
        analysis: The analysis of the node's kernel log and pod statuses; None without any event.
        gaps: Why the kernel log or the pod statuses were not read.
        audit: The node's cgroups, which can show the cause of a kill.
        node: What to compare the kills with; None if the cgroups were not read.
        names: The names of the cgroups, if they were read.
        now: When the node was read, in seconds since the epoch; None if unknown.
        uptime: The same time in seconds since boot; None if unknown.
        node_log: The source of `analysis`. If it may have a recent kill, the result is open.
        suppressions: The user's ignore rules.
    """
    if analysis is None:
        return _area_without_findings(report=gaps, gaps=gaps)

    read_time = ReadTime(since_epoch=now, since_boot=uptime)
    findings = kill_findings(analysis, audit, node, read_time, node_log)
    if names:
        findings = map(names.add_subject, findings)
    report = _apply_ignore_rules(gaps + evolve(analysis.report, findings=findings), suppressions)
    signs = []
    if node_log and not report.failures():
        signs = list(node_log.unexplained_signs(read_time))
    if report.findings:
        area = _area_with_findings(report, gaps, analysis)
    elif signs:
        area = Area(AreaName.OOM_KILLS, "memqos cannot rule out a recent OOM kill.")
    else:
        area = _area_without_findings(report, gaps)

    # Exit code 137 without an OOM event is only information, so it does not affect the summary.
    report += Report(findings=analysis.exits, unchecked=signs)
    recent_kills = tuple(kill for kill in analysis.events if is_recent(read_time.age_of(kill)))
    return evolve(area, report=report, recent_kills=recent_kills)


def _apply_ignore_rules(report: Report, suppressions: Suppressions) -> Report:
    """Apply only the rules that ignore a missing eviction threshold. A kill cannot be ignored."""
    code = rules.NO_EVICTION_THRESHOLD.code
    ignore_rules = tuple(rule for rule in suppressions.rules if rule.code == code)
    return suppress(report, Suppressions(rules=ignore_rules)) if ignore_rules else report


def _area_with_findings(report: Report, gaps: Report, analysis: OOMAnalysis) -> Area:
    counts = analysis.count_events()  # a phrase such as "2 OOM kills"
    if not counts:
        result = f"no kill is listed, but {report.findings[0].summary}"
    elif NO_KERNEL_LOG in gaps.skipped:
        has_events = all(item.needs is not MissingInput.EVENTS for item in report.skipped)
        sources = "the pod list and the Events show" if has_events else "the pod list shows"
        result = f"{sources} {counts}"
    else:
        result = f"memqos found {counts}"
    sentences = [sentence(result), *_describe_raised_limits(report), *_describe_log_error(gaps)]
    return Area(AreaName.OOM_KILLS, " ".join(sentences), report)


def _area_without_findings(report: Report, gaps: Report) -> Area:
    """Say where memqos looked. Without a kernel log, the area is skipped instead of OK."""
    if NO_KERNEL_LOG in gaps.skipped:
        if were_statuses_read(gaps):
            summary = "The pod list alone cannot rule out OOM kills."
        else:
            summary = "This check needs the kernel log."
        return Area(AreaName.OOM_KILLS, summary, report, Omission.SKIPPED)

    sources = []
    if was_log_read(gaps):
        sources.append("the kernel log")
    if were_statuses_read(gaps):
        sources.append("the pod list")
    sentences = [f"There are no OOM kills in {' or '.join(sources)}."] if sources else []
    sentences += _describe_log_error(gaps)
    return Area(AreaName.OOM_KILLS, " ".join(sentences), report)


def _describe_log_error(gaps: Report) -> Iterator[str]:
    """Yield a sentence if there is a kernel log, but memqos could not use it."""
    if any(note.needs is MissingInput.ROOT_ACCESS for note in gaps.unchecked):
        yield "memqos needs root access to read the kernel log."
    elif not gaps.is_conclusive:
        yield "The kernel log was not checked."


def _describe_raised_limits(report: Report) -> Iterator[str]:
    """Yield a sentence for each of the first few limits that were raised after a kill."""
    sentences = []
    for finding in report.findings:
        if finding.evidence.get("change") == "limit-raised":
            victim = finding.about.label or finding.path or ""
            sentences.append(f"{victim} {finding.predicate}.")
    distinct = list(dict.fromkeys(sentences))
    yield from distinct[:_LISTED_LIMITS]
    if len(distinct) > _LISTED_LIMITS:
        yield f"memqos found {counted(len(distinct) - _LISTED_LIMITS, 'more raised limit')}."


def lower_cured_evictions(area: Area, audit: Audit) -> Area:
    """Make an eviction a warning if its fix is applied, and nothing points to another one."""
    memory = audit.memory
    may_evict_again = (
        memory.available_bytes is None
        or findings_of(audit, rules.EVICTION_HEADROOM)
        or not memory.is_within_shares  # A pod or daemon may be far above its share.
    )
    if may_evict_again or not area.recent_kills:
        return area
    findings = []
    for finding in expand_findings(area.report.findings):
        is_cured = finding.rule is EVICTION and finding.advice.fix_state is FixState.APPLIED
        findings.append(as_warning(finding) if is_cured else finding)
    return evolve(area, report=evolve(area.report, findings=findings))
