"""Parse the memory-related parts of Kubernetes manifests.

`parse_manifests` returns the pods and nodes in one input. `ManifestReader` does the same for
several files, and records where each workload is defined. Both apply the LimitRanges and
RuntimeClasses in the input.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.formats.api_fields import FieldValidation
    from memqos.manifests.node import NodeFacts, parse_node, resolve_node
    from memqos.manifests.pod import Pod
    from memqos.manifests.reader import ManifestReader, Manifests, parse_manifests
    from memqos.manifests.workload import Workload, replicate


__all__ = [
    "FieldValidation",
    "ManifestReader",
    "Manifests",
    "NodeFacts",
    "Pod",
    "Workload",
    "parse_manifests",
    "parse_node",
    "replicate",
    "resolve_node",
]

if not TYPE_CHECKING:
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "node": "resolve_node NodeFacts parse_node",
            "reader": "FieldValidation ManifestReader Manifests parse_manifests",
            "workload": "Workload replicate",
            "pod": "Pod",
        },
    )
