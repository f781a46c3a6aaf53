"""Tests for the corrections of the Node Allocatable settings."""

from typing import Any

import pytest

from memqos.kubelet.validation.allocatable import enforceable_keys, qos_reserved_errors
from tests.support.kubelet.rejections import config_of, corrections
from tests.support.memory_qos.plans import SYSTEM


@pytest.mark.parametrize(
    ("keys", "settings", "expected"),
    [
        (["pod", "xyz"], {}, ["pods"]),
        (["xyz"], {}, ["none"]),
        (["system-reserved"], SYSTEM, ["system-reserved"]),
        (["system-reserved-compressible"], SYSTEM, ["system-reserved-compressible"]),
        (
            ["system-reserved", "system-reserved-compressible"],
            SYSTEM,
            ["system-reserved-compressible"],
        ),
        (["pods", "system-reserved"], SYSTEM | {"systemReservedCgroup": ""}, ["pods"]),
    ],
)
def test_correction_keeps_every_key_that_kubelet_can_enforce(
    keys: list[str], settings: Any, expected: list[str]
) -> None:
    assert enforceable_keys(config_of(settings | {"enforceNodeAllocatable": keys})) == expected


@pytest.mark.parametrize(
    ("reserved", "corrected"),
    [({"cpu": "50%"}, None), ({"cpu": "50%", "memory": "50%"}, {"memory": "50%"})],
)
def test_corrected_qos_reserved_keeps_only_memory(reserved: Any, corrected: Any) -> None:
    errors = qos_reserved_errors(config_of({"qosReserved": reserved}))

    assert corrections(errors) == [{"qosReserved": corrected}]
