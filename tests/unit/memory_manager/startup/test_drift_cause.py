"""Tests for identifying the cause of a memory drift."""

import pytest

from memqos.core import parse_iomem
from memqos.memory_manager.policy.result import NodeDrift
from memqos.memory_manager.startup.drift_cause import explain_drift, is_crash_kernel_loss
from tests.support.memory_manager.static_node import GIB, IOMEM, MIB


CRASH_KERNEL_512MI = "4f000000-6effffff : Crash kernel\n"
IMAGE_44MI = parse_iomem(IOMEM + CRASH_KERNEL_512MI)


def drifts(*mib: int) -> list[NodeDrift]:
    """Return a drift for each of the first NUMA nodes."""
    return [NodeDrift(node, size * MIB, 8 * GIB) for node, size in enumerate(mib)]


@pytest.mark.parametrize(
    ("mib", "expected"),
    [((-514, 0), True), ((-515, 0), False), ((-558, 46), True), ((-559, 47), False)],
)
def test_loss_to_kdump_allows_for_a_moved_kernel_and_2mi_of_noise(
    mib: tuple[int, int], *, expected: bool
) -> None:
    assert is_crash_kernel_loss(drifts(*mib), IMAGE_44MI) is expected


@pytest.mark.parametrize(
    ("mib", "is_explained"),
    [
        ((-2, 0), True),
        ((-21, 21), False),
        ((-22, 22), True),
        ((-47, 45), True),
        ((-47, 47), False),
        ((-43, 40), False),
    ],
)
def test_reboot_explains_noise_or_a_move_of_half_to_all_of_the_kernel(
    mib: tuple[int, int], *, is_explained: bool
) -> None:
    assert ("unknown" not in explain_drift(drifts(*mib), IMAGE_44MI)) is is_explained


def test_kaslr_is_not_blamed_without_the_size_of_the_kernel() -> None:
    for image in (None, parse_iomem(CRASH_KERNEL_512MI)):
        assert "KASLR" not in explain_drift(drifts(-3, 1), image)


@pytest.mark.parametrize(
    ("mib", "fact"), [(-300, "fell by 300Mi"), (300, "grew by 300Mi"), (-512, "loss of 512Mi")]
)
def test_changed_total_is_given_with_its_direction(mib: int, fact: str) -> None:
    assert fact in explain_drift(drifts(mib, 0), IMAGE_44MI)
