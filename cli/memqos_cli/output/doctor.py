"""Render the diagnosis of a node as text."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from textwrap import wrap

from attrs import evolve

from memqos.cgroup.paths import parent_of
from memqos.manifests.pods.pod import Pod, workloads_by_pod
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Status
from memqos.triage.doctor.areas import Area
from memqos.triage.doctor.diagnosis import NodeDiagnosis
from memqos_cli.output.advice import HINTS
from memqos_cli.output.headline import status_label
from memqos_cli.output.memory_qos.findings import describe_finding
from memqos_cli.output.memory_qos.labels import DisplayName, cgroup_subject, display_names
from memqos_cli.output.model import NODE_SUBJECT, Output, Screen
from memqos_cli.output.terminal import table


_SUMMARY_WIDTH = 45  # What the other columns leave of a line.
DOCTOR_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.COMPLETE_KUBELET_CONFIG: "Pass kubelet's configuration with --kubelet-config.",
    MissingInput.IOMEM: "Run as root, or take the snapshot as root.",
    MissingInput.KERNEL_LOG: "Pass the output of dmesg with --kernel-log.",
    MissingInput.KERNEL_VERSION: "Needs the node's /proc/sys/kernel/osrelease.",
    MissingInput.NODE_CAPACITY: "Needs the node's /proc/meminfo.",
    MissingInput.NODE_NAME: "Pass only the pods of this node with -f.",
    MissingInput.PAGE_SIZE: "Take a new snapshot to record it.",
    MissingInput.CGROUP_ROOT: "Pass a snapshot, or use audit-cgroups --cgroup-root.",
}
#: The kubectl plugin fetches the Events itself, so they are missing only if that request failed.
PLUGIN_HINTS = DOCTOR_HINTS | {
    MissingInput.EVENTS: "Needs permission to list events in all namespaces."
}


def diagnosis_screen(
    diagnosis: NodeDiagnosis, names: CgroupNames | None, pods: Sequence[Pod], output: Output
) -> Screen:
    """Lay out the status and summary of each area."""
    rows = [row for area in diagnosis.areas for row in _rows(area, output)]
    describe = partial(_describe, names=display_names(names) if names else {}, output=output)
    is_unknown = diagnosis.report.status(output.fail_on) is Status.UNKNOWN
    return Screen(
        headline="memqos cannot tell whether this node has a memory problem."
        if is_unknown
        else None,
        name_subject=_name_subject,
        subject="the areas that it checked",
        background=table(("AREA", "STATUS", "SUMMARY"), rows),
        describe=describe,
        workloads=workloads_by_pod(pods),
    )


def _rows(area: Area, output: Output) -> Iterator[tuple[str, str, str]]:
    first, *rest = _summary_lines(area, output)
    yield area.name, _status(area, output), first
    yield from (("", "", line) for line in rest)


def _status(area: Area, output: Output) -> str:
    return (area.omission or status_label(area.report, output.fail_on)).replace("_", " ")


def _summary_lines(area: Area, output: Output) -> list[str]:
    if output.verbose or output.is_wide:
        return [area.summary]
    return wrap(area.summary, _SUMMARY_WIDTH, break_on_hyphens=False)


def _name_subject(finding: Finding) -> str | None:
    """Name a finding's pod or cgroup. Without a pod, a kill's summary names the victim."""
    is_unnamed_kill = finding.pod is None and "workload" in finding.evidence
    return None if is_unnamed_kill else cgroup_subject(finding)


def _describe(
    finding: Finding, *, names: Mapping[str, DisplayName], output: Output
) -> tuple[str, str]:
    # The cgroup of an OOM-killed container is gone, but that of its pod usually remains.
    parent = parent_of(finding.path or "")
    has_ended = finding.pod and finding.path not in names and parent not in names
    if finding.path is None or (has_ended and not output.is_wide):
        pod = finding.about.label
        subject = DisplayName(pod, finding.container) if pod else finding.setting or NODE_SUBJECT
        return str(subject), finding.message
    if finding.evidence.get("change") == "recurring" and not (finding.pod or output.is_wide):
        return finding.evidence["workload"], finding.message
    if finding.path not in names and parent in names and not output.is_wide:
        finding = evolve(finding, path=parent)
    return describe_finding(finding, names=names, wide=output.is_wide)
