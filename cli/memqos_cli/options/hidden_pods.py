"""Pods that the kubectl plugin includes in node totals but omits from the output."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import click


class HiddenPods(NamedTuple):
    """The pods to omit from the output, identified by ``Pod/namespace/name`` and by UID."""

    names: frozenset[str] = frozenset()
    uids: frozenset[str] = frozenset()

    @classmethod
    def from_objects(cls, pods: Sequence[Any]) -> HiddenPods:
        """Build the set from v1 Pod objects."""
        metadata = [pod["metadata"] for pod in pods]
        return cls(
            frozenset(f"Pod/{pod['namespace']}/{pod['name']}" for pod in metadata),
            frozenset(pod["uid"] for pod in metadata),
        )


def is_plugin() -> bool:
    """Return whether the kubectl plugin runs the current command."""
    return click.get_current_context().find_object(HiddenPods) is not None


def hidden_pods() -> HiddenPods:
    """Return the pods that the kubectl plugin omits from the output, if any."""
    return click.get_current_context().find_object(HiddenPods) or HiddenPods()
