"""Tests for the findings that depend on each container's swap limit."""

from typing import Any

import pytest

from tests.support.memory_qos.plans import FACTOR, SWAP, findings, pod, resources


GIB = 1 << 30


@pytest.mark.parametrize(
    ("settings", "swap_bytes", "is_reported"),
    [
        (SWAP, GIB, False),
        (SWAP, 0, True),
        ({"failSwapOn": False}, GIB, True),
        ({"failSwapOn": False}, None, True),
    ],
)
def test_throttling_node_needs_both_swap_and_a_behavior_that_uses_it(
    settings: Any, swap_bytes: int | None, is_reported: bool
) -> None:
    result = findings(FACTOR | settings, swap_bytes=swap_bytes)

    assert ("throttled-without-swap" in result) is is_reported


@pytest.mark.parametrize(
    ("settings", "pods", "node", "evidence"),
    [
        ({}, [], {}, {}),
        ({}, [pod({}, {}, resources=resources("1Gi", "2Gi"))], {}, {"containers": 2}),
        # Only a container with a request gets swap, whatever the size of the node is.
        (
            SWAP,
            [pod(resources("64Mi"), {})],
            {"swap_bytes": GIB, "capacity_bytes": None},
            {"containers": 1},
        ),
        (SWAP, [pod(resources("1Mi"), {})], {"swap_bytes": GIB // 2}, {"containers": 1}),
    ],
)
def test_throttled_containers_without_swap_are_counted(
    settings: Any, pods: list[Any], node: Any, evidence: dict[str, int]
) -> None:
    assert (
        findings(FACTOR | settings, *pods, **node)["throttled-without-swap"].evidence == evidence
    )
