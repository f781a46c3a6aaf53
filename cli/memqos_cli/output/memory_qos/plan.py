"""A cgroup plan as text, tree, table and plain data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any

from memqos._util import counted
from memqos.adapters.source_map import Sources
from memqos.manifests.pod import QOSClass
from memqos.memory_qos import (
    Finding,
    FindingCode,
    Plan,
    PlanChange,
    PlannedCgroup,
    Severity,
    When,
)
from memqos_cli.output import document
from memqos_cli.output.memory_qos.findings import (
    MOST_ALIKE,
    severity_counts,
    step_fields,
    step_text,
)
from memqos_cli.output.terminal import printable, table, wrap


CI_FORMATS = ("junit", "sarif", "github")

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
        "kubeletVersion": f"1.{config.release}",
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
                "next": step_fields(finding.next),
            }
            for finding in plan.findings
        ],
    }
    if plan.changes is not None:
        found["changes"] = [
            document.pick(change, "role path file before after when") for change in plan.changes
        ]
    return found


def render(plan: Plan, sources: Sources, output: str, times: tuple[float, float]) -> str:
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
    if not plan.kubelet_starts:
        return _findings(plan.findings) + "kubelet does not start, so nothing is planned\n"
    body = _tree(plan) if output == "tree" else _table(plan.cgroups)
    if output == "table":
        return body
    parts = [body, _changes(plan.changes), _findings(plan.findings), _summary(plan)]
    return "\n".join(part for part in parts if part)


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
        depth = int(cgroup.holds in (QOSClass.BURSTABLE, QOSClass.BEST_EFFORT))
        lines.append(_branch(cgroup, depth))
        lines += [
            _branch(pod, depth + 1 + (pod.container is not None))
            for pod in pods.get(cgroup.holds, ())
        ]
    return "".join(f"{line}\n" for line in lines)


def _branch(cgroup: PlannedCgroup, depth: int) -> str:
    name = cgroup.container or cgroup.pod or cgroup.path.rpartition("/")[2]
    values = " ".join(
        f"{key.removeprefix('memory.')}={value}" for key, value in cgroup.files.items()
    )
    return f"{'  ' * depth}{printable(name)}  {values}".rstrip()


def _changes(changes: tuple[PlanChange, ...] | None) -> str:
    if changes is None:
        return ""
    if not changes:
        return "nothing changes\n"
    titles = {
        When.KUBELET_START: "changes when kubelet starts",
        When.RESIZE: "stale until the container restarts or, unless on an old CRI-O, is resized",
        When.CONTAINER_RESTART: "stale until the container restarts",
        When.POD_RECREATE: "stale until the pod is recreated",
        When.NEVER: "stays for good: nothing resets it",
    }
    parts = []
    for when, title in titles.items():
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
            parts.append(f"{title}:\n" + table(("CGROUP", "FILE", "NOW", "THEN"), rows))
    return "\n".join(parts)


def _findings(findings: tuple[Finding, ...]) -> str:
    """Write findings, the worst first; of many alike a few."""
    lines = []
    alike = Counter[FindingCode]()
    for finding in sorted(findings, key=lambda finding: -list(Severity).index(finding.severity)):
        alike[finding.code] += 1
        if alike[finding.code] > MOST_ALIKE:
            continue
        place = finding.pod or "node"
        if finding.container is not None:
            place += f"/{finding.container}"
        lines.append(wrap(f"{finding.severity} {finding.code} {place}: {finding.message}") + "\n")
        lines.append(step_text(finding.next, indent=2))
    lines += [
        f"... and {count - MOST_ALIKE} more with {code} (-o json has them all)\n"
        for code, count in alike.items()
        if count > MOST_ALIKE
    ]
    return "".join(lines)


def _summary(plan: Plan) -> str:
    pods = sum(1 for cgroup in plan.cgroups if cgroup.role.startswith("pod:"))
    containers = sum(1 for cgroup in plan.cgroups if cgroup.container is not None)
    values = sum(len(cgroup.files) for cgroup in plan.cgroups)
    return (
        f"{counted(pods, 'pod')}, {counted(containers, 'container')}: "
        f"{counted(values, 'value')} planned; {severity_counts(plan.findings)}\n"
    )
