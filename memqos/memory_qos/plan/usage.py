"""Compare reservation policies using the memory usage measured on a node."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from memqos.cgroup import CgroupTree, parse_size
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.memory_qos.plan.policies import PolicyComparison, compare_policies


_MGLRU_WARNING = (
    "the multi-generational LRU is enabled, so the kernel may reclaim below memory.low "
    "at any time (low-not-floor)"
)


def compare_policies_on_node(
    kubelet: KubeletConfig, node: NodeFacts, pods: Iterable[Pod], tree: CgroupTree
) -> PolicyComparison:
    """Run `compare_policies` with the memory usage measured on a node.

    Args:
        kubelet: The kubelet configuration.
        node: Facts about the node.
        pods: The pods to consider. Those without a cgroup in `tree` are skipped.
        tree: The node's cgroups, with memory.current.

    Returns:
        The bytes that each policy protects, by QoS class and reserved cgroup.

    Raises:
        InputError: No pod is in the tree, or the kubelet version has no reservation policies.
    """
    usage = _usage_by_id(tree)
    running = [pod for pod in pods if pod.uid in usage]
    if not running:
        raise InputError("none of these pods is in the cgroup tree; pass the pods of this node")
    comparison = compare_policies(
        kubelet, node, running, usage=usage, recursive=tree.recursive is not False
    )
    if tree.mglru:
        return evolve(comparison, notes=(*comparison.notes, _MGLRU_WARNING))
    return comparison


def _usage_by_id(tree: CgroupTree) -> dict[str, int]:
    """Return ``memory.current`` in bytes, by pod UID and by container ID."""
    identities = name_cgroups(cgroup.path for cgroup in tree.cgroups).identities
    usage = {}
    for cgroup in tree.cgroups:
        identity = identities[cgroup.path]
        key = identity.container_id or identity.uid
        size = cgroup.value("memory.current", parse_size)
        if identity.role and key is not None and size is not None:
            usage[key] = size
    return usage
