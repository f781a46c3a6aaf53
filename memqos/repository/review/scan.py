"""Join what was rendered and what was read into the result of a scan."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.formats.documents import Document
from memqos.manifests.manifest_set import ManifestSet, with_unique_paths
from memqos.reporting.findings import Finding, Note
from memqos.repository.charts.chart import Chart
from memqos.repository.choose.bare import included_parts
from memqos.repository.files.facts import Facts
from memqos.repository.files.omissions import list_paths
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.problems import Problem
from memqos.repository.report.coverage import count_hidden_releases
from memqos.repository.report.gaps import unapplied_release, unrendered_helmfile_values
from memqos.repository.report.other_tools import ReleaseFile
from memqos.repository.report.record import ScanRecord
from memqos.repository.review.all_manifests import PLAIN_TARGET, review_manifests
from memqos.repository.review.all_problems import review_problems
from memqos.repository.review.other_repositories import (
    PassedFolders,
    gaps_in_passed_folders,
    passed_folders,
)
from memqos.repository.review.other_tools import find_release_files
from memqos.repository.review.sample_folders import undeployed_test_folders
from memqos.repository.review.sources import SourceContents, review_leftovers
from memqos.repository.review.unapplied_edits import (
    UnappliedEdits,
    size_gaps,
    unapplied_edits,
)
from memqos.repository.review.values_check import GivenValues
from memqos.repository.search.helmfile_values import HELMFILE_SUFFIX
from memqos.repository.search.inventory import Inventory, Skipped, SkipReason
from memqos.repository.state import Rendering
from memqos.repository.targets import Target, values_files


class Checks(NamedTuple):
    """What was found out after the targets had been rendered."""

    values: Sequence[GivenValues]
    problems: Sequence[Problem]
    gaps: Sequence[Finding]
    sources: SourceContents
    details: Sequence[Note]


@frozen(kw_only=True, eq=False)
class Scan:
    """The manifests in a list of files and directories, as separate targets.

    Attributes:
        inventory: What the search has found.
        targets: The manifests of each target, by name. The name of the plain manifests is empty.
        rendered: The targets that have rendered.
        documents: The content of each source file that may state a memory request or limit.
        reworked_files: The real paths of the files whose objects a chart, a kustomization or a
            deployer may put in another namespace.
        unapplied: The edits of deployers that no target has got.
        record: What was skipped, and what could not be read or rendered.
    """

    inventory: Inventory
    targets: Mapping[str, ManifestSet]
    rendered: Sequence[Target]
    documents: Mapping[str, list[Document]]
    reworked_files: Collection[str]
    unapplied: Sequence[UnappliedEdits]
    record: ScanRecord

    @property
    def plain(self) -> ManifestSet:
        """The manifests that needed no rendering."""
        return self.targets[PLAIN_TARGET]


def review(state: Rendering, checks: Checks, facts: Facts) -> Scan:
    """Return the result of a scan."""
    inventory = state.inventory
    problems, unreported_files = review_problems(state, facts)
    unapplied = unapplied_edits(state, facts)
    passed = passed_folders(state)
    release_files = find_release_files(state, facts)
    leftovers, unparsed = review_leftovers(checks.sources.leftovers, state)
    manifests = review_manifests(state, checks.values, checks.sources, passed, facts)

    plain = manifests.by_target[PLAIN_TARGET]
    findings = (
        *plain.findings,
        *size_gaps(unapplied, manifests.by_target),
        *gaps_in_passed_folders(passed, inventory, facts),
    )
    targets = manifests.by_target | {PLAIN_TARGET: evolve(plain, findings=findings)}

    skipped = [*inventory.skipped, *included_parts(state), *unreported_files, *leftovers]
    gaps = [*inventory.gaps, *checks.gaps, *unparsed]
    with_gap = {gap.pod for gap in gaps}  # A template that has sizes is already open.
    sized = (file for file in release_files if file.sizes_local_chart)
    gaps += (_release_gap(file, inventory) for file in sized if file.path not in with_gap)
    if not inventory.options.must_render:  # Such a check is only about the pods, which are known.
        gaps += manifests.unread_values
    record = ScanRecord(
        options=inventory.options,
        paths=inventory.paths,
        rendered=[target.identity for target in manifests.rendered],
        skipped=[*skipped, *_components(state)],
        problems=[*problems, *checks.problems],
        gaps=gaps,
        details=[*checks.details, *_missing_folders(state, passed)],
        hidden_releases=count_hidden_releases(state, facts),
        release_files=release_files,
        test_folders=undeployed_test_folders(state),
    )
    return Scan(
        inventory=inventory,
        targets=with_unique_paths(targets),
        rendered=manifests.rendered,
        documents=checks.sources.documents,
        reworked_files=_reworked_files(state),
        unapplied=unapplied,
        record=record,
    )


def _reworked_files(state: Rendering) -> set[str]:
    """Include the targets that have failed, because another run can have the program for them."""
    files: set[str] = set()
    with_namespaces = _files_with_namespaces(state) if state.deployments else set()
    for target in (outcome.target for outcome in state.outcomes):
        source = target.tool_input
        if isinstance(source, Chart):
            own = values_files(source, state.inventory) if source.remote else target.source_files
            files.update(map(state.inventory.paths.real, own))
        elif not source.is_listing or target.edits:
            files.update(source.inputs.files.values())
        elif target.default_namespace:
            files.update(source.inputs.paths - with_namespaces)
    return files


def _files_with_namespaces(state: Rendering) -> set[str]:
    """Return the real paths of the plain manifests whose workloads and deployers all state one."""
    workloads = (state.bare or state.plain).definitions.values()
    objects = [(item.source, item.has_namespace) for item in workloads]
    objects += [(item.file, bool(item.namespace)) for item in state.plain_declarations]
    incomplete = {file for file, has_namespace in objects if not has_namespace}
    return {state.inventory.paths.real(file) for file, _ in objects if file not in incomplete}


def _missing_folders(state: Rendering, passed: PassedFolders) -> Iterator[Note]:
    """Yield the details behind the count of the deployers whose sources were not checked."""
    missing = (item for item in state.deployments if item.source is None and item not in passed)
    paths = {f"{item.folder.path} ({item.deployer.name})" for item in missing}
    label = "these deployed folders are missing or belong to another repository"
    for note in list_paths(label, None, paths, complete=True):
        yield evolve(note, is_detail=True)


def _components(state: Rendering) -> Iterator[Skipped]:
    """Say whether each Kustomize component was rendered as part of a kustomization."""
    inventory = state.inventory
    if not inventory.components:
        return
    deployed = filter(None, (item.source for item in state.deployments))
    used = _inputs_of((*inventory.kustomizations.values(), *deployed))
    included = _inputs_of(target.tool_input for target in state.manifests)
    for component in inventory.components:
        # Kustomize can also build a component by itself, so any other can hide a workload.
        is_included = component.real in included
        yield component.directory, SkipReason.INCLUDED if is_included else SkipReason.UNPLANNED
        if component.real not in used:
            yield component.directory, SkipReason.UNUSED_COMPONENT


def _inputs_of(sources: Iterable[Chart | Kustomization]) -> set[str]:
    kustomizations = (item for item in sources if isinstance(item, Kustomization))
    return {path for item in kustomizations for path in item.inputs.paths}


def _release_gap(file: ReleaseFile, inventory: Inventory) -> Finding:
    # Baselines store the reason, which must not depend on whether a template's sizes were read.
    if file.path.endswith(HELMFILE_SUFFIX) and file.path in inventory.files:
        return unrendered_helmfile_values(file.path)
    return unapplied_release(file)
