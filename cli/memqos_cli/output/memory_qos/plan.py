"""Render a cgroup plan as text."""

from __future__ import annotations

from itertools import product

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import sentence
from memqos.manifests.scan_record import ScanRecord
from memqos.memory_qos.model import ChangeSummary, Plan
from memqos.memory_qos.plan.planner import DEFAULTS_ASSUMED
from memqos.memory_qos.plan.what_if import what_if_note
from memqos.reporting.advice import MissingInput
from memqos.reporting.findings import Severity, Status
from memqos.reporting.rules.manifests import NOT_RENDERED
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED
from memqos_cli.output.advice import HINTS
from memqos_cli.output.findings import main_problem
from memqos_cli.output.memory_qos.change import (
    affected_text,
)
from memqos_cli.output.memory_qos.plan_view import lists_values, values_screen
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.replicas import MAX_ROWS
from memqos_cli.output.screen import paragraph
from memqos_cli.output.unrendered import group_unrendered


PLAN_HINTS = HINTS | {
    MissingInput.CGROUP_VERSION: "Pass --cgroup-version, because kubelet refuses cgroup v1 by "
    "default since 1.35.",
    MissingInput.PODS: "Pass manifests with -f.",
    MissingInput.NUMA_TOPOLOGY: "Run 'memqos validate-checkpoint' on a node.",
    MissingInput.KUBELET_CONFIG: "Pass the node's complete configuration, such as the output of "
    "kubelet's /configz endpoint, with --kubelet-config.",
    MissingInput.COMPLETE_KUBELET_CONFIG: "Pass kubelet's other configuration files with "
    "--kubelet-config too, or pass the output of its /configz endpoint.",
}


def plan_hints(plan: Plan) -> dict[MissingInput, str]:
    """Return `PLAN_HINTS`, without a second way to get pods if a finding already gives one."""
    if any(finding.rule is NOTHING_PREVIEWED for finding in plan.report.findings):
        return PLAN_HINTS | {
            MissingInput.MANIFESTS_WITH_PODS: "To accept this, pass --allow-empty."
        }
    return PLAN_HINTS


def plan_screen(
    plan: Plan, scan_record: ScanRecord, output: Output, *, has_config: bool, has_baseline: bool
) -> Screen | str:
    """Format the plan for a scan's manifests as ``text``, ``wide``, ``tree`` or ``table``."""
    screen = values_screen(plan, output, has_config=has_config)
    if isinstance(screen, str):
        return screen
    repeats = (  # Each target that renders an invalid object has its own note about the error.
        item
        for item, finding in product(plan.report.unchecked, plan.report.failures())
        if finding.location and item.message.startswith(f"{finding.location.file}, ")
        if sentence(item.message).endswith(finding.message)
    )
    screen = evolve(screen, has_baseline=has_baseline, shown_notes=(*screen.shown_notes, *repeats))
    if plan.what_if:
        screen = _what_if_screen(screen, plan, has_config=has_config)
    if shortfall := scan_record.shortfall:
        problem = main_problem(plan.report, output.fail_on)
        leads = not scan_record.is_conclusive or (problem and problem.rule is NOT_RENDERED)
        grouped = group_unrendered(plan.report.findings, output.fail_on)
        screen = evolve(
            screen,
            caveat="" if leads and len(scan_record.failures) == 1 else sentence(shortfall.message),
            findings=None if output.verbose else grouped,
            always_shown={*screen.always_shown, NOT_RENDERED.code},  # Each cause has an entry.
            shown_notes=(*screen.shown_notes, shortfall),
        )
    screen = _cluster_screen(screen, plan)
    if plan.report.status(output.fail_on) is Status.UNKNOWN:
        screen = evolve(screen, headline=_unknown_headline(plan, scan_record), subject="")
        unchecked = plan.report.unchecked
        settings = (MissingInput.COMPLETE_KUBELET_CONFIG, MissingInput.RESERVATIONS)
        if unchecked and all(item.needs in settings for item in unchecked):
            screen = evolve(screen, reason=unchecked[0])
    return screen if plan.summary is None else _change_screen(screen, plan, plan.summary, output)


def _cluster_screen(screen: Screen, plan: Plan) -> Screen:
    """For the pods of several nodes, say which node the plan is for, and lead with the risks."""
    nodes = {pod.node for pod in plan.pods if pod.node}
    caveat = ""
    if nodes and plan.node.is_assumed:
        caveat = (
            f"This plan uses the size and version of the largest node, {plan.node.name}, for the "
            "pods of all nodes."
        )
        selection = [note for note in plan.report.notes if note.needs is MissingInput.NODE_NAME]
        screen = evolve(screen, shown_notes=(*screen.shown_notes, *selection))
    elif len(nodes) > 1 and plan.node.capacity_bytes:
        size = format_bytes(plan.node.capacity_bytes)
        option = " --diff FILE" if plan.what_if or plan.summary else ""
        caveat = (
            f"memqos assumed that every node has {size} of memory. If your nodes differ in size, "
            f"do not set a capacity, or run 'kubectl memqos status{option}'."
        )
    risks = (
        (item, screen.workloads[item.pod], 1)
        for item in plan.report.findings
        if item.pod and item.pod in screen.workloads
    )
    if len(nodes) > MAX_ROWS:
        screen = evolve(screen, risks=list(risks))
    return evolve(screen, caveat=f"{caveat} {screen.caveat}".strip())


def _unknown_headline(plan: Plan, scan_record: ScanRecord) -> str:
    needs = {item.needs for item in plan.report.unchecked}
    if not scan_record.is_conclusive:
        return "memqos could not read or render all of the manifests."
    if needs & {MissingInput.MANIFESTS_WITH_PODS, MissingInput.NODE_NAME}:
        return "memqos found no pods to check."
    if MissingInput.RUNNING_PODS in needs:
        return "memqos could not check the memory usage of the pods."
    if MissingInput.KUBELET_VERSION in needs:
        return "The result depends on the kubelet version."
    return "memqos cannot tell whether kubelet will start."


def _what_if_screen(screen: Screen, plan: Plan, *, has_config: bool) -> Screen:
    """Say which settings the options override."""
    label = what_if_note(plan.what_if)
    text, shown = sentence(label.message), [label]
    if not has_config and plan.summary is None:
        text += " It uses kubelet's defaults for all other settings."
        shown.append(DEFAULTS_ASSUMED)
    return evolve(
        screen, header=paragraph(text) + screen.header, shown_notes=(*screen.shown_notes, *shown)
    )


def _change_screen(screen: Screen, plan: Plan, summary: ChangeSummary, output: Output) -> Screen:
    """Lead with the number of containers that a change affects."""
    screen = evolve(screen, has_details=bool(plan.changes) and not lists_values(plan, output))
    if not summary.containers:
        return screen
    affected = sentence(affected_text(summary))
    reason = ""
    is_unknown = any("memory.high" in cgroup.unknown_files for cgroup in plan.cgroups)
    if is_unknown and summary.affected_containers < summary.containers:
        affected = sentence(f"{affected_text(summary)}, and possibly more")
        reason = "This count leaves out the memory.high values that memqos could not calculate."
    if (plan.report + output.added).status(output.fail_on) is Status.OK:
        if screen.has_baseline and not plan.report.failures([Severity.WARNING]):
            reason += " memqos found no new problems."
        return evolve(screen, headline=affected, caveat=f"{reason} {screen.caveat}".strip())
    return evolve(screen, header=screen.header + paragraph(f"{affected} {reason}".strip()))
