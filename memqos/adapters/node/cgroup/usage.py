"""Read what a preview needs from a node or a snapshot."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroup.tree import read_cgroups, read_facts
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.memory_qos.plan.usage.readings import NodeUsage, usage_from_cgroups


def read_usage(host: Host, pods: Sequence[Pod]) -> tuple[NodeFacts, NodeUsage]:
    """Read the facts about a node, and the memory usage of those of `pods` that run on it.

    Raises:
        HostIOError: The cgroups cannot be read.
        InputError: A file is malformed, or none of the running pods is on this node.
    """
    host.check()
    tree = read_cgroups(host, ("memory.current", "memory.stat"))
    facts = evolve(read_facts(host), cgroup_version=tree.version)
    if tree.version == 1:  # Memory QoS has no effect.
        return facts, NodeUsage(readings={})
    name = name_cgroups((cgroup.path for cgroup in tree.cgroups), pods).node
    return evolve(facts, name=name or facts.name), usage_from_cgroups(tree, pods)
