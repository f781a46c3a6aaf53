"""Settle the warning about GOMEMLIMIT with what a container has really used.

A peak with headroom shows that the heap stays below memory.high. One reading does not, because the
heap shrinks with each collection. A container that needs a higher limit also gets a higher
memory.high, so one fix must set that limit and the GOMEMLIMIT that suits it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from memqos.manifests.pods.pod import Pod, workload_object
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.go_checks import go_limit_findings
from memqos.memory_qos.plan.node.throttled import with_headroom
from memqos.memory_qos.plan.node.values import plan_files
from memqos.memory_qos.plan.sizes.pod_edits import apply_edit, intended_edit
from memqos.memory_qos.plan.usage.measured import Measured
from memqos.reporting.advice import Advice, with_remark
from memqos.reporting.findings import Finding
from memqos.reporting.rules.memory_qos import GO_LIMIT_ABOVE_HIGH, LIMIT_RULES


#: The path of a pod or of a workload, and the name of a container. None stands for the whole pod.
type _Key = tuple[str | None, str | None]


def settle_go_limits(
    plan: Plan, items: Iterable[Measured], findings: Sequence[Finding]
) -> Iterator[Finding]:
    """Drop each warning that a peak refutes, and join the others with any fix for the usage."""
    warnings = [finding for finding in findings if finding.rule is GO_LIMIT_ABOVE_HIGH]
    if not warnings:
        yield from findings
        return
    measured: dict[_Key, Measured] = {
        (item.consumer.pod.path, item.consumer.cgroup.container): item for item in items
    }

    def in_workload(finding: Finding) -> _Key:
        pod = measured[finding.pod, finding.container].consumer.pod
        return workload_object(pod), finding.container

    warned = set(map(in_workload, warnings))
    joined: dict[_Key, Finding] = {}
    joined_workloads: set[_Key] = set()
    for finding in findings:
        if finding.rule is GO_LIMIT_ABOVE_HIGH:
            continue
        if not (_raises_limit(finding) and in_workload(finding) in warned):
            yield finding
            continue
        key = finding.pod, finding.container
        joined[key] = _with_go_limit(plan, measured[key].consumer.pod, finding)
        joined_workloads.add(in_workload(finding))
        yield joined[key]

    for warning in warnings:
        key = warning.pod, warning.container
        if fixed_with := joined.get(key):  # The shared cause makes both one problem.
            yield evolve(warning, advice=fixed_with.advice, cause=fixed_with.cause)
        elif in_workload(warning) in joined_workloads:
            continue  # The fix for another replica is for this one too.
        elif not _has_headroom(measured[key], warning):
            yield warning


def _raises_limit(finding: Finding) -> bool:
    return finding.rule in LIMIT_RULES and intended_edit(finding.advice) is not None


def _with_go_limit(plan: Plan, pod: Pod, finding: Finding) -> Finding:
    """Add to the fix for a limit the GOMEMLIMIT that the container will need with that limit."""
    edit = intended_edit(finding.advice)
    if edit is None:
        return finding
    edited = apply_edit(pod, edit)
    planned = plan_files(plan.config, plan.node, [edited])
    pod_cgroup, *cgroups = (cgroup for cgroup in planned.cgroups if cgroup.pod)
    advice = finding.advice
    for container, cgroup in zip(edited.containers, cgroups, strict=True):
        if container.name == finding.container:
            for remaining in go_limit_findings(planned, edited, container, cgroup, pod_cgroup):
                advice = _join(advice, remaining.advice)
    return evolve(finding, advice=advice, cause=(pod.path, f"limit of {finding.container}"))


def _join(advice: Advice, go_advice: Advice) -> Advice:
    """Make one edit of both fixes, because the new GOMEMLIMIT is too high for the old limit."""
    fields = {name: value for edit in go_advice.edits for name, value in edit.fields.items()}
    steps = tuple(
        evolve(step, edit=evolve(step.edit, fields={**step.edit.fields, **fields}))
        for step in advice.steps
        if step.edit
    )
    if go_advice.explanation not in advice.explanation:
        advice = with_remark(advice, go_advice.explanation)
    cautions = dict.fromkeys((*advice.side_effects, *go_advice.side_effects))
    return evolve(advice, steps=steps, side_effects=tuple(cautions))


def _has_headroom(item: Measured, warning: Finding) -> bool:
    """Return whether a peak shows that a container stays well below its memory.high."""
    if not item.has_peak or item.has_ambiguous_peaks:
        return False
    high = warning.evidence["high_bytes"]
    # The containers share their pod's memory.high, and their peaks do not add up.
    is_shared = high != item.consumer.high and len(item.consumer.pod.containers) > 1
    return not is_shared and with_headroom(item.largest.usage.anon_bytes) <= high
