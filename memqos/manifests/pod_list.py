"""Write the Pods and Events that a program passes as the JSON in which memqos looks for kills.

The result of `parse_manifests` holds this JSON, and a program may keep or pickle that. The JSON
therefore omits all other objects, and the fields of a pod that commonly have passwords.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterable, Iterator, Mapping

from memqos.formats.documents import Document
from memqos.formats.fields import lookup
from memqos.manifests.documents.events import is_empty_list
from memqos.manifests.documents.objects import iterate_objects
from memqos.manifests.pods.amounts import LAST_APPLIED
from memqos.manifests.pods.spec import CONTAINER_FIELDS
from memqos.manifests.runtimes.jvm import JVM
from memqos.manifests.runtimes.launches import OPTION_FIELDS
from memqos.manifests.runtimes.nodejs import NODE
from memqos.manifests.runtimes.sizes import RuntimeSize, read_runtime_settings


def encode_pod_list(documents: Iterable[Document], node_name: str | None = None) -> Iterator[str]:
    """Yield the pieces of a List of the Pods and Events, without the pods of other nodes."""
    yield '{"apiVersion": "v1", "items": ['
    separator, has_empty_list = "", False
    for document in documents:
        has_empty_list |= is_empty_list(document.data)
        for item in iterate_objects(document.data, document.path):
            node = lookup(item.body, "spec", "nodeName")
            is_elsewhere = node_name and node and node != node_name
            if item.kind in ("Pod", "Event") and not is_elsewhere:
                body = _reduce_object(item.body) | {"kind": item.kind}  # client-go can omit it.
                # A caller's mapping can hold any Python object.
                yield separator + json.dumps(body, default=str, skipkeys=True)
                separator = ", "
    yield '], "kind": "List"}'
    if has_empty_list:  # It shows that the caller has looked for Events.
        yield '\n{"apiVersion": "v1", "items": [], "kind": "List"}'


def compress_pod_list(documents: Iterable[Document], node_name: str | None) -> bytes:
    """Compress the result of `encode_pod_list` with zlib, without holding all of its text."""
    compressor = zlib.compressobj(zlib.Z_BEST_SPEED)
    chunks = [compressor.compress(text.encode()) for text in encode_pod_list(documents, node_name)]
    return b"".join(chunks) + compressor.flush()


def _reduce_object(body: Mapping[str, object]) -> dict[str, object]:
    reduced = dict(body)
    if isinstance(metadata := body.get("metadata"), dict):
        reduced["metadata"] = metadata = _without(metadata, "managedFields")
        if isinstance(annotations := metadata.get("annotations"), dict):
            metadata["annotations"] = _without(annotations, LAST_APPLIED)
    if isinstance(spec := body.get("spec"), dict):
        reduced["spec"] = spec = dict(spec)
        for field, _ in CONTAINER_FIELDS:
            if isinstance(spec.get(field), list):
                spec[field] = [_reduce_container(container) for container in spec[field]]
    return reduced


def _reduce_container(container: object) -> object:
    """Of a container's environment and command line, keep only the size of its heap."""
    if not isinstance(container, dict):
        return container
    reduced = _without(container, *OPTION_FIELDS)
    settings = read_runtime_settings(container)
    if settings.max_ram_percentage is not None:
        reduced["args"] = [f"-XX:MaxRAMPercentage={settings.max_ram_percentage}"]
    heaps = [size for size in settings.sizes if size.heap_bytes and size.requirement is None]
    if heaps:
        reduced |= _fields_with(max(heaps, key=lambda heap: heap.heap_bytes))
    return reduced


def _fields_with(heap: RuntimeSize) -> dict[str, object]:
    """Return the fields of a container that set this heap and nothing else."""
    if heap.variable:
        return {"env": [{"name": heap.variable, "value": heap.option}]}
    if heap.is_certain:
        runtime = JVM if heap.runtime == JVM.name else NODE
        return {"command": [runtime.programs[0], heap.option]}
    return {"args": [heap.option]}


def _without(body: Mapping[str, object], *keys: str) -> dict[str, object]:
    return {key: value for key, value in body.items() if key not in keys}
