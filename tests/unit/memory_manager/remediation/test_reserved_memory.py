"""Tests for reservedMemory proposals."""

from typing import Any

import pytest
from attrs import evolve

from memqos.core import parse_iomem
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config, with_source
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode, parse_machine_info
from memqos.memory_manager.remediation.reserved_memory import keep_reservation, propose_reservation
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from tests.support.memory_manager.static_node import static_node


MIB = 1024 * 1024
GIB = 1024 * MIB
IMAGE = parse_iomem("1000000-3bfffff : Kernel code")


def machine(*sizes: int, pages: int = 0) -> Machine:
    """Build a machine with the given NUMA node sizes and `pages` 1Gi hugepages on each."""
    hugepages = (Hugepages(1024 * 1024, pages),)
    nodes = tuple(NUMANode(number, size, hugepages) for number, size in enumerate(sizes))
    return Machine(nodes, sum(sizes))


def config(**amounts: str) -> KubeletConfig:
    """Return a configuration with reservations of memory."""
    fields: dict[str, Any] = {"memoryManagerPolicy": "Static"}
    for name, amount in amounts.items():
        fields[name] = {"memory.available" if name == "evictionHard" else "memory": amount}
    return parse_kubelet_config(fields)


def limits(fields: dict[str, Any]) -> dict[int, str]:
    """Return the reserved memory by NUMA node."""
    return {item["numaNode"]: item["limits"]["memory"] for item in fields["reservedMemory"]}


def test_reservation_is_split_evenly() -> None:
    """Reproduce the working configuration in kubernetes/kubernetes#131253."""
    reserved = config(systemReserved="16696Mi", kubeReserved="100Mi", evictionHard="100Mi")

    proposal = propose_reservation(reserved, machine(*[126 * GIB] * 4))

    assert limits(dict(proposal.fields)) == dict.fromkeys(range(4), "4224Mi")


def test_nodes_without_cpus_get_no_reservation_by_default() -> None:
    """GPU memory appears only after its driver loads, which can be after kubelet starts."""
    machine_info = {
        "topology": [
            {"node_id": 0, "memory": 64 * GIB, "cores": [{"core_id": 0}]},
            {"node_id": 1, "memory": 64 * GIB, "cores": None},
        ]
    }

    proposal = propose_reservation(
        config(systemReserved="924Mi"), parse_machine_info(machine_info)
    )
    explicit = propose_reservation(config(), parse_machine_info(machine_info), numa_nodes=[1])

    assert limits(dict(proposal.fields)) == {0: "1Gi"}
    assert limits(dict(explicit.fields)) == {1: "100Mi"}


@pytest.mark.parametrize(
    ("amounts", "sizes"),
    [
        ({}, (8 * GIB,)),
        ({"systemReserved": "1Gi", "kubeReserved": "1001Mi"}, (64 * GIB, 64 * GIB, 64 * GIB)),
        ({"systemReserved": "1500M", "evictionHard": "5%"}, (64 * GIB + 12288, 63 * GIB)),
        ({"systemReserved": "3Gi"}, (64 * GIB, 1 * GIB, 0)),
        ({"kubeReserved": "123456789"}, (2 * GIB, 2 * GIB)),
        ({"systemReserved": "1Gi", "evictionHard": "0%"}, (8 * GIB, 8 * GIB)),
    ],
)
def test_proposal_stays_valid_after_the_kernel_moves(
    amounts: dict[str, str], sizes: tuple[int, ...]
) -> None:
    reserved = config(**amounts)

    proposal = propose_reservation(reserved, machine(*sizes))

    document = {
        "memoryManagerPolicy": "Static",
        "systemReserved": dict(reserved.system_reserved),
        "kubeReserved": dict(reserved.kube_reserved),
        "evictionHard": reserved.eviction_hard,
        **proposal.fields,
    }
    assert proposal.refusal is None
    for moved in (0, 40 * MIB):
        inputs = ValidationInput(
            machine=machine(sizes[0] - moved, *sizes[1:]),
            checkpoint=None,
            kernel_image=IMAGE,
            config=parse_kubelet_config(document),
        )
        assert predict_startup(inputs).starts, predict_startup(inputs).message


def test_proposal_is_independent_of_kernel_placement() -> None:
    reserved = config(systemReserved="1Gi")
    one, other = machine(64 * GIB, 64 * GIB - 40 * MIB), machine(64 * GIB - 40 * MIB, 64 * GIB)

    assert propose_reservation(reserved, one).config == propose_reservation(reserved, other).config


def test_memory_for_pods_excludes_hugepages_and_default_headroom() -> None:
    proposal = propose_reservation(config(systemReserved="924Mi"), machine(4 * GIB, pages=2))

    assert (proposal.nodes[0].memory_bytes, proposal.nodes[0].pods_bytes) == (2 * GIB, 896 * MIB)


def test_memoryless_node_has_no_memory_for_pods() -> None:
    assert propose_reservation(config(), machine(4 * GIB, 0)).nodes[1].pods_bytes == 0


def test_memory_for_pods_excludes_the_reservation_and_the_image() -> None:
    proposal = propose_reservation(
        config(systemReserved="924Mi"),
        machine(6 * GIB + 64 * MIB, 4 * GIB + 64 * MIB, 5 * GIB + 64 * MIB),
        image_bytes=64 * MIB,
        numa_nodes=[0],
    )

    assert [node.pods_bytes for node in proposal.nodes] == [5 * GIB, 4 * GIB, 5 * GIB]


@pytest.mark.parametrize(
    ("reserved", "message"),
    [
        (config(systemReserved="9Gi"), "9.1Gi must be reserved, but the NUMA nodes have"),
        (evolve(config(), eviction_hard={}), "nothing is reserved"),
    ],
)
def test_impossible_reservation_is_rejected_with_a_reason(
    reserved: KubeletConfig, message: str
) -> None:
    refusal = propose_reservation(reserved, machine(4 * GIB, 4 * GIB)).refusal

    assert refusal is not None
    assert refusal.startswith(message)


def test_proposal_is_set_in_the_same_settings_from_another_source() -> None:
    before = config(systemReserved="924Mi")

    proposal = propose_reservation(before, machine(8 * GIB))

    assert proposal.is_set_in(with_source(proposal.config, shows_flags=True))
    assert not proposal.is_set_in(before)


@pytest.mark.parametrize(("policy", "is_kept"), [("Static", True), ("None", False)])
def test_only_the_static_policy_has_a_reservation_before_the_first_start(
    policy: str, *, is_kept: bool
) -> None:
    inputs = static_node({"memoryManagerPolicy": policy}, checkpoint=None)

    assert (keep_reservation(inputs) is not None) is is_kept
