"""Tests for the drift comparator."""

from typing import Any

import pytest

from memqos import compare_drift
from memqos.errors import InputError


@pytest.mark.parametrize(
    ("drift", "tolerance", "within"),
    [
        (10, 10, True),
        (-10, 10, True),
        (11, 10, False),
        (-11, 10, False),
        (0, None, True),
        (1, None, False),
    ],
)
def test_compare_drift_applies_an_inclusive_tolerance_per_node(
    drift: int, tolerance: int | None, within: bool
) -> None:
    result = compare_drift(
        {0: 50, 1: 50}, {0: 50 + drift, 1: 50 - drift}, tolerance_bytes=tolerance
    )
    assert result.drift_bytes == {0: drift, 1: -drift}
    assert result.within_tolerance is within


def test_compare_drift_never_tolerates_added_or_removed_nodes() -> None:
    added = compare_drift({0: 5}, {0: 5, 1: 0}, tolerance_bytes=10)
    removed = compare_drift({0: 5, 1: 0}, {0: 5}, tolerance_bytes=10)
    assert (added.within_tolerance, added.added_nodes) == (False, (1,))
    assert (removed.within_tolerance, removed.removed_nodes) == (False, (1,))


@pytest.mark.parametrize(
    ("recorded", "tolerance", "error", "message"),
    [
        ([1], 0, TypeError, "recorded is of type list"),
        ({"0": 1}, 0, TypeError, "NUMA node ID in recorded"),
        ({0: "8Gi"}, 0, TypeError, r"recorded\[0\] is of type str"),
        ({0: 1}, True, TypeError, "tolerance_bytes is of type bool"),
        ({0: 2**64}, 0, InputError, r"recorded\[0\] must be between"),
        ({0: 1}, -1, InputError, "tolerance_bytes must be between"),
    ],
)
def test_compare_drift_names_an_invalid_argument(
    recorded: Any, tolerance: int, error: type[Exception], message: str
) -> None:
    with pytest.raises(error, match=message):
        compare_drift(recorded, {0: 1}, tolerance_bytes=tolerance)


def test_compare_drift_lists_the_failing_nodes_in_order() -> None:
    result = compare_drift({8: 5, 1: 5, 0: 5}, {8: 7, 1: 3, 0: 6}, tolerance_bytes=1)

    assert result.exceeded_nodes == (1, 8)


def test_compare_drift_needs_a_node_on_only_one_side() -> None:
    assert compare_drift({}, {8: 5, 1: 5}).added_nodes == (1, 8)
    assert compare_drift({8: 5, 1: 5}, {}).removed_nodes == (1, 8)
    with pytest.raises(InputError, match="empty"):
        compare_drift({}, {})
