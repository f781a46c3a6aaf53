"""Tests that the commands share one list of checks, and one repair of the totals."""

from typing import Any

import pytest

from memqos import NodeFacts, plan_cgroups, validate_checkpoint
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.rejections import placeholder_fields
from memqos.manifests.node import resolve_node
from memqos.reporting.advice import edited_fields
from memqos.reporting.report import Report
from tests.support.kubelet.rejections import config_of, reserved_memory
from tests.support.memory_manager.static_node import GIB, static_node


NODE = NodeFacts(
    name="a",
    capacity_bytes=16 * GIB,
    hugepages_by_size=(("hugepages-2Mi", 2 * GIB),),
    numa_nodes=(0, 1),
    online_cpus=frozenset(range(4)),
)
SYSTEM = [
    {},
    {"memory": "924Mi"},
    {"memory": "924MB"},
    {"memory": "1.1Gi"},
    {"memory": "20Gi"},
    {"memory": "924Mi", "hugepages-2Mi": "4Mi"},
    {"memory": "924Mi", "hugepages-2Mi": "4Gi"},
]
THRESHOLDS = ["100Mi", "0%", "5%", "20Gi"]
RESERVED_MEMORY = [
    (),
    ("1Gi",),
    ("512Mi", "512Mi"),
    ("0", "2Gi"),
    ("1.5Gi",),
    ("1740Mi",),
    ("20580Mi",),
    ("256Mi", "256Mi", "512Mi"),
]


def reports(config: KubeletConfig) -> tuple[Report, Report]:
    """Return the reports of both commands for the same node, which has no checkpoint."""
    inputs = static_node(
        config=config, checkpoint=None, kubelet_version=38, online_cpus=NODE.online_cpus
    )
    plan = plan_cgroups(config=config, node=NODE, kubelet_version=38)
    return plan.report, validate_checkpoint(inputs).report


def advised_fields(report: Report) -> dict[str, Any]:
    """Return the edits of all startup errors."""
    errors = (item for item in report.findings if item.prevents_startup)
    return {name: value for item in errors for name, value in edited_fields(item.advice).items()}


def starts(report: Report) -> bool:
    """Return whether no finding keeps kubelet from starting."""
    return not any(item.prevents_startup for item in report.findings)


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("threshold", THRESHOLDS)
@pytest.mark.parametrize("system", SYSTEM)
@pytest.mark.parametrize("policy", ["None", "Static"])
def test_plan_and_validation_advise_the_same_fields_and_those_pass(
    policy: str, system: dict[str, str], threshold: str
) -> None:
    for amounts in RESERVED_MEMORY:
        settings = {
            "memoryManagerPolicy": policy,
            "systemReserved": system,
            "evictionHard": {"memory.available": threshold},
        } | reserved_memory(*amounts)
        config = config_of(settings)

        plan, validation = reports(config)

        assert starts(plan) == starts(validation), settings
        assert advised_fields(plan).keys() == advised_fields(validation).keys(), settings
        if any(map(placeholder_fields, plan.findings)):  # Only the operator knows the right size.
            continue
        for fields in filter(None, map(advised_fields, (plan, validation))):
            assert all(map(starts, reports(config.with_fields(fields)))), settings


@pytest.mark.parametrize(
    ("stated", "applies"),
    [
        (NodeFacts(), True),
        (NodeFacts(name="a", capacity_bytes=16 * GIB - 4096), True),
        (NodeFacts(name="b", capacity_bytes=16 * GIB), False),
        (NodeFacts(capacity_bytes=256 * GIB), False),
    ],
)
def test_cpus_of_a_node_do_not_apply_to_another_machine(
    stated: NodeFacts, *, applies: bool
) -> None:
    from_file, _ = resolve_node([stated], NodeFacts(), detected=NODE)
    from_option, _ = resolve_node([], stated, detected=NODE)

    assert from_file.online_cpus == from_option.online_cpus
    assert (from_file.online_cpus == NODE.online_cpus) is applies
