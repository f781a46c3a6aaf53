"""Tests for finding the configuration errors that cannot change an updated checkpoint."""

from typing import Any

import pytest

from memqos.kubelet.faults import FlagFault, FlagProblem
from memqos.memory_manager.startup.unrelated_errors import correct_unrelated
from tests.support.memory_manager.static_node import kubelet_config, reserved_memory


@pytest.mark.parametrize(
    ("fields", "unrelated"),
    [
        ({"memoryThrottlingFactor": 90}, ["memoryThrottlingFactor"]),
        ({"featureGates": {"Unheard": True}}, ["featureGates.Unheard"]),
        ({"kubeReserved": {"cpu": "many", "memory": "1Gi"}}, ["kubeReserved"]),
        ({"kubeReserved": {"memory": "1GB"}}, []),
        ({"systemReserved": {"hugepages-2Mi": "2Mi"}}, []),
        ({"evictionHard": {"memory.available": "101%"}}, []),
        ({"featureGates": {"MemoryManagerDriftTolerance": True}}, []),
        (
            {"featureGates": {"MemoryManagerDriftTolerance": False}},
            ["featureGates.MemoryManagerDriftTolerance"],
        ),
        (
            {"reservedMemory": reserved_memory("0"), "memoryThrottlingFactor": 90},
            ["memoryThrottlingFactor"],
        ),
    ],
)
def test_error_is_unrelated_if_its_fix_keeps_the_memory_settings(
    fields: dict[str, Any], unrelated: list[str]
) -> None:
    correction = correct_unrelated(kubelet_config(fields), 37, kep_6232=False)

    assert [error.setting for error in correction.errors] == unrelated


def test_rejected_flag_is_unrelated_unless_it_affects_the_checkpoint() -> None:
    faults = (
        FlagFault(problem=FlagProblem.VALUE, flag="fail-swap-on", setting="failSwapOn"),
        FlagFault(problem=FlagProblem.VALUE, flag="reserved-memory", affects_checkpoint=True),
    )

    correction = correct_unrelated(kubelet_config({}, flag_faults=faults), 37, kep_6232=False)

    assert [error.setting for error in correction.errors] == ["failSwapOn"]
