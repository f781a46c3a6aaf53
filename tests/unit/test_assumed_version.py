"""Tests that validation and planning agree when the kubelet version is only assumed."""

import pytest

from memqos import plan_cgroups, validate_checkpoint
from memqos.reporting.missing_inputs import MissingInput
from tests.support.memory_manager.static_node import static_node


@pytest.mark.parametrize(
    "fields",
    [
        {"featureGates": {"NodeMemoryReservationPolicy": True}, "memoryReservationPolicy": "Soft"},
        {"featureGates": {"WorkloadControlledSwap": True}},
        {"kubeReserved": {"hugepages-2Mi": "2Mi"}},
    ],
)
@pytest.mark.parametrize(("factor", "codes"), [(None, []), (90, ["factor-range"])])
def test_setting_of_a_newer_version_is_not_an_error_of_the_assumed_one(
    fields: dict[str, object], factor: int | None, codes: list[str]
) -> None:
    fields = {**fields, "memoryManagerPolicy": "None", "memoryThrottlingFactor": factor}
    node = static_node(fields, checkpoint=None, kubelet_version=None)

    for report in (validate_checkpoint(node).report, plan_cgroups(node.config).report):
        assert [finding.code for finding in report.failures()] == codes
        assert [note.needs for note in report.unchecked] == [MissingInput.KUBELET_VERSION]
