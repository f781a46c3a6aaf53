"""Parse required node affinity, and check whether one node can match several pods' rules.

Source: the package component-helpers/scheduling/corev1/nodeaffinity.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from attrs import frozen

from memqos.formats import fields


#: The only key that ``matchFields`` accepts. Every other key is a label.
NODE_NAME_FIELD = "metadata.name"
_INTEGER = re.compile(r"[+-]?[0-9]{1,19}")
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


@frozen
class NodeRequirement:
    """A ``NodeSelectorRequirement``: a condition on one label or field of a node."""

    key: str
    operator: str
    values: tuple[str, ...]

    def matches(self, value: str | None) -> bool:
        """Return whether a label's value meets the condition. Pass None for a missing label."""
        if self.operator in ("Gt", "Lt"):
            operands = (value or "", *self.values)
            if len(self.values) != 1 or not all(map(_INTEGER.fullmatch, operands)):
                return False
            actual, bound = map(int, operands)
            return actual > bound if self.operator == "Gt" else actual < bound
        return {
            "In": value in self.values,
            "NotIn": value not in self.values,
            "Exists": value is not None,
            "DoesNotExist": value is None,
        }.get(self.operator, False)


#: A node must meet all requirements of at least one term.
type NodeTerms = tuple[tuple[NodeRequirement, ...], ...]
ANY_NODE: NodeTerms = ((),)


def parse_node_affinity(affinity: object, path: str) -> NodeTerms:
    """Parse the required node affinity in a pod's ``spec.affinity``.

    Raises:
        InputError: A field has the wrong type.
    """
    value = affinity
    for name in ("nodeAffinity", _REQUIRED, "nodeSelectorTerms"):
        value = fields.mapping(value, path).get(name)
        path = f"{path}.{name}"
    terms = [
        _parse_term(term, f"{path}[{index}]")
        for index, term in enumerate(fields.items(value, path))
    ]
    # An empty term matches no node.
    return tuple(filter(None, terms)) if terms else ANY_NODE


def _parse_term(term: object, path: str) -> tuple[NodeRequirement, ...]:
    body = fields.mapping(term, path)
    return tuple(
        _parse_requirement(item, f"{path}.{name}[{index}]")
        for name in ("matchExpressions", "matchFields")
        for index, item in enumerate(fields.items(body.get(name), f"{path}.{name}"))
    )


def _parse_requirement(item: object, path: str) -> NodeRequirement:
    body = fields.mapping(item, path)
    values = fields.items(body.get("values"), f"{path}.values")
    return NodeRequirement(
        fields.string(body.get("key"), f"{path}.key"),
        fields.string(body.get("operator"), f"{path}.operator"),
        tuple(value for value in values if isinstance(value, str)),
    )


def selects_pool(terms: NodeTerms) -> bool:
    """Return whether every term requires a label's value, other than an OS or an architecture."""
    return bool(terms) and all(any(map(_names_pool, term)) for term in terms)


def _names_pool(requirement: NodeRequirement) -> bool:
    key = requirement.key
    is_pool_label = key != NODE_NAME_FIELD and not key.endswith(("/os", "/arch"))
    return is_pool_label and requirement.operator == "In" and bool(requirement.values)


def can_match(requirements: Collection[NodeRequirement], key: str) -> bool:
    """Return whether a node could meet all requirements on the label `key` at the same time.

    The node may have any value for the label, or may not have the label at all.
    """
    conditions = [item for item in requirements if item.key == key]
    listed = {value for item in conditions for value in item.values}
    numbers = map(int, filter(_INTEGER.fullmatch, listed))
    neighbors = (str(number + step) for number in numbers for step in (-1, 1))
    candidates = (None, "any other value", *listed, *neighbors)
    return any(all(item.matches(value) for item in conditions) for value in candidates)
