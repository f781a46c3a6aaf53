"""Tests for memoryManagerPolicyOptions, as KEP-6232 specifies them."""

from typing import Any

import pytest

from memqos.kubelet.validation.policy_options import repair_options
from memqos.kubelet.validation.review import review_config
from tests.support.kubelet.rejections import config_of
from tests.support.memory_qos.plans import STATIC


FIELD = "memoryManagerPolicyOptions"
GATE = {"featureGates": {"MemoryManagerDriftTolerance": True}}
GATE_OFF = {"featureGates": {"MemoryManagerDriftTolerance": False}}


def tolerance(value: str) -> dict[str, Any]:
    """Build the options with one drift tolerance."""
    return {FIELD: {"memory-drift-tolerance": value}}


@pytest.mark.parametrize(
    ("value", "corrected"),
    [("64MB", "64Mi"), ("0Mi", "off"), ("0", "off"), ("Off", "off"), ("yes", "auto")],
)
def test_invalid_tolerance_becomes_the_nearest_valid_one(value: str, corrected: str) -> None:
    assert repair_options(config_of(STATIC | GATE | tolerance(value)), 37) == tolerance(corrected)


@pytest.mark.parametrize(
    ("settings", "corrected"),
    [
        (STATIC | GATE | {FIELD: {"memory-drift-tolerence": "64M"}}, tolerance("64M")),
        (STATIC | GATE | {FIELD: {"xyz": "1"}}, {FIELD: None}),
        (GATE | tolerance("auto"), {FIELD: None}),
        (STATIC | tolerance("auto"), {FIELD: None}),  # The gate would stop kubelet 1.37.
    ],
)
def test_options_are_removed_unless_a_tolerance_can_take_effect(
    settings: Any, corrected: Any
) -> None:
    assert repair_options(config_of(settings), 37) == corrected


@pytest.mark.parametrize(
    ("settings", "status"),
    [
        (STATIC | tolerance("auto"), "UNKNOWN"),
        (GATE | tolerance("auto"), "UNKNOWN"),
        (GATE | tolerance("yes"), "FAIL"),
        (GATE_OFF | tolerance("auto"), "FAIL"),
    ],
)
def test_options_in_a_partial_configuration_fail_only_if_no_other_file_can_help(
    settings: Any, status: str
) -> None:
    config = config_of(settings, is_partial=True)

    assert review_config(config, 37, kep_6232=True).report.status() == status


def test_options_are_ignored_without_kep_6232() -> None:
    assert not review_config(config_of(tolerance("yes")), 37).report.findings


def test_options_are_not_checked_against_an_unknown_policy() -> None:
    config = config_of({"memoryManagerPolicy": "On"} | tolerance("auto"))

    errors = review_config(config, 37, kep_6232=True).report.findings

    assert [item.setting for item in errors] == ["memoryManagerPolicy"]
