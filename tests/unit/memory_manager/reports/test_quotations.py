"""What follows "kubelet reports" is literal. The texts are from the source of kubelet 1.37."""

from typing import Any

import pytest

from memqos.memory_manager.reports.kubelet_log import explain_startup_log
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.reports.validation import report_log, validate_checkpoint
from tests.support.inputs.vectors import v3_text
from tests.support.memory_manager.static_node import (
    GIB,
    checkpoint,
    machine,
    reserved_memory,
    static_node,
)


def first_message(fields: Any = None, **changes: Any) -> str:
    return validate_checkpoint(static_node(fields, **changes)).report.findings[0].message


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        (
            {"memoryManagerPolicy": "BestEffort"},
            'policy "BestEffort" is not available for platform "linux"',
        ),
        (
            {"systemReserved": {}, "evictionHard": {"memory.available": "500M"}},
            'the total amount "1Gi" of type "memory" is not equal to the value "500M"',
        ),
        (
            {"systemReserved": {"memory": "1Gi"}, "kubeReserved": {"memory": "1024M"}},
            'the total amount "1Gi" of type "memory" is not equal to the value "2150976Ki"',
        ),
        (
            {"reservedMemory": reserved_memory("1024M", "1Gi")},
            'the total amount "2048576Ki" of type "memory" is not equal to the value "1Gi"',
        ),
    ],
)
def test_rejected_setting_is_quoted_literally(fields: Any, text: str) -> None:
    assert f"kubelet reports: {text}" in first_message(fields)


@pytest.mark.parametrize(
    ("system", "kube", "threshold", "quoted", "explained"),
    [
        ("1073741824", "1Gi", "100Mi", "2252341248", "2148Mi"),
        ("500M", "500M", "100M", "1100M", "1100M"),
    ],
)
def test_only_the_quotation_needs_the_notation_of_kubelet(
    system: str, kube: str, threshold: str, quoted: str, explained: str
) -> None:
    fields = {
        "systemReserved": {"memory": system},
        "kubeReserved": {"memory": kube},
        "evictionHard": {"memory.available": threshold},
    }

    validation = validate_checkpoint(static_node(fields, checkpoint=None))

    assert f'not equal to the value "{quoted}"' in validation.report.findings[0].message
    assert f"must add up to {explained}:" in validation.remedy.explanation


def test_missing_numa_node_is_named_after_the_quotation() -> None:
    state = checkpoint()
    state["entries"]["db"]["main"][0]["numaAffinity"] = [7]

    assert first_message(checkpoint=v3_text(state).encode()).endswith(
        "uses the NUMA that does not exist. The machine lacks NUMA node 7"
    )


def test_errors_of_kep_6232_are_not_quotations() -> None:
    shortfall = first_message(
        checkpoint=v3_text(checkpoint(6 * GIB)).encode(),
        machine=machine((-1, 0)),
        drift_tolerance="1Gi",
    )
    options = first_message({"memoryManagerPolicy": "None"}, drift_tolerance="1Gi")

    assert "does not fit" in shortfall
    assert "does not support policy options" in options
    assert "kubelet reports" not in shortfall + options


def test_logged_error_with_shortened_sizes_is_not_a_quotation() -> None:
    line = 'Resource "memory" has a reservation of {{9000 0}} but capacity of {{8000 0}}. Expected'

    (finding,) = report_log(explain_startup_log(line, None), None, NodeContext()).report.findings

    assert finding.message == 'Resource "memory" has a reservation of 9000 but capacity of 8000.'
