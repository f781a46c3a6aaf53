"""Tests for detecting memory that is lost over several boots."""

import pytest

from memqos.core import KernelImage, parse_iomem
from memqos.memory_manager.startup.memory_loss import cumulative_loss, memory_loss_warnings
from memqos.memory_manager.startup.validate import with_new_checkpoint
from tests.support.memory_manager.static_node import MIB, machine, static_node


#: 44Mi, so the automatic tolerance is 108Mi.
IMAGE = parse_iomem("01000000-03bfffff : Kernel code")


@pytest.mark.parametrize(
    ("totals_mib", "loss_mib"),
    [
        ([2500, 2400, 2300, 2200, 2100, 2000], 500),
        ([2090, 2060, 2030, 2000], 0),
        ([6096, 6095, 2001, 2000], 0),
        ([1800, 1900, 2000], 0),
        ([2200, 1000, 2200, 2100, 2000], 200),
        ([2216, 2200, 2000], 0),
    ],
    ids=["gradual", "within-tolerance", "resized-once", "gained", "since-last-peak", "noise"],
)
def test_only_a_gradual_loss_above_the_tolerance_counts(
    totals_mib: list[int], loss_mib: int
) -> None:
    assert cumulative_loss([total << 20 for total in totals_mib], IMAGE) == loss_mib << 20


@pytest.mark.parametrize(("image", "tolerance"), [(IMAGE, 108 * MIB), (None, 128 * MIB)])
def test_loss_counts_from_one_byte_above_the_tolerance(
    image: KernelImage | None, tolerance: int
) -> None:
    assert cumulative_loss([tolerance, 50 * MIB, 0], image) == 0
    assert cumulative_loss([tolerance + 1, 50 * MIB, 0], image) == tolerance + 1


def test_damaged_backup_does_not_hide_a_gradual_loss() -> None:
    oldest = with_new_checkpoint(static_node(machine=machine((100 * MIB, 0)))).checkpoint
    assert oldest is not None

    (warning,) = memory_loss_warnings(
        static_node(machine=machine((-100 * MIB, 0))), [oldest, b"{"]
    )

    assert "200Mi" in warning
