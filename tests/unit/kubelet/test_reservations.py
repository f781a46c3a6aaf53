"""Tests for correcting systemReserved and kubeReserved."""

import pytest

from memqos.kubelet.reservations import repair_reservation


@pytest.mark.parametrize(
    ("cpu", "expected"), [("-200m", "200m"), ("500 m", "500m"), ("-1", "1"), ("500mi", None)]
)
def test_corrected_cpu_reservation_has_no_memory_unit(cpu: str, expected: str | None) -> None:
    """The first value is from kubernetes/kubernetes#82386."""
    assert repair_reservation({"cpu": cpu}, 34).get("cpu") == expected
