"""Render a cgroup plan as text."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby, product
from operator import attrgetter

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.qos import QOSClass
from memqos.base.quantity import format_bytes
from memqos.base.wording import clause, counted, sentence
from memqos.manifests.pod import workloads_by_pod
from memqos.manifests.rendering import Cause, target_kind
from memqos.manifests.resolve import NODES_COMBINED
from memqos.manifests.scan_record import ScanRecord
from memqos.memory_qos.model import UNKNOWN, ChangeSummary, Plan, PlanChange, PlannedCgroup
from memqos.memory_qos.plan.assumed_version import depends_on_version
from memqos.memory_qos.plan.planner import DEFAULTS_ASSUMED, HIGH_ESTIMATED
from memqos.memory_qos.plan.what_if import what_if_note
from memqos.memory_qos.updates import When, describe_event
from memqos.reporting.advice import MissingInput
from memqos.reporting.findings import Finding, Note, Severity, Status, without_kind
from memqos.reporting.rules.manifests import INVALID_WORKLOAD, NOT_RENDERED
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED, THROTTLED_WITHOUT_SWAP
from memqos_cli.output.advice import HINTS
from memqos_cli.output.findings import main_problem
from memqos_cli.output.memory_qos.change import (
    affected_text,
    largest_min_text,
    least_room_text,
    not_previewed_text,
    settings_text,
)
from memqos_cli.output.memory_qos.findings import ALWAYS_SHOWN, describe_finding
from memqos_cli.output.memory_qos.labels import value_cell
from memqos_cli.output.memory_qos.preview import (
    behavior_text,
    upgrade_text,
    usage_table,
    usage_text,
)
from memqos_cli.output.memory_qos.state import state_text, version_sentence, version_text
from memqos_cli.output.model import CI_FORMATS, Output, Screen, describe_workload
from memqos_cli.output.replicas import MAX_ROWS, group_by, group_name, omitted_rows_text
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import note, printable, table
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

_MAIN_FILES = ("memory.min", "memory.low", "memory.high", "memory.max")
_WHAT_IF_OPTIONS = "--memory-throttling-factor or --memory-reservation-policy"
_SWAP_FILE = "memory.swap.max"
_ALL_FILES = (*_MAIN_FILES, _SWAP_FILE, "memory.oom.group")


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
    screen = _values_screen(plan, output, has_config=has_config)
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


def _name_subject(finding: Finding) -> str | None:
    """Name the workload, file, Helm chart or kustomization that a finding is about."""
    file = finding.location.file if finding.location else None
    if file and finding.rule is NOT_RENDERED:
        is_chart = finding.evidence.get("reason") is Cause.HELM  # The file can be its template.
        return f"{'Helm chart' if is_chart else target_kind(file).capitalize()} {finding.pod}"
    if file and file == finding.pod:
        return None if file == "-" else f"File {file}"
    return describe_workload(finding)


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
    screen = evolve(screen, has_details=bool(plan.changes) and not _lists_values(plan, output))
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


def _lists_values(plan: Plan, output: Output) -> bool:
    return plan.summary is None or output.verbose or output.format != "text"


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


def _values_screen(plan: Plan, output: Output, *, has_config: bool) -> Screen | str:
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
        return _exact_table(plan, with_paths=False)
    if output.format == "text" and not has_config and _sets_only_limits(plan):
        return _defaults_screen(screen, plan, output)
    screen = evolve(screen, background=not_previewed_text(plan), scope=_footer_scope(plan))
    overview = sections(_summary_text(plan, screen.workloads), _usage(plan, wide=output.is_wide))
    if not _lists_values(plan, output):
        return evolve(screen, body=overview)
    node_table = _node_table(plan)
    if node_table or output.is_wide or output.format == "tree":
        screen = evolve(screen, shown_notes=())
    if output.is_wide:
        values = _exact_table(plan, with_paths=True)
        if any(UNKNOWN in cgroup.path for cgroup in plan.cgroups):
            values += f"In PATH, {UNKNOWN} stands for an unknown pod UID or container ID.\n"
    elif output.format == "tree":
        values = _tree(plan)
    else:
        values = sections(
            _workload_table(plan, _MAIN_FILES, screen.workloads, verbose=output.verbose),
            node_table,
        )
    if any("memory.high" in cgroup.unknown_files for cgroup in plan.cgroups):
        values = sections(values, _unknown_high_note(plan))
    body = sections(overview, values, _changes(plan, exact=output.is_wide))
    background = sections(screen.background, _preview_hint(plan, output))
    return evolve(screen, assumed="", header=_state(plan), body=body, background=background)


def _preview_hint(plan: Plan, output: Output) -> str:
    """Say how to preview Memory QoS, unless that would distract from a problem."""
    status = (plan.report + output.added).status([Severity.WARNING, *output.fail_on])
    if status is Status.OK and _sets_only_limits(plan) and plan.node.cgroup_version == 2:
        return paragraph(f"To preview Memory QoS, pass {_WHAT_IF_OPTIONS}.")
    return ""


def _describe(finding: Finding, *, omits_version: bool) -> tuple[str, str]:
    """Describe a finding, optionally without the kubelet version that the screen already names."""
    if finding.rule is NOTHING_PREVIEWED:
        return "manifests", finding.message
    if omits_version and finding.short_message:
        finding = evolve(finding, message=finding.short_message)
    return describe_finding(finding, names={}, wide=False)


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
        body=_workload_table(plan, ["memory.max"], screen.workloads, verbose=output.verbose),
        scope=_footer_scope(plan),
        shown_notes=(*screen.shown_notes, *assumptions),
    )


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


def _state(plan: Plan) -> str:
    return state_text(
        plan.config,
        plan.node.cgroup_version,
        version_assumed=plan.version_assumed,
        overridden=plan.what_if,
    )


def _usage(plan: Plan, *, wide: bool) -> str:
    if plan.usage is None:
        return ""
    return sections(
        usage_table(plan.usage, wide=wide), usage_text([plan.usage], plan.usage.suggested_factor)
    )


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


def _workload_names(plan: Plan) -> dict[str, str]:
    """Map each workload's ``Kind/namespace/name`` to the shorter ``namespace/name``.

    Workloads that would get the same short name keep their full names.
    """
    names = {
        cgroup.pod: without_kind(cgroup.pod)
        for cgroup in plan.cgroups
        if cgroup.pod and not cgroup.container
    }
    counts = Counter(names.values())
    return {pod: name if counts[name] == 1 else pod for pod, name in names.items()}


def _workload_table(
    plan: Plan, files: Sequence[str], workloads: Mapping[str, str], *, verbose: bool
) -> str:
    """Format a table with a row for each container.

    A pod gets its own row only if its values differ from the sum of its containers' values.
    Unless `verbose` is set, equal replicas share a row, and only the most relevant rows are shown.
    """
    has_swap = any(cgroup.files.get(_SWAP_FILE, "0") != "0" for cgroup in plan.cgroups)
    if has_swap or plan.node.swap_bytes:
        files = (*files, _SWAP_FILE)
    listed: list[PlannedCgroup] = []
    for workload, group in groupby(plan.cgroups, key=lambda cgroup: cgroup.pod):
        if workload is None:
            continue
        cgroups = list(group)
        containers = [cgroup for cgroup in cgroups if cgroup.container]
        listed += (item for item in cgroups if item.container or not _is_sum(item, containers))

    def values(item: PlannedCgroup) -> Hashable:
        return workloads[item.pod or ""], item.container, item.qos, *item.all_files.items()

    shown = (
        [[item] for item in listed] if verbose else _most_relevant(group_by(listed, values), plan)
    )
    names = _workload_names(plan)
    rows = [
        (
            group_name(names[item.pod or ""], workloads[item.pod or ""], 1 + len(replicas)),
            item.container or "(whole pod)",
            str(item.qos),
            *_cells(item.all_files, files),
        )
        for item, *replicas in shown
    ]
    header = ("WORKLOAD", "CONTAINER", "QOS", *_titles(files))
    if not rows:
        return ""
    text = table(header, rows, align_right=range(3, len(header)))
    return text + omitted_rows_text(len(listed), shown)


def _most_relevant(groups: Sequence[list[PlannedCgroup]], plan: Plan) -> list[list[PlannedCgroup]]:
    """Keep the cgroups of the pods with the worst problems, and then the largest, in order.

    With throttling, those without a limit rank last: their memory.high is near the node's size.
    """
    problems = (item for item in plan.report.findings if item.severity is not Severity.INFO)
    worst = {item.pod: item.severity for item in sorted(problems, key=attrgetter("severity"))}

    def relevance(index: int) -> tuple[Severity, bool, int]:
        group = groups[index]
        sizes = (parse_int(value) for value in group[0].files.values() if value != "max")
        severity = max(worst.get(item.pod, Severity.INFO) for item in group)
        is_preferred = plan.config.throttles and "memory.max" in group[0].files
        return severity, is_preferred, max(sizes, default=0)

    indexes = sorted(range(len(groups)), key=relevance, reverse=True)[:MAX_ROWS]
    return [groups[index] for index in sorted(indexes)]


def _unknown_high_note(plan: Plan) -> str:
    reason = "the node's capacity or a reservation is unknown"
    if plan.node.capacity_bytes and plan.config.kubelet.source.has_kubepods_limit:
        reason = "Talos derives the reservation from the WorkloadResourceConfig"
    return paragraph(
        f"HIGH is not calculated ({UNKNOWN}) for containers without a limit, because {reason}."
    )


def _is_sum(pod: PlannedCgroup, containers: Sequence[PlannedCgroup]) -> bool:
    """Return whether each cgroup memory setting of a pod equals the total for its containers."""
    if len(containers) == 1 and pod.files.items() <= containers[0].files.items():
        return True
    for file, value in pod.files.items():
        values = (container.files.get(file, "0") for container in containers)
        total = sum(parse_int(item) for item in values if item != "max")
        if value not in ("max", str(total)):
            return False
    return True


def _node_table(plan: Plan) -> str:
    """Format a table of the node-level cgroups.

    The values of kubepods and the QoS class cgroups depend on which pods share a node. These
    cgroups are omitted if pod placement is unknown.
    """
    has_totals = all(item.needs is not MissingInput.POD_PLACEMENT for item in plan.report.skipped)
    cgroups = [item for item in plan.cgroups if item.pod is None]
    first = {item.role: item.files for item in reversed(cgroups)}
    differing = {item.role for item in cgroups if item.files != first[item.role]}
    rows = dict.fromkeys(  # A cgroup that is the same for all targets has one row.
        (
            _with_target(cgroup.role, cgroup) if cgroup.role in differing else cgroup.role,
            *_cells(cgroup.all_files, _MAIN_FILES),
        )
        for cgroup in cgroups
        if (has_totals or cgroup.child_qos is None)
        and any(value != "0" for value in cgroup.files.values())
    )
    header = ("NODE CGROUP", *_titles(_MAIN_FILES))
    return table(header, rows, align_right=range(1, len(header))) if rows else ""


def _with_target(name: str, cgroup: PlannedCgroup) -> str:
    """Add the target to the name of a node-level cgroup, which each target has."""
    return f"{name}@{cgroup.target}" if cgroup.target and cgroup.pod is None else name


def _cells(values: Mapping[str, str], files: Iterable[str]) -> list[str]:
    """Format the values of `files` as table cells.

    A memory.min or memory.low of 0 is shown as a dash, because 0 is the kernel's default.
    """
    defaults = {("memory.min", "0"), ("memory.low", "0")}
    shown = dict(values.items() - defaults)
    return [value_cell(shown.get(file)) for file in files]


def _titles(files: Iterable[str]) -> list[str]:
    return [file.removeprefix("memory.").upper() for file in files]


def _exact_table(plan: Plan, *, with_paths: bool) -> str:
    """Format every cgroup, with the values exactly as kubelet writes them."""
    header = ["CGROUP", "QOS CLASS", *_titles(_ALL_FILES)]
    rows = []
    for cgroup in plan.cgroups:
        name = _with_target(cgroup.role.removeprefix("pod:").removeprefix("container:"), cgroup)
        values = cgroup.all_files
        row = [name, cgroup.qos or "-", *(values.get(file, "-") for file in _ALL_FILES)]
        rows.append([*row, cgroup.path] if with_paths else row)
    return table([*header, "PATH"] if with_paths else header, rows)


def _tree(plan: Plan) -> str:
    """Format the cgroup hierarchy. Guaranteed pods are direct children of kubepods."""
    by_qos: dict[tuple[str | None, QOSClass | None], list[PlannedCgroup]] = {}
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            by_qos.setdefault((cgroup.target, cgroup.qos), []).append(cgroup)
    lines = []
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            continue
        depth = 1 if cgroup.child_qos in (QOSClass.BURSTABLE, QOSClass.BEST_EFFORT) else 0
        lines.append(_tree_line(cgroup, depth))
        children = by_qos.get((cgroup.target, cgroup.child_qos), ())
        lines += [_tree_line(child, depth + (2 if child.container else 1)) for child in children]
    return "\n".join(lines)


def _tree_line(cgroup: PlannedCgroup, depth: int) -> str:
    name = cgroup.container or cgroup.pod or _with_target(cgroup.path.rpartition("/")[2], cgroup)
    values = " ".join(
        f"{file.removeprefix('memory.')}={value}" for file, value in cgroup.all_files.items()
    )
    return f"{'  ' * depth}{printable(name)}  {values}".rstrip()


def _changes(plan: Plan, *, exact: bool) -> str:
    """Format the changed values in tables, grouped by when the changes take effect."""
    if plan.changes is None:
        return ""
    if not plan.changes:
        return "No values change." if plan.pods else "Pass the pods with -f to see their values."
    workloads = _workload_names(plan)
    names = {
        cgroup.role: f"{workloads[cgroup.pod]} {cgroup.container or '(whole pod)'}"
        for cgroup in plan.cgroups
        if cgroup.pod
    }
    has_targets = any(cgroup.target for cgroup in plan.cgroups)

    def name_of(change: PlanChange) -> str:
        if change.role in names:
            return change.role if exact else names[change.role]
        return (
            f"{change.role}@{change.target or '(plain manifests)'}" if has_targets else change.role
        )

    header = ("CGROUP", "FILE", "CURRENT", "PROPOSED")
    tables = []
    groups: dict[str, list[PlanChange]] = {}
    for change in sorted(plan.changes, key=lambda change: list(When).index(change.when)):
        is_pod = change.kind == "pod"
        event = describe_event(change.when, plan.node.runtime, is_pod=is_pod)
        groups.setdefault(event, []).append(change)
    for event, changes in groups.items():
        rows = [
            (
                name_of(change),
                change.file,
                value_cell(change.before, exact=exact),
                value_cell(change.after, exact=exact),
            )
            for change in changes
        ]
        tables.append(
            paragraph(f"These values will change {event}:")
            + table(header, rows, align_right=(2, 3))
        )
    return sections(*tables)
