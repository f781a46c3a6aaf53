"""Refuse a release whose values are in a field that Flux or Argo CD does not take them from.

The API server rejects or drops such a field. If memqos rendered the release without it, the
chart's defaults would pass in place of the sizes that the user wrote.
"""

from __future__ import annotations

from collections.abc import Mapping

from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.manifests.releases.markers import memory_blocks
from memqos.manifests.releases.placeholders import has_placeholder, without_variables
from memqos.manifests.releases.values import Path, spell


#: The path in ``spec`` of each field that supplies values, with its type.
ValueFields = Mapping[Path, type]

FLUX_FIELDS: ValueFields = {
    ("values",): dict,
    ("valuesFrom",): list,
    ("chart", "spec", "valuesFiles"): list,
}
ARGO_FIELDS: ValueFields = {
    ("source", "helm", "valueFiles"): list,
    ("source", "helm", "values"): str,
    ("source", "helm", "valuesObject"): object,  # This can be a mapping, or YAML in a string.
    ("source", "helm", "parameters"): list,
    ("source", "helm", "fileParameters"): list,
}
_TYPE_NAMES: Mapping[type, str] = {dict: "a mapping", list: "a list", str: "YAML in a string"}
# These can state sizes too, but not as values for Helm.
_FIELDS_OF_OTHER_TOOLS = ("postRenderers", "kustomize", "plugin")


def require_values_in_place(section: object, fields: ValueFields, path: Path = ()) -> None:
    """Raise InputError for misplaced values in a ``spec``, or in its section at `path`."""
    if not isinstance(section, dict):
        return
    for key, content in section.items():
        field = (*path, key)
        if not content or key in _FIELDS_OF_OTHER_TOOLS:
            continue
        if field in fields:
            _require_type(field, content, fields[field])
        elif any(known[: len(field)] == field for known in fields):
            require_values_in_place(content, fields, field)
        elif _seems_to_have_values(str(key), content, fields):
            known_fields = join_words([spell(known) for known in fields])
            raise InputError(
                f"its field {spell(field)} supplies no values. Those that do are {known_fields}"
            )


def _require_type(field: Path, content: object, expected: type) -> None:
    is_variable = isinstance(content, str) and has_placeholder(without_variables(content))
    if not (isinstance(content, expected) or is_variable):
        raise InputError(f"its field {spell(field)} must be {_TYPE_NAMES[expected]}")


def _seems_to_have_values(key: str, content: object, fields: ValueFields) -> bool:
    """Return whether a field or its child is named for values, or it has a memory size."""
    keys = [key, *content] if isinstance(content, dict) else [key]
    if key.lower().startswith("value") or any(known[-1] in keys for known in fields):
        return True
    return any(memory_blocks({key: content}))
