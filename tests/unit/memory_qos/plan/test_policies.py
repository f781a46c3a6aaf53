"""Tests for comparing reservation policies."""

from typing import Any

import pytest

from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config
from memqos.manifests import NodeFacts
from memqos.manifests.admission import default_requests
from memqos.manifests.pod import Pod
from memqos.manifests.pod_spec import parse_pod
from memqos.memory_qos import PolicyComparison, compare_policies


MIB = 1024 * 1024
NODE = NodeFacts(capacity_bytes=4096 * MIB)

Shares = dict[str, tuple[float, float]]


def pod(name: str, **resources: Any) -> Pod:
    """Return a pod with one container."""
    container = {"name": "main", "image": "i", "resources": resources}
    metadata = {"name": name, "namespace": "default", "uid": name}
    status = {"containerStatuses": [{"name": "main", "containerID": f"containerd://{name * 12}"}]}
    return default_requests(parse_pod("Pod", metadata, {"containers": [container]}, status))


PODS = (
    pod("a", limits={"cpu": "1", "memory": "512Mi"}),
    pod("b", requests={"memory": "1Gi"}),
    pod("c"),
)
#: The example of the specification: 512, 1536 and 1024 MiB in use.
USAGE = {"a": 512 * MIB, "b": 1536 * MIB, "c": 1024 * MIB}


def shares(comparison: PolicyComparison, policy: str) -> Shares:
    """Return the hard and soft protection in MiB, by owner."""
    effect = next(effect for effect in comparison.effects if effect.policy == policy)
    return {
        share.owner: (round(share.hard_bytes / MIB, 1), round(share.soft_bytes / MIB, 1))
        for share in effect.shares
    }


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        ("None", {"Guaranteed": (0, 0), "Burstable": (0, 0), "BestEffort": (0, 0)}),
        # memory.min of kubepods includes 1Gi for Burstable pods, which do not claim it. The
        # kernel divides it in proportion to usage, 1536 to 1024.
        (
            "TieredReservation",
            {"Guaranteed": (512, 0), "Burstable": (614.4, 409.6), "BestEffort": (409.6, 0)},
        ),
        ("Hard", {"Guaranteed": (512, 0), "Burstable": (1024, 0), "BestEffort": (0, 0)}),
        ("Soft", {"Guaranteed": (0, 512), "Burstable": (0, 1024), "BestEffort": (0, 0)}),
    ],
)
def test_policy_protects_the_expected_share_of_measured_usage(
    policy: str, expected: Shares
) -> None:
    comparison = compare_policies(KubeletConfig(), NODE, PODS, kubelet_version=37, usage=USAGE)

    assert shares(comparison, policy) == expected


def test_tiered_without_recursiveprot_protects_only_requests() -> None:
    comparison = compare_policies(
        KubeletConfig(), NODE, PODS, kubelet_version=37, usage=USAGE, recursive=False
    )

    assert shares(comparison, "TieredReservation") == {
        "Guaranteed": (512, 0),
        "Burstable": (0, 1024),
        "BestEffort": (0, 0),
    }


def test_hard_and_soft_need_an_upgrade_from_1_37() -> None:
    comparison = compare_policies(KubeletConfig(), NODE, PODS, kubelet_version=37)

    assert [(effect.policy, effect.needs_upgrade) for effect in comparison.effects] == [
        ("None", False),
        ("TieredReservation", False),
        ("Hard", True),
        ("Soft", True),
    ]


def test_reserved_cgroup_is_protected_under_every_policy() -> None:
    config = parse_kubelet_config(
        {
            "systemReserved": {"memory": "256Mi"},
            "systemReservedCgroup": "/system.slice",
            "enforceNodeAllocatable": ["pods", "system-reserved"],
        }
    )

    comparison = compare_policies(config, NODE, PODS, kubelet_version=37, usage=USAGE)

    assert {
        shares(comparison, effect.policy)["system-reserved"] for effect in comparison.effects
    } == {(256, 0)}


def test_containers_above_memory_high_are_throttled() -> None:
    config = parse_kubelet_config({"memoryThrottlingFactor": 0.5})
    middle = (1024 + 4096) // 2 * MIB

    throttled = [
        compare_policies(config, NODE, PODS, kubelet_version=37, usage={"b" * 12: used}).throttled
        for used in (middle, middle + 1)
    ]

    assert throttled == [(), ("Pod/default/b/main",)]


def test_rejected_configuration_yields_only_startup_errors() -> None:
    config = parse_kubelet_config({"memoryThrottlingFactor": 2})

    comparison = compare_policies(config, NODE, PODS, kubelet_version=37)

    assert comparison.effects == ()
    assert "memoryThrottlingFactor 2 must be" in comparison.startup_errors[0].message


def test_kubelet_before_1_36_is_rejected() -> None:
    with pytest.raises(InputError, match=r"kubelet 1\.35 has no memoryReservationPolicy"):
        compare_policies(KubeletConfig(), NODE, PODS, kubelet_version=35)
