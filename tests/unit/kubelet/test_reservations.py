"""Tests for correcting systemReserved and kubeReserved."""

from typing import Any

import pytest

from memqos.base.distributions import TALOS
from memqos.base.quantity import parse_exact_quantity
from memqos.kubelet.reservation_entries import needs_binary_units, repair_reservation
from memqos.kubelet.reservation_repairs import (
    split_evenly,
    system_reserved_to_match,
    with_excess_removed,
)
from memqos.kubelet.reservations import TALOS_RESERVED, allocatable_reservation
from tests.support.kubelet.rejections import config_of, reserved_memory


MIB = 1 << 20
PAGES = "hugepages-2Mi"
ON_TALOS = {"distribution": TALOS}
TALOS_DEFAULT = {"systemReserved": {**TALOS_RESERVED, "memory": "384Mi"}}


@pytest.mark.parametrize(
    ("cpu", "expected"), [("-200m", "200m"), ("500 m", "500m"), ("-1", "1"), ("500mi", None)]
)
def test_corrected_cpu_reservation_has_no_memory_unit(cpu: str, expected: str | None) -> None:
    """The first value is from kubernetes/kubernetes#82386."""
    assert repair_reservation({"cpu": cpu}, 34)[0].get("cpu") == expected


@pytest.mark.parametrize(
    ("amounts", "expected"),
    [
        ({"cpu": "1", "memory": "1GB"}, ({"cpu": "1", "memory": "1G"}, [])),
        ({"gpu": "1", "memroy": "1Gi"}, ({"memory": "1Gi"}, ["gpu"])),
        ({"memory": "1Gi", "mem": "2Gi"}, ({"memory": "1Gi"}, ["mem"])),
        ({"cpu": "", "memory": ""}, ({}, ["memory"])),
        ({PAGES: "5Mi"}, ({}, [PAGES])),
        ({"hugepages-0": "4Mi"}, ({}, ["hugepages-0"])),
    ],
)
def test_each_entry_is_kept_corrected_or_unclear(amounts: Any, expected: Any) -> None:
    assert repair_reservation(amounts, 38) == expected


@pytest.mark.parametrize(
    ("sizes", "expected"), [(["1Gi"], True), (["1Gi", "1G"], False), ([], False)]
)
def test_binary_units_are_needed_if_all_of_reserved_memory_has_them(
    sizes: list[str], expected: bool
) -> None:
    assert needs_binary_units(config_of(reserved_memory(*sizes))) is expected


@pytest.mark.parametrize(
    ("settings", "hugepages", "expected"),
    [
        ({"kubeReserved": {PAGES: "4Mi"}}, None, {"memory": "100Mi", PAGES: "4Mi"}),
        ({"kubeReserved": {PAGES: "4Mi"}}, ["hugepages-1Gi"], {"memory": "100Mi"}),
        ({"kubeReserved": {PAGES: "0"}}, None, {"memory": "100Mi"}),
        ({"evictionHard": {"memory.available": "1.1Gi"}}, None, {"memory": "1.1Gi"}),
    ],
)
def test_reservation_has_the_exact_total_of_each_resource_of_the_node(
    settings: Any, hugepages: list[str] | None, expected: dict[str, str]
) -> None:
    reservation = allocatable_reservation(config_of(settings), 4096 * MIB, hugepages)

    assert {name: total.nanos for name, total in reservation.items()} == {
        name: parse_exact_quantity(text).nanos for name, text in expected.items()
    }


@pytest.mark.parametrize(
    ("total", "settings", "source", "expected"),
    [
        # The default eviction threshold is 100Mi, and the node has 1024Mi.
        ("100Mi", TALOS_DEFAULT, ON_TALOS, None),
        (str(100 * MIB + 1), {}, {}, "1"),
        ("1023Mi", {}, {}, "923Mi"),
        ("1024Mi", {}, {}, None),
        ("500M", {"evictionHard": {"memory.available": "100M"}}, {}, "390625Ki"),
        ("500Mi", {"evictionHard": {"memory.available": "10%"}}, {}, "397Mi"),
        ("500Mi", {}, {"added_reservations": ("kubeReserved",)}, None),
        ("500Mi", TALOS_DEFAULT, ON_TALOS, "400Mi"),
        ("484Mi", TALOS_DEFAULT, ON_TALOS, None),
        ("500Mi", TALOS_DEFAULT, {}, None),
        ("500Mi", {"systemReserved": {"memory": "384Mi"}}, ON_TALOS, None),
    ],
)
def test_unstated_system_reservation_makes_up_the_total_of_reserved_memory(
    total: str, settings: Any, source: Any, expected: str | None
) -> None:
    config = config_of(settings | reserved_memory(total, {PAGES: "2Mi"}), **source)

    fields = system_reserved_to_match(config, 1024 * MIB)

    assert fields.get("systemReserved", {}).get("memory") == expected


@pytest.mark.parametrize(
    ("headroom_mib", "shares_mib"),
    [
        ([9, 9, 9], [5, 3, 3]),
        ([4, 9, 9], [3, 5, 3]),
        ([3, 9, 9], [3, 5, 3]),
        ([1, 9, 9], [1, 5, 5]),
    ],
)
def test_first_numa_node_with_enough_headroom_gets_the_remainder(
    headroom_mib: list[int], shares_mib: list[int]
) -> None:
    shares = split_evenly(11 * MIB, {node: size * MIB for node, size in enumerate(headroom_mib)})

    assert shares == {node: size * MIB for node, size in enumerate(shares_mib)}


@pytest.mark.parametrize(
    ("eviction_hard", "disk_threshold"),
    [
        (None, "10%"),
        ({"memory.available": "100Mi"}, None),
        ({"memory.available": "100Mi", "nodefs.available": "5%"}, "5%"),
    ],
)
def test_lowered_memory_threshold_keeps_the_disk_threshold_in_effect(
    eviction_hard: dict[str, str] | None, disk_threshold: str | None
) -> None:
    fields = {"memoryManagerPolicy": "Static", "systemReserved": {"memory": "1Gi"}}
    config = config_of({**fields, "evictionHard": eviction_hard})

    thresholds = with_excess_removed(config, 512 * MIB, None, 128 * MIB).eviction_hard

    assert thresholds is not None
    assert thresholds["memory.available"] == "64Mi"
    assert thresholds.get("nodefs.available") == disk_threshold
