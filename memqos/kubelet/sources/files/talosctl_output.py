"""Read the output of ``talosctl get machineconfig -o yaml`` like a machine configuration.

talosctl wraps a configuration in the ``spec`` of a resource, as an object or as a string of YAML.
It can print a staged configuration beside the active one, and only the active one counts.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from attrs import evolve

from memqos.errors import InputError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.talos import active_resources, is_machine_resource


def unwrap_talosctl(documents: Sequence[Document]) -> list[Document]:
    """Return the documents, followed by those inside each active resource.

    Every resource loses its ``spec``, so that a staged setting is not reported as unread.
    """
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
        return [evolve(resource, data=spec, locate=partial(_locate_in_object, resource))]
    try:
        documents = parse_documents(spec.encode("utf-8", "replace"), "")
    except InputError as error:
        raise InputError(error.message, path="$.spec", line=resource.locate("$.spec")) from None
    return [evolve(item, locate=partial(_locate_in_string, resource, item)) for item in documents]


def _locate_in_object(resource: Document, path: str) -> int | None:
    return resource.locate(f"$.spec{path.removeprefix('$')}")


def _locate_in_string(resource: Document, embedded: Document, path: str) -> int | None:
    line_in_spec = embedded.locate(path) or 1
    return resource.locate(f"$.spec[{line_in_spec}]")  # An index into a string selects a line.
