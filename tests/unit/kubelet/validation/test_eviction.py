"""Tests for the corrections of the eviction settings."""

import pytest

from memqos.kubelet.validation.eviction import eviction_errors
from tests.support.kubelet.rejections import config_of, corrections


MEMORY, MISSPELLED, DISK = "memory.available", "memory.avaliable", "nodefs.available"


@pytest.mark.parametrize("field", ["evictionHard", "evictionSoft"])
@pytest.mark.parametrize(
    ("thresholds", "corrected"),
    [
        ({MISSPELLED: "1Gi"}, {MEMORY: "1Gi"}),
        ({MEMORY: "2Gi", MISSPELLED: "1Gi"}, None),
        ({DISK: "10%", "disk.available": "1Gi"}, None),
        ({MEMORY: "1GB"}, {MEMORY: "1G"}),
        ({MEMORY: "some"}, None),
        ({"memory": "500Mi"}, None),
        ({"nodefs.free": "5%"}, None),
        ({"mem.available": "<500Mi"}, {MEMORY: "500Mi"}),
    ],
)
def test_correction_is_given_only_if_every_entry_is_evident(
    field: str, thresholds: dict[str, str], corrected: dict[str, str] | None
) -> None:
    assert corrections(eviction_errors(config_of({field: thresholds}))) == [
        {field: corrected} if corrected else {}
    ]
