"""Build a kubelet checkpoint from the guest's /sys."""

from pathlib import Path

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import read_machine
from memqos.memory_manager.checkpoint.encoder import encode_v3
from memqos.memory_manager.policy.assignments import (
    AssignmentFailure,
    apply_assignments,
    assignments,
)
from memqos.memory_manager.policy.machine import default_state
from memqos.memory_manager.state import Block, CheckpointContent, ContainerAssignments


KUBELET = Path("/var/lib/kubelet")
CHECKPOINT = KUBELET / "memory_manager_state"
MIB = 1 << 20
#: Of a machine with two NUMA nodes.
CONFIG = """\
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
memoryManagerPolicy: Static
systemReserved: {memory: 100Mi}
evictionHard: {memory.available: 100Mi}
reservedMemory:
- {numaNode: 0, limits: {memory: 100Mi}}
- {numaNode: 1, limits: {memory: 100Mi}}
"""
# Per NUMA node.
RESERVED_BYTES = 100 * MIB
#: A pod that is pinned to node 0.
DATABASE: ContainerAssignments = {
    "5b0c2f0e-0d0f-4f3f-9d1c-6f6b3c1f0a01": {"database": (Block((0,), "memory", 256 * MIB),)},
}


def checkpoint(entries: ContainerAssignments, *, gained_bytes: int = 0) -> str:
    """Build a checkpoint that records `gained_bytes` less memory than each NUMA node has."""
    machine, _ = read_machine(Host("/"))
    nodes = tuple(
        evolve(node, memory_bytes=node.memory_bytes - gained_bytes) for node in machine.nodes
    )
    reserved = {node.id: {"memory": RESERVED_BYTES} for node in nodes}
    idle = default_state(evolve(machine, nodes=nodes), reserved)
    applied = apply_assignments(idle, assignments(entries, None))
    if isinstance(applied, AssignmentFailure):
        raise SystemExit(applied.message)
    content = CheckpointContent(policy_name="Static", machine_state=applied.state, entries=entries)
    return encode_v3(content)
