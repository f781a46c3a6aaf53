"""Tests for the corrections of a kubelet configuration that prevents startup."""

import re
from typing import Any

import pytest

from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.remediation.config_fixes import repair_config
from memqos.memory_manager.remediation.partial_remedies import explain_reservation
from memqos.memory_manager.remediation.resets import loses_pinning
from memqos.memory_manager.startup.inputs import with_coverage
from tests.support.inputs.vectors import v3_text
from tests.support.memory_manager.static_node import (
    GIB,
    MIB,
    checkpoint,
    kubelet_config,
    machine,
    reserved_memory,
    static_node,
)


HUGEPAGES = "hugepages-2Mi"
STATIC = {"memoryManagerPolicy": "Static"}
MISSPELLED = {"memoryManagerPolicy": "static"}
POLICY_NONE = {"memoryManagerPolicy": "None"}


def system(amount: str) -> dict[str, Any]:
    """Return the field that reserves memory for the system."""
    return {"systemReserved": {"memory": amount}}


def reserved(*amounts: str) -> dict[str, Any]:
    """Return the field that reserves memory on the first NUMA nodes."""
    return {"reservedMemory": reserved_memory(*amounts)}


def eviction(threshold: str) -> dict[str, Any]:
    """Return the field that sets the hard eviction threshold."""
    return {"evictionHard": {"memory.available": threshold}}


def hugepage_checkpoint(size: int) -> bytes:
    """Return a checkpoint in which NUMA node 0 reserves `size` bytes of hugepages."""
    document = checkpoint()
    document["machineState"]["0"]["memoryMap"][HUGEPAGES]["systemReserved"] = size
    return v3_text(document).encode()


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        pytest.param(system("3996Mi"), reserved("4Gi"), id="large-reservation-that-fits"),
        pytest.param(system("1436Mi") | reserved("1.5Gi"), reserved("1536Mi"), id="fraction"),
        pytest.param(
            system("2460Mi") | reserved("1.5Gi", "1Gi"),
            reserved("1536Mi", "1Gi"),
            id="one-fraction",
        ),
        pytest.param(
            system("1Gi") | eviction("25%"), eviction("4Gi") | reserved("5Gi"), id="percentage"
        ),
        pytest.param(
            {"systemReserved": {}} | reserved("2Gi"), system("1948Mi"), id="only-reserved-memory"
        ),
        pytest.param(
            {"systemReserved": {}} | eviction("25%") | reserved("5Gi"),
            system("1Gi") | eviction("4Gi"),
            id="only-reserved-memory-and-percentage",
        ),
        pytest.param(
            {"systemReserved": {}} | eviction("1Gi") | reserved("2Gi"),
            reserved("1Gi"),
            id="threshold-matches-the-checkpoint",
        ),
        pytest.param(
            {"systemReserved": {}} | eviction("0%") | reserved(),
            system("100Mi") | reserved("50Mi", "50Mi"),
            id="nothing-reserved",
        ),
        pytest.param(
            MISSPELLED | system("20380Mi") | reserved("20Gi"),
            STATIC | system("924Mi") | reserved("1Gi"),
            id="excess-behind-another-error",
        ),
        pytest.param(
            {"featureGates": {"Unheard": True}} | reserved("2Gi"),
            {"featureGates": {}} | reserved("1Gi"),
            id="total-behind-another-error",
        ),
    ],
)
def test_static_policy_gets_reservations_that_add_up(
    fields: dict[str, Any], expected: dict[str, Any]
) -> None:
    assert repair_config(static_node(fields)) == expected


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (system("20Gi"), {}),
        ({"systemReserved": {}} | eviction("0%"), {}),
        ({"memoryManagerPolicy": "none"} | reserved("1.5Gi"), POLICY_NONE),
    ],
)
def test_policy_none_ignores_reserved_memory_and_the_checkpoint(
    fields: dict[str, Any], expected: dict[str, Any]
) -> None:
    state = hugepage_checkpoint(2 * MIB)

    assert (
        repair_config(static_node(POLICY_NONE | fields, checkpoint=state, kubelet_version=38))
        == expected
    )


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (reserved("2Gi"), system("1948Mi")),
        (eviction("5%") | reserved("2Gi"), {}),
        (eviction("0.0001%") | reserved("2Gi"), {}),
        (eviction("5%") | system("924Mi"), eviction("100Mi") | reserved("1Gi")),
    ],
)
def test_correction_never_uses_the_size_of_a_placeholder_machine(
    fields: dict[str, Any], expected: dict[str, Any]
) -> None:
    config = kubelet_config(STATIC | fields)
    inputs = static_node(
        config=config, machine=placeholder_machine(config), checkpoint=None, kubelet_version=38
    )

    assert repair_config(with_coverage(inputs, machine_known=False)) == expected


@pytest.mark.parametrize(
    ("configured", "recorded", "expected"),
    [
        pytest.param("1Gi", 0, {"reservedMemory"}, id="whole-pool"),
        pytest.param("1026Mi", 0, {"kubeReserved"}, id="more-than-the-pool"),
        pytest.param("2Mi", 2 * MIB, {"reservedMemory"}, id="as-recorded"),
        pytest.param(
            "2Mi", GIB, {"reservedMemory", "kubeReserved", "systemReserved"}, id="restored"
        ),
        pytest.param("2Mi", 2 * GIB, {"reservedMemory"}, id="recorded-no-longer-fits"),
    ],
)
def test_hugepage_reservation_changes_only_to_fit_the_pool_or_the_checkpoint(
    configured: str, recorded: int, expected: set[str]
) -> None:
    inputs = static_node(
        {"kubeReserved": {HUGEPAGES: configured}},
        machine=machine(pages=256),
        checkpoint=hugepage_checkpoint(recorded),
        kubelet_version=38,
    )

    assert repair_config(inputs).keys() == expected


@pytest.mark.parametrize(
    ("version", "expected"),
    [
        (None, {}),
        (37, reserved("1Gi")),
        (
            38,
            {
                "systemReserved": {"memory": "924Mi", HUGEPAGES: "2Mi"},
                "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi", HUGEPAGES: "2Mi"}}],
            },
        ),
    ],
)
def test_recorded_hugepages_are_restored_since_1_38(
    version: int | None, expected: dict[str, Any]
) -> None:
    state = hugepage_checkpoint(2 * MIB)

    assert (
        repair_config(static_node(reserved("2Gi"), checkpoint=state, kubelet_version=version))
        == expected
    )


def test_required_totals_are_zero_if_nothing_is_reserved() -> None:
    entry = {"numaNode": 0, "limits": {HUGEPAGES: "2Mi"}}
    config = kubelet_config({"evictionHard": {}, "reservedMemory": [entry]})

    assert re.findall(r"\b\d+\b", explain_reservation(config, machine())) == ["0", "0"]


def test_percentage_is_explained_with_its_amount() -> None:
    explanation = explain_reservation(kubelet_config(system("1Gi") | eviction("25%")), machine())

    assert re.findall(r"\d+(?:Gi|%)", explanation) == ["5Gi", "1Gi", "4Gi", "25%"]


def test_invalid_tolerance_is_corrected_and_keeps_its_gate() -> None:
    fields = {
        "featureGates": {"MemoryManagerDriftTolerance": True},
        "memoryManagerPolicyOptions": {"memory-drift-tolerance": "64MB"},
    }

    assert repair_config(static_node(fields, kubelet_version=None)) == {
        "memoryManagerPolicyOptions": {"memory-drift-tolerance": "64Mi"}
    }


def test_pinning_is_lost_only_if_the_node_had_it() -> None:
    assert loses_pinning(static_node(), "None")
    assert not loses_pinning(static_node(checkpoint=None), "None")


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (system("20380Mi") | reserved("20Gi"), system("924Mi") | reserved("1Gi")),
        ({"systemReserved": {}} | eviction("1Gi") | reserved("2Gi"), reserved("1Gi")),
    ],
)
def test_numa_node_without_recorded_tables_reserves_nothing(
    fields: dict[str, Any], expected: dict[str, Any]
) -> None:
    document = checkpoint()
    document["machineState"]["1"]["memoryMap"] = {}
    inputs = static_node(fields, checkpoint=v3_text(document).encode(), kubelet_version=38)

    assert repair_config(inputs) == expected


def test_recorded_split_is_restored_without_the_size_of_the_machine() -> None:
    inputs = with_coverage(static_node(reserved("1Gi", "1Gi")), machine_known=False)

    assert repair_config(inputs) == reserved("1Gi")


def test_drift_tolerance_gate_is_no_reason_to_remove_reserved_memory() -> None:
    gate = {"featureGates": {"MemoryManagerDriftTolerance": True}}
    inputs = static_node(POLICY_NONE | gate | system("2GiB"), kubelet_version=None)

    assert repair_config(inputs) == system("2Gi")


def test_policy_none_drops_a_reserved_memory_that_kubelet_rejects() -> None:
    assert repair_config(static_node(POLICY_NONE | reserved("0"))) == reserved()


def test_machine_without_numa_nodes_has_no_correction() -> None:
    assert repair_config(static_node(machine=Machine((), 16 * GIB))) == {}
