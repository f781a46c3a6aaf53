"""Tests for container_memory, with expected values calculated from KEP-2570."""

from typing import Any

import pytest
from attrs import astuple

from memqos import container_memory
from memqos.base.qos import QOSClass, ReservationPolicy
from memqos.core.calculator import request_protection
from memqos.errors import InputError


MIB = 1 << 20
REQUEST, LIMIT, HIGH = 256 << 20, 512 << 20, 510025728
BURSTABLE: dict[str, Any] = {
    "qos_class": "Burstable",
    "request_bytes": REQUEST,
    "limit_bytes": LIMIT,
    "throttling_factor": 0.9,
    "reservation_policy": "TieredReservation",
}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({}, (None, REQUEST, HIGH, LIMIT)),
        ({"qos_class": "Guaranteed", "request_bytes": None}, (LIMIT, None, None, LIMIT)),
        ({"reservation_policy": None, "throttling_factor": None}, (0, 0, None, LIMIT)),
        ({"reservation_policy": "Hard", "kubelet_version": "1.38"}, (REQUEST, None, HIGH, LIMIT)),
        ({"throttling_factor": None, "kubelet_version": 35}, (REQUEST, None, HIGH, LIMIT)),
        ({"page_size": 65536}, (None, REQUEST, 7782 * 65536, LIMIT)),
        ({"limit_bytes": None, "node_allocatable_bytes": LIMIT}, (None, REQUEST, HIGH, None)),
        ({"limit_bytes": None, "pod_limit_bytes": LIMIT}, (None, REQUEST, None, LIMIT)),
    ],
)
def test_container_memory_returns_min_low_high_and_max(
    arguments: dict[str, Any], expected: tuple[int | None, ...]
) -> None:
    assert astuple(container_memory(**BURSTABLE | arguments)) == expected


@pytest.mark.parametrize(
    ("version", "policy", "qos", "requested", "expected"),
    [
        (35, "None", "Burstable", 1, (1, None)),
        (35, "None", "Burstable", 0, (None, None)),
        (36, "None", "Guaranteed", 1, (0, 0)),
        (36, "TieredReservation", "Burstable", 1, (None, 1)),
        (36, "TieredReservation", "Burstable", 0, (0, 0)),
        (38, "TieredReservation", "BestEffort", 1, (None, 1)),
        (38, "Hard", "Guaranteed", 1, (1, None)),
        (38, "Hard", "BestEffort", 1, (0, 0)),
        (38, "Soft", "Guaranteed", 1, (None, 1)),
        (38, "Soft", "BestEffort", 1, (0, 0)),
    ],
)
def test_policy_and_class_decide_whether_min_or_low_protects_the_request(
    version: int, policy: Any, qos: Any, requested: int, expected: tuple[int | None, ...]
) -> None:
    values = container_memory(
        qos_class=qos,
        request_bytes=requested,
        limit_bytes=LIMIT,
        reservation_policy=policy,
        kubelet_version=version,
    )

    assert (values.min, values.low) == expected


@pytest.mark.parametrize(
    ("arguments", "high"),
    [
        ({"throttling_factor": 1}, LIMIT),
        ({"pod_limit_bytes": 2 * LIMIT}, HIGH),
        # kubelet sets memory.high only if it is still above the request after rounding.
        ({"request_bytes": LIMIT - 4096}, None),
        ({"request_bytes": LIMIT - 4097}, LIMIT - 4096),
        ({"limit_bytes": 0, "node_allocatable_bytes": 0}, None),
        ({"limit_bytes": 0, "node_allocatable_bytes": REQUEST // 2}, None),
        # Before 1.37, a container without a limit is throttled only if it has a request.
        ({"request_bytes": None, "limit_bytes": None}, 900 * MIB),
        ({"request_bytes": None, "limit_bytes": None, "kubelet_version": 36}, None),
        ({"request_bytes": 500 * MIB, "limit_bytes": 0, "kubelet_version": 36}, 950 * MIB),
        ({"request_bytes": 0, "limit_bytes": 2**63 - 1, "throttling_factor": 0.5}, 2**62),
    ],
)
def test_memory_high_lies_between_the_request_and_the_limit_or_node_allocatable(
    arguments: dict[str, Any], high: int | None
) -> None:
    node: dict[str, Any] = {"node_allocatable_bytes": 1000 * MIB}

    assert container_memory(**BURSTABLE | node | arguments).high == high


@pytest.mark.parametrize(
    ("limit", "pod_limit", "high", "maximum"),
    [
        (900, 0, 1100 * MIB, 1200 * MIB),
        # The memory of a device does not give a container a limit.
        (0, 0, 7400 * MIB, None),
        (0, 900, None, 900 * MIB),
        # kubelet compares the request with the limit before it adds the devices.
        (100, 0, None, 400 * MIB),
    ],
)
def test_dra_memory_is_added_to_the_request_and_only_to_an_existing_limit(
    limit: int, pod_limit: int, high: int | None, maximum: int | None
) -> None:
    arguments: dict[str, Any] = {
        "request_bytes": 100 * MIB,
        "limit_bytes": limit * MIB,
        "pod_limit_bytes": pod_limit * MIB,
        "dra_request_bytes": 100 * MIB,
        "dra_limit_bytes": 300 * MIB,
        "node_allocatable_bytes": 8200 * MIB,
        "kubelet_version": "1.38",
    }

    assert astuple(container_memory(**BURSTABLE | arguments)) == (None, 200 * MIB, high, maximum)


@pytest.mark.parametrize(
    ("name", "value", "error"),
    [
        ("request_bytes", "256Mi", TypeError),
        ("request_bytes", True, TypeError),
        ("request_bytes", -1, InputError),
        ("request_bytes", LIMIT + 1, InputError),
        ("throttling_factor", "0.9", TypeError),
        ("throttling_factor", float("nan"), InputError),
        ("qos_class", "burstable", InputError),
        ("reservation_policy", "Hard", InputError),
        ("page_size", 0, InputError),
        ("page_size", 2**63, InputError),
        ("page_size", None, TypeError),
        ("dra_request_bytes", None, TypeError),
        ("kubelet_version", True, TypeError),
        ("kubelet_version", "latest", InputError),
        ("kubelet_version", 1.38, TypeError),
        ("kubelet_version", "1.27", InputError),
        ("qos_class", 1, TypeError),
        ("reservation_policy", "Tiered", InputError),
        ("throttling_factor", True, TypeError),
        ("throttling_factor", 0, InputError),
        ("throttling_factor", 1.001, InputError),
        ("limit_bytes", 1, InputError),
        ("limit_bytes", 2**63, InputError),
        ("node_allocatable_bytes", -1, InputError),
        ("pod_limit_bytes", -1, InputError),
        ("dra_limit_bytes", None, TypeError),
    ],
)
def test_container_memory_names_an_invalid_argument(
    name: str, value: Any, error: type[Exception]
) -> None:
    with pytest.raises(error, match=name):
        container_memory(**BURSTABLE | {name: value})


def test_container_memory_without_a_limit_requires_node_allocatable() -> None:
    with pytest.raises(InputError, match="node_allocatable_bytes"):
        container_memory(qos_class="BestEffort", throttling_factor=0.9)


@pytest.mark.parametrize(
    ("qos", "file"), [("Guaranteed", "memory.min"), ("Burstable", "memory.low")]
)
def test_protection_names_its_cgroup_file(qos: str, file: str) -> None:
    assert request_protection(7, ReservationPolicy.TIERED, QOSClass(qos), 37) == {file: 7}
