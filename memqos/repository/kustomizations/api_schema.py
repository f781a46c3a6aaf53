"""Decide whether Kustomize can do without the schema of the Kubernetes API.

It parses that for any merge patch, which is most of its run time. The schema only says by which
key to merge the lists of built-in kinds, so a patch of Flux's own kinds has no use for it. The
exception is a release's values, which can hold a whole object of a built-in kind.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from memqos.formats.fields import lookup, text_at
from memqos.repository.kustomizations.fields import PATCH_FIELDS, flattened_fields


EMPTY_SCHEMA = '{"definitions": {}}'
_FLUX_KINDS = ("HelmRelease", "Kustomization")
# The first brings its own schema. The others can patch, or give an object another kind.
_OPAQUE_FIELDS = ("openapi", "transformers", "replacements")
# Any other key is a doubt. "options" can change a kind, and "Target" can override "target".
_ENTRY_KEYS = {"patch", "path", "target"}


def patches_only_flux(data: object, patches: Mapping[str, Sequence[object]]) -> bool:
    """Return whether no patch of a kustomization can reach a built-in kind.

    Args:
        data: The content of the kustomization.
        patches: The documents for the text of each of its `patch_entries`.
    """
    for field, entry in flattened_fields(data):
        if field in _OPAQUE_FIELDS:
            return False
        if field in PATCH_FIELDS and not _is_for_flux(entry, patches):
            return False
    return True


def _is_for_flux(entry: object, patches: Mapping[str, Sequence[object]]) -> bool:
    if isinstance(entry, str):  # It is an item of patchesStrategicMerge.
        entry = {"path": entry}
    if not isinstance(entry, dict) or not entry.keys() <= _ENTRY_KEYS:
        return False
    documents = patches.get(text_at(entry, "patch") or text_at(entry, "path"))
    if documents is None or any(map(_may_reach_other_kind, documents)):
        return False
    if entry.get("target") is None:
        return all(lookup(document, "kind") in _FLUX_KINDS for document in documents)
    kinds = [value for key, value in flattened_fields(entry["target"]) if key == "kind"]
    return bool(kinds) and all(kind in _FLUX_KINDS for kind in kinds)


def _may_reach_other_kind(patch: object) -> bool:
    """Return whether a patch merges a list of values, or changes a kind that a target matches."""
    if isinstance(patch, list):
        return not all(text_at(item, "path").startswith(("/spec", "/metadata")) for item in patch)
    return _has_list(lookup(patch, "spec", "values"))


def _has_list(data: object) -> bool:
    return isinstance(data, list) or (
        isinstance(data, dict) and any(map(_has_list, data.values()))
    )
