"""memqos.memory_qos.plan.policies: what each reservation policy protects, and for whom."""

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


def shares(found: PolicyComparison, policy: str) -> Shares:
    """Return owner to what is never reclaimed and what is reclaimed last, in MiB."""
    effect = next(effect for effect in found.effects if effect.policy == policy)
    return {
        share.owner: (round(share.hard_bytes / MIB, 1), round(share.soft_bytes / MIB, 1))
        for share in effect.shares
    }


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        ("None", {"Guaranteed": (0, 0), "Burstable": (0, 0), "BestEffort": (0, 0)}),
        # The memory.min of kubepods covers Burstable, which has none of its own: what is over is
        # shared by usage, 1 GiB as 1536 to 1024.
        (
            "TieredReservation",
            {"Guaranteed": (512, 0), "Burstable": (614.4, 409.6), "BestEffort": (409.6, 0)},
        ),
        ("Hard", {"Guaranteed": (512, 0), "Burstable": (1024, 0), "BestEffort": (0, 0)}),
        ("Soft", {"Guaranteed": (0, 512), "Burstable": (0, 1024), "BestEffort": (0, 0)}),
    ],
)
def test_protection_with_the_usage_of_a_node(policy: str, expected: Shares) -> None:
    """With memory_recursiveprot, as systemd mounts cgroup2."""
    found = compare_policies(KubeletConfig(), NODE, PODS, kubelet_version=37, usage=USAGE)

    assert shares(found, policy) == expected


def test_without_recursiveprot_a_tier_protects_what_it_says() -> None:
    """Requests alone: hard for Guaranteed, soft for Burstable."""
    found = compare_policies(
        KubeletConfig(), NODE, PODS, kubelet_version=37, usage=USAGE, recursive=False
    )

    assert shares(found, "TieredReservation") == {
        "Guaranteed": (512, 0),
        "Burstable": (0, 1024),
        "BestEffort": (0, 0),
    }


def test_what_no_kubelet_has_is_marked() -> None:
    """Hard and Soft need 1.38."""
    found = compare_policies(KubeletConfig(), NODE, PODS, kubelet_version=37)

    assert [(effect.policy, effect.needs_upgrade) for effect in found.effects] == [
        ("None", False),
        ("TieredReservation", False),
        ("Hard", True),
        ("Soft", True),
    ]


def test_a_reserved_cgroup_is_protected_under_each_policy() -> None:
    """Kubelet writes memory.min there as soon as the gate is on."""
    config = parse_kubelet_config(
        {
            "systemReserved": {"memory": "256Mi"},
            "systemReservedCgroup": "/system.slice",
            "enforceNodeAllocatable": ["pods", "system-reserved"],
        }
    )

    found = compare_policies(config, NODE, PODS, kubelet_version=37, usage=USAGE)

    assert {shares(found, effect.policy)["system-reserved"] for effect in found.effects} == {
        (256, 0)
    }


def test_containers_above_memory_high_are_throttled() -> None:
    """With a factor of 0.5, memory.high lies in the middle of request and allocatable."""
    config = parse_kubelet_config({"memoryThrottlingFactor": 0.5})
    middle = (1024 + 4096) // 2 * MIB

    found = [
        compare_policies(config, NODE, PODS, kubelet_version=37, usage={"b" * 12: used}).throttled
        for used in (middle, middle + 1)
    ]

    assert found == [(), ("Pod/default/b/main",)]


def test_a_refused_configuration_is_not_compared() -> None:
    """The reasons are those of kubelet."""
    config = parse_kubelet_config({"memoryThrottlingFactor": 2})

    found = compare_policies(config, NODE, PODS, kubelet_version=37)

    assert found.effects == ()
    assert "memoryThrottlingFactor 2 must be" in found.startup_errors[0].message


def test_an_old_kubelet_has_no_policies() -> None:
    """MemoryReservationPolicy came with 1.36."""
    with pytest.raises(InputError, match=r"kubelet 1\.35 has no memoryReservationPolicy"):
        compare_policies(KubeletConfig(), NODE, PODS, kubelet_version=35)
