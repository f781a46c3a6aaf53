"""Tests for the advice about Memory QoS settings that lack their feature gate."""

from typing import Any

import pytest

from memqos import plan_cgroups
from tests.support.plans import OFF, TIERED


@pytest.mark.parametrize(
    ("config", "version", "loss", "alternative"),
    [
        (TIERED, "1.36", "not protected", "1.37"),
        (OFF | TIERED, "1.37", "not protected", "enable"),
        (OFF | {"memoryThrottlingFactor": 0.8}, "1.37", "not throttled", "enable"),
    ],
)
def test_fix_that_drops_a_setting_names_the_loss_and_a_way_to_keep_it(
    config: dict[str, Any], version: str, loss: str, alternative: str
) -> None:
    (finding,) = plan_cgroups(config, kubelet_version=version).report.findings

    assert loss in finding.advice.side_effects[0]
    assert finding.advice.alternative is not None
    assert alternative in finding.advice.alternative.description
