"""Find the pod templates and the ``resources`` mappings in custom resources."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from memqos.formats import fields
from memqos.manifests.kinds import GROUPS_WITH_TEMPLATES
from memqos.manifests.objects import APIObject


_SIDES = ("requests", "limits")
#: An intended quantity, even an invalid one. Anything else is a pattern or a variable.
_AMOUNT = re.compile(r"[0-9][\w.,+ ]*")


class StatedResources(NamedTuple):
    """A ``resources`` mapping in an object of an unknown kind.

    Attributes:
        path: The JSON path of the mapping that has the ``resources`` key.
        label: A short form of that path, such as ``controller.sidecars.0``.
        amounts: The CPU and memory amounts under ``requests`` and ``limits``, not yet validated.
    """

    path: str
    label: str
    amounts: Mapping[str, Mapping[str, object]]


def split_templates(item: APIObject) -> list[APIObject]:
    """Return one object per pod template in a supported custom resource.

    A resource exported from a cluster is skipped, because its actual pods can be listed instead.
    """
    if item.group not in GROUPS_WITH_TEMPLATES or "uid" in item.metadata:
        return []
    root = item.body.get("spec")
    specs = list(_find(root, f"{item.path}.spec", _has_template, is_nested=False))
    objects = []
    for path, spec in specs:
        metadata = dict(item.metadata)
        if len(specs) > 1:
            label = spec.get("name") or spec.get("groupName") or path.rpartition(".")[2]
            suffix = "-".join(re.findall("[A-Za-z0-9]+", str(label)))
            for key in metadata.keys() & {"name", "generateName"}:
                metadata[key] = f"{metadata[key]}-{suffix}"
        body = {**spec, "metadata": metadata}
        objects.append(APIObject(item.qualified_kind, item.group, body, path))
    return objects


def find_resources(item: APIObject) -> Iterator[StatedResources]:
    """Yield each ``resources`` mapping that states a memory request or limit, at any depth."""
    body = {key: value for key, value in item.body.items() if key not in ("metadata", "status")}
    for path, owner in _find(body, item.path, _states_memory, is_nested=True):
        words = re.findall("[A-Za-z0-9-]+", path.removeprefix(item.path))
        label = ".".join(word for word in words if word not in ("spec", "values"))
        yield StatedResources(path, label or "spec", _stated_amounts(owner["resources"]))


def _has_template(value: Mapping[str, object]) -> bool:
    spec = fields.lookup(value, "template", "spec")
    return isinstance(spec, dict) and "containers" in spec


def _states_memory(value: Mapping[str, object]) -> bool:
    return any("memory" in amounts for amounts in _stated_amounts(value.get("resources")).values())


def _stated_amounts(resources: object) -> dict[str, dict[str, object]]:
    if not isinstance(resources, dict):
        return {}
    return {
        side: {
            name: amount
            for name, amount in resources[side].items()
            if name in ("cpu", "memory") and _AMOUNT.fullmatch(str(amount))
        }
        for side in _SIDES
        if isinstance(resources.get(side), dict)
    }


def _find(
    root: object, path: str, matches: Callable[[Mapping[str, object]], bool], *, is_nested: bool
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the JSON path and value of every mapping that matches, at any depth.

    With `is_nested`, also search inside the mappings that match.
    """
    pending = [(path, root)]  # JSON can be nested deeper than Python's recursion limit.
    while pending:
        path, value = pending.pop()
        children: list[tuple[str, object]] = []
        if isinstance(value, list):
            children = [(f"{path}[{index}]", item) for index, item in enumerate(value)]
        elif isinstance(value, dict):
            if matches(value):
                yield path, value
                if not is_nested:
                    continue
            children = [(fields.member(path, str(key)), item) for key, item in value.items()]
        pending += reversed(children)
