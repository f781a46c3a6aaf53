"""Join what was rendered and what was read into the result of a scan."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.formats.documents import Document
from memqos.manifests.manifest_set import ManifestSet, with_unique_paths
from memqos.manifests.tracing.written_text import name_search
from memqos.reporting.findings import Finding, Note
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import Contents
from memqos.repository.choose.bare import included_parts
from memqos.repository.files.facts import Facts, find_line, for_each
from memqos.repository.files.omissions import list_paths
from memqos.repository.files.paths import is_inside
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.outcomes.outcome import Outcome
from memqos.repository.outcomes.size_origins import with_size_origins
from memqos.repository.outcomes.unknown_values import without_installed_sizes
from memqos.repository.problems import Problem
from memqos.repository.releases.model import WrittenError
from memqos.repository.report.coverage import count_hidden_releases
from memqos.repository.report.gaps import unapplied_release
from memqos.repository.report.record import ScanRecord
from memqos.repository.review.chart_conventions import as_read_by_charts
from memqos.repository.review.clusters import distinct_problems, equal_targets
from memqos.repository.review.corrected_sizes import without_corrected_sizes
from memqos.repository.review.destinations import (
    Destinations,
    undeployed_files,
    with_destinations,
)
from memqos.repository.review.exclusions import problems_with_exclusions
from memqos.repository.review.harmless_files import without_harmless_files
from memqos.repository.review.other_repositories import (
    PassedFolders,
    gaps_in_passed_folders,
    passed_folders,
)
from memqos.repository.review.other_tools import find_release_files
from memqos.repository.review.post_renderers import without_post_rendered_sizes
from memqos.repository.review.sample_folders import undeployed_test_folders
from memqos.repository.review.shared_policies import with_shared_policies
from memqos.repository.review.sources import SourceContents, review_leftovers
from memqos.repository.review.unapplied_edits import (
    UnappliedEdits,
    patched_namespaces,
    size_gaps,
    unapplied_edits,
    without_policies_of_other_folders,
)
from memqos.repository.review.unapplied_replicas import without_replaced_counts
from memqos.repository.review.unbuilt_folders import with_build_failures
from memqos.repository.review.values_check import GivenValues, locate_values
from memqos.repository.search.inventory import Inventory, Skipped, SkipReason
from memqos.repository.state import Rendering
from memqos.repository.targets import Target


#: The name of the target that has the plain manifests.
_PLAIN_TARGET = ""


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
        unapplied: The edits of deployers that no target has got.
        record: What was skipped, and what could not be read or rendered.
    """

    inventory: Inventory
    targets: Mapping[str, ManifestSet]
    rendered: Sequence[Target]
    documents: Mapping[str, list[Document]]
    unapplied: Sequence[UnappliedEdits]
    record: ScanRecord

    @property
    def plain(self) -> ManifestSet:
        """The manifests that needed no rendering."""
        return self.targets[_PLAIN_TARGET]


def review(state: Rendering, checks: Checks, facts: Facts) -> Scan:
    """Return the result of a scan."""
    inventory = state.inventory
    problems, loaded_templates = _without_templates_of_charts(state, facts)
    problems, harmless = without_harmless_files(problems, state, facts)
    problems = with_build_failures(problems, state, facts)
    problems += patched_namespaces(state)
    problems = for_each(partial(_with_line, facts), distinct_problems(problems))
    unapplied = unapplied_edits(state, facts)
    passed = passed_folders(state)
    release_files = find_release_files(state, facts)
    rendered = _rendered_manifests(state, facts)
    leftovers, unparsed = review_leftovers(checks.sources.leftovers, state)

    plain = _plain_manifests(state, checks.sources, passed)
    targets = as_read_by_charts({_PLAIN_TARGET: plain, **rendered}, state, facts)
    targets, unread_values = locate_values(checks.values, targets, plain.amounts, inventory, facts)
    targets[_PLAIN_TARGET] = without_policies_of_other_folders(targets[_PLAIN_TARGET], state)
    targets = without_post_rendered_sizes(targets, state)
    targets = without_replaced_counts(targets, state)
    targets, distinct = _with_policies_by_cluster(targets, state)
    plain = targets[_PLAIN_TARGET]
    plain = evolve(plain, amounts=without_corrected_sizes(plain.amounts, state))
    unapplied_sizes = [
        *size_gaps(unapplied, targets),
        *gaps_in_passed_folders(passed, inventory, facts),
    ]
    targets = {
        _PLAIN_TARGET: evolve(plain, findings=(*plain.findings, *unapplied_sizes)),
        **{target.name: targets[target.name] for target in distinct},
    }

    skipped = [
        *inventory.skipped,
        *included_parts(state),
        *loaded_templates,
        *harmless,
        *leftovers,
    ]
    gaps = [*inventory.gaps, *checks.gaps, *unparsed]
    with_gap = {gap.pod for gap in gaps}  # A template that has sizes is already open.
    sized = (file for file in release_files if file.sizes_local_chart)
    gaps += (unapplied_release(file) for file in sized if file.path not in with_gap)
    if not inventory.options.must_render:  # Such a check is only about the pods, which are known.
        gaps += unread_values
    record = ScanRecord(
        options=inventory.options,
        paths=inventory.paths,
        rendered=[target.identity for target in distinct],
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
        rendered=distinct,
        documents=checks.sources.documents,
        unapplied=unapplied,
        record=record,
    )


def _with_policies_by_cluster(
    targets: dict[str, ManifestSet], state: Rendering
) -> tuple[dict[str, ManifestSet], list[Target]]:
    """Let each policy reach only its own clusters. Also return the targets that still differ."""
    has_policies = bool(state.deployments) and any(item.policies for item in targets.values())
    if has_policies:
        names = (_PLAIN_TARGET, *(item.name for item in state.manifests if item.is_listing))
        destinations = Destinations(state, ([target] for target in state.manifests))
        listings, bare = {name: targets[name] for name in names}, state.bare or state.plain
        targets = targets | with_shared_policies(
            listings, bare, state.inventory.paths, destinations
        )
    groups = equal_targets(state.manifests, targets)
    if has_policies:
        targets = with_destinations(targets, Destinations(state, groups))
    return targets, [group[0] for group in groups]


def _rendered_manifests(state: Rendering, facts: Facts) -> dict[str, ManifestSet]:
    releases = filter(None, (target.identity.release for target in state.manifests))
    installed = {(item.provenance.route.family, item.name) for item in releases}

    def reviewed(outcome: Outcome) -> tuple[str, ManifestSet]:
        target = outcome.target
        # The unknown kinds move to the plain manifests, so that one note lists all of them.
        manifests = evolve(state.manifests[target], unknown_kinds={})
        manifests = with_size_origins(manifests, target, outcome.sizes, facts)
        return target.name, without_installed_sizes(manifests, target, installed)

    return dict(for_each(reviewed, (item for item in state.outcomes if item.manifests)))


def _missing_folders(state: Rendering, passed: PassedFolders) -> Iterator[Note]:
    """Yield the details behind the count of the deployers whose sources were not checked."""
    missing = (item for item in state.deployments if item.source is None and item not in passed)
    paths = {f"{item.folder.path} ({item.deployer.name})" for item in missing}
    label = "these deployed folders are missing or belong to another repository"
    for note in list_paths(label, None, paths, complete=True):
        yield evolve(note, is_detail=True)


def _with_line(facts: Facts, problem: Problem) -> Problem:
    item, error = problem.release, problem.error
    if item is None or problem.is_scope:
        return problem
    root, location = item.provenance.root, None
    if isinstance(error, WrittenError) and error.search:
        location = find_line(error.search, item.files, root, facts)
    if location is None and item.line is None and not item.provenance.is_chart:
        location = find_line(name_search(item.name), [[item.file]], root, facts)
    return problem._replace(location=location)


def _plain_manifests(
    state: Rendering, sources: SourceContents, passed: PassedFolders
) -> ManifestSet:
    """Add what concerns all targets to the manifests that needed no rendering."""
    plain, inventory = state.plain, state.inventory
    kinds = Counter(plain.unknown_kinds)
    for manifests in state.manifests.values():
        kinds += Counter(manifests.unknown_kinds)
    resolved = set()
    for step in state.followed:
        is_passed = all(item.source or item in passed for item in step.deployments)
        if step.is_resolved or (step.deployments and is_passed):
            resolved.add(step.deployer)
    kinds -= Counter(item.qualified_kind for item in resolved)
    real = inventory.paths.real
    in_use = set(map(real, inventory.options.config_files))
    ignored_configs = {
        file: kind
        for file, kind in plain.config_files.items()
        if not any(is_inside(real(file), path) for path in in_use)
    }
    return evolve(
        plain,
        amounts=(*plain.amounts, *sources.amounts),  # Several targets can share a source file.
        unknown_kinds=kinds,
        operator_kinds=plain.operator_kinds.union(
            *(manifests.operator_kinds for manifests in state.manifests.values())
        ),
        config_files=ignored_configs,
        undeployed_files=undeployed_files(state),
    )


def _without_templates_of_charts(
    state: Rendering, facts: Facts
) -> tuple[list[Problem], list[Skipped]]:
    """Do not report a template as not rendered if its chart probably loads it.

    Helm does not say what it has loaded, so a note still names the file, and `must_render` does
    not accept this evidence.
    """
    inventory = state.inventory
    problems, loaded = [], []
    for problem in problems_with_exclusions(state, facts):
        file = problem.subject.name if problem.subject else ""
        is_template = file in inventory.files and not inventory.options.must_render
        if is_template and is_loaded(file, state.charts.values(), inventory, facts):
            loaded.append((file, SkipReason.UNPLANNED))
        else:
            problems.append(problem)
    return problems, loaded


def is_loaded(file: str, charts: Iterable[Chart], inventory: Inventory, facts: Facts) -> bool:
    """Return whether a template of one of the charts probably loads a file."""
    entries = ((chart, chart.entry_for(file, inventory.paths)) for chart in charts)
    return any(name != ".." and facts[Contents(chart)].may_load(name) for chart, name in entries)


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
