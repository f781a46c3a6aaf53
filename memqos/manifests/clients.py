"""Convert the manifests that a caller passes: text, mappings or a Kubernetes client's objects.

The clients are not dependencies, so their objects are recognized by the module of their class.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Protocol, Union

from memqos.errors import InputError
from memqos.formats.api_fields import has_type, unknown_fields
from memqos.formats.documents import Document, parse_documents
from memqos.formats.fields import MAX_DEPTH, is_field_name, member
from memqos.manifests.kinds import is_supported
from memqos.manifests.node import NodeFacts, parse_node
from memqos.manifests.objects import iterate_objects


class ClientObject(Protocol):
    """An API object or list from the ``kubernetes``, ``kr8s`` or ``lightkube`` package."""

    def to_dict(self) -> Any:
        """Return the object's fields."""


#: Kubernetes objects: YAML or JSON text, one object, or several.
ManifestInput = Union[
    str, Mapping[str, Any], ClientObject, Iterable[Union[Mapping[str, Any], ClientObject]]
]
#: A node: its facts, or its Node object.
NodeInput = Union[NodeFacts, Mapping[str, Any], ClientObject]

FORMAT_HINT = "pass the output of 'kubectl get -o yaml' or 'helm template'"
_CLIENTS = frozenset({"kubernetes", "kubernetes_asyncio", "kr8s", "lightkube"})
#: The official client names its models like V1Pod, V1beta1PodList or CoreV1Event.
_MODEL_PREFIX = r"^\w*?V[0-9]+(?:(?:alpha|beta)[0-9]+)?"
_OBJECT = "a mapping, or an object from kubernetes, kr8s or lightkube"


def is_object(value: object) -> bool:
    """Return whether a value is one API object, as opposed to text or an iterable of objects."""
    return isinstance(value, Mapping) or _is_from_client(value)


def as_documents(manifests: object, name: str) -> Iterable[Document]:
    """Convert the `ManifestInput` argument called `name`.

    Raises:
        TypeError: The argument or one of its items has the wrong type.
        InputError: The text is malformed, or a mapping has snake_case fields.
    """
    if isinstance(manifests, str):
        return parse_documents(manifests.encode("utf-8", "replace"), name, hint=FORMAT_HINT)
    if is_object(manifests):
        manifests = [manifests]
    if isinstance(manifests, bytes) or not isinstance(manifests, Iterable):
        raise TypeError(f"{name} is of type {type(manifests).__name__}; expected text, {_OBJECT}")
    documents = []
    for number, item in enumerate(manifests, 1):
        if not is_object(item):
            hint = ". Join YAML strings with --- instead" if isinstance(item, str) else ""
            actual = type(item).__name__
            raise TypeError(f"an item of {name} is of type {actual}; expected {_OBJECT}{hint}")
        data = _object_data(item)
        _require_camel_case(data, name)
        documents.append(Document(data, number, 1, lambda _path: None))
    return documents


def as_node(node: object) -> NodeFacts:
    """Parse a `NodeInput` unless it is already parsed.

    Raises:
        TypeError: The argument has the wrong type.
        InputError: The object is not a valid Node.
    """
    if isinstance(node, NodeFacts):
        return node
    if not is_object(node):
        raise TypeError(f"node is of type {type(node).__name__}; expected NodeFacts, {_OBJECT}")
    data = {"kind": "Node", **_object_data(node)}
    _require_camel_case(data, "node")
    if data["kind"] != "Node":
        raise InputError(f"expected one Node, got {data['kind']!r}", source="node")
    try:
        return parse_node(data)
    except InputError as error:
        raise error.locate(source="node") from None


def _is_from_client(value: object) -> bool:
    packages = (base.__module__.partition(".")[0] for base in type(value).__mro__)
    return hasattr(type(value), "to_dict") and not _CLIENTS.isdisjoint(packages)


def _object_data(value: object) -> dict[str, Any]:
    data: dict[str, Any] = _plain_data(value, 0)
    if "kind" not in data and not isinstance(value, Mapping):
        # The items of a list, and objects that were built in code, have no kind.
        data["kind"] = re.sub(_MODEL_PREFIX, "", type(value).__name__)
    return data


def _plain_data(value: Any, depth: int) -> Any:
    """Copy a value as the dicts and lists that a client would send to the API server."""
    if value is None or isinstance(value, (str, int)):
        return value
    if depth > MAX_DEPTH:
        raise InputError(f"nested more than {MAX_DEPTH} levels deep")
    if isinstance(value, (list, tuple)):
        return [_plain_data(item, depth + 1) for item in value]
    if isinstance(value, Mapping):
        return {key: _plain_data(item, depth + 1) for key, item in value.items()}
    if not _is_from_client(value):
        return value.isoformat() if hasattr(value, "isoformat") else value
    names = getattr(type(value), "attribute_map", None)
    if names is None:
        return _plain_data(value.to_dict(), depth + 1)
    # The to_dict() of the official client's models uses Python names instead of the API's.
    items = ((key, getattr(value, attribute)) for attribute, key in names.items())
    return {key: _plain_data(item, depth + 1) for key, item in items if item is not None}


def _require_camel_case(data: Mapping[str, Any], name: str) -> None:
    """Reject snake_case fields. Ignoring one, such as restart_policy, would change the result."""
    path = None
    with suppress(InputError):  # The parser reports an invalid object, with its location.
        path = next(_snake_case_paths(data), None)
    if path is not None:
        raise InputError(
            "the API has no snake_case fields; pass the client's object itself instead of the "
            "result of its to_dict(), or use camelCase",
            source=name,
            path=path,
        )


def _snake_case_paths(data: Mapping[str, Any]) -> Iterator[str]:
    """Yield the snake_case fields of built-in types. Labels and custom resources may have any."""
    if "api_version" in data:
        yield "$.api_version"
    for item in iterate_objects(data):
        if not (has_type(item.kind) and is_supported(item.kind, item.group)):
            continue
        paths = [error.path or "" for error in unknown_fields(item.kind, item.body, item.path)]
        if isinstance(status := item.body.get("status"), dict):  # The API table omits the status.
            paths += [member(f"{item.path}.status", key) for key in status if is_field_name(key)]
        yield from (path for path in paths if "_" in path.rpartition(".")[2])
