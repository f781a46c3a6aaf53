"""Refuse the repeated keys in the output of Helm that make a workload ambiguous."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product, starmap

from attrs import evolve

from memqos.errors import InputError
from memqos.formats.documents import Document
from memqos.manifests.documents.kinds import creates_no_pods


# The fields that identify a workload or state its amounts, and those on the way to them.
_PLANNED_FIELDS = {
    *("apiVersion", "kind", "items", "metadata", "name", "namespace"),
    *("spec", "jobTemplate", "template", "replicas", "containers", "initContainers"),
    *("resources", "requests", "limits", "overhead", "default", "defaultRequest", "cpu", "memory"),
}


def require_unique_fields(document: Document) -> None:
    """Raise InputError if a document repeats a key that identifies a workload or sets an amount.

    kubectl keeps the last value of any repeated key, and charts often repeat a label.
    """
    if not document.repeated_keys:
        return
    # If a template lacks a "---", the kind of a Service can replace that of a Deployment.
    kinds = [str(value) for key, value in document.entries if key == "kind"]
    versions = [str(value) for key, value in document.entries if key == "apiVersion"]
    groups = [version.rpartition("/")[0] for version in versions]
    # If only one of the two keys is repeated, any of the kinds can be in any of the groups.
    types = (
        zip(kinds, groups, strict=True)
        if len(kinds) == len(groups)
        else product(kinds, groups or [""])
    )
    if kinds and all(starmap(creates_no_pods, types)):
        return
    planned_paths = {id(mapping): path for path, mapping in _planned_mappings(document.data, "$")}
    for mapping, key in document.repeated_keys:
        if key in _PLANNED_FIELDS and id(mapping) in planned_paths:
            message = f"duplicate key {key!r}; a key cannot appear twice"
            path = f"{planned_paths[id(mapping)]}.{key}"
            raise InputError(message, source=document.template, path=path)


def require_unique_fields_in(document: Document, source: str) -> None:
    """Apply `require_unique_fields` to saved or piped output, whose own line the error names."""
    if not document.repeated_keys:
        return
    try:
        require_unique_fields(evolve(document, template=None))
    except InputError as error:
        raise error.locate(source=source, line=document.locate(error.path or "$")) from None


def _planned_mappings(data: object, path: str) -> Iterator[tuple[str, object]]:
    """Yield each mapping that the fields of a plan lead to, after its JSON path."""
    if isinstance(data, list):
        for index, item in enumerate(data):
            yield from _planned_mappings(item, f"{path}[{index}]")
    elif isinstance(data, dict):
        yield path, data
        for key in data.keys() & _PLANNED_FIELDS:
            yield from _planned_mappings(data[key], f"{path}.{key}")
