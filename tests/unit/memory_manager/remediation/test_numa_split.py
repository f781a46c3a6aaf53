"""Tests for the split of a reservation across NUMA nodes."""

from typing import Any

import pytest

from memqos.core import parse_iomem
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.memory_manager.policy.config import configured_reservations
from memqos.memory_manager.policy.machine import Machine, NUMANode
from memqos.memory_manager.remediation.numa_split import (
    image_headroom,
    reservable_memory,
    split_reservation,
)
from tests.support.memory_manager.static_node import GIB, IOMEM, MIB, machine, reserved_memory


HUGEPAGES = "hugepages-2Mi"


def config(total_mib: int, *shares: str, **fields: Any) -> KubeletConfig:
    """Return a configuration that needs this total, with the default threshold of 100Mi."""
    document = {
        "systemReserved": {"memory": f"{total_mib - 100}Mi"},
        "reservedMemory": reserved_memory(*shares),
    }
    return parse_kubelet_config(document | fields)


def by_node(*mib: int, resource: str = "memory") -> dict[int, dict[str, int]]:
    """Return reservations in bytes for the first NUMA nodes."""
    return {node: {resource: size * MIB} for node, size in enumerate(mib)}


def test_headroom_is_the_kernel_image_or_a_default() -> None:
    images = (parse_iomem(IOMEM), parse_iomem("0-0 : Kernel code"), None)

    assert [image_headroom(image) for image in images] == [44 * MIB, 128 * MIB, 128 * MIB]


def test_hugepages_and_the_kernel_image_cannot_be_reserved() -> None:
    assert reservable_memory(machine((0, -7 * GIB)), GIB) == {0: 6 * GIB, 1: 0}


@pytest.mark.parametrize(
    ("configured", "recorded", "expected"),
    [
        pytest.param(config(400, "300Mi", "100Mi"), (150, 250), (150, 250), id="recorded"),
        pytest.param(config(400, "300Mi", "100Mi"), (150, 251), (300, 100), id="configured"),
        pytest.param(config(400), (400,), (200, 200), id="recorded-on-another-machine"),
        pytest.param(config(400, "400Mi", "0"), (), (200, 200), id="zero-share"),
        pytest.param(config(400, "1Mi", "1Mi", "398Mi"), (), (200, 200), id="unknown-node"),
        pytest.param(config(7168, "6Gi", "1Gi"), (), (6144, 1024), id="share-just-fits"),
        pytest.param(config(7168, "6145Mi", "1023Mi"), (), (3584, 3584), id="share-too-large"),
        pytest.param(config(6144, "1Gi"), (), (6144,), id="listed-node-just-fits"),
        pytest.param(config(6146, "1Gi"), (), (3073, 3073), id="listed-node-too-small"),
        pytest.param(config(100, "1Gi", evictionHard={}), (), (), id="nothing-to-reserve"),
    ],
)
def test_existing_split_is_kept_if_it_is_valid(
    configured: KubeletConfig, recorded: tuple[int, ...], expected: tuple[int, ...]
) -> None:
    result = split_reservation(configured, machine(), by_node(*recorded), GIB)

    assert configured_reservations(result.reserved_memory) == by_node(*expected)


def test_chosen_numa_nodes_override_the_existing_split() -> None:
    result = split_reservation(config(400, "400Mi"), machine(), by_node(400, 0), GIB, [0, 1])

    assert configured_reservations(result.reserved_memory) == by_node(200, 200)


@pytest.mark.parametrize(
    ("amount", "expected"), [("1610612736", "1610612736"), ("1.5Gi", "1536Mi")]
)
def test_correct_amount_is_rewritten_only_if_it_has_a_fraction(amount: str, expected: str) -> None:
    (entry,) = split_reservation(config(1536, amount), machine(), {}, GIB).reserved_memory

    assert (str(entry.limits["memory"]), entry.has_fraction) == (expected, False)


@pytest.mark.parametrize(
    ("percentage", "recorded_mib", "expected"),
    [
        ("5%", 0, "820Mi"),  # 819.2Mi of 16Gi
        ("25%", 5050, "4146Mi"),  # 4Gi, which makes a total of 5000Mi
        ("25%", 4950, "4046Mi"),
        ("25%", 5051, "4Gi"),
        ("25%", 4949, "4Gi"),
        ("0.01%", 904, "2Mi"),  # Keeping this total would turn eviction off.
    ],
)
def test_percentage_becomes_an_amount_that_keeps_a_total_within_one_percent(
    percentage: str, recorded_mib: int, expected: str
) -> None:
    eviction = {"memory.available": percentage, "nodefs.available": "10%"}
    configured = parse_kubelet_config(
        {"systemReserved": {"memory": "904Mi"}, "evictionHard": eviction}
    )

    result = split_reservation(configured, machine(), by_node(recorded_mib, 0), GIB)

    assert result.eviction_hard == eviction | {"memory.available": expected}


@pytest.mark.parametrize(
    ("topology", "recorded", "configured", "expected"),
    [
        (machine(), (200, 1000), (500, 700), [200, 1000]),
        (machine(), (200, 200), (500, 700), [500, 700]),
        (machine(), (), (), [1024, 176]),
        (machine((0, 0, 0)), (200, 1000), (), [200, 1000, 0]),
        (Machine((NUMANode(0, GIB, ()), NUMANode(1, 8 * GIB, None)), 9 * GIB), (), (), [0, 1200]),
    ],
    ids=["recorded", "configured", "in-order", "unlisted-node", "unknown-pool"],
)
def test_hugepages_keep_their_numa_nodes_or_fill_the_pools(
    topology: Machine, recorded: tuple[int, ...], configured: tuple[int, ...], expected: list[int]
) -> None:
    entries = [
        {"numaNode": node, "limits": {HUGEPAGES: f"{size}Mi"}}
        for node, size in enumerate(configured)
    ]
    before = config(400, kubeReserved={HUGEPAGES: "1200Mi"}, reservedMemory=entries)

    result = split_reservation(before, topology, by_node(*recorded, resource=HUGEPAGES), 0)

    shares = configured_reservations(result.reserved_memory).values()
    assert [share.get(HUGEPAGES, 0) / MIB for share in shares] == expected


def test_every_numa_node_is_used_if_none_has_cpus() -> None:
    topology = Machine((NUMANode(0, GIB, (), has_cpus=False),), GIB)

    assert reservable_memory(topology, 0) == {0: GIB}
