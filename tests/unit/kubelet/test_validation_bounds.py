"""Tests for the settings on each side of a bound that kubelet checks at startup.

The sources are ParseThresholdConfig, ValidateKubeletConfiguration, ParseQOSReserved,
NewPolicyOptions and validateNodeAllocatable in kubelet.
"""

from typing import Any

import pytest

from memqos.base.versions import NEWEST_KUBELET
from memqos.kubelet.config import parse_kubelet_config
from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.kubelet.validation import misspellings, validate_config
from memqos.kubelet.validation.cpu_manager import (
    cpu_manager_errors,
    reserved_cpu_count,
    unreserved_cpu_errors,
)
from memqos.kubelet.validation.review import Hardware, review_config
from memqos.kubelet.validation.topology import numa_limit_error


MIB = 1 << 20
SIGNAL = "memory.available"


def errors(minor_version: int = 37, **settings: Any) -> list[str]:
    """Return the codes of the errors on a node with 1000Mi of memory and 4Mi of hugepages."""
    config = parse_kubelet_config(settings)
    report = validate_config(config, minor_version)
    if not report.findings:
        hardware = Hardware(capacity_bytes=1000 * MIB, hugepages={"hugepages-2Mi": 4 * MIB})
        report = review_config(config, minor_version, hardware).report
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


@pytest.mark.parametrize(
    ("factor", "is_enabled", "corrected"),
    [
        (0, True, [0.9]),
        (49, True, []),
        (50, True, [0.5]),
        (100, True, [1.0]),
        (101, True, []),
        (50, False, [None]),
    ],
)
def test_factor_from_50_to_100_is_corrected_as_a_percentage(
    factor: int, is_enabled: bool, corrected: list[float | None]
) -> None:
    config = parse_kubelet_config(
        {"memoryThrottlingFactor": factor, "featureGates": {"MemoryQoS": is_enabled}}
    )

    (error,) = validate_config(config, 37).findings

    assert [edit.fields["memoryThrottlingFactor"] for edit in error.advice.edits] == corrected


@pytest.mark.parametrize(
    ("settings", "first_minor", "code"),
    [
        ({"memorySwap": {"swapBehavior": "UnlimitedSwap"}}, 30, "swap-behavior-unknown"),
        ({"enforceNodeAllocatable": ["pods", "pods"]}, 31, "enforce-duplicate"),
        ({"memoryReservationPolicy": "Other"}, 36, "policy-unknown"),
    ],
)
def test_setting_is_rejected_from_the_version_that_checks_it(
    settings: dict[str, Any], first_minor: int, code: str
) -> None:
    assert errors(first_minor - 1, **settings) == []
    assert errors(first_minor, **settings) == [code]


@pytest.mark.parametrize(
    ("weights", "has_gate", "minor_version", "is_valid"),
    [
        ("cpu=0,memory=100", True, 38, True),
        ("cpu=101", True, 38, False),
        ("cpu=-1", True, 38, False),
        ("cpu=1,cpu=2", True, 38, False),
        ("cpu=1", False, 38, False),
        ("cpu=1", True, 37, False),
    ],
)
def test_numa_weights_from_0_to_100_need_both_the_gate_and_the_version(
    weights: str, has_gate: bool, minor_version: int, is_valid: bool
) -> None:
    codes = errors(
        minor_version,
        topologyManagerPolicy="restricted",
        topologyManagerPolicyOptions={"numa-score-weights": weights},
        featureGates={"TopologyManagerPolicyAlphaOptions": has_gate},
    )

    assert codes == ([] if is_valid else ["manager-policy-invalid"])


@pytest.mark.parametrize(
    ("settings", "codes"),
    [
        ({"kubeReserved": {"cpu": "0"}}, ["reservation-invalid"]),
        ({"kubeReserved": {"cpu": "1m"}}, []),
        ({"systemReserved": {"cpu": "1m"}}, []),
        ({"reservedSystemCPUs": "0"}, []),
    ],
)
def test_any_reserved_cpu_satisfies_the_static_cpu_policy(
    settings: dict[str, Any], codes: list[str]
) -> None:
    config = parse_kubelet_config({"cpuManagerPolicy": "static", **settings})

    assert [item.code for item in unreserved_cpu_errors(config)] == codes


@pytest.mark.parametrize("field", ["systemReservedCgroup", "kubeReservedCgroup"])
def test_either_reserved_cgroup_conflicts_with_reserved_cpus(field: str) -> None:
    assert errors(37, **{field: "/a.slice"}) == []
    assert errors(37, reservedSystemCPUs="0", **{field: "/a.slice"}) == ["reservation-invalid"]


@pytest.mark.parametrize(
    ("node", "resource", "codes"),
    [(0, "memory", ["reserved-memory-invalid"]), (1, "memory", []), (0, "hugepages-2Mi", [])],
)
def test_reserved_memory_is_a_duplicate_only_for_the_same_node_and_resource(
    node: int, resource: str, codes: list[str]
) -> None:
    entries = [
        {"numaNode": 0, "limits": {"memory": "2Mi"}},
        {"numaNode": node, "limits": {resource: "2Mi"}},
    ]

    assert errors(reservedMemory=entries) == codes


@pytest.mark.parametrize(
    ("minor_version", "is_node", "severity"),
    [
        (NEWEST_KUBELET, False, "error"),
        (NEWEST_KUBELET + 1, False, "warning"),
        (NEWEST_KUBELET, True, "warning"),
    ],
)
def test_misspelled_field_is_a_warning_on_a_node_or_for_an_unverified_version(
    minor_version: int, is_node: bool, severity: str
) -> None:
    config = parse_kubelet({"kind": "KubeletConfiguration", "memoryThrotlingFactor": 0.9})

    (finding,) = misspellings(config, minor_version, is_node=is_node)

    assert finding.severity == severity
