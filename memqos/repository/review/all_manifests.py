"""Make the manifests of all targets ready to be planned.

Each target was read by itself, and each source file as it is written. Only all of them together
show which sizes and policies reach a pod, and which clusters have the same result.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.manifests.manifest_set import ManifestSet
from memqos.reporting.findings import Finding
from memqos.repository.files.facts import Facts, for_each
from memqos.repository.files.paths import is_inside
from memqos.repository.outcomes.outcome import Outcome
from memqos.repository.outcomes.size_origins import with_size_origins
from memqos.repository.outcomes.unknown_values import without_installed_sizes
from memqos.repository.review.chart_conventions import as_read_by_charts
from memqos.repository.review.clusters import equal_targets
from memqos.repository.review.corrected_sizes import without_corrected_sizes
from memqos.repository.review.destinations import (
    Destinations,
    undeployed_files,
    with_destinations,
)
from memqos.repository.review.other_repositories import (
    PassedFolders,
)
from memqos.repository.review.post_renderers import without_post_rendered_sizes
from memqos.repository.review.shared_policies import with_shared_policies
from memqos.repository.review.sources import SourceContents
from memqos.repository.review.unapplied_edits import (
    without_policies_of_other_folders,
)
from memqos.repository.review.unapplied_replicas import without_replaced_counts
from memqos.repository.review.values_check import GivenValues, locate_values
from memqos.repository.state import Rendering
from memqos.repository.targets import Target


#: The name of the target that has the plain manifests.
PLAIN_TARGET = ""


class AllManifests(NamedTuple):
    """The result of `review_manifests`."""

    by_target: dict[str, ManifestSet]  # The plain manifests are first.
    rendered: list[Target]  # One stands for each group of equal targets.
    unread_values: list[Finding]


def review_manifests(
    state: Rendering,
    values: Sequence[GivenValues],
    sources: SourceContents,
    passed: PassedFolders,
    facts: Facts,
) -> AllManifests:
    """Apply the steps that need all targets. Each comment says why a step cannot come earlier."""
    plain = _plain_manifests(state, sources, passed)
    written = {PLAIN_TARGET: plain, **_rendered_manifests(state, facts)}
    as_read = as_read_by_charts(written, state, facts)
    # A block with a key that is still wrong has a finding, and needs none for having no effect.
    located, unread = locate_values(values, as_read, plain.amounts, state.inventory, facts)
    # The sizes that a post-renderer replaces are found by the lines of the release's values.
    deployed = _as_deployed(located, state)
    # Targets are equal or not by their final counts, policies and lines.
    final, distinct = _with_policies_by_cluster(deployed, state)
    names = (PLAIN_TARGET, *(target.name for target in distinct))
    return AllManifests({name: final[name] for name in names}, distinct, unread)


def _as_deployed(targets: Mapping[str, ManifestSet], state: Rendering) -> dict[str, ManifestSet]:
    """Take out the sizes, counts and policies that are written, but that a deployment replaces."""
    results = without_replaced_counts(without_post_rendered_sizes(targets, state), state)
    plain = without_policies_of_other_folders(results[PLAIN_TARGET], state)
    amounts = without_corrected_sizes(plain.amounts, state)
    return results | {PLAIN_TARGET: evolve(plain, amounts=amounts)}


def _with_policies_by_cluster(
    targets: dict[str, ManifestSet], state: Rendering
) -> tuple[dict[str, ManifestSet], list[Target]]:
    """Let each policy reach only its own clusters. Also return the targets that still differ."""
    has_policies = bool(state.deployments) and any(item.policies for item in targets.values())
    if has_policies:
        names = (PLAIN_TARGET, *(item.name for item in state.manifests if item.is_listing))
        destinations = Destinations(state, ([target] for target in state.manifests))
        listings, bare = {name: targets[name] for name in names}, state.bare or state.plain
        targets = targets | with_shared_policies(
            listings, bare, state.inventory.paths, destinations
        )
    groups = equal_targets(state.manifests, targets)
    if has_policies:
        targets = with_destinations(targets, Destinations(state, groups))
    return targets, [group[0] for group in groups]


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
