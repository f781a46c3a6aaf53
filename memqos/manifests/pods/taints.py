"""Decide whether a node's taints keep a DaemonSet off it.

Source: ``ToleratesTaint`` in the core/v1 API, and ``AddOrUpdateDaemonPodTolerations`` in the
DaemonSet controller.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from memqos.formats import fields


#: Kubernetes sets these while a node has a problem or is cordoned, so they do not last.
_CONDITION_PREFIX = "node.kubernetes.io/"


class Taint(NamedTuple):
    """An entry of a Node's ``spec.taints``."""

    key: str
    value: str
    effect: str


class Toleration(NamedTuple):
    """An entry of a pod's ``spec.tolerations``. An empty key or effect matches all."""

    key: str
    operator: str
    value: str
    effect: str

    def tolerates(self, taint: Taint) -> bool:
        """Return whether this matches a taint."""
        if self.key not in ("", taint.key) or self.effect not in ("", taint.effect):
            return False
        return self.operator == "Exists" or self.value == taint.value


def parse_taints(node_spec: object) -> tuple[Taint, ...]:
    """Return the lasting taints that keep pods off a node."""
    taints = (Taint(*entry) for entry in _entries(node_spec, "taints", Taint._fields))
    return tuple(
        taint
        for taint in taints
        if taint.effect != "PreferNoSchedule" and not taint.key.startswith(_CONDITION_PREFIX)
    )


def parse_tolerations(pod_spec: object) -> tuple[Toleration, ...]:
    """Return the tolerations of a pod."""
    entries = _entries(pod_spec, "tolerations", Toleration._fields)
    return tuple(Toleration(*entry) for entry in entries)


def _entries(spec: object, name: str, keys: Iterable[str]) -> Iterator[list[str]]:
    entries = fields.lookup(spec, name)
    for entry in entries if isinstance(entries, list) else ():
        values = (fields.lookup(entry, key) for key in keys)
        yield [value if isinstance(value, str) else "" for value in values]
