"""Tests for the findings and the status of a checkpoint validation."""

import pytest

from memqos import plan_cgroups, validate_checkpoint
from memqos.advice import MissingInput
from memqos.kubelet.edits import edited_fields
from memqos.memory_manager.validate import with_coverage
from tests.support.static_node import static_node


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
    "fields",
    [
        {"featureGates": {"NodeMemoryReservationPolicy": True}, "memoryReservationPolicy": "Soft"},
        {"featureGates": {"WorkloadControlledSwap": True}},
        {"kubeReserved": {"hugepages-2Mi": "2Mi"}},
    ],
)
@pytest.mark.parametrize(("factor", "codes"), [(None, [])])
def test_setting_of_a_newer_version_is_not_an_error_of_the_assumed_one(
    fields: dict[str, object], factor: int | None, codes: list[str]
) -> None:
    fields = {**fields, "memoryManagerPolicy": "None", "memoryThrottlingFactor": factor}
    node = static_node(fields, checkpoint=None, kubelet_version=None)

    for report in (validate_checkpoint(node).report, plan_cgroups(node.config).report):
        assert [finding.code for finding in report.failures()] == codes
        assert [note.needs for note in report.unchecked] == [MissingInput.KUBELET_VERSION]
