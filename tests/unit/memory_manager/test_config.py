"""Tests for resolving the Memory Manager's configuration."""

from __future__ import annotations

import pytest

from memqos.kubelet.config import parse_kubelet_config
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE
from memqos.memory_manager.config import (
    Tolerance,
    ToleranceSource,
    resolve_tolerance,
    settings_from_config,
)
from memqos.memory_manager.machine import Machine, NUMANode
from memqos.memory_manager.reasons import ConfigRejection, Reason
from tests.support.vectors import Case, vectors


@pytest.mark.parametrize("case", vectors("quantity"), ids=lambda case: repr(case["text"]))
def test_tolerance_accepts_only_positive_quantities(case: Case) -> None:
    result = resolve_tolerance({DRIFT_TOLERANCE: case["text"]}, gate=True, image=None)

    if case["accepted_as_tolerance"]:
        assert result == Tolerance(case["bytes"], ToleranceSource.EXPLICIT)
    else:
        assert isinstance(result, ConfigRejection)
        negative = case["ok"] and case["sign"] < 0
        assert result.reason is (Reason.OPTION_NEGATIVE if negative else Reason.OPTION_BAD_VALUE)


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({"reservedMemory": [{"numaNode": 0, "limits": {"memory": "512Mi"}}]}, '"536870920"'),
        ({"kubeReserved": {"memory": "1MB"}}, "1MB"),
        ({"evictionHard": {"memory.available": "101%"}}, "101%"),
    ],
)
def test_invalid_reservation_is_rejected(config: dict[str, object], words: str) -> None:
    """In kubelet's float32 arithmetic, 5% of 10Gi is 8 bytes more than 512Mi."""
    machine = Machine((NUMANode(0, 10 << 30, ()),), 10 << 30)
    eviction = {"evictionHard": {"memory.available": "5%"}, "memoryManagerPolicy": "Static"}

    settings = settings_from_config(
        parse_kubelet_config(eviction | config), machine, minor_version=38
    )

    rejection = settings.config_rejection or settings.system_reserved
    assert isinstance(rejection, ConfigRejection)
    assert words in rejection.message
