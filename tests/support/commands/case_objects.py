"""Read the Pods and Events of a regression case, to pass them to memqos by another route."""

import json
from pathlib import Path
from typing import Any

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.manifests.documents.objects import iterate_objects


def objects_in(file: Path) -> list[Any]:
    """Return the Pods and Events in a file, or nothing if it holds anything else."""
    try:
        documents = parse_documents(file.read_bytes(), file.name)
        items = [item for document in documents for item in iterate_objects(document.data)]
    except InputError:
        return []
    if any(item.kind not in ("Pod", "Event") for item in items):
        return []
    return [{**item.body, "kind": item.kind} for item in items]


def as_list(objects: list[Any]) -> bytes:
    """Format objects as kubectl does."""
    return json.dumps({"apiVersion": "v1", "items": objects, "kind": "List"}, indent=4).encode()
