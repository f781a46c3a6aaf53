"""Where a command's inputs come from: the user's files, or the kubectl plugin."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import click

from memqos.memory_qos.plan.usage.readings import NodeUsage
from memqos.reporting.findings import Note


class Source(NamedTuple):
    """The origin of a command's inputs. The defaults describe files that the user passed.

    Attributes:
        has_files: False if the plugin read a cluster. It passes temporary files, whose names and
            line numbers would not help anyone.
        hidden_pods: The pods to count in node totals but omit from the output, as
            ``Pod/namespace/name``. None unless the pods are a selection from a cluster.
        hidden_uids: The UIDs of those pods.
        notes: What the plugin assumed about the inputs.
        usage: What the node's containers use, if the plugin has read that for a preview.
    """

    has_files: bool = True
    hidden_pods: frozenset[str] | None = None
    hidden_uids: frozenset[str] = frozenset()
    notes: tuple[Note, ...] = ()
    usage: NodeUsage | None = None

    @classmethod
    def from_cluster(cls, hidden: Sequence[Any] = (), notes: Sequence[Note] = ()) -> Source:
        """Describe the inputs of the plugin. `hidden` has the v1 Pod objects to omit."""
        metadata = [pod["metadata"] for pod in hidden]
        return cls(
            has_files=False,
            hidden_pods=frozenset(f"Pod/{pod['namespace']}/{pod['name']}" for pod in metadata),
            hidden_uids=frozenset(pod["uid"] for pod in metadata),
            notes=tuple(notes),
        )


def find_source(context: click.Context) -> Source:
    """Return the source that the plugin put into the context, or the default."""
    return context.find_object(Source) or Source()
