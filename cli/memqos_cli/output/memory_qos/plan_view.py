"""Choose what to show of a cgroup plan."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from attrs import evolve

from memqos.base.wording import clause, counted, sentence
from memqos.manifests.pod import workloads_by_pod
from memqos.manifests.rendering import Cause, target_kind
from memqos.manifests.resolve import NODES_COMBINED
from memqos.memory_qos.model import UNKNOWN, Plan
from memqos.memory_qos.plan.assumed_version import depends_on_version
from memqos.memory_qos.plan.planner import HIGH_ESTIMATED
from memqos.memory_qos.plan.what_if import what_if_note
from memqos.reporting.advice import MissingInput
from memqos.reporting.findings import Finding, Note, Severity, Status
from memqos.reporting.rules.manifests import INVALID_WORKLOAD, NOT_RENDERED
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED, THROTTLED_WITHOUT_SWAP
from memqos_cli.output.memory_qos.change import (
    affected_text,
    largest_min_text,
    least_room_text,
    not_previewed_text,
    settings_text,
)
from memqos_cli.output.memory_qos.findings import ALWAYS_SHOWN, describe_finding
from memqos_cli.output.memory_qos.plan_tables import (
    MAIN_FILES,
    cgroup_tree,
    change_tables,
    exact_table,
    node_table,
    workload_table,
)
from memqos_cli.output.memory_qos.preview import (
    behavior_text,
    upgrade_text,
    usage_table,
    usage_text,
)
from memqos_cli.output.memory_qos.state import state_text, version_sentence, version_text
from memqos_cli.output.model import CI_FORMATS, Output, Screen, describe_workload
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import note


_WHAT_IF_OPTIONS = "--memory-throttling-factor or --memory-reservation-policy"


def values_screen(plan: Plan, output: Output, *, has_config: bool) -> Screen | str:
    """Lay out the values of a plan."""
    is_decisive = plan.report.is_conclusive and depends_on_version(plan)
    screen = Screen(
        subject=_subject(plan, has_config=has_config),
        assumed=f"kubelet 1.{plan.config.minor_version}" if is_decisive else "",
        always_shown=ALWAYS_SHOWN | ({THROTTLED_WITHOUT_SWAP.code} if output.is_wide else set()),
        describe=partial(_describe, omits_version=is_decisive and not output.verbose),
        name_subject=_name_subject,
        lists_edits=True,
        workloads=workloads_by_pod(plan.pods),
        shown_notes=[NODES_COMBINED],  # It matters only beside the values of kubepods.
    )
    if not plan.has_values:
        return screen
    if output.format == "table":
        return exact_table(plan, with_paths=False)
    if output.format == "text" and not has_config and _sets_only_limits(plan):
        return _defaults_screen(screen, plan, output)
    screen = evolve(screen, background=not_previewed_text(plan), scope=_footer_scope(plan))
    overview = sections(_summary_text(plan, screen.workloads), _usage(plan, wide=output.is_wide))
    if not lists_values(plan, output):
        return evolve(screen, body=overview)
    node_cgroups = node_table(plan)
    if node_cgroups or output.is_wide or output.format == "tree":
        screen = evolve(screen, shown_notes=())
    if output.is_wide:
        values = exact_table(plan, with_paths=True)
        if any(UNKNOWN in cgroup.path for cgroup in plan.cgroups):
            values += f"In PATH, {UNKNOWN} stands for an unknown pod UID or container ID.\n"
    elif output.format == "tree":
        values = cgroup_tree(plan)
    else:
        values = sections(
            workload_table(plan, MAIN_FILES, screen.workloads, verbose=output.verbose),
            node_cgroups,
        )
    if any("memory.high" in cgroup.unknown_files for cgroup in plan.cgroups):
        values = sections(values, _unknown_high_note(plan))
    body = sections(overview, values, change_tables(plan, exact=output.is_wide))
    background = sections(screen.background, _preview_hint(plan, output))
    return evolve(screen, assumed="", header=_state(plan), body=body, background=background)


def lists_values(plan: Plan, output: Output) -> bool:
    """Return whether to list every value. By default, a comparison is only summarized."""
    return plan.summary is None or output.verbose or output.format != "text"


def _sets_only_limits(plan: Plan) -> bool:
    return plan.changes is None and not plan.config.throttles and not plan.config.protects


def _defaults_screen(screen: Screen, plan: Plan, output: Output) -> Screen:
    """Lay out a plan for kubelet's defaults, which leave every Memory QoS value unset."""
    assumptions = [item for item in plan.report.notes if item.needs is MissingInput.KUBELET_CONFIG]
    version = version_sentence(plan.config, assumed=plan.version_assumed)
    return evolve(
        screen,
        assumed="",
        header=paragraph(f"{version} Memory QoS is inactive by default."),
        background=_preview_hint(plan, output),
        body=workload_table(plan, ["memory.max"], screen.workloads, verbose=output.verbose),
        scope=_footer_scope(plan),
        shown_notes=(*screen.shown_notes, *assumptions),
    )


def _summary_text(plan: Plan, workloads: Mapping[str, str]) -> str:
    if plan.summary is None or plan.behavior is None:
        return ""
    old, new = plan.behavior.minor_versions
    return sections(
        settings_text(plan, plan.behavior, plan.summary),
        upgrade_text(new) if new != old else "",
        largest_min_text(plan, workloads),
        # Measured usage is a better guide than the request.
        "" if plan.usage else least_room_text(plan, workloads),
    )


def _usage(plan: Plan, *, wide: bool) -> str:
    if plan.usage is None:
        return ""
    return sections(
        usage_table(plan.usage, wide=wide), usage_text([plan.usage], plan.usage.suggested_factor)
    )


def _state(plan: Plan) -> str:
    return state_text(
        plan.config,
        plan.node.cgroup_version,
        version_assumed=plan.version_assumed,
        overridden=plan.what_if,
    )


def _unknown_high_note(plan: Plan) -> str:
    reason = "the node's capacity or a reservation is unknown"
    if plan.node.capacity_bytes and plan.config.kubelet.source.has_kubepods_limit:
        reason = "Talos derives the reservation from the WorkloadResourceConfig"
    return paragraph(
        f"HIGH is not calculated ({UNKNOWN}) for containers without a limit, because {reason}."
    )


def _preview_hint(plan: Plan, output: Output) -> str:
    """Say how to preview Memory QoS, unless that would distract from a problem."""
    status = (plan.report + output.added).status([Severity.WARNING, *output.fail_on])
    if status is Status.OK and _sets_only_limits(plan) and plan.node.cgroup_version == 2:
        return paragraph(f"To preview Memory QoS, pass {_WHAT_IF_OPTIONS}.")
    return ""


def change_notice(plan: Plan, shortfall: Note | None) -> str:
    """Format the summary of a comparison by itself. It is empty if nothing was compared."""
    if plan.summary is None:
        return ""
    version = version_text(plan.config, assumed=plan.version_assumed)
    estimate = HIGH_ESTIMATED if HIGH_ESTIMATED in plan.report.notes else None
    notes = (what_if_note(plan.what_if) if plan.what_if else None, shortfall, estimate)
    clauses = (
        f"with {version}, {affected_text(plan.summary)}",
        *(item.message for item in notes if item),
    )
    headline = " ".join(map(sentence, clauses))
    summary = _summary_text(plan, workloads_by_pod(plan.pods))
    return sections(headline, summary, not_previewed_text(plan)).rstrip()


def note_plan_state(plan: Plan, output: Output) -> None:
    """Print the state to standard error, if the format has no place for it."""
    if output.format not in (*CI_FORMATS, "table") or not plan.has_values or output.notice:
        return
    text = clause(" ".join(_state(plan).split())) + "\n"
    if plan.behavior is not None:
        old, new = plan.behavior.minor_versions
        behavior = behavior_text(plan.behavior, plan.node.runtime)
        text = behavior + text + (upgrade_text(new) if new != old else "")
    for line in text.splitlines():
        note(line)


def _subject(plan: Plan, *, has_config: bool) -> str:
    """Name what was checked. A plan without pods must not pass for a check of workloads."""
    if scope := _scope(plan):
        return scope
    if not has_config:
        return "the manifests, which define no pods"
    if plan.config.kubelet.source.is_partial:
        return "this part of the kubelet configuration"
    return "the kubelet configuration"


def _scope(plan: Plan) -> str:
    pods = sum(cgroup.pod is not None and cgroup.container is None for cgroup in plan.cgroups)
    parts = [counted(pods, "pod")] if pods else []
    if blocks := plan.mapping_count:
        parts.append(counted(blocks, "other 'resources' block" if pods else "'resources' block"))
    return " and ".join(parts)


def _footer_scope(plan: Plan) -> str:
    """Name what was checked, without blaming the pods for a problem that is elsewhere."""
    scope = _scope(plan)
    elsewhere = {None, *(item.subject for item in plan.amounts if item.is_limit_range)}
    is_misleading = any(
        plan.mapping_count
        or item.pod in elsewhere
        or item.rule in (INVALID_WORKLOAD, NOT_RENDERED)
        for item in plan.report.failures([Severity.WARNING])
    )
    return f"a check of {scope}" if scope and is_misleading else scope


def _describe(finding: Finding, *, omits_version: bool) -> tuple[str, str]:
    """Describe a finding, optionally without the kubelet version that the screen already names."""
    if finding.rule is NOTHING_PREVIEWED:
        return "manifests", finding.message
    if omits_version and finding.short_message:
        finding = evolve(finding, message=finding.short_message)
    return describe_finding(finding, names={}, wide=False)


def _name_subject(finding: Finding) -> str | None:
    """Name the workload, file, Helm chart or kustomization that a finding is about."""
    file = finding.location.file if finding.location else None
    if file and finding.rule is NOT_RENDERED:
        is_chart = finding.evidence.get("reason") is Cause.HELM  # The file can be its template.
        return f"{'Helm chart' if is_chart else target_kind(file).capitalize()} {finding.pod}"
    if file and file == finding.pod:
        return None if file == "-" else f"File {file}"
    return describe_workload(finding)
