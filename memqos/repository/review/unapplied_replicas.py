"""Forget the replicas that Argo CD may replace in a folder that memqos has built without it.

If only the cluster can complete a path such as ``overlays/{{name}}``, each overlay is checked as
it is written. Its six replicas must not exceed a quota although the Application runs only one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping

from attrs import evolve

from memqos.manifests.documents.names import PLACEHOLDER
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.counts import UNKNOWN_COUNT
from memqos.repository.state import Rendering


def without_replaced_counts(
    targets: Mapping[str, ManifestSet], state: Rendering
) -> dict[str, ManifestSet]:
    """Give `UNKNOWN_COUNT` to each workload that an unapplied ``kustomize.replicas`` can name."""
    inventory = state.inventory
    names: dict[str, set[str]] = defaultdict(set)  # by the real path of a kustomization
    for item in state.deployments:
        if item.source is None and (replicas := item.folder.edits.replicas):
            for folder in item.possible_folders(inventory.kustomizations, inventory):
                names[folder].update(count.name for count in replicas)
    results = dict(targets)
    for target in state.manifests:
        if target.deployment is None and (own := names.get(target.provenance.route.origin)):
            results[target.name] = _with_unknown_counts(targets[target.name], own)
    return results


def _with_unknown_counts(manifests: ManifestSet, names: Collection[str]) -> ManifestSet:
    definitions = dict(manifests.definitions)
    for path, workload in manifests.definitions.items():
        # The name can be from before a kustomization added a prefix or a suffix.
        if any(name in workload.pod.name or PLACEHOLDER in name for name in names):
            definitions[path] = evolve(workload, replicas=UNKNOWN_COUNT)
    return evolve(manifests, definitions=definitions)
