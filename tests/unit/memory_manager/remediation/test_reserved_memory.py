"""Tests for reservedMemory proposals."""

from typing import Any

import pytest
from attrs import evolve

from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.memory_manager import (
    Hugepages,
    Machine,
    NUMANode,
    ValidationInput,
    parse_iomem,
    parse_machine_info,
    reserve_memory,
    validate_checkpoint,
)


MIB = 1024 * 1024
GIB = 1024 * MIB
IMAGE = parse_iomem("1000000-3bfffff : Kernel code")


def machine(*sizes: int, pages: int = 0) -> Machine:
    """Return a machine with NUMA nodes of these sizes, each with as many pages of 1 GiB."""
    hugepages = (Hugepages(1024 * 1024, pages),)
    nodes = tuple(NUMANode(number, size, hugepages) for number, size in enumerate(sizes))
    return Machine(nodes, sum(sizes))


def config(**amounts: str) -> KubeletConfig:
    """Return a configuration with reservations of memory."""
    fields: dict[str, Any] = {"memoryManagerPolicy": "Static"}
    for name, amount in amounts.items():
        fields[name] = {"memory.available" if name == "evictionHard" else "memory": amount}
    return parse_kubelet_config(fields)


def limits(made: dict[str, Any]) -> dict[int, str]:
    """Return NUMA node to the memory that is reserved there."""
    return {item["numaNode"]: item["limits"]["memory"] for item in made["reservedMemory"]}


def test_shares_are_those_of_a_node_that_works() -> None:
    """kubernetes/kubernetes#131253: four NUMA nodes with 4224Mi each."""
    reserved = config(systemReserved="16696Mi", kubeReserved="100Mi", evictionHard="100Mi")

    made = reserve_memory(reserved, machine(*[126 * GIB] * 4))

    assert limits(dict(made.fields)) == dict.fromkeys(range(4), "4224Mi")


def test_memory_without_cpus_is_for_pods() -> None:
    """A GPU's memory is not there before its driver is, and kubelet then refuses to start."""
    described = {
        "topology": [
            {"node_id": 0, "memory": 64 * GIB, "cores": [{"core_id": 0}]},
            {"node_id": 1, "memory": 64 * GIB, "cores": None},
        ]
    }

    made = reserve_memory(config(systemReserved="924Mi"), parse_machine_info(described))
    asked = reserve_memory(config(), parse_machine_info(described), numa_nodes=[1])

    assert limits(dict(made.fields)) == {0: "1Gi"}
    assert limits(dict(asked.fields)) == {1: "100Mi"}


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
def test_kubelet_takes_the_reservation_after_any_reboot(
    amounts: dict[str, str], sizes: tuple[int, ...]
) -> None:
    """The fields pass kubelet's checks on this machine, and with the kernel image elsewhere."""
    reserved = config(**amounts)

    made = reserve_memory(reserved, machine(*sizes))

    document = {
        "memoryManagerPolicy": "Static",
        "systemReserved": dict(reserved.system_reserved),
        "kubeReserved": dict(reserved.kube_reserved),
        "evictionHard": reserved.eviction_hard,
        **made.fields,
    }
    assert made.refusal is None
    for moved in (0, 40 * MIB):
        start = ValidationInput(
            machine=machine(sizes[0] - moved, *sizes[1:]),
            checkpoint=None,
            kernel_image=IMAGE,
            config=parse_kubelet_config(document),
        )
        assert validate_checkpoint(start).starts, validate_checkpoint(start).message


def test_a_moved_image_changes_no_share() -> None:
    """All machines of a node group can have the same configuration."""
    reserved = config(systemReserved="1Gi")
    one, other = machine(64 * GIB, 64 * GIB - 40 * MIB), machine(64 * GIB - 40 * MIB, 64 * GIB)

    assert reserve_memory(reserved, one).config == reserve_memory(reserved, other).config


def test_hugepages_and_the_image_are_no_room() -> None:
    """Of 4 GiB, 2 are hugepages and 128 MiB are kept for an unknown image."""
    made = reserve_memory(config(systemReserved="924Mi"), machine(4 * GIB, pages=2))

    assert (made.nodes[0].memory_bytes, made.nodes[0].pods_bytes) == (2 * GIB, 896 * MIB)


def test_a_numa_node_without_memory_has_none_for_pods() -> None:
    """The image cannot lie there."""
    assert reserve_memory(config(), machine(4 * GIB, 0)).nodes[1].pods_bytes == 0


def test_memory_for_pods_excludes_the_reservation_and_the_image() -> None:
    """Of 6, 4 and 5 GiB, 1 GiB is reserved on the first, and the image needs 64 MiB on one."""
    made = reserve_memory(
        config(systemReserved="924Mi"),
        machine(6 * GIB + 64 * MIB, 4 * GIB + 64 * MIB, 5 * GIB + 64 * MIB),
        image_bytes=64 * MIB,
        numa_nodes=[0],
    )

    assert [node.pods_bytes for node in made.nodes] == [5 * GIB, 4 * GIB, 5 * GIB]


@pytest.mark.parametrize(
    ("reserved", "message"),
    [
        (config(systemReserved="9Gi"), "9.1Gi must be reserved, but the NUMA nodes have"),
        (evolve(config(), eviction_hard={}), "nothing is reserved"),
    ],
)
def test_what_cannot_be_reserved_is_refused(reserved: KubeletConfig, message: str) -> None:
    """The reason has the figures."""
    refusal = reserve_memory(reserved, machine(4 * GIB, 4 * GIB)).refusal

    assert refusal is not None
    assert refusal.startswith(message)
