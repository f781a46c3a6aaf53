"""The ``memqos doctor`` command."""

from __future__ import annotations

import click
from attrs import evolve

from memqos.adapters.doctor import GivenLog, examine_node
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import read_log
from memqos.errors import MemqosError
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.rules.kubelet import PROCESS, REJECTED
from memqos.reporting.rules.memory_manager import CHECKPOINT, REBOOT
from memqos.reporting.rules.memory_qos import AUDIT, PLAN
from memqos.reporting.rules.postmortem import CAUSES
from memqos.reporting.suppressions import ANNOTATIONS, Suppressions
from memqos.triage.doctor.areas import AreaName
from memqos.triage.doctor.diagnosis import NodeDiagnosis, summarize_deleted_pods
from memqos_cli.options.common import (
    file_option,
    filenames_option,
    kubelet_version_option,
    pass_source,
    rereadable_config_option,
    snapshot_options,
    verbosity_options,
)
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.pod_names import load_pods
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.options.source import Source
from memqos_cli.options.suppressions import load_suppressions
from memqos_cli.options.wrong_files import refuse_wrong_files
from memqos_cli.output.doctor import DOCTOR_HINTS, PLUGIN_HINTS, diagnosis_screen
from memqos_cli.output.model import Output
from memqos_cli.output.report import finish
from memqos_cli.output.terminal import note


@click.command(cls=ReportCommand, kind="NodeDiagnosis", reads_settings=False)
@snapshot_options
@filenames_option(
    metavar="FILE|DIR|-",
    help="The pods, from 'kubectl get pods -A -o json --field-selector spec.nodeName=NODE'. "
    "memqos needs them to find evictions, and also needs the Events if an evicted pod was deleted "
    "or replaced. Repeatable.",
)
@file_option(
    "--kernel-log",
    help="The output of dmesg on the node.  [default: /dev/kmsg on a live node]",
)
@rereadable_config_option
@kubelet_version_option
@report_options([AUDIT, PLAN, REJECTED, PROCESS, CHECKPOINT, REBOOT, CAUSES], "wide")
@verbosity_options
@pass_source
def command(
    *,
    host: Host,
    filenames: tuple[str, ...],
    kernel_log: str | None,
    kubelet_config: tuple[str, ...],
    kubelet_version: int | None,
    output: Output,
    source: Source,
) -> None:
    """Find out what is wrong with a node's memory.

    Combines validate-checkpoint, audit-cgroups and explain-oom on one screen.
    Run it as root on the node, or pass a snapshot. It changes nothing. It reads only the ignore
    rules from .memqos.yaml.

    Exits 1 if something is going wrong on the node now. Otherwise, exits 3 if memqos cannot read
    what it needs for one of the areas in the table.

    A risk, or a cgroup value that differs from the expected one, is only a warning. So is an OOM
    kill or eviction that is older than an hour. If memqos cannot tell whether a kill is older than
    that, the result is UNKNOWN. An OOM kill at a memory limit stops being an error once the limit
    is raised or the pod is gone, unless the pods that replace it keep being killed.

    \b
    Examples:
      sudo memqos doctor
      memqos doctor node.tar.gz --kernel-log dmesg.txt
      kubectl get pods -A -o json --field-selector spec.nodeName=NODE |
        sudo memqos doctor -f -
    """
    require_one_stdin(*filenames, kernel_log)
    pods, pod_objects = load_pods(filenames, keep_objects=True) if filenames else (None, None)
    diagnosis, names = examine_node(
        host,
        pods=pods,
        pod_objects=pod_objects,
        kernel_log=None if kernel_log is None else GivenLog(kernel_log, read_log(kernel_log)),
        kubelet_config=kubelet_config,
        kubelet_version=kubelet_version,
        hidden_pods=source.hidden_uids,
        suppressions=_load_ignore_rules(),
    )
    if not diagnosis.report.is_conclusive:  # An area keeps its error to itself.
        kills = next(area for area in diagnosis.areas if area.name is AreaName.OOM_KILLS)
        logs = [kernel_log] if kills.report.unchecked else []  # Recognizing reads it whole.
        refuse_wrong_files(click.get_current_context(), [*logs, *kubelet_config])
    if output.format == "text" and not output.verbose:
        diagnosis = summarize_deleted_pods(diagnosis)
    if not source.has_files:
        diagnosis = _without_locations(diagnosis, filenames)
    finish(
        diagnosis,
        output,
        lambda: diagnosis_screen(diagnosis, names, pods or (), output),
        hints=DOCTOR_HINTS if source.has_files else PLUGIN_HINTS,
    )


def _without_locations(diagnosis: NodeDiagnosis, files: tuple[str, ...]) -> NodeDiagnosis:
    """Remove the locations in `files`. Those in the node's own files and its log remain."""

    def clear(finding: Finding) -> Finding:
        if finding.location and finding.location.file in files:
            return evolve(finding, location=None)
        return finding

    areas = []
    for area in diagnosis.areas:
        findings = map(clear, expand_findings(area.report.findings))
        areas.append(evolve(area, report=evolve(area.report, findings=findings)))
    return evolve(diagnosis, areas=tuple(areas))


def _load_ignore_rules() -> Suppressions:
    """Read the ignore rules. A stray or planted file must not prevent a diagnosis."""
    try:
        return load_suppressions(None, no_ignores=False)
    except MemqosError as error:
        note(f"continuing without ignore rules: {error}", always=True)
        return ANNOTATIONS
