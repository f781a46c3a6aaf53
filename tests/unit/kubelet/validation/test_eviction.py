"""Tests for the corrections of the eviction settings."""

import pytest

from memqos.kubelet.validation.eviction import eviction_errors
from tests.support.rejections import config_of, corrections


MEMORY, MISSPELLED, DISK = "memory.available", "memory.avaliable", "nodefs.available"


@pytest.mark.parametrize("field", ["evictionHard", "evictionSoft"])
@pytest.mark.parametrize(
    ("thresholds", "corrected"),
    [
        ({MISSPELLED: "1Gi"}, {MEMORY: "1Gi"}),
        ({MEMORY: "2Gi", MISSPELLED: "1Gi"}, {MEMORY: "2Gi"}),
        ({DISK: "10%", "xyz": "1Gi"}, {DISK: "10%"}),
        ({MEMORY: "1GB"}, {MEMORY: "1G"}),
        ({MEMORY: "some"}, {MEMORY: "100Mi"}),  # kubelet's default
    ],
)
def test_correction_keeps_valid_thresholds_and_repairs_or_drops_the_others(
    field: str, thresholds: dict[str, str], corrected: dict[str, str]
) -> None:
    assert corrections(eviction_errors(config_of({field: thresholds}))) == [{field: corrected}]
