"""Find the misspelled names in a LimitRange or a ResourceQuota.

The types, scopes and resources of these *policies* are values or the keys of maps, so the schema
does not list them. The API server rejects an unknown one, unless it has a prefix such as
``example.com/``. Source: ``ValidateLimitRange`` and ``ValidateResourceQuotaSpec``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from memqos.base.wording import nearest
from memqos.formats import fields
from memqos.manifests.documents.objects import APIObject


# A name such as ``limits.memory``, unlike ``count/pods`` or a variable such as ``${RESOURCE}``.
_PLAIN_NAME = re.compile(r"[\w .-]{0,63}")


class _Names(NamedTuple):
    """The plain names that the API server accepts in one place."""

    noun: str
    names: tuple[str, ...]
    prefixes: tuple[str, ...] = ()


_CONTAINER_RESOURCES = _Names("resource", ("cpu", "memory", "ephemeral-storage"), ("hugepages-",))
_SIZES_WITH_SIDE = (
    *(f"limits.{name}" for name in _CONTAINER_RESOURCES.names),
    *(f"requests.{name}" for name in (*_CONTAINER_RESOURCES.names, "storage")),
)
_OBJECT_COUNTS = (
    "configmaps",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "services",
    "services.loadbalancers",
    "services.nodeports",
)
_QUOTA_RESOURCES = _Names(
    "resource",
    (*_CONTAINER_RESOURCES.names, *_SIZES_WITH_SIDE, *_OBJECT_COUNTS),
    ("hugepages-", "requests.hugepages-"),
)
_ALL_RESOURCES = _QUOTA_RESOURCES._replace(names=(*_QUOTA_RESOURCES.names, "storage"))
_TYPES = _Names("type", ("Container", "Pod", "PersistentVolumeClaim"))
_SCOPES = _Names(
    "scope",
    (
        "BestEffort",
        "CrossNamespacePodAffinity",
        "NotBestEffort",
        "NotTerminating",
        "PriorityClass",
        "Terminating",
        "VolumeAttributesClass",
    ),
)
_OPERATORS = _Names("operator", ("DoesNotExist", "Exists", "In", "NotIn"))


class WrongName(NamedTuple):
    """A name that is a mistake, with its JSON path in the document."""

    path: str
    problem: str
    is_rejected: bool = True  # by the API server


def wrong_names(policy: APIObject) -> Iterator[WrongName]:
    """Yield the wrong names in a LimitRange or a ResourceQuota that `parse_policy` accepts."""
    path = f"{policy.path}.spec"
    spec = fields.mapping(policy.body.get("spec"), path)
    return _in_limit_range(spec, path) if policy.kind == "LimitRange" else _in_quota(spec, path)


def _in_limit_range(spec: Mapping[str, object], path: str) -> Iterator[WrongName]:
    for index, item in enumerate(fields.items(spec.get("limits"), f"{path}.limits")):
        item_path = f"{path}.limits[{index}]"
        item_type = fields.lookup(item, "type")
        yield from _check(item_type, _TYPES, f"{item_path}.type")
        resources = _CONTAINER_RESOURCES if item_type in ("Container", "Pod") else _ALL_RESOURCES
        for key in ("default", "defaultRequest", "max", "min", "maxLimitRequestRatio"):
            yield from _check_keys(fields.lookup(item, key), resources, f"{item_path}.{key}")


def _in_quota(spec: Mapping[str, object], path: str) -> Iterator[WrongName]:
    yield from _check_keys(spec.get("hard"), _QUOTA_RESOURCES, f"{path}.hard")
    for index, scope in enumerate(fields.items(spec.get("scopes"), f"{path}.scopes")):
        yield from _check(scope, _SCOPES, f"{path}.scopes[{index}]")
    path = f"{path}.scopeSelector.matchExpressions"
    expressions = fields.items(fields.lookup(spec, "scopeSelector", "matchExpressions"), path)
    for index, expression in enumerate(expressions):
        for key, accepted in (("scopeName", _SCOPES), ("operator", _OPERATORS)):
            yield from _check(fields.lookup(expression, key), accepted, f"{path}[{index}].{key}")


def _check_keys(amounts: object, accepted: _Names, path: str) -> Iterator[WrongName]:
    for name in map(str, amounts if isinstance(amounts, dict) else ()):
        name_path = fields.member(path, name)
        yield from _check(name, accepted, name_path)
        # The API server takes limits/memory for an extended resource, which no pod requests.
        if "/" in name and (intended := name.replace("/", ".")) in _SIZES_WITH_SIDE:
            problem = f"this is an extended resource, not {intended}"
            yield WrongName(name_path, problem, is_rejected=False)


def _check(value: object, accepted: _Names, path: str) -> Iterator[WrongName]:
    name = "" if value is None else value
    if not isinstance(name, str) or not _PLAIN_NAME.fullmatch(name):
        return
    if not name:
        yield WrongName(path, f"the {accepted.noun} is missing")
    elif name not in accepted.names and not name.startswith(accepted.prefixes):
        similar = nearest(name, accepted.names, 0.8)
        hint = f"; did you mean {similar}?" if similar else ""
        yield WrongName(path, f"unknown {accepted.noun} {name!r}{hint}")
