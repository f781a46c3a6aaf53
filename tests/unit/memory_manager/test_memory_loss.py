"""Tests for detecting memory that is lost over several boots."""

import pytest

from memqos.core import parse_iomem
from memqos.memory_manager.memory_loss import cumulative_loss


#: 44Mi, so the automatic tolerance is 108Mi.
IMAGE = parse_iomem("01000000-03bfffff : Kernel code")


@pytest.mark.parametrize(
    ("totals_mib", "loss_mib"),
    [
        ([2500, 2400, 2300, 2200, 2100, 2000], 500),
        ([2090, 2060, 2030, 2000], 0),
        ([6096, 6095, 2001, 2000], 0),
        ([1800, 1900, 2000], 0),
    ],
    ids=["gradual", "within-tolerance", "resized-once", "gained"],
)
def test_only_a_gradual_loss_above_the_tolerance_counts(
    totals_mib: list[int], loss_mib: int
) -> None:
    assert cumulative_loss([total << 20 for total in totals_mib], IMAGE) == loss_mib << 20
