"""Tests for the findings and the status of a checkpoint validation."""

import pytest

from memqos import validate_checkpoint
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.reports.validation import report_validation
from memqos.memory_manager.startup.inputs import with_coverage
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from tests.support.memory_manager.static_node import (
    GIB,
    MIB,
    machine,
    reserved_memory,
    static_node,
)


@pytest.mark.parametrize("tolerance", [None, "auto"])
def test_percentage_is_a_reboot_risk_whose_fix_keeps_the_checkpoint(tolerance: str | None) -> None:
    fields = {
        "systemReserved": {"memory": "512Mi"},
        "evictionHard": {"memory.available": "3.125%", "nodefs.available": "10%"},
    }
    node = with_coverage(static_node(fields, drift_tolerance=tolerance), is_rebaselined=True)

    risk = validate_checkpoint(node).reboot_risk

    assert risk is not None
    edit = edited_fields(risk.advice)
    assert edit == {"evictionHard": {"memory.available": "512Mi", "nodefs.available": "10%"}}
    fixed = validate_checkpoint(with_coverage(static_node(fields | edit), is_rebaselined=True))
    assert (fixed.result.reason, fixed.reboot_risk) == ("equal", None)


@pytest.mark.parametrize(
    ("fields", "codes", "changed"),
    [
        ({"memoryThrottlingFactor": 90}, ["factor-range"], ["memoryThrottlingFactor"]),
        ({"reservedMemory": []}, ["reserved-memory-invalid"], ["reservedMemory"]),
        (
            {"memoryManagerPolicy": "static", "reservedMemory": []},
            ["manager-policy-invalid", "reserved-memory-invalid"],
            ["memoryManagerPolicy", "reservedMemory"],
        ),
        (
            {"reservedMemory": reserved_memory("512Mi", "512Mi")},
            ["system-reserved-differs"],
            ["reservedMemory"],
        ),
        (
            {"systemReserved": {"memory": "99Gi"}},
            ["reserved-memory-invalid", "reservation-exceeds-capacity"],
            ["systemReserved"],
        ),
        (
            {"cpuManagerPolicy": "Static"},
            ["manager-policy-invalid", "reservation-invalid"],
            ["cpuManagerPolicy"],  # memqos does not know how many CPUs to reserve.
        ),
        (
            {"cpuManagerPolicy": "None", "cpuManagerPolicyOptions": {"full-pcpus-only": "true"}},
            ["manager-policy-invalid", "manager-policy-invalid"],
            ["cpuManagerPolicy", "cpuManagerPolicyOptions"],
        ),
        (
            {"cpuManagerPolicy": "Static", "reservedSystemCPUs": "0 1"},
            ["manager-policy-invalid", "reservation-invalid"],
            ["cpuManagerPolicy", "reservedSystemCPUs"],
        ),
        (
            {
                "systemReserved": {"memory": "512Mi"},
                "evictionHard": {"memory.available": "3.125%"},
            },
            ["stays-down"],
            [],
        ),
    ],
)
def test_each_field_of_a_fix_has_a_finding_with_its_own_cause(
    fields: dict[str, object], codes: list[str], changed: list[str]
) -> None:
    node = static_node({"featureGates": {"MemoryQos": True}, **fields})

    gate, *others = validate_checkpoint(node).report.findings

    assert [finding.code for finding in (gate, *others)] == ["gate-invalid", *codes]
    assert edited_fields(gate.advice).keys() == {"featureGates", *changed}
    assert "MemoryQos" in gate.advice.explanation
    assert str(gate.evidence["diagnosis"]).startswith("kubelet rejects its configuration")
    assert not any("MemoryQos" in str(finding.evidence) for finding in others)


@pytest.mark.parametrize(
    "fields",
    [{"memoryThrottlingFactor": 90}, {"reservedMemory": []}, {"kubeReserved": {"cpu": "x"}}],
)
@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"machine": machine((-MIB, MIB))}, "total-differs"),
        ({"checkpoint": b'{"policyName":'}, "checkpoint-invalid-json"),
    ],
)
def test_checkpoint_error_behind_a_rejected_setting_has_its_own_finding(
    fields: dict[str, object], changes: dict[str, object], code: str
) -> None:
    _, *later = validate_checkpoint(static_node(fields, **changes)).report.findings

    assert [finding.code for finding in later] == [code]


def test_cpu_state_is_compared_with_the_corrected_policy() -> None:
    state = b'{"policyName":"none","defaultCpuSet":"","checksum":1353318690}'
    node = static_node({"cpuManagerPolicy": "Static"}, cpu_checkpoint=state)

    findings = validate_checkpoint(node).report.findings

    assert [finding.code for finding in findings] == [
        "manager-policy-invalid",
        "reservation-invalid",
        "cpu-manager-state",
    ]


def test_shared_fix_names_the_settings_that_reserve_cpus() -> None:
    node = static_node({"cpuManagerPolicy": "static", "reservedMemory": []})

    memory, _ = validate_checkpoint(node).report.findings

    assert memory.code == "reserved-memory-invalid"
    assert "reservedSystemCPUs, systemReserved or kubeReserved" in memory.advice.explanation


def test_assignment_that_does_not_fit_names_its_pod() -> None:
    inputs = static_node(machine=machine((-6 * GIB, 0)), drift_tolerance="auto")
    node = NodeContext(pod_names={"db": "shop/db-0"})

    (finding,) = report_validation(inputs, predict_startup(inputs), node).report.findings

    assert finding.pod == "Pod/shop/db-0"


@pytest.mark.parametrize(
    ("notes", "later_codes"),
    [((), ["total-differs"]), ((Note("the file is a copy", MissingInput.MATCHING_MACHINE),), [])],
)
def test_drift_behind_a_rejected_setting_counts_only_on_the_same_machine(
    notes: tuple[Note, ...], later_codes: list[str]
) -> None:
    inputs = static_node({"memoryManagerPolicy": "static"}, machine=machine((-MIB, MIB)))

    report = report_validation(inputs, predict_startup(inputs), NodeContext(notes=notes)).report

    assert [item.code for item in report.findings] == ["manager-policy-invalid", *later_codes]
