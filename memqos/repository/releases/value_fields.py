"""Find the values of a release that are in a field that Flux or Argo CD does not take them from.

The API server rejects or drops such a field. If memqos rendered the release without it, the
chart's defaults would pass in place of the sizes that the user wrote.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from memqos.base.wording import join_words, nearest
from memqos.formats.fields import text_at
from memqos.formats.helm_values import Path, spell
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.repository.charts.markers import memory_blocks
from memqos.repository.releases.model import ReleaseFieldError
from memqos.repository.releases.placeholders import without_variables


#: The path of each field that supplies values, with the types that it can have.
type ValueFields = Mapping[Path, tuple[type, ...]]

FLUX_FIELDS: ValueFields = {
    ("spec", "values"): (dict,),
    ("spec", "valuesFrom"): (list,),
    ("spec", "chart", "spec", "valuesFiles"): (list,),
}
#: The beta versions of HelmRelease have one more field.
FLUX_BETA_FIELDS: ValueFields = {**FLUX_FIELDS, ("spec", "chart", "spec", "valuesFile"): (str,)}
ARGO_FIELDS: ValueFields = {
    ("spec", "source", "helm", "valueFiles"): (list,),
    ("spec", "source", "helm", "values"): (str,),
    ("spec", "source", "helm", "valuesObject"): (dict, str),
    ("spec", "source", "helm", "parameters"): (list,),
    ("spec", "source", "helm", "fileParameters"): (list,),
}
_TYPE_NAMES: Mapping[type, str] = {dict: "a mapping", list: "a list", str: "a string"}
# These can have sizes or values too, but for another tool, or as a record of an earlier run.
_UNRELATED_FIELDS = ("postRenderers", "kustomize", "plugin", "status", "operation")
_REFERENCE_KINDS = (*DATA_KINDS, PLACEHOLDER)
_REFERENCE_FIELDS = ("kind", "name", "valuesKey", "targetPath", "optional", "literal")


def misplaced_values(
    section: Mapping[str, object], fields: ValueFields, path: Path = ()
) -> Iterator[ReleaseFieldError]:
    """Yield an error for each such field in an object, or in its section at `path`."""
    for key, content in section.items():
        field = (*path, key)
        if not content or key in _UNRELATED_FIELDS:
            continue
        if field in fields:
            yield from _wrong_type(field, content, fields[field])
        elif any(known[: len(field)] == field for known in fields):
            yield from _wrong_type(field, content, (dict,))
            if isinstance(content, dict):
                yield from misplaced_values(content, fields, field)
        elif _seems_to_have_values(str(key), content, fields):
            known_fields = join_words([spell(known) for known in fields])
            yield ReleaseFieldError(
                spell(field),
                f"its field {spell(field)} supplies no values. Those that do are {known_fields}",
            )


def reference_errors(entry: object) -> Iterator[ReleaseFieldError]:
    """Yield why Flux would reject an item of ``valuesFrom``, or ignore a part of it."""
    fields = without_variables(entry) if isinstance(entry, dict) else {}
    if fields.get("kind") not in _REFERENCE_KINDS or not text_at(fields, "name"):
        yield ReleaseFieldError(
            "spec.valuesFrom",
            "each item of valuesFrom needs a name, and the kind ConfigMap or Secret",
        )
        return
    for key, content in fields.items():
        # Flux may get more switches, but they cannot name values.
        if key not in _REFERENCE_FIELDS and isinstance(content, str):
            yield ReleaseFieldError(
                f"spec.valuesFrom.{key}",
                f"an item of valuesFrom has no field {key}. Its fields are "
                f"{join_words(_REFERENCE_FIELDS)}",
            )


def source_has_values(source: Mapping[str, object]) -> bool:
    """Return whether a source of an Application has values, even in a wrong field."""
    helm = source.get("helm")
    fields = {**source, "helm": None, **(helm if isinstance(helm, dict) else {})}
    return any(
        _seems_to_have_values(str(key), content, ARGO_FIELDS)
        for key, content in fields.items()
        if content and key not in _UNRELATED_FIELDS
    )


def _wrong_type(
    field: Path, content: object, types: tuple[type, ...]
) -> Iterator[ReleaseFieldError]:
    if isinstance(content, types):
        return
    if without_variables(content) != PLACEHOLDER:  # A variable can stand for any type.
        yield ReleaseFieldError(
            spell(field), f"its field {spell(field)} must be {_TYPE_NAMES[types[0]]}"
        )


def _seems_to_have_values(key: str, content: object, fields: ValueFields) -> bool:
    """Return whether a field or its child is named for values, or it has a memory size."""
    names = {str(known[-1]) for known in fields}
    if key.lower().startswith("value") or nearest(key, names, cutoff=0.8):
        return True
    if isinstance(content, dict) and names.intersection(content):
        return True
    return any(memory_blocks({key: content}))
