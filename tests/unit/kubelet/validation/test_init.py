"""Tests for how the separate checks of a configuration are combined."""

from typing import Any

import pytest

from memqos.kubelet.validation import misspellings, validate_config
from memqos.kubelet.validation.review import Hardware, numa_limit_errors, review_config
from tests.support.kubelet.rejections import config_of, reserved_memory
from tests.support.memory_qos.plans import ALIGNED, STATIC


@pytest.mark.parametrize(("settings", "codes"), [(STATIC, ["numa-node-limit"]), ({}, [])])
def test_reserved_memory_shows_the_number_of_numa_nodes_only_with_the_static_policy(
    settings: Any, codes: list[str]
) -> None:
    config = config_of(ALIGNED | settings | reserved_memory(*9 * ["1Gi"]))

    assert [item.code for item in numa_limit_errors(config, 37).findings] == codes


def test_capacity_is_checked_without_the_correction_of_reserved_memory() -> None:
    config = config_of(STATIC | {"evictionHard": {}})  # The correction reserves 100Mi.

    errors = review_config(config, 37, Hardware(capacity_bytes=64 << 20)).report.findings

    assert [item.code for item in errors] == ["reserved-memory-invalid"]


def test_gate_that_another_file_can_make_valid_still_allows_its_policy() -> None:
    gates = {"NodeMemoryReservationPolicy": True, "AllBeta": False}
    config = config_of({"featureGates": gates, "memoryReservationPolicy": "Soft"}, is_partial=True)

    assert validate_config(config, 38).status() == "UNKNOWN"


def test_misspelled_field_in_a_file_is_an_error() -> None:
    (finding,) = misspellings(config_of({"memoryThrotlingFactor": 0.9}))

    assert finding.severity == "error"


def test_miscased_policy_does_not_hide_an_invalid_option() -> None:
    settings = {
        "memoryManagerPolicy": "static",
        "memoryManagerPolicyOptions": {"memory-drift-tolerance": "-1"},
        "featureGates": {"MemoryManagerDriftTolerance": True},
    }

    report = review_config(
        config_of(settings | reserved_memory("100Mi")), 37, kep_6232=True
    ).report

    assert [item.setting for item in report.findings] == [
        "memoryManagerPolicy",
        "memoryManagerPolicyOptions",
    ]
