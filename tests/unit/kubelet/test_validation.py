"""Plans and checkpoint validation apply the same rules to a kubelet configuration."""

from collections.abc import Iterator
from itertools import product
from random import Random
from typing import Any

import pytest
from attrs import evolve

from memqos.base.versions import NEWEST_KUBELET
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.kubelet.sources.files.loader import parse_fragment
from memqos.kubelet.sources.settings.effective import effective_config
from memqos.kubelet.sources.settings.fragment import ConfigFragment
from memqos.kubelet.sources.settings.merging import apply_overlay
from memqos.manifests.node import NodeFacts
from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.policy.machine import Machine, NUMANode
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.remediation.advisor import advise
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.reports.validation import report_validation
from memqos.memory_manager.startup.inputs import Coverage, ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.memory_manager.startup.validate import with_new_checkpoint
from memqos.memory_qos.plan.pipeline import plan_cgroups
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from tests.conformance.manager_cases import CAPACITY_BYTES
from tests.conformance.settings import random_settings
from tests.support.memory_qos.plans import REFUSED, SYSTEM


MACHINE = Machine((NUMANode(0, CAPACITY_BYTES, ()),), CAPACITY_BYTES)
STATIC = {"memoryManagerPolicy": "Static", "reservedMemory": [{"limits": {"memory": "100Mi"}}]}
DRIFT_GATE = {"featureGates": {"MemoryManagerDriftTolerance": True}}
TOO_LARGE: list[dict[str, Any]] = [
    {"kubeReserved": {"memory": "900Gi"}},
    {
        "kubeReserved": {"memory": "900Gi"},
        "evictionHard": {"memory.available": "1Gi"},
        "memoryManagerPolicy": "Static",
        "reservedMemory": [{"numaNode": 0, "limits": {"memory": "901Gi"}}],
    },
]
NODES = pytest.mark.parametrize(
    ("minor_version", "machine"),
    [(None, None), (None, MACHINE), (35, MACHINE), (38, MACHINE), (NEWEST_KUBELET + 1, None)],
)


def configurations() -> Iterator[KubeletConfig]:
    documents: list[Any] = [*(settings for settings, _ in REFUSED), *TOO_LARGE]
    documents.append(SYSTEM | {"cgroupDriver": "systemd", "systemReservedCgroup": "/a.service"})
    options = [{"memory-drift-tolerance": value} for value in ("bad", "auto", "0", "-1", "1Mi")]
    for policy, gates, option in product(
        (STATIC, {}), (DRIFT_GATE, {}), [*options, {"drift-tolerance": "1Mi"}, {"x": "1"}]
    ):
        documents.append({**policy, **gates, "memoryManagerPolicyOptions": option})
    rng = Random(1)
    documents += [random_settings(rng) for _ in range(150)]
    return map(parse_kubelet_config, documents)


def first_start(
    config: KubeletConfig, minor_version: int | None, machine: Machine | None
) -> ValidationInput:
    return ValidationInput(
        machine=machine or placeholder_machine(config),
        coverage=Coverage(machine_known=machine is not None),
        checkpoint=None,
        kernel_image=None,
        config=config,
        kubelet_version=minor_version,
    )


def failure_reasons(result: ValidationResult) -> set[str]:
    """Return the Memory Manager's reason, and the codes of the other failures."""
    reasons = {failure.code for failure in result.other_failures}
    if not result.memory_checks_pass:
        reasons.add(result.failure_codes[0] if result.excess else result.reason)
    return reasons


def apply_fixes(inputs: ValidationInput) -> set[str]:
    """Follow the advice until the checks pass, and return the codes that were fixed."""
    fixed: set[str] = set()
    result = predict_startup(inputs)
    while not result.starts:
        remedy = advise(inputs, result)
        assert inputs.config
        if remedy.instructions:  # Only the operator knows the value.
            break
        assert remedy.fields, result.message
        inputs = evolve(inputs, config=inputs.config.with_fields(remedy.fields))
        after = predict_startup(inputs)
        assert after.message != result.message
        assert all(code in " ".join(remedy.side_effects) for code in after.failure_codes)
        assert not failure_reasons(after) & fixed
        fixed |= failure_reasons(result) - failure_reasons(after)
        result = after
    return fixed


@pytest.mark.sweep
@NODES
def test_plan_and_checkpoint_validation_reject_the_same_configurations_with_the_same_codes(
    minor_version: int | None, machine: Machine | None
) -> None:
    node = NodeFacts(capacity_bytes=machine.capacity_bytes if machine else None)
    verdicts = []
    for config in configurations():
        inputs = first_start(config, minor_version, machine)
        result = predict_startup(inputs)
        plan = plan_cgroups(config, node, kubelet_version=minor_version)
        planned = {item.code for item in plan.report.findings if item.prevents_startup}
        validated = {item.code for item in report_validation(inputs, result).report.failures()}
        assert planned == validated, config
        is_unknown = (
            minor_version is None and "MemoryManagerDriftTolerance" in config.feature_gates
        )
        assert plan.kubelet_starts == (result.starts and not is_unknown), config
        verdicts.append(result.starts)
    assert min(verdicts.count(True), verdicts.count(False)) > 30


def checkpoints() -> list[bytes | None]:
    """Return a damaged checkpoint, one for each policy, and one with another reservation."""
    reserved = STATIC | {
        "kubeReserved": {"memory": "100Mi"},
        "reservedMemory": [{"limits": {"memory": "200Mi"}}],
    }
    configs = map(parse_kubelet_config, ({}, STATIC, reserved))
    nodes = (first_start(config, None, MACHINE) for config in configs)
    return [b'{"policyName":', *(with_new_checkpoint(node).checkpoint for node in nodes)]


@pytest.mark.sweep
@pytest.mark.parametrize("stride", [20, 1])
def test_checkpoint_does_not_hide_the_code_of_a_rejected_configuration(stride: int) -> None:
    node = NodeFacts(capacity_bytes=CAPACITY_BYTES)
    files = checkpoints()
    checkpoint_codes = {"checkpoint-invalid-json", "policy-mismatch", "system-reserved-differs"}
    seen = set()
    for config in (*map(parse_kubelet_config, TOO_LARGE), *list(configurations())[::stride]):
        plan = plan_cgroups(config, node)
        planned = {item.code for item in plan.report.findings if item.prevents_startup}
        for checkpoint in files if planned else ():
            inputs = evolve(first_start(config, None, MACHINE), checkpoint=checkpoint)
            report = report_validation(inputs, predict_startup(inputs)).report
            validated = {item.code for item in report.failures()}
            assert validated - checkpoint_codes == planned, config
            if "reservation-exceeds-capacity" in planned:
                seen |= validated
    assert seen > checkpoint_codes


@pytest.mark.parametrize("settings", TOO_LARGE)
def test_excess_reservation_gets_words_whatever_the_checkpoint_hides(
    settings: dict[str, Any],
) -> None:
    fresh = first_start(parse_kubelet_config(settings), None, MACHINE)
    for checkpoint in (None, b'{"policyName":', with_new_checkpoint(fresh).checkpoint):
        inputs = evolve(fresh, checkpoint=checkpoint)
        result = predict_startup(inputs)
        findings = report_validation(inputs, result).report.findings

        assert findings[0].code == result.failure_codes[0]
        assert findings[-1].code == "reservation-exceeds-capacity"
        assert [item.advice.steps for item in findings] == [()] * len(findings)


def test_excess_is_not_reported_for_a_machine_that_may_not_be_the_node() -> None:
    config = parse_kubelet_config(TOO_LARGE[0])
    inputs = evolve(first_start(config, None, MACHINE), checkpoint=b'{"policyName":')
    node = NodeContext(notes=(Note("a copy", MissingInput.MATCHING_MACHINE),))

    report = report_validation(inputs, predict_startup(inputs), node).report

    assert [item.code for item in report.findings] == ["checkpoint-invalid-json"]
    assert "reservation-fits-machine" in {item.check for item in report.skipped}


def test_excess_is_named_even_if_the_order_of_pods_matters() -> None:
    inputs = first_start(parse_kubelet_config(TOO_LARGE[0]), None, MACHINE)
    result = evolve(predict_startup(inputs), order_dependent=True)

    assert "kubeReserved" in advise(inputs, result).instructions[0]


@pytest.mark.sweep
@NODES
def test_checkpoint_advice_fixes_every_rejected_configuration(
    minor_version: int | None, machine: Machine | None
) -> None:
    for config in configurations():
        apply_fixes(first_start(config, minor_version, machine))


def test_every_configuration_reason_has_an_applied_fix() -> None:
    other_node = STATIC | {"reservedMemory": [{"numaNode": 1, "limits": {"memory": "100Mi"}}]}
    fixed = apply_fixes(evolve(first_start(KubeletConfig(), None, MACHINE), has_swap=True))
    for config in (*configurations(), parse_kubelet_config(other_node)):
        fixed |= apply_fixes(first_start(config, None, MACHINE))
    large = Machine(tuple(NUMANode(node, CAPACITY_BYTES, ()) for node in range(9)), CAPACITY_BYTES)
    fixed |= apply_fixes(
        first_start(KubeletConfig(topology_manager_policy="restricted"), None, large)
    )
    reasons = list(Reason)
    without_edit = {Reason.KUBELET_WOULD_PANIC, Reason.OPTION_NEGATIVE, Reason.POLICY_UNAVAILABLE}
    expected = {*reasons[reasons.index(Reason.UNKNOWN_POLICY) :]} - without_edit
    checks = {
        "manager-policy-invalid",
        "reservation-invalid",
        "numa-node-limit",
        "swap-refused",
        "reserved-service",
    }
    assert fixed == {*expected, *checks}


def test_fraction_in_reserved_memory_is_accepted_only_after_a_merge() -> None:
    """Both results were verified against kubelet 1.37.2 and 1.38.0-rc.0."""
    base = parse_fragment(
        b"kind: KubeletConfiguration\nmemoryManagerPolicy: Static\n"
        b"evictionHard: {memory.available: 1.5Gi}\n"
        b"reservedMemory: [{numaNode: 0, limits: {memory: 1.5Gi}}]\n",
        "kubelet.yaml",
    )
    merged = apply_overlay(base, ConfigFragment(fields={"maxPods": 50}))

    assert (
        "such as 1536Mi"
        in plan_cgroups(effective_config(base, "kubelet.yaml")).report.findings[0].message
    )
    assert plan_cgroups(effective_config(merged, "kubelet.yaml")).kubelet_starts


@pytest.mark.parametrize(("minor_version", "starts"), [(30, False), (31, True)])
def test_numa_limit_option_is_rejected_before_1_31(minor_version: int, starts: bool) -> None:
    config = KubeletConfig(
        topology_manager_policy="restricted",
        topology_manager_policy_options={"max-allowable-numa-nodes": "16"},
    )

    assert predict_startup(first_start(config, minor_version, MACHINE)).starts is starts
