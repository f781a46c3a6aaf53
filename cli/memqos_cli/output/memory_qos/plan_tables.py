"""Format the values of a cgroup plan as tables."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter

from memqos.base._util import parse_int
from memqos.base.qos import QOSClass
from memqos.memory_qos.model import Plan, PlanChange, PlannedCgroup
from memqos.memory_qos.updates import When, describe_event
from memqos.reporting.advice import MissingInput
from memqos.reporting.findings import Severity, without_kind
from memqos_cli.output.memory_qos.labels import value_cell
from memqos_cli.output.replicas import MAX_ROWS, group_by, group_name, omitted_rows_text
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import printable, table


MAIN_FILES = ("memory.min", "memory.low", "memory.high", "memory.max")
_SWAP_FILE = "memory.swap.max"
_ALL_FILES = (*MAIN_FILES, _SWAP_FILE, "memory.oom.group")


def workload_table(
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


def node_table(plan: Plan) -> str:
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
            *_cells(cgroup.all_files, MAIN_FILES),
        )
        for cgroup in cgroups
        if (has_totals or cgroup.child_qos is None)
        and any(value != "0" for value in cgroup.files.values())
    )
    header = ("NODE CGROUP", *_titles(MAIN_FILES))
    return table(header, rows, align_right=range(1, len(header))) if rows else ""


def exact_table(plan: Plan, *, with_paths: bool) -> str:
    """Format every cgroup, with the values exactly as kubelet writes them."""
    header = ["CGROUP", "QOS CLASS", *_titles(_ALL_FILES)]
    rows = []
    for cgroup in plan.cgroups:
        name = _with_target(cgroup.role.removeprefix("pod:").removeprefix("container:"), cgroup)
        values = cgroup.all_files
        row = [name, cgroup.qos or "-", *(values.get(file, "-") for file in _ALL_FILES)]
        rows.append([*row, cgroup.path] if with_paths else row)
    return table([*header, "PATH"] if with_paths else header, rows)


def cgroup_tree(plan: Plan) -> str:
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


def change_tables(plan: Plan, *, exact: bool) -> str:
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
