"""Tests for resolving the Memory Manager's configuration."""

from __future__ import annotations

from typing import Any

import pytest

from memqos.kubelet.config import parse_kubelet_config
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE
from memqos.memory_manager.policy.config import (
    Tolerance,
    ToleranceSource,
    placeholder_machine,
    recorded_machine,
    reservation_uncertainty,
    resolve_tolerance,
    settings_from_config,
)
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.state import MemoryTable, NUMANodeState
from tests.support.inputs.vectors import Case, vectors
from tests.support.memory_manager.static_node import GIB, kubelet_config, reserved_memory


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


MACHINE = Machine((NUMANode(0, 8 * GIB, ()),), 8 * GIB)
STATIC = {"memoryManagerPolicy": "Static", "reservedMemory": reserved_memory("2Gi")}
AUTO = {DRIFT_TOLERANCE: "auto"}


@pytest.mark.parametrize(
    ("fields", "kep_6232", "options"), [(STATIC, True, AUTO), ({}, True, {}), (STATIC, False, {})]
)
def test_option_in_a_partial_configuration_assumes_the_gate_only_with_kep_6232(
    fields: dict[str, Any], options: dict[str, str], *, kep_6232: bool
) -> None:
    config = kubelet_config(fields | {"memoryManagerPolicyOptions": AUTO}, is_partial=True)

    settings = settings_from_config(config, MACHINE, minor_version=37, kep_6232=kep_6232)

    assert (settings.policy_options, settings.drift_tolerance_gate) == (options, kep_6232)
    assert bool(settings.undecided.unchecked) is kep_6232


@pytest.mark.parametrize(
    ("threshold", "added", "is_rejected"),
    [("100Mi", (), True), ("5%", (), False), ("100Mi", ("kubeReserved",), False)],
)
def test_total_is_compared_on_an_unknown_machine_only_if_every_term_is_known(
    threshold: str, added: tuple[str, ...], *, is_rejected: bool
) -> None:
    fields = STATIC | {"evictionHard": {"memory.available": threshold}}
    config = kubelet_config(fields, added_reservations=added)

    settings = settings_from_config(config, MACHINE, minor_version=37, machine_known=False)

    assert isinstance(settings.system_reserved, ConfigRejection) is is_rejected


def test_malformed_reservation_keeps_its_finding() -> None:
    config = kubelet_config({"kubeReserved": {"memory": "1MB"}})

    rejection = settings_from_config(config, MACHINE, minor_version=37).config_rejection

    assert rejection is not None
    assert [error.setting for error in rejection.findings] == ["kubeReserved"]


def test_percentage_in_a_partial_configuration_is_uncertain_without_the_machine() -> None:
    config = kubelet_config(
        STATIC | {"evictionHard": {"memory.available": "25%"}}, is_partial=True
    )

    assert reservation_uncertainty(config, MACHINE, machine_known=True) is None
    assert reservation_uncertainty(config, MACHINE, machine_known=False) is not None


def test_placeholder_has_every_named_numa_node_and_room_for_any_reservation() -> None:
    placeholder = placeholder_machine(kubelet_config(STATIC), [3])

    assert [node.id for node in placeholder.nodes] == [0, 3]
    assert placeholder.capacity_bytes > 2**16 * GIB
    assert [node.id for node in placeholder_machine(None).nodes] == [0]


def test_recorded_machine_omits_null_tables_and_pages_without_a_size() -> None:
    pool = MemoryTable(GIB, 0, GIB, 0, GIB)
    tables = {"memory": None, "hugepages-0": pool, "hugepages-2Mi": pool}

    machine = recorded_machine({0: NUMANodeState(0, tables, (0,))})

    assert machine.nodes == (NUMANode(0, 0, (Hugepages(2048, 512),)),)
