"""A cgroup plan as text, tree, table and plain data."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from memqos._util import counted
from memqos.adapters.source_map import SourceMap
from memqos.manifests.pod import QOSClass
from memqos.memory_qos import (
    Plan,
    PlanChange,
    PlannedCgroup,
    When,
    describe_event,
)
from memqos.results import MissingInput
from memqos_cli.output import document
from memqos_cli.output.memory_qos.findings import (
    grouped,
    severity_counts,
)
from memqos_cli.output.memory_qos.state import state_fields, state_text
from memqos_cli.output.results import HINTS, advice_fields, skipped_fields, skipped_text
from memqos_cli.output.terminal import printable, table


CI_FORMATS = ("junit", "sarif", "github")
PLAN_HINTS = HINTS | {
    MissingInput.PODS: "Pass manifests with -f.",
    MissingInput.NUMA_TOPOLOGY: "Run validate-checkpoint on a node.",
    MissingInput.KUBELET_CONFIG: "Pass the complete configuration with --kubelet-config.",
}

_FILES = (
    "memory.min",
    "memory.low",
    "memory.high",
    "memory.max",
    "memory.swap.max",
    "memory.oom.group",
)


def _fields(plan: Plan) -> dict[str, Any]:
    """Lay out a plan as the contract has it."""
    config = plan.config
    found: dict[str, Any] = {
        "kubeletVersion": f"1.{config.minor_version}",
        "kubeletVersionAssumed": plan.version_assumed,
        "state": state_fields(config, plan.node.cgroup_version) if plan.kubelet_starts else None,
        "skippedChecks": skipped_fields(plan.skipped, PLAN_HINTS),
        "memoryQoS": config.enabled,
        "memoryThrottlingFactor": config.factor,
        "memoryReservationPolicy": config.policy,
        "nodeAllocatableBytes": plan.allocatable.absolute,
        "metrics": plan.metrics,
        "cgroups": [
            {
                "role": cgroup.role,
                "path": cgroup.path,
                "pod": cgroup.pod,
                "container": cgroup.container,
                "qosClass": cgroup.qos,
                "files": cgroup.files,
            }
            for cgroup in plan.cgroups
        ],
        "warnings": [
            {
                **document.pick(finding, "code severity message pod container"),
                "next": advice_fields(finding.advice),
            }
            for finding in plan.findings
        ],
    }
    if plan.changes is not None:
        found["changes"] = [
            document.pick(change, "role path file before after when") for change in plan.changes
        ]
    return found


def render(plan: Plan, sources: SourceMap, output: str, times: tuple[float, float]) -> str:
    """Render a plan in any format.

    Args:
        plan: the plan.
        sources: has the places for the formats of CI systems.
        output: the format.
        times: when the run began and ended, in seconds since the epoch, for JUnit.
    """
    if output in ("json", "yaml"):
        return document.render("CgroupPlan", _fields(plan), output)
    if output in CI_FORMATS:
        from memqos_cli.output.memory_qos import ci

        return ci.render(plan, sources, output, times)
    findings = grouped(plan.findings, {}) + skipped_text(plan.skipped, PLAN_HINTS)
    if not plan.kubelet_starts:
        return findings + "kubelet does not start, so nothing is planned\n"
    body = _tree(plan) if output == "tree" else _table(plan.cgroups)
    if output == "table":
        return body
    state = _state(plan)
    parts = [state, body, _changes(plan.changes, plan.node.runtime), findings + _summary(plan)]
    return "\n".join(part for part in parts if part)


def context_lines(plan: Plan) -> list[str]:
    """Return the state and the skipped checks, for formats that have no place for them."""
    state = _state(plan) if plan.kubelet_starts else ""
    return (state + skipped_text(plan.skipped, PLAN_HINTS)).splitlines()


def _state(plan: Plan) -> str:
    return state_text(plan.config, plan.node.cgroup_version, version_assumed=plan.version_assumed)


def _label(cgroup: PlannedCgroup) -> str:
    if cgroup.container is not None:
        return f"{cgroup.pod}/{cgroup.container}"
    return cgroup.pod or cgroup.role


def _table(cgroups: Iterable[PlannedCgroup]) -> str:
    rows = (
        (_label(cgroup), cgroup.qos or "-", *(cgroup.files.get(name, "-") for name in _FILES))
        for cgroup in cgroups
    )
    names = [name.removeprefix("memory.").upper() for name in _FILES]
    return table(("CGROUP", "QOS CLASS", *names), rows)


def _tree(plan: Plan) -> str:
    """Show the hierarchy: Guaranteed pods are directly in kubepods."""
    pods: dict[QOSClass | None, list[PlannedCgroup]] = {}
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            pods.setdefault(cgroup.qos, []).append(cgroup)
    lines = []
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            continue
        depth = int(cgroup.child_qos in (QOSClass.BURSTABLE, QOSClass.BEST_EFFORT))
        lines.append(_branch(cgroup, depth))
        lines += [
            _branch(pod, depth + 1 + (pod.container is not None))
            for pod in pods.get(cgroup.child_qos, ())
        ]
    return "".join(f"{line}\n" for line in lines)


def _branch(cgroup: PlannedCgroup, depth: int) -> str:
    name = cgroup.container or cgroup.pod or cgroup.path.rpartition("/")[2]
    values = " ".join(
        f"{key.removeprefix('memory.')}={value}" for key, value in cgroup.files.items()
    )
    return f"{'  ' * depth}{printable(name)}  {values}".rstrip()


def _changes(changes: tuple[PlanChange, ...] | None, runtime: str | None) -> str:
    if changes is None:
        return ""
    if not changes:
        return "nothing changes\n"
    parts = []
    for when in When:
        rows = [
            (
                change.role,
                change.file,
                change.before or "-",
                change.after or "-",
            )
            for change in changes
            if change.when is when
        ]
        if rows:
            title = f"Applied {describe_event(when, runtime)}"
            parts.append(f"{title}:\n" + table(("CGROUP", "FILE", "NOW", "THEN"), rows))
    return "\n".join(parts)


def _summary(plan: Plan) -> str:
    pods = sum(1 for cgroup in plan.cgroups if cgroup.role.startswith("pod:"))
    containers = sum(1 for cgroup in plan.cgroups if cgroup.container is not None)
    values = sum(len(cgroup.files) for cgroup in plan.cgroups)
    return (
        f"{counted(pods, 'pod')}, {counted(containers, 'container')}: "
        f"{counted(values, 'value')} planned; {severity_counts(plan.findings)}\n"
    )
