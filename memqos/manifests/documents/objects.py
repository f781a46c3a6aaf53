"""Extract Kubernetes objects from a document, unpacking any lists."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from memqos.errors import EncryptedError, InputError
from memqos.formats import fields
from memqos.formats.api_fields import POD_SPECS
from memqos.formats.fields import lookup


_MAX_LIST_DEPTH = 10
_CLUSTER_METADATA = ("uid", "ownerReferences")
_SECRET_KEYS = {
    "apiVersion",
    "kind",
    "metadata",
    "data",
    "stringData",
    "type",
    "immutable",
    "sops",
}
# The command that renders a Compose file, a Helm release or chart values, by top-level key.
_RENDER_COMMANDS = {
    "services": "kompose convert --stdout",
    "REVISION": "helm template",
    "image": "helm template",
    "replicaCount": "helm template",
}


class APIObject(NamedTuple):
    """A Kubernetes object in a document.

    Attributes:
        kind: Its kind.
        group: Its API group; empty for the core group, None without an ``apiVersion``.
        body: All of its fields.
        path: Its JSON path in the document.
    """

    kind: str
    group: str | None
    body: Mapping[str, object]
    path: str

    @property
    def qualified_kind(self) -> str:
        """The kind with its group, such as ``RayJob.ray.io``."""
        return f"{self.kind}.{self.group}" if self.group else self.kind

    @property
    def metadata(self) -> Mapping[str, object]:
        """The ``metadata`` field; empty if absent."""
        return fields.mapping(self.body.get("metadata"), f"{self.path}.metadata")

    def path_in_document(self, path_in_body: str) -> str:
        """Convert a JSON path such as ``$.spec`` to one such as ``$.items[3].spec``."""
        return self.path + path_in_body.removeprefix("$")

    def desired_state(self) -> APIObject:
        """Return the object without the status, UID and owners that it had in a cluster."""
        if "status" not in self.body and self.metadata.keys().isdisjoint(_CLUSTER_METADATA):
            return self
        metadata = {
            key: item for key, item in self.metadata.items() if key not in _CLUSTER_METADATA
        }
        return self._replace(body={**self.body, "metadata": metadata, "status": None})


def iterate_objects(data: object, path: str = "$", depth: int = 0) -> Iterator[APIObject]:
    """Yield the object in a document, or each object of a list.

    Raises:
        InputError: The document or one of its items is not a Kubernetes object.
    """
    if depth > _MAX_LIST_DEPTH:
        raise InputError("lists are nested too deeply", path=path)
    children = _children(data, path)
    if children is None:
        yield _parse_object(data, path)
        return
    for child_path, child in children.items():
        yield from iterate_objects(child, child_path, depth + 1)


def detach_item(head: object, item: object) -> object:
    """Return an item of a list as an object of its own, or None if its kind is not known yet.

    `head` has the list's fields that precede its items. The API server prints ``kind`` there, but
    kubectl prints it after the items.
    """
    item = _with_type(item, head)
    return item if _looks_like_object(item) else None


def is_manifest(data: object) -> bool:
    """Return whether a document looks like a Kubernetes manifest, even an invalid one."""
    if isinstance(data, list):
        return any(map(_looks_like_object, data))
    if isinstance(data, dict) and _is_jsonnet_output(data):
        return any(map(_looks_like_object, data.values()))
    return _looks_like_object(data)


def _looks_like_object(data: object) -> bool:
    # One key is not enough: Chart.yaml has an apiVersion, and a chart's values can have a kind.
    if not isinstance(data, dict):
        return False
    if fields.is_ciphertext(data.get("kind")):
        # kubectl applies the items of any kind, so a made-up ciphertext must not hide them.
        return _has_keys_of_pod_or_policy(data) or is_manifest(data.get("items"))
    if isinstance(data.get("kind"), str):
        return bool(data.keys() & {"apiVersion", "metadata", "spec", "items"})
    if "apiVersion" in data:
        return "spec" in data or "items" in data
    return _infer_kind(data) is not None


def _has_keys_of_pod_or_policy(data: Mapping[str, object]) -> bool:
    is_policy = any(lookup(data, "spec", key) for key in ("limits", "hard"))
    return is_policy or "containers" in fields.strings_in(data)


def is_secret(data: object) -> bool:
    """Return whether an object is a Secret. If SOPS has encrypted its kind, the keys decide."""
    if isinstance(data, dict) and fields.is_ciphertext(data.get("kind")):
        return data.keys() <= _SECRET_KEYS and not data.keys().isdisjoint(("data", "stringData"))
    return lookup(data, "kind") == "Secret"


def _children(data: object, path: str) -> dict[str, object] | None:
    """Return the items of a list, keyed by JSON path, or None if the data is not a list."""
    if isinstance(data, list):  # the output of jq
        return {f"{path}[{index}]": item for index, item in enumerate(data)}
    if not isinstance(data, dict):
        return None
    if _is_jsonnet_output(data):
        return {fields.member(path, str(name)): item for name, item in data.items()}
    if "items" not in data:
        return None
    kind = _parse_object(data, path).kind
    # kubectl applies the items of any kind, so a ConfigMap could hide a pod from a CI gate.
    items = data["items"] if isinstance(data["items"], list) else [data["items"]]
    has_objects = is_manifest(data["items"]) or any(
        isinstance(fields.lookup(item, "metadata"), dict) for item in items
    )
    if not kind.endswith("List") and not has_objects:
        return None
    return {
        f"{path}.items[{index}]": _with_type(item, data)
        for index, item in enumerate(fields.items(data["items"], f"{path}.items"))
    }


def _with_type(item: object, parent: object) -> object:
    """Add the kind that the items of a typed list, such as kubelet's /pods, do not have."""
    kind = fields.lookup(parent, "kind")
    if not isinstance(item, dict) or "kind" in item or kind in (None, "", "List"):
        return item
    version = fields.lookup(parent, "apiVersion")
    return {"apiVersion": version, "kind": str(kind).removesuffix("List"), **item}


def _is_jsonnet_output(data: Mapping[str, object]) -> bool:
    """Return whether every value of a mapping is an object with a kind."""
    return bool(data) and all(isinstance(item, dict) and "kind" in item for item in data.values())


def _parse_object(data: object, path: str) -> APIObject:
    body = data if isinstance(data, dict) else {}
    kind = body.get("kind") or _infer_kind(body)
    if kind is None:
        fields.require_decrypted(body, path)  # Once decrypted, a values file can be checked.
        problem = "missing kind" if isinstance(data, dict) else "expected a mapping"
        commands = (_RENDER_COMMANDS[key] for key in body if key in _RENDER_COMMANDS)
        fix = f"pass the output of '{next(commands, 'kubectl get -o yaml')}'"
        raise InputError(f"not a Kubernetes object: {problem}; {fix}", path=path)
    if fields.is_ciphertext(kind):
        if is_secret(body):
            return APIObject("Secret", "", body, path)
        raise EncryptedError("the object is encrypted", path=path)
    kind = fields.string(kind, f"{path}.kind")
    version = body.get("apiVersion")
    group = None
    if version is not None:
        group = fields.string(version, f"{path}.apiVersion").rpartition("/")[0]
    fields.require_literal([kind, version], f"{path}.kind", hint=fields.HELM_HINT)
    if not fields.is_field_name(kind):  # Kinds appear in messages.
        raise InputError("invalid kind; expected a name such as Deployment", path=f"{path}.kind")
    return APIObject(kind, group, fields.mapping(body, path), path)


def _infer_kind(body: Mapping[str, object]) -> str | None:
    """Infer the kind of an object from its fields, because client-go can omit ``kind``."""
    # kubectl prints kind and metadata after the items, so a list without both is truncated.
    if isinstance(body.get("items"), list) and "metadata" in body:
        return "List"
    metadata, spec, status = map(body.get, ("metadata", "spec", "status"))
    if isinstance(metadata, dict) and "uid" in metadata:
        if isinstance(spec, dict) and "containers" in spec:
            return "Pod"
        if isinstance(status, dict) and "nodeInfo" in status:
            return "Node"
    return None


def iterate_containers(data: object) -> Iterator[tuple[str, Mapping[str, object]]]:
    """Yield the JSON path and the fields of each container in a workload or a patch for one."""
    for keys in dict.fromkeys(POD_SPECS.values()):
        for field in ("initContainers", "containers"):
            containers = lookup(data, *keys, field)
            for index, item in enumerate(containers if isinstance(containers, list) else ()):
                if isinstance(item, dict):
                    yield f"$.{'.'.join(keys)}.{field}[{index}]", item
