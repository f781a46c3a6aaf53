"""Plans and checkpoint validation apply the same rules to a kubelet configuration."""

from collections.abc import Iterator
from itertools import product
from random import Random
from typing import Any

import pytest
from attrs import evolve

from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.kubelet.loader import parse_fragment
from memqos.kubelet.merge import ConfigFragment, apply_overlay
from memqos.manifests import NodeFacts
from memqos.memory_manager import (
    Machine,
    NUMANode,
    Reason,
    ValidationInput,
    ValidationResult,
    validate_checkpoint,
)
from memqos.memory_manager.config import placeholder_machine
from memqos.memory_manager.remediation.advice import advise
from memqos.memory_manager.report import report_validation
from memqos.memory_qos import plan_cgroups
from tests.conformance.manager_cases import CAPACITY_BYTES, random_settings
from tests.unit.memory_qos.plan.test_planner import REFUSED, SYSTEM


MACHINE = Machine((NUMANode(0, CAPACITY_BYTES, ()),), CAPACITY_BYTES)
STATIC = {"memoryManagerPolicy": "Static", "reservedMemory": [{"limits": {"memory": "100Mi"}}]}
DRIFT_GATE = {"featureGates": {"MemoryManagerDriftTolerance": True}}
NODES = pytest.mark.parametrize(
    ("minor_version", "machine"),
    [(None, None), (None, MACHINE), (35, MACHINE), (38, MACHINE), (39, None)],
)


def configurations() -> Iterator[KubeletConfig]:
    documents: list[Any] = [settings for settings, _ in REFUSED]
    documents.append(SYSTEM | {"cgroupDriver": "systemd", "systemReservedCgroup": "/a.service"})
    options = [{"memory-drift-tolerance": value} for value in ("bad", "auto", "0", "-1", "1Mi")]
    for policy, gates, option in product((STATIC, {}), (DRIFT_GATE, {}), [*options, {"x": "1"}]):
        documents.append({**policy, **gates, "memoryManagerPolicyOptions": option})
    rng = Random(1)
    documents += [random_settings(rng) for _ in range(150)]
    return map(parse_kubelet_config, documents)


def first_start(
    config: KubeletConfig, minor_version: int | None, machine: Machine | None
) -> ValidationInput:
    return ValidationInput(
        machine=machine or placeholder_machine(config),
        machine_known=machine is not None,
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
    result = validate_checkpoint(inputs)
    while not result.starts:
        remedy = advise(inputs, result)
        assert inputs.config
        assert remedy.fields, result.message
        inputs = evolve(inputs, config=inputs.config.with_fields(remedy.fields))
        after = validate_checkpoint(inputs)
        assert after.message != result.message
        assert all(code in " ".join(remedy.side_effects) for code in after.failure_codes)
        assert not failure_reasons(after) & fixed
        fixed |= failure_reasons(result) - failure_reasons(after)
        result = after
    return fixed


@NODES
def test_plan_and_checkpoint_validation_reject_the_same_configurations_with_the_same_codes(
    minor_version: int | None, machine: Machine | None
) -> None:
    node = NodeFacts(capacity_bytes=machine.capacity_bytes if machine else None)
    verdicts = []
    for config in configurations():
        inputs = first_start(config, minor_version, machine)
        result = validate_checkpoint(inputs)
        plan = plan_cgroups(config, node, kubelet_version=minor_version)
        planned = {item.code for item in plan.report.findings if item.prevents_startup}
        validated = {item.code for item in report_validation(inputs, result).report.failures()}
        assert planned == validated, config
        assert plan.kubelet_starts == result.starts, config
        verdicts.append(result.starts)
    assert min(verdicts.count(True), verdicts.count(False)) > 30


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
    expected = {*reasons[reasons.index(Reason.UNKNOWN_POLICY) :]} - {Reason.KUBELET_WOULD_PANIC}
    checks = {
        "manager-policy-invalid",
        "reservation-invalid",
        "numa-node-limit",
        "swap-refused",
        "reserved-service",
    }
    assert fixed == {*expected, *checks, "reservation-exceeds-capacity"}


def test_fraction_in_reserved_memory_is_accepted_only_after_a_merge() -> None:
    """Both results were verified against kubelet 1.37.2 and 1.38.0-rc.0."""
    base = parse_fragment(
        b"kind: KubeletConfiguration\nmemoryManagerPolicy: Static\n"
        b"evictionHard: {memory.available: 1.5Gi}\n"
        b"reservedMemory: [{numaNode: 0, limits: {memory: 1.5Gi}}]\n",
        "kubelet.yaml",
    )
    merged = apply_overlay(base, ConfigFragment(fields={"maxPods": 50}))

    assert "such as 1536Mi" in plan_cgroups(base.parse("kubelet.yaml")).report.findings[0].message
    assert plan_cgroups(merged.parse("kubelet.yaml")).kubelet_starts


@pytest.mark.parametrize(("minor_version", "starts"), [(30, False), (31, True)])
def test_numa_limit_option_is_rejected_before_1_31(minor_version: int, starts: bool) -> None:
    config = KubeletConfig(
        topology_manager_policy="restricted",
        topology_manager_policy_options={"max-allowable-numa-nodes": "16"},
    )

    assert validate_checkpoint(first_start(config, minor_version, MACHINE)).starts is starts
