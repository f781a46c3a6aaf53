"""Tests for the settings on each side of a bound that kubelet checks at startup.

The sources are ParseThresholdConfig, ValidateKubeletConfiguration, ParseQOSReserved,
NewPolicyOptions and validateNodeAllocatable in kubelet.
"""

from typing import Any

import pytest

from memqos.kubelet.config import parse_kubelet_config
from memqos.kubelet.validation import manager_errors, validate_config
from memqos.kubelet.validation.cpu_manager import cpu_manager_errors, reserved_cpu_count
from memqos.kubelet.validation.topology import numa_limit_error


MIB = 1 << 20
SIGNAL = "memory.available"


def errors(minor_version: int = 37, **settings: Any) -> list[str]:
    """Return the codes of the errors on a node with 1000Mi of memory and 4Mi of hugepages."""
    config = parse_kubelet_config(settings)
    report = validate_config(config, minor_version)
    if not report.findings:
        report = manager_errors(
            config, minor_version, capacity_bytes=1000 * MIB, hugepages={"hugepages-2Mi": 4 * MIB}
        )
    return [item.code for item in report.findings]


@pytest.mark.parametrize(
    ("field", "key", "accepted", "rejected", "code"),
    [
        # Only these exact strings disable a threshold, so that it needs no grace period.
        ("evictionSoft", SIGNAL, "100%", "100.0%", "eviction-invalid"),
        ("evictionSoft", SIGNAL, "0%", "0.0%", "eviction-invalid"),
        ("evictionHard", SIGNAL, "1", "0", "eviction-invalid"),
        ("evictionHard", SIGNAL, "0.0%", "-0.1%", "eviction-invalid"),
        ("evictionHard", "nodefs.available", "100.0%", "100.1%", "eviction-invalid"),
        ("evictionSoftGracePeriod", SIGNAL, "0s", "-1ns", "eviction-invalid"),
        ("evictionMinimumReclaim", SIGNAL, "0", "-1", "eviction-invalid"),
        ("evictionMinimumReclaim", SIGNAL, "0.1%", "0%", "eviction-invalid"),
        ("qosReserved", "memory", "100%", "101%", "reservation-invalid"),
        ("qosReserved", "memory", "0%", "-1%", "reservation-invalid"),
        ("kubeReserved", "memory", "0", "-1", "reservation-invalid"),
        # The default eviction threshold reserves another 100Mi.
        ("kubeReserved", "memory", "900Mi", str(900 * MIB + 1), "reservation-exceeds-capacity"),
    ],
)
def test_value_is_accepted_up_to_its_bound(
    field: str, key: str, accepted: str, rejected: str, code: str
) -> None:
    assert errors(37, **{field: {key: accepted}}) == []
    assert errors(37, **{field: {key: rejected}}) == [code]


@pytest.mark.parametrize(
    ("signal", "codes"), [(SIGNAL, []), ("nodefs.available", ["eviction-invalid"])]
)
def test_soft_threshold_needs_a_grace_period_of_its_own(signal: str, codes: list[str]) -> None:
    assert errors(evictionSoft={SIGNAL: "99%"}, evictionSoftGracePeriod={signal: "1m"}) == codes


@pytest.mark.parametrize(
    ("factor", "is_enabled", "minor_version", "codes"),
    [
        (0.0, True, 37, ["factor-range"]),
        (0.001, True, 37, []),
        (1.0, True, 37, []),
        (1.001, True, 37, ["factor-range"]),
        (1.001, False, 36, ["factor-range"]),
        (0.8, False, 36, []),
        (0.8, False, 37, ["factor-gate-off"]),
        (0.9, False, 37, []),
        (1.0, False, 37, ["factor-gate-off"]),
    ],
)
def test_valid_factors_depend_on_the_feature_gate_and_the_version(
    factor: float, is_enabled: bool, minor_version: int, codes: list[str]
) -> None:
    gates = {"MemoryQoS": is_enabled}

    assert errors(minor_version, memoryThrottlingFactor=factor, featureGates=gates) == codes


@pytest.mark.parametrize("difference", [-1, 0, 1])
def test_reserved_memory_must_equal_the_reservations_to_the_byte(difference: int) -> None:
    codes = errors(
        memoryManagerPolicy="Static",
        kubeReserved={"memory": "20Mi"},
        systemReserved={"memory": "30Mi"},
        reservedMemory=[
            {"numaNode": 0, "limits": {"memory": "110Mi"}},
            {"numaNode": 1, "limits": {"memory": str(40 * MIB + difference)}},
        ],
    )

    assert codes == (["reserved-memory-invalid"] if difference else [])


@pytest.mark.parametrize(
    ("size", "codes"), [("2Mi", []), ("4Mi", ["reservation-exceeds-capacity"])]
)
def test_reservations_together_may_take_all_hugepages(size: str, codes: list[str]) -> None:
    system, kube = {"hugepages-2Mi": "2Mi"}, {"hugepages-2Mi": size}

    assert errors(38, systemReserved=system, kubeReserved=kube) == codes


@pytest.mark.parametrize(
    ("policy", "limit", "node_count", "code"),
    [
        ("restricted", None, 8, None),
        ("restricted", None, 9, "numa-node-limit"),
        ("restricted", "7", 1, "manager-policy-invalid"),
        ("restricted", "8", 1, None),
        ("restricted", "9", 9, None),
        ("restricted", "9", 10, "numa-node-limit"),
        ("none", "7", 9, None),
    ],
)
def test_topology_manager_allows_as_many_numa_nodes_as_its_limit(
    policy: str, limit: str | None, node_count: int, code: str | None
) -> None:
    options = {"max-allowable-numa-nodes": limit} if limit else {}
    config = parse_kubelet_config(
        {"topologyManagerPolicy": policy, "topologyManagerPolicyOptions": options}
    )

    error = numa_limit_error(config, 37, node_count)

    assert (error.code if error else None) == code


@pytest.mark.parametrize(("node_count", "has_side_effect"), [(8, False), (9, True)])
def test_only_a_numa_limit_above_eight_has_a_side_effect(
    node_count: int, has_side_effect: bool
) -> None:
    options = {"max-allowable-numa-nodes": "7"}
    config = parse_kubelet_config(
        {"topologyManagerPolicy": "restricted", "topologyManagerPolicyOptions": options}
    )

    error = numa_limit_error(config, 37, node_count)

    assert error is not None
    assert bool(error.advice.side_effects) is has_side_effect


@pytest.mark.parametrize(("cpus", "codes"), [("0-1", []), ("1-2", ["reservation-invalid"])])
def test_every_reserved_cpu_must_be_online(cpus: str, codes: list[str]) -> None:
    config = parse_kubelet_config({"reservedSystemCPUs": cpus})

    assert [item.code for item in cpu_manager_errors(config, frozenset({0, 1}))] == codes


@pytest.mark.parametrize(
    ("system", "kube", "count"), [("0", "0", 0), ("500m", "500m", 1), ("500m", "501m", 2)]
)
def test_reserved_cpus_are_added_before_they_are_rounded_up(
    system: str, kube: str, count: int
) -> None:
    config = parse_kubelet_config(
        {"systemReserved": {"cpu": system}, "kubeReserved": {"cpu": kube}}
    )

    assert reserved_cpu_count(config) == count
