"""Choose how much of a cgroup plan to show, and lay it out.

A plan has a value for each memory file of each cgroup, which is more than most readers need. A
*comparison* is a plan for a proposed configuration or version. It has `Plan.changes` (the values
that differ), `Plan.summary` (their totals) and `Plan.behavior` (how throttling and protection
change). The *state* is the text that gives kubelet's version and its Memory QoS settings.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from memqos.base.wording import clause, sentence
from memqos.manifests.pods.pod import workloads_by_pod
from memqos.manifests.resolve import NODES_COMBINED
from memqos.memory_qos.model import UNKNOWN, Plan
from memqos.memory_qos.plan.node.planner import HIGH_ESTIMATED
from memqos.memory_qos.plan.node.what_if import what_if_note
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Status
from memqos.reporting.rules import Severity
from memqos_cli.output.memory_qos.change import (
    affected_text,
    largest_min_text,
    least_room_text,
    not_previewed_text,
    settings_text,
)
from memqos_cli.output.memory_qos.plan_tables import (
    MAIN_FILES,
    cgroup_tree,
    change_tables,
    count_rows,
    exact_table,
    node_table,
    workload_table,
)
from memqos_cli.output.memory_qos.preview import (
    behavior_text,
    proposed_version,
    protected_usage_text,
    upgrade_text,
)
from memqos_cli.output.memory_qos.state import state_text, version_sentence, version_text
from memqos_cli.output.memory_qos.usage import has_usage_rows, usage_tables
from memqos_cli.output.model import CI_FORMATS, Output
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import note


_WHAT_IF_OPTIONS = "--memory-throttling-factor or --memory-reservation-policy"
# A longer table would bury the findings of a repository, if it only repeats the manifests.
_MAX_REPEATED_ROWS = 20
_UNKNOWN_HIGH = (
    f"HIGH is not calculated ({UNKNOWN}) for containers without a limit, because the node's "
    "capacity or a reservation is unknown."
)


class PlanView(NamedTuple):
    """The parts of a `Screen` that show a plan's values."""

    header: str = ""
    body: str = ""
    background: str = ""
    names_version: bool = False  # Whether the header gives kubelet's version.
    must_name_version: bool = False  # Whether it leaves that to the line below the headline.
    omits_table: bool = False  # Whether the table of containers needs -v.
    # That the pods of several nodes were combined matters only beside the totals in kubepods.
    needless_notes: Sequence[Note] = (NODES_COMBINED,)


def plan_view(
    plan: Plan, workloads: Mapping[str, str], output: Output, *, has_config: bool, is_brief: bool
) -> PlanView:
    """Lay out the values that suit the plan and the format. `workloads` has each pod's owner.

    `is_brief` selects the screen for a repository without -v.
    """
    if not plan.has_values:  # kubelet rejects the configuration.
        return PlanView()
    if _has_peaks_as_answer(plan, output) and plan.summary is None:
        return _peaks_view(plan, workloads, output)
    is_default = not has_config and _sets_only_limits(plan) and plan.usage_table is None
    if output.format == "text" and is_default:
        return _limits_view(plan, workloads, output, is_brief=is_brief)
    if lists_values(plan, output):
        return _full_view(plan, workloads, output, is_brief=is_brief)
    return PlanView(body=_overview(plan, workloads, output), background=not_previewed_text(plan))


def offers_preview(plan: Plan, output: Output) -> bool:
    """Return whether to say how to preview Memory QoS. That must not distract from a problem."""
    status = (plan.report + output.added).status([Severity.WARNING, *output.fail_on])
    is_possible = plan.has_values and plan.node.cgroup_version == 2
    return status is Status.OK and is_possible and _sets_only_limits(plan)


def has_unknown_high(plan: Plan) -> bool:
    """Return whether any memory.high could not be calculated."""
    return any("memory.high" in cgroup.unknown_files for cgroup in plan.cgroups)


def lists_values(plan: Plan, output: Output) -> bool:
    """Return whether to list every value. By default, a comparison is only summarized."""
    return plan.summary is None or output.verbose or output.format != "text"


def _has_peaks_as_answer(plan: Plan, output: Output) -> bool:
    has_peaks = plan.usage_table is not None and plan.usage_table.period is not None
    return has_peaks and output.format == "text" and not output.verbose


def _peaks_view(plan: Plan, workloads: Mapping[str, str], output: Output) -> PlanView:
    """Show the peaks in place of the values, of which their table has the important ones."""
    return PlanView(
        header=_plan_state_text(plan),
        body=_overview(plan, workloads, output),
        background=_preview_hint(plan, output),
        names_version=True,
        omits_table=True,
    )


def _sets_only_limits(plan: Plan) -> bool:
    return plan.changes is None and not plan.config.throttles and not plan.config.protects


def _limits_view(
    plan: Plan, workloads: Mapping[str, str], output: Output, *, is_brief: bool
) -> PlanView:
    """Show only memory.max, because kubelet's defaults leave every Memory QoS value unset."""
    assumptions = [item for item in plan.report.notes if item.needs is MissingInput.KUBELET_CONFIG]
    containers = _container_table(plan, ["memory.max"], workloads, output, is_brief=is_brief)
    view = PlanView(
        body=containers or "",
        omits_table=containers is None,
        needless_notes=(NODES_COMBINED, *assumptions),
    )
    if is_brief:
        return view._replace(must_name_version=plan.version_assumed)
    version = version_sentence(plan.config, assumed=plan.version_assumed)
    return view._replace(
        header=paragraph(f"{version} Memory QoS is inactive by default."),
        background=_preview_hint(plan, output),
        names_version=True,
    )


def _container_table(
    plan: Plan,
    files: Sequence[str],
    workloads: Mapping[str, str],
    output: Output,
    *,
    is_brief: bool,
) -> str | None:
    """Format the `workload_table`, or return None if it is left to -v."""
    repeats_manifests = _sets_only_limits(plan) and not (plan.what_if or plan.config.allows_swap)
    if not (is_brief and repeats_manifests):
        return workload_table(plan, files, workloads, verbose=output.verbose)
    if count_rows(plan, workloads) > _MAX_REPEATED_ROWS:
        return None
    return workload_table(plan, files, workloads, verbose=False, max_rows=_MAX_REPEATED_ROWS)


def _full_view(
    plan: Plan, workloads: Mapping[str, str], output: Output, *, is_brief: bool
) -> PlanView:
    """Show the state, the values, and for a comparison, each value that changes."""
    omits_table = False
    shows_node_cgroups = True
    if output.is_wide:
        values = exact_table(plan, with_paths=True)
        if any(UNKNOWN in cgroup.path for cgroup in plan.cgroups):
            values += f"In PATH, {UNKNOWN} stands for an unknown pod UID or container ID.\n"
    elif output.format == "tree":
        values = cgroup_tree(plan)
    else:
        containers = _container_table(plan, MAIN_FILES, workloads, output, is_brief=is_brief)
        omits_table = containers is None
        node_cgroups = node_table(plan)
        values = sections(containers or "", node_cgroups)
        shows_node_cgroups = bool(node_cgroups)
    if has_unknown_high(plan):
        values = sections(values, paragraph(_UNKNOWN_HIGH))

    changes = change_tables(plan, exact=output.is_wide)
    preview_hint = "" if is_brief else _preview_hint(plan, output)
    return PlanView(
        header=_plan_state_text(plan),
        body=sections(_overview(plan, workloads, output), values, changes),
        background=sections(not_previewed_text(plan), preview_hint),
        omits_table=omits_table,
        names_version=True,
        needless_notes=() if shows_node_cgroups else (NODES_COMBINED,),
    )


def _overview(plan: Plan, workloads: Mapping[str, str], output: Output) -> str:
    return sections(
        _comparison_text(plan, workloads),
        usage_tables(plan.usage_table, output),
        protected_usage_text([plan.usage] if plan.usage else []),
    )


def _comparison_text(plan: Plan, workloads: Mapping[str, str]) -> str:
    if plan.summary is None or plan.behavior is None:
        return ""
    return sections(
        settings_text(plan, plan.behavior, plan.summary),
        upgrade_text(plan.report, proposed_version([plan.behavior])),
        largest_min_text(plan, workloads),
        # Measured usage is a better guide than the request.
        "" if has_usage_rows(plan.usage_table) else least_room_text(plan, workloads),
    )


def _plan_state_text(plan: Plan) -> str:
    return state_text(
        plan.config,
        plan.node.cgroup_version,
        version_assumed=plan.version_assumed,
        overridden=plan.what_if,
        names_version=not plan.needs_unreleased_kubelet,
    )


def _preview_hint(plan: Plan, output: Output) -> str:
    if offers_preview(plan, output):
        return paragraph(f"To preview Memory QoS, pass {_WHAT_IF_OPTIONS}.")
    return ""


# Formats that have no screen


def change_notice(plan: Plan, shortfall: Note | None) -> str:
    """Summarize a comparison for a GitHub notice. The text is empty if nothing was compared.

    `shortfall` counts the Helm charts and kustomizations that were not rendered.
    """
    if plan.summary is None:
        return ""
    version = version_text(plan.config, assumed=plan.version_assumed)
    if plan.needs_unreleased_kubelet:
        version = "a kubelet that implements KEP-6232"
    clauses = [f"with {version}, {affected_text(plan.summary)}"]
    if plan.what_if:
        clauses.append(what_if_note(plan.what_if).message)
    if shortfall:
        clauses.append(shortfall.message)
    if HIGH_ESTIMATED in plan.report.notes:
        clauses.append(HIGH_ESTIMATED.message)
    headline = " ".join(map(sentence, clauses))
    summary = _comparison_text(plan, workloads_by_pod(plan.pods))
    return sections(headline, summary, not_previewed_text(plan)).rstrip()


def note_plan_state(plan: Plan, output: Output) -> None:
    """Print the state to standard error, if the format has no place for it."""
    if output.format not in (*CI_FORMATS, "table") or not plan.has_values:
        return
    if output.notice:  # The `change_notice` takes its place.
        return
    # Each line becomes a note, so the state must be on one line.
    unwrapped_state = " ".join(_plan_state_text(plan).split())
    text = clause(unwrapped_state) + "\n"
    if plan.behavior is not None:
        behavior = behavior_text(plan.behavior, plan.node.runtime)
        text = behavior + text + upgrade_text(plan.report, proposed_version([plan.behavior]))
    for line in text.splitlines():
        note(line)
