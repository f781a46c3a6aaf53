"""Tests for the settings that depend on a feature gate."""

from typing import Any

import pytest

from memqos.kubelet.validation import validate_config
from tests.support.kubelet.rejections import config_of, corrections
from tests.support.memory_qos.plans import OFF, ON, TIERED


POLICY = "memoryReservationPolicy"
POLICY_GATE = {"featureGates": {"NodeMemoryReservationPolicy": True}}
WORKLOAD_SWAP = {"memorySwap": {"swapBehavior": "WorkloadControlledSwap"}}
LIMITED_SWAP = {"memorySwap": {"swapBehavior": "LimitedSwap"}}


@pytest.mark.parametrize(
    ("settings", "minor_version", "code", "corrected"),
    [
        ({"memoryThrottlingFactor": 80}, 36, "factor-range", {"memoryThrottlingFactor": 0.8}),
        ({POLICY: "Soft"}, 38, "policy-gate-off", POLICY_GATE),
        ({POLICY: "soft", **POLICY_GATE}, 38, "policy-unknown", {POLICY: "Soft"}),
        ({POLICY: "Tiered"}, 37, "policy-unknown", TIERED),
        ({POLICY: "Tiered"} | OFF, 37, "policy-unknown", {POLICY: "None"}),
        (
            WORKLOAD_SWAP,
            38,
            "swap-behavior-unknown",
            {"featureGates": {"WorkloadControlledSwap": True}},
        ),
        (WORKLOAD_SWAP, 37, "swap-behavior-unknown", {}),
        ({"memorySwap": {"swapBehavior": "limited"}}, 37, "swap-behavior-unknown", LIMITED_SWAP),
        (
            {"featureGates": {"MemoryManagerDriftTolerance": True}},
            37,
            "gate-invalid",
            {"featureGates": {}},
        ),
    ],
)
def test_correction_is_the_nearest_setting_that_the_version_accepts(
    settings: Any, minor_version: int, code: str, corrected: Any
) -> None:
    errors = validate_config(config_of(settings), minor_version).findings

    assert [item.code for item in errors] == [code]
    assert corrections(errors) == [corrected]


@pytest.mark.parametrize(
    ("gates", "status"),
    [
        ({"MemoryQoS": True}, "UNKNOWN"),
        ({"MemoryQoS": False}, "FAIL"),
        ({"NodeMemoryReservationPolicy": False}, "FAIL"),
    ],
)
def test_soft_policy_in_a_partial_configuration_fails_only_if_a_gate_is_turned_off(
    gates: Any, status: str
) -> None:
    config = config_of({POLICY: "Soft", "featureGates": gates}, is_partial=True)

    assert validate_config(config, 38).status() == status


@pytest.mark.parametrize(("gates", "has_alternative"), [(ON, False), (OFF, True)])
def test_only_a_fix_that_removes_the_policy_has_an_alternative(
    gates: Any, has_alternative: bool
) -> None:
    (error,) = validate_config(config_of({POLICY: "Soft"} | gates), 38).findings

    assert (error.advice.alternative is not None) is has_alternative


@pytest.mark.parametrize(
    ("others", "is_offered"), [({}, True), ({"ClusterTrustBundle": False}, False)]
)
def test_dependency_is_offered_unless_it_was_turned_off(
    others: dict[str, bool], is_offered: bool
) -> None:
    gates = {"ClusterTrustBundleProjection": True, **others}

    (error,) = validate_config(config_of({"featureGates": gates}), 36).findings

    assert ("enable ClusterTrustBundle too" in error.message) is is_offered
