"""Convert the manifests that a caller passes: text, mappings or a Kubernetes client's objects.

The clients are not dependencies, so their objects are recognized by the module of their class.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Protocol

from memqos.base.arguments import plain_scalar
from memqos.errors import InputError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.fields import MAX_DEPTH


class ClientObject(Protocol):
    """An API object or list from the ``kubernetes``, ``kr8s`` or ``lightkube`` package."""

    def to_dict(self) -> Any:
        """Return the object's fields."""


#: Kubernetes objects: YAML or JSON text, one object, or several.
ManifestInput = (
    str | Mapping[str, Any] | ClientObject | Iterable[Mapping[str, Any] | ClientObject | None]
)

FORMAT_HINT = "pass the output of 'kubectl get -o yaml' or 'helm template'"
_CLIENTS = frozenset({"kubernetes", "kubernetes_asyncio", "kr8s", "lightkube"})
#: The official client names its models like V1Pod, V1beta1PodList or CoreV1Event.
_MODEL_PREFIX = r"^\w*?V[0-9]+(?:(?:alpha|beta)[0-9]+)?"
OBJECT_FORMS = "a mapping, or an object from kubernetes, kr8s or lightkube"


def is_object(value: object) -> bool:
    """Return whether a value is one API object, as opposed to text or an iterable of objects."""
    return isinstance(value, Mapping) or _is_from_client(value)


def to_documents(manifests: object, name: str) -> Iterable[Document]:
    """Convert the `ManifestInput` argument called `name`. The result shares no data with it.

    The output of Helm may repeat keys, so check `Document.repeated_keys`.

    Raises:
        TypeError: The argument or one of its items has the wrong type.
        InputError: The text is malformed.
    """
    if isinstance(manifests, str):
        data = manifests.encode("utf-8", "replace")
        return parse_documents(data, name, hint=FORMAT_HINT, helm_may_repeat=True)
    if is_object(manifests):
        manifests = [manifests]
    if isinstance(manifests, bytes) or not isinstance(manifests, Iterable):
        actual = type(manifests).__name__
        raise TypeError(f"{name} is of type {actual}; expected text, {OBJECT_FORMS}")
    documents = []
    for number, item in enumerate(manifests, 1):
        if item is None:  # Helm emits empty documents, which yaml.safe_load_all yields as None.
            continue
        if not is_object(item):
            hint = ". Join YAML strings with --- instead" if isinstance(item, str) else ""
            actual = type(item).__name__
            raise TypeError(
                f"an item of {name} is of type {actual}; expected {OBJECT_FORMS}{hint}"
            )
        documents.append(Document(object_data(item), number, 1, lambda _path: None))
    return documents


def _is_from_client(value: object) -> bool:
    return hasattr(type(value), "to_dict") and bool(_client_classes(value))


def _client_classes(value: object) -> list[type]:
    """Return the classes of a value that a client defines. The caller can have a subclass."""
    return [base for base in type(value).__mro__ if base.__module__.partition(".")[0] in _CLIENTS]


def object_data(value: object) -> dict[str, Any]:
    """Copy one API object as the JSON that a client would send to the API server."""
    data: dict[str, Any] = _plain_data(value, 0)
    if "kind" not in data and not isinstance(value, Mapping):
        # The items of a list, and objects that were built in code, have no kind.
        data["kind"] = re.sub(_MODEL_PREFIX, "", _client_classes(value)[0].__name__)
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
        return value.isoformat() if hasattr(value, "isoformat") else plain_scalar(value)
    names = getattr(type(value), "attribute_map", None)
    if names is None:
        return _plain_data(value.to_dict(), depth + 1)
    # The to_dict() of the official client's models uses Python names instead of the API's.
    items = ((key, getattr(value, attribute)) for attribute, key in names.items())
    return {key: _plain_data(item, depth + 1) for key, item in items if item is not None}
