"""Render the diagnosis of a node as text."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from textwrap import wrap

from attrs import evolve

from memqos._util import counted
from memqos.advice import MissingInput
from memqos.cgroup.paths import parent_of
from memqos.doctor import Area, AreaName, NodeDiagnosis
from memqos.findings import Finding, Severity, Status
from memqos.memory_qos.advice import CLEARS_OOM_GROUP
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.rules.memory_manager import STAYS_DOWN
from memqos.rules.memory_qos import MIN_EQUALS_MAX
from memqos_cli.output.advice import HINTS
from memqos_cli.output.memory_qos.findings import describe_finding
from memqos_cli.output.memory_qos.labels import DisplayName, display_names
from memqos_cli.output.model import NODE_SUBJECT, Output, Screen
from memqos_cli.output.report import problem_headline
from memqos_cli.output.terminal import table


_SUMMARY_WIDTH = 47  # What the other columns leave of a line.
DOCTOR_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.COMPLETE_KUBELET_CONFIG: "Pass kubelet's configuration with --kubelet-config.",
    MissingInput.IOMEM: "Run as root, or take the snapshot as root.",
    MissingInput.KERNEL_LOG: "Pass dmesg output with --kernel-log.",
    MissingInput.KERNEL_VERSION: "Needs the node's /proc/sys/kernel/osrelease.",
    MissingInput.NODE_CAPACITY: "Needs the node's /proc/meminfo.",
    MissingInput.NODE_NAME: "Pass only the pods of this node with -f.",
    MissingInput.PAGE_SIZE: "Take a new snapshot to record it.",
    MissingInput.CGROUP_ROOT: "Pass a snapshot, or use audit-cgroups --cgroup-root.",
}


def diagnosis_screen(
    diagnosis: NodeDiagnosis, names: CgroupNames | None, output: Output
) -> Screen:
    """Lay out the status and summary of each area."""
    rows = [row for area in diagnosis.areas for row in _rows(area, output)]
    report = diagnosis.report
    describe = partial(_describe, names=display_names(names) if names else {}, output=output)
    status, headline = report.status(output.fail_on), None
    problems = report.failures([Severity.WARNING, *output.fail_on])
    if status is Status.FAIL:
        headline = problem_headline(problems, describe, output.fail_on)
    elif status is Status.OK and problems:
        count = counted(len(problems), "warning") + ("." if problems[1:] else ":")
        headline = f"no errors, but {count} {problem_headline(problems[:1], describe)}"
    return Screen(
        headline=headline,
        body=table(("AREA", "STATUS", "SUMMARY"), rows),
        shared_cautions=[CLEARS_OOM_GROUP],
        describe=describe,
        summarized=[MIN_EQUALS_MAX.code, STAYS_DOWN.code],
        has_node_fixes=True,
    )


def _rows(area: Area, output: Output) -> Iterator[tuple[str, str, str]]:
    first, *rest = _summary_lines(area, output)
    yield area.name, _status(area, output), first
    yield from (("", "", line) for line in rest)


def _status(area: Area, output: Output) -> str:
    status = area.status(output.fail_on)
    if status == Status.OK and area.report.failures([Severity.WARNING]):
        return "WARNING"
    return status.replace("_", " ")


def _summary_lines(area: Area, output: Output) -> list[str]:
    if output.verbose or output.is_wide:
        return [area.summary]
    if area.name is AreaName.OOM_KILLS:  # Nothing else on the screen shows a raised limit.
        return wrap(area.summary, _SUMMARY_WIDTH, break_on_hyphens=False)
    return wrap(area.summary, _SUMMARY_WIDTH, max_lines=3, placeholder="...")


def _describe(
    finding: Finding, *, names: Mapping[str, DisplayName], output: Output
) -> tuple[str, str]:
    if finding.path is None:
        pod = finding.pod and finding.pod.removeprefix("Pod/")
        subject = DisplayName(pod, finding.container) if pod else finding.setting or NODE_SUBJECT
        return str(subject), finding.message
    # The cgroup of an OOM-killed container is gone, but that of its pod usually remains.
    parent = parent_of(finding.path)
    if finding.path not in names and parent in names and not output.is_wide:
        finding = evolve(finding, path=parent)
    return describe_finding(finding, names=names, wide=output.is_wide)
