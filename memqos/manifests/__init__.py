"""Kubernetes manifests as far as memory goes: pods of every workload kind, and what shapes them.

| function | answers |
| --- | --- |
| `parse_manifests` | Which pods and nodes do these manifests describe? |
| `parse_node` | What does a v1 Node say of its memory? |
| `replicate` | Which pods do workloads come to with all replicas? |

LimitRange, RuntimeClass and Node objects in the same stream are used; other kinds are counted.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.manifests.node import NodeFacts, parse_node
    from memqos.manifests.reader import ManifestReader, Manifests, parse_manifests
    from memqos.manifests.workload import Workload, replicate


__all__ = [
    "ManifestReader",
    "Manifests",
    "NodeFacts",
    "Workload",
    "parse_manifests",
    "parse_node",
    "replicate",
]

if not TYPE_CHECKING:  # or every name would pass
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "node": "NodeFacts parse_node",
            "reader": "ManifestReader Manifests parse_manifests",
            "workload": "Workload replicate",
        },
    )
