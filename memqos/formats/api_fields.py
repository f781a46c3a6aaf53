"""Detect unknown fields in Kubernetes objects, down to the resources of their containers.

The known fields are those of the newest supported version; see `_api_table`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import StrEnum
from functools import cache, lru_cache

from memqos.base.wording import nearest
from memqos.errors import InputError
from memqos.formats._api_table import API_TYPES
from memqos.formats.fields import is_field_name, member


#: The keys that lead to the pod spec in each built-in kind of workload.
POD_SPECS = {
    **dict.fromkeys(
        ("DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController", "StatefulSet"),
        ("spec", "template", "spec"),
    ),
    "CronJob": ("spec", "jobTemplate", "spec", "template", "spec"),
    "Pod": ("spec",),
}


class FieldValidation(StrEnum):
    """How to handle unknown fields, like kubectl's ``--validate``."""

    STRICT = "strict"
    WARN = "warn"
    IGNORE = "ignore"


class UnknownFieldError(InputError):
    """An object has a field that its type lacks.

    Attributes:
        name: The name of the field.
        similar: The known field that it resembles, or None.
    """

    def __init__(self, path: str, name: str, similar: str | None) -> None:
        hint = f"; did you mean {similar}?" if similar else ""
        super().__init__(f"unknown field{hint}", path=path)
        self.name = name
        self.similar = similar


# Types without a Kubernetes OpenAPI schema, in the notation of `API_TYPES`.
_TYPES = {
    **API_TYPES,
    # KEP-6232 proposes this field.
    "KubeletConfiguration": API_TYPES["KubeletConfiguration"] + " memoryManagerPolicyOptions",
    # The objects that wrap a kubelet configuration in EKS and Talos.
    "NodeConfig.spec.kubelet": "config flags maxPodsExpression",
    "machine.kubelet": """
clusterDNS credentialProviderConfig defaultRuntimeSeccompProfileEnabled disableManifestsDirectory
extraArgs extraConfig extraMounts image nodeIP registerWithFQDN skipNodeRegistration
""",
    "Talos KubeletConfig": """
apiVersion clusterDNS config defaultRuntimeSeccompProfileEnabled extraArgs image kind
""",
}


@cache
def _fields(type_name: str) -> Mapping[str, str]:
    pairs = (word.partition(":") for word in _TYPES[type_name].split())
    return {field: field_type for field, _, field_type in pairs}


def has_type(type_name: str) -> bool:
    """Return whether the fields of a kind or type are known."""
    return type_name in _TYPES


def has_known_field(type_name: str, body: Mapping[str, object]) -> bool:
    """Return whether an object has any known field besides ``apiVersion`` and ``kind``."""
    return any(
        field in body for field in _fields(type_name) if field not in ("apiVersion", "kind")
    )


def require_known(type_name: str, body: Mapping[str, object], path: str = "$") -> None:
    """Raise InputError if none of an object's fields belongs to the expected type.

    ``apiVersion`` and ``kind`` are ignored. An object with no other fields is accepted.
    """
    names = [field for field in body if field not in ("apiVersion", "kind")]
    if names and not has_known_field(type_name, body):
        example = f"; found {names[0]!r}" if is_field_name(names[0]) else ""
        raise InputError(f"the object has no {type_name} fields{example}", path=path)


def unknown_fields(type_name: str, body: object, path: str = "$") -> Iterator[UnknownFieldError]:
    """Yield an error for each unknown field of the object at `path`, recursively."""
    if isinstance(body, list):
        for index, item in enumerate(body):
            yield from unknown_fields(type_name, item, f"{path}[{index}]")
    if not isinstance(body, dict):
        return
    known = _fields(type_name)
    for field, value in body.items():
        field_type = known.get(field)
        if field_type:
            yield from unknown_fields(field_type, value, member(path, field))
        elif field_type is None:
            field_path = member(path, str(field)) if is_field_name(str(field)) else path
            yield UnknownFieldError(field_path, str(field), _similar_field(type_name, str(field)))


@lru_cache(maxsize=256)  # Every pod of a newer cluster can have the same unknown field.
def _similar_field(type_name: str, name: str) -> str | None:
    return nearest(name, _fields(type_name), 0.8)
