"""Unwrap the output of talosctl."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from attrs import evolve

from memqos.errors import InputError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.talos import active_resources, is_machine_resource


def unwrap_talosctl(documents: Sequence[Document]) -> list[Document]:
    """Move the active configuration out of the resources of ``talosctl get machineconfig``."""
    unwrapped = [
        evolve(item, data={**item.data, "spec": None}) if is_machine_resource(item.data) else item
        for item in documents
    ]
    for index in active_resources([item.data for item in documents]).values():
        unwrapped += _spec_documents(documents[index])
    return unwrapped


def _spec_documents(resource: Document) -> list[Document]:
    """Return the documents in a resource's ``spec``, with line numbers of the enclosing file."""
    spec = resource.data.get("spec")
    if not isinstance(spec, str):
        return [
            evolve(resource, data=spec, locate=lambda path: resource.locate(f"$.spec{path[1:]}"))
        ]

    def locate(document: Document, path: str) -> int | None:
        return resource.locate(f"$.spec[{document.locate(path) or 1}]")

    try:
        documents = parse_documents(spec.encode("utf-8", "replace"), "")
    except InputError as error:
        raise InputError(error.message, path="$.spec", line=resource.locate("$.spec")) from None
    return [evolve(item, locate=partial(locate, item)) for item in documents]
