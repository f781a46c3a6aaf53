"""Tests for the advice about Memory QoS settings that lack their feature gate."""

from typing import Any

import pytest

from memqos import plan_cgroups
from memqos.kubelet.sources.files.loader import as_config
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.plan.choices import Choices
from memqos.memory_qos.plan.targets import ProposedChange, plan_targets
from tests.support.memory_qos.plans import OFF, TIERED


FACTOR = {"memoryThrottlingFactor": 0.8}
HARD = {"memoryReservationPolicy": "Hard"}
QOS_GATE = {"featureGates": {"MemoryQoS": True}}
POLICY_GATE = {"featureGates": {"NodeMemoryReservationPolicy": True}}


@pytest.mark.parametrize(
    ("config", "version", "edits"),
    [
        (TIERED, 35, [{"kubelet": "1.37"}]),
        (TIERED, 36, [{"kubelet": "1.37"}]),
        (OFF | TIERED, 36, [{"kubelet": "1.37"}, QOS_GATE]),
        (OFF | TIERED, 37, [QOS_GATE]),
        (FACTOR, 36, [QOS_GATE]),
        (OFF | FACTOR, 37, [QOS_GATE]),
        (HARD, 37, [{"kubelet": "1.38"}, POLICY_GATE]),
    ],
)
def test_first_fix_makes_a_new_setting_work(
    config: dict[str, Any], version: int, edits: list[object]
) -> None:
    (finding,) = plan_cgroups(config, kubelet_version=version).report.findings

    assert [edit.fields for edit in finding.advice.edits] == edits
    assert finding.advice.alternative is not None


def test_upgrade_fixes_both_a_new_policy_and_its_gate() -> None:
    findings = plan_cgroups(HARD | POLICY_GATE, kubelet_version=37).report.findings

    assert [finding.code for finding in findings] == ["gate-invalid", "policy-unknown"]
    for finding in findings:
        assert [edit.fields for edit in finding.advice.edits] == [{"kubelet": "1.38"}]
        assert finding.advice.alternative is not None


@pytest.mark.parametrize(
    ("current", "proposed", "version", "fields"),
    [
        (TIERED, TIERED, 36, {"memoryReservationPolicy": "None"}),
        (TIERED, OFF | TIERED, 37, {"memoryReservationPolicy": "None"}),
        (FACTOR, OFF | FACTOR, 37, {"memoryThrottlingFactor": None}),
    ],
)
def test_first_fix_completes_a_rollback_or_a_downgrade(
    current: dict[str, Any], proposed: dict[str, Any], version: int, fields: object
) -> None:
    change = ProposedChange(as_config(proposed), version)

    plan = plan_targets(
        as_config(current), NodeFacts(), {}, Choices(kubelet_version=37), change=change
    )

    (finding,) = plan.report.findings
    assert [edit.fields for edit in finding.advice.edits] == [fields]
    assert finding.advice.side_effects
    assert finding.advice.alternative is not None


@pytest.mark.parametrize(
    ("names", "explanation"),
    [
        (["MemoryQos"], "Rename MemoryQos to MemoryQoS in featureGates"),
        (["MemoryQos", "MemoryQoS"], 'Remove "MemoryQos: true" from featureGates'),
        (
            ["MemoryQos", "Old"],
            'Rename MemoryQos to MemoryQoS in featureGates. Remove "Old: true" from featureGates',
        ),
    ],
)
def test_explanation_matches_the_edit_of_the_gates(names: list[str], explanation: str) -> None:
    config = {"featureGates": dict.fromkeys(names, True)}

    advice = plan_cgroups(config, kubelet_version=37).report.findings[0].advice

    assert advice.explanation == f"{explanation} by making the following change."
    assert [edit.fields for edit in advice.edits] == [QOS_GATE]


def test_misspelled_gate_is_reported_on_a_version_whose_memory_qos_is_not_modeled() -> None:
    config = {"featureGates": {"MemoryQOS": True}}

    (finding,) = plan_cgroups(config, kubelet_version=30).report.findings

    assert finding.code == "gate-invalid"
