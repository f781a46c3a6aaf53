"""Find the pods in the manifests of a scan that the OOM handler can kill."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from attrs import evolve

from memqos.adapters.manifests import deployers_in_file
from memqos.adapters.repository.boundary import is_file_inside
from memqos.adapters.source_map import SourceMap
from memqos.base.wording import counted
from memqos.errors import InputError, MemqosError
from memqos.manifests.gitops import DEPLOYER_NAMES
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.resolve import NO_WORKLOADS, Admitted, admit, admit_valid
from memqos.memory_qos.plan.target_report import unapplied_limit_ranges
from memqos.oom.config import OOMConfig
from memqos.oom.config_check import OOMConfigCheck
from memqos.oom.killable import KillablePods
from memqos.oom.unseen_pods import paths_without_namespace, with_doubts
from memqos.reporting.findings import Note
from memqos.reporting.report import Report
from memqos.repository.releases.declarations import DEPLOYERS
from memqos.repository.review.scan import Scan
from memqos.repository.review.unapplied_edits import UnappliedEdits
from memqos.repository.search.inventory import SkipReason
from memqos.triage.killable import list_killable


def check_scan(scan: Scan, config: OOMConfig, *, protected: Collection[str]) -> KillablePods:
    """Return the result of `list_killable` for the pods of all targets.

    Args:
        scan: The manifests, read and rendered with `ScanOptions.must_render`.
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
    inputs = sum((item.report for item in admitted.values()), scan.record.report)
    inputs += unapplied_limit_ranges(scan.targets, admitted)
    # A target without pods needs no note.
    inputs = evolve(inputs, notes=(note for note in inputs.notes if note != NO_WORKLOADS))

    pods = [workload.pod for item in admitted.values() for workload in item.workloads]
    if not pods:
        result = _with_scan_doubts(KillablePods(pods=(), report=inputs), scan, protected)
        if not result.report.is_conclusive:
            return result
    try:
        result = list_killable(pods, config, protect=protected)
    except InputError as error:  # The notes can explain why there are no pods.
        notes = (note for item in admitted.values() for note in item.report.notes)
        reasons = (note for note in notes if note != NO_WORKLOADS and not note.is_detail)
        reason = next(reasons, NO_WORKLOADS).message
        if releases := scan.record.unrendered_releases:
            reason = f"did not render {counted(len(releases), releases[0].kind)}"
        raise InputError(f"{error}: {reason}", source=scan.inventory.named[0]) from None
    return _with_scan_doubts(evolve(result, report=result.report + inputs), scan, protected)


def add_locations(result: KillablePods, sources: SourceMap, check: OOMConfigCheck) -> KillablePods:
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


def _with_scan_doubts(
    result: KillablePods, scan: Scan, protected: Collection[str]
) -> KillablePods:
    deployers: set[str] = set()
    unapplied: Sequence[UnappliedEdits] = ()
    # A file or a pipe can be Flux's rendered output, which has both Flux's objects and the
    # workloads that they create or patch.
    if protected and any(map(os.path.isdir, scan.inventory.named)):
        kinds = {*_deployers_in_templates(scan), *scan.plain.unknown_kinds}
        kinds &= {*DEPLOYER_NAMES, *DEPLOYERS}
        kinds.update(item.qualified_kind for item in scan.record.unrendered_releases)
        deployers = {DEPLOYER_NAMES.get(kind, kind.partition(".")[0]) for kind in kinds}
        unapplied = scan.unapplied
    if protected:  # A file that was not checked can define such a pod, or remove its limit.
        gaps = scan.record.with_usable_hints(Report(unchecked=scan.record.gap_notes))
        result = evolve(result, report=result.report + gaps)
    paths = paths_without_namespace(scan.targets.values())
    changers = dict(_patching_files(scan, unapplied))
    return with_doubts(
        result, protected, deployers=deployers, changers=changers, without_namespace=paths
    )


def _patching_files(scan: Scan, unapplied: Sequence[UnappliedEdits]) -> Iterator[tuple[str, str]]:
    """Yield each workload whose containers a patch may change, with the file of one such patch."""
    for target in scan.targets.values() if unapplied else ():
        for path, workload in target.definitions.items():
            files = [
                item.location.file for item in unapplied if item.may_change(workload.pod.name)
            ]
            if files:
                yield path, min(files)


def _deployers_in_templates(scan: Scan) -> Iterator[str]:
    """Yield the deployers in templates and components, which may be missing from every target.

    A chart's default values can turn one off, and ``name: {{ name }}`` cannot be parsed.
    """
    inventory = scan.inventory
    omitted = set(inventory.omissions.documents)
    templates = {file: root for file, root in inventory.files.items() if file in omitted}
    for component in inventory.components:
        if (component.directory, SkipReason.UNPLANNED) in scan.record.skipped:
            templates |= dict.fromkeys(component.input_files(inventory.paths), component.root)
    for file, root in (templates | inventory.chart_parts).items():
        if is_file_inside(file, root) and not inventory.is_left_out(file):
            with suppress(MemqosError):  # Helm has reported this, if it needs the file.
                yield from deployers_in_file(file)
