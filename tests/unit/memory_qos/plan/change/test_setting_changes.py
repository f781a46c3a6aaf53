"""Tests for the list of the memory settings that a change affects."""

from typing import Any

import pytest
from attrs import astuple

from memqos import NodeFacts, plan_cgroups
from memqos.kubelet.config import KubeletConfig, with_source
from tests.support.memory_qos.plans import FACTOR, STATIC, SWAP, SYSTEM


NODE = NodeFacts(capacity_bytes=16 << 30, kubelet_version="v1.37.0")
SOFT = {
    "evictionSoft": {"memory.available": "1Gi"},
    "evictionSoftGracePeriod": {"memory.available": "1m"},
}
PINNED = STATIC | {"reservedMemory": [{"numaNode": 1, "limits": {"memory": "100Mi"}}]}
TALOS = "version: v1alpha1\nmachine: {type: worker}\n"
WORKLOAD = "apiVersion: v1alpha1\nkind: WorkloadResourceConfig\n"


def changes(old: Any, new: Any, node: NodeFacts = NODE) -> list[tuple[Any, ...]]:
    behavior = plan_cgroups(old, node, proposed_config=new).behavior
    assert behavior is not None
    return [astuple(item) for item in behavior.settings]


def kube(**amounts: str) -> dict[str, Any]:
    return {"kubeReserved": amounts}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (kube(memory="2Gi"), FACTOR, [("kubeReserved.memory", "2Gi", None)]),
        (kube(memory="2Gi"), kube(memory="2049Mi"), [("kubeReserved.memory", "2Gi", "2049Mi")]),
        (
            SYSTEM,
            {},
            [
                ("systemReserved.memory", "1Gi", None),
                ("enforceNodeAllocatable: system-reserved", "true", "false"),
                ("systemReservedCgroup", "/system.slice", None),
            ],
        ),
        (
            SOFT,
            {},
            [
                ("evictionSoft.memory.available", "1Gi", None),
                ("evictionSoftGracePeriod.memory.available", "1m", None),
            ],
        ),
        (
            {},
            PINNED,
            [
                ("memoryManagerPolicy", "None", "Static"),
                ("reservedMemory (NUMA node 1)", None, "100Mi"),
            ],
        ),
        (
            SWAP,
            {},
            [
                ("failSwapOn", "false", "true"),
                ("memorySwap.swapBehavior", "LimitedSwap", "NoSwap"),
            ],
        ),
        ({}, {"singleProcessOOMKill": True}, [("singleProcessOOMKill", "false", "true")]),
        (
            TALOS,
            WORKLOAD + "kubepods: {memory: {limit: 9GiB}}",
            [("systemReserved.memory", "384Mi", "7Gi"), ("kubepods.memory.limit", None, "9Gi")],
        ),
        (
            TALOS,
            TALOS.replace("worker", "worker, sysctls: {vm.nr_hugepages: '512'}"),
            [("hugepages", None, "1Gi")],
        ),
    ],
)
def test_changed_setting_is_listed_with_both_values(old: Any, new: Any, expected: object) -> None:
    assert changes(old, new) == expected


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (kube(memory="2Gi"), kube(memory="2048Mi")),
        (kube(memory="0"), {}),
        (kube(memory="2Gi", cpu="1"), kube(memory="2Gi")),
        ({}, {"memorySwap": {"swapBehavior": "NoSwap"}, "singleProcessOOMKill": False}),
        ({}, {"memoryManagerPolicy": "None", "enforceNodeAllocatable": ["pods"], "maxPods": 9}),
    ],
)
def test_same_effective_value_is_not_listed(old: Any, new: Any) -> None:
    assert not changes(old, new)


def test_reservation_that_the_configuration_does_not_show_is_unknown() -> None:
    old = with_source(KubeletConfig(), added_reservations=("kubeReserved",))

    assert changes(old, kube(memory="1Gi")) == [("kubeReserved.memory", "?", "1Gi")]
    assert not changes(old, old)
