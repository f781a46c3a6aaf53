"""Find the pods in the manifests of a scan that the OOM handler can kill."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator

from attrs import evolve

from memqos.adapters.manifests import deployers_in_file
from memqos.adapters.repository.scan import Scan
from memqos.adapters.source_map import SourceMap
from memqos.errors import InputError
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.resolve import NO_WORKLOADS, Admitted, admit, admit_valid
from memqos.memory_qos.plan.target_report import unapplied_limit_range_notes
from memqos.oom.config import OOMConfig
from memqos.oom.config_check import ConfigCheck
from memqos.oom.killable import KillablePods, check_killable
from memqos.oom.unseen_pods import (
    check_deployers,
    check_unstated_namespaces,
    with_patched_pods_unknown,
)
from memqos.reporting.findings import Note, Report


def check_scan(scan: Scan, config: OOMConfig, *, protected: Collection[str]) -> KillablePods:
    """Return the result of `check_killable` for the pods of all targets.

    Args:
        scan: The manifests, read and rendered with `Scan.must_render`.
        config: The OOM configuration.
        protected: Glob patterns for the ``namespace/name`` of pods that must not be killed.

    Raises:
        InputError: A plain manifest is invalid, or everything was read and there are no pods.
    """
    admitted = {
        name: admit_valid(target, has_totals=False)
        if target is scan.plain
        else _admit_rendered(target)
        for name, target in scan.targets.items()
    }
    inputs = sum((item.report for item in admitted.values()), scan.report)
    inputs += Report(notes=unapplied_limit_range_notes(scan.targets, admitted))
    # A file or a pipe can be Flux's rendered output, which has both Flux's objects and the
    # workloads that they create or patch.
    patches = []
    if protected and any(map(os.path.isdir, scan.paths)):
        inputs += check_deployers(_skipped_kinds(scan), protected)
        patches = [patch for target in scan.targets.values() for patch in target.flux_patches]
    # A target without pods needs no note.
    inputs = evolve(inputs, notes=(note for note in inputs.notes if note != NO_WORKLOADS))

    pods = [workload.pod for item in admitted.values() for workload in item.workloads]
    if not pods and not inputs.is_conclusive:
        return KillablePods(pods=(), report=inputs)
    try:
        result = check_killable(config, pods, protected=protected)
    except InputError as error:  # The notes can explain why there are no pods.
        notes = (note for item in admitted.values() for note in item.report.notes)
        reasons = (note for note in notes if note != NO_WORKLOADS and not note.is_detail)
        reason = next(reasons, NO_WORKLOADS)
        raise InputError(f"{error}: {reason.message}", source=scan.paths[0]) from None
    paths = set(_paths_without_namespace(scan))
    inputs += check_unstated_namespaces(
        [pod for pod in result.pods if pod.pod in paths], protected
    )
    result = with_patched_pods_unknown(result, patches, protected)
    return evolve(result, report=result.report + inputs)


def add_locations(result: KillablePods, sources: SourceMap, check: ConfigCheck) -> KillablePods:
    """Point each finding to the definition of its pod, or to the OOM configuration."""
    findings = (
        evolve(item, location=sources.locate(item)) if item.pod else check.locate(item)
        for item in result.report.findings
    )
    return evolve(result, report=evolve(result.report, findings=findings))


def _admit_rendered(target: ManifestSet) -> Admitted:
    """Admit the valid workloads of a chart or kustomization, and list the rest as unchecked."""
    errors = admit(target).errors
    valid = [item.pod for path, item in target.definitions.items() if path not in errors]
    admitted = admit_valid(target.narrowed_to(valid), has_totals=False)
    unchecked = (
        Note(f"{path} is invalid in {target.description}: {error.message}")
        for path, error in errors.items()
    )
    return evolve(admitted, report=admitted.report + Report(unchecked=unchecked))


def _skipped_kinds(scan: Scan) -> set[str]:
    kinds = set(scan.plain.unknown_kinds)  # These include the kinds of the rendered targets.
    # An Application with "name: {{ name }}" cannot be parsed, so the scan has not counted it.
    for file in set(scan.record.omissions.documents) & scan.inventory.files.keys():
        kinds.update(deployers_in_file(file))
    return kinds


def _paths_without_namespace(scan: Scan) -> Iterator[str]:
    for name, target in scan.targets.items():
        # memqos passes no namespace to Helm, which renders {{ .Release.Namespace }} as "default".
        is_chart = target is not scan.plain and scan.record.targets[name].is_chart
        for path, workload in target.definitions.items():
            if not workload.has_namespace or (is_chart and workload.pod.namespace == "default"):
                yield path
