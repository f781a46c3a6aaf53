"""Say what follows from the usage of all containers together, for a plan and for a cluster.

Each node and each target is judged by itself. Only afterward, and once the user has accepted some
findings, is it known which factor suits them all, and which containers still need a look.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from attrs import evolve

from memqos.base.wording import counted, format_names
from memqos.memory_qos.plan.usage.cache_advice import WorkloadContainer, settle_working_sets
from memqos.memory_qos.plan.usage.fixes import advised_limit
from memqos.memory_qos.plan.usage.peak_coverage import report_coverage
from memqos.memory_qos.usage_table import UsageTable, WorkloadUsage, container_label
from memqos.reporting.advice import KUBELET_CONFIGURATION, Edit, Step
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


_FACTOR: Final = "memoryThrottlingFactor"
_WORKING_SETS: Final = ("working sets", "memory.high")  # a `Finding.cause`


class FinishedUsage(NamedTuple):
    """The result of `finish_usage`."""

    findings: Sequence[Finding]  # They are in the same order as before.
    table: UsageTable | None
    coverage: Report


def finish_usage(
    findings: Sequence[Finding], table: UsageTable | None, workloads: Mapping[str, str]
) -> FinishedUsage:
    """Give each row its result, offer one factor, join the working sets, and report the coverage.

    Args:
        findings: All findings that nobody has accepted.
        table: The joined table of all nodes or targets.
        workloads: The `workload_object` of each pod, by its path.
    """
    table = table and _with_results(table, findings, workloads)
    offered = [_offer_factor(finding, table) for finding in findings]
    hours = table.period.hours if table and table.period else None
    joined = list(_join_working_sets(offered, workloads, hours))
    return FinishedUsage(joined, table, report_coverage(table))


def _with_results(
    table: UsageTable, findings: Sequence[Finding], workloads: Mapping[str, str]
) -> UsageTable:
    problems: dict[WorkloadContainer, list[Finding]] = defaultdict(list)
    for finding in expand_findings(findings):
        is_about_usage = finding.rule in (*rules.USAGE_RULES, *rules.STALL_RULES)
        if is_about_usage and finding.pod and finding.severity is not Severity.INFO:
            problems[workloads[finding.pod], finding.container].append(finding)
    if not problems:
        return table

    def with_result(row: WorkloadUsage) -> WorkloadUsage:
        found = problems.get((row.workload, row.container))
        if found is None:
            return row
        worst = max(found, key=lambda finding: (finding.severity, finding.is_open))
        limit = max(map(advised_limit, found))
        return evolve(row, worst_code=worst.code, advised_limit_bytes=limit or None)

    return evolve(table, by_pod=[(pod, with_result(row)) for pod, row in table.by_pod])


def _offer_factor(finding: Finding, table: UsageTable | None) -> Finding:
    """Offer the factor that suits all containers, as the one alternative to all higher limits."""
    if finding.rule not in (rules.WOULD_STALL, rules.NEAR_MEMORY_HIGH) or finding.is_open:
        return finding
    if table is None or table.suggested_factor is None:
        return finding
    alternative = Step(
        "To keep all limits as they are, raise the factor instead. Running containers will keep "
        "their old memory.high until they restart.",
        edit=Edit(KUBELET_CONFIGURATION, {_FACTOR: table.suggested_factor}),
        settings=(_FACTOR,),
    )
    return evolve(finding, advice=evolve(finding.advice, alternative=alternative))


def is_about_working_set(finding: Finding) -> bool:
    """Return whether a finding says that a container's working set alone passes memory.high."""
    return finding.rule is rules.CACHE_ABOVE_HIGH and finding.is_open


def _join_working_sets(
    findings: Sequence[Finding], workloads: Mapping[str, str], hours: int | None
) -> Iterator[Finding]:
    """Give all working sets above memory.high one cause, and let the first stand for the rest."""
    working_sets = list(filter(is_about_working_set, findings))
    for finding in findings:
        if is_about_working_set(finding):
            covered = working_sets if finding is working_sets[0] else [finding]
            containers = dict.fromkeys(
                (workloads[str(item.pod)], item.container) for item in covered
            )
            yield _for_containers(finding, list(containers), hours)
        else:
            yield finding


def _for_containers(
    finding: Finding, containers: Sequence[WorkloadContainer], hours: int | None
) -> Finding:
    """Let a finding stand for some workloads' containers, of which the first is its own."""
    message = finding.message
    if names := [container_label(*item) for item in containers[1:]]:
        more = counted(len(names), "more container")
        message += f" The same goes for {more}: {format_names(names)}."
    advice = settle_working_sets(containers, hours)
    return evolve(finding, message=message, advice=advice, cause=_WORKING_SETS)
