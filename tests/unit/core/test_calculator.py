"""Tests for container_memory, with expected values calculated from KEP-2570."""

from typing import Any

import pytest
from attrs import astuple

from memqos import container_memory
from memqos.errors import InputError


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
        ("page_size", None, TypeError),
        ("dra_request_bytes", None, TypeError),
        ("kubelet_version", True, TypeError),
        ("kubelet_version", "latest", InputError),
        ("kubelet_version", 1.38, TypeError),
        ("kubelet_version", "1.27", InputError),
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
