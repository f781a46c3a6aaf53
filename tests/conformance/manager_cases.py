"""Random starts of the Topology, CPU and Memory Managers, with valid and invalid settings."""

from __future__ import annotations

import json
from random import Random
from typing import Any

from memqos.formats.cpu_list import format_cpu_list
from memqos.memory_manager.checkpoint.checksum import data_checksum
from memqos.memory_manager.checkpoint.cpu import legacy_checksum


#: The first kubelet version whose oracle starts all three managers.
FIRST_MINOR = 37
CAPACITY_BYTES = 16 << 30

_AMOUNTS = ("100Mi", "1Gi", "0", "-1Mi", "1.1Gi", "1GB", "64Gi", "", "1e8")
_THRESHOLDS = (*_AMOUNTS, "5%", "0%", "0.0%", "100%", "101%", "-1%", ".5%", "1e3%", "+0%", "x%")
#: Pairs of an eviction threshold and the same amount in reservedMemory.
_NOTATIONS = [("1.5Gi", "1.5Gi"), ("1.5Gi", "1536Mi"), ("1.5G", "1.5G"), ("1.1Gi", "1181116007")]
_SIGNAL = "memory.available"
_WEIGHTS = ("", "cpu=3, memory=0,", "a.io/gpu=1", "gpu=1", "cpu=101", "cpu=1,cpu=2", "cpu")
_OPTIONS = {
    "max-allowable-numa-nodes": ("7", "8", "9", "+16", "many"),
    "prefer-closest-numa-nodes": ("true", "yes"),
    "numa-allocation-strategy": ("most-allocated", "packed"),
    "numa-score-weights": _WEIGHTS,
    "unknown": ("true",),
}
_SETTINGS: dict[str, list[Any]] = {
    "memoryManagerPolicy": ["Static", "static", "none", "BestEffort"],
    "reservedMemory": [
        *([{"limits": {"memory": amount}}] for amount in ("1124Mi", "0", "-1Mi", "100.0Mi")),
        [{"limits": {"memory": "50Mi"}}] * 2,
        [{"limits": {"memory": "100Mi", "hugepages-2Mi": "2Mi"}}],
        [{"limits": {"cpu": "1"}}],
    ],
    "systemReserved": [{"memory": amount} for amount in _AMOUNTS],
    "evictionHard": [{}, {"memory": "1Gi"}, *({_SIGNAL: text} for text in _THRESHOLDS)],
    "evictionSoft": [{_SIGNAL: text} for text in _THRESHOLDS],
    "evictionSoftGracePeriod": [{_SIGNAL: text} for text in ("1m", "0", "90", "-1s")],
    "evictionMinimumReclaim": [{_SIGNAL: text} for text in _THRESHOLDS],
    "qosReserved": [{"cpu": "5%"}, *({"memory": text} for text in _THRESHOLDS)],
    "topologyManagerPolicy": ["best-effort", "single-numa-node", "Restricted"],
    "topologyManagerScope": ["pod", "Pod"],
    "cpuManagerPolicy": ["none", "None"],
    "reservedSystemCPUs": ["0", "0-1,3", "0, 1", "1-0", "0,", "all"],
    "cgroupRoot": ["/my_root", "/edge"],
    "cgroupsPerQOS": [False],
    "enforceNodeAllocatable": [[], ["pod"], ["pods", "system-reserved"]],
    "systemReservedCgroup": ["/system.slice"],
    "memoryThrottlingFactor": [0.8, 0, 80],
    "memoryReservationPolicy": ["TieredReservation", "Hard", "tiered"],
    "memorySwap": [{"swapBehavior": name} for name in ("LimitedSwap", "UnlimitedSwap")],
}


def random_settings(rng: Random) -> dict[str, Any]:
    """Generate KubeletConfiguration fields whose validity depends at most on the capacity."""
    settings: dict[str, Any] = {"cgroupDriver": "systemd"}
    if rng.random() < 0.4:
        threshold, reserved = rng.choice([("100Mi", "100Mi")] * 4 + _NOTATIONS)
        settings["memoryManagerPolicy"] = "Static"
        settings["evictionHard"] = {_SIGNAL: threshold}
        settings["reservedMemory"] = [{"limits": {"memory": reserved}}]
    if rng.random() < 0.4:
        option = rng.choice(sorted(_OPTIONS))
        settings["topologyManagerPolicy"] = "restricted"
        settings["topologyManagerPolicyOptions"] = {option: rng.choice(_OPTIONS[option])}
        settings["featureGates"] = {"TopologyManagerPolicyAlphaOptions": rng.random() < 0.8}
    for name in rng.sample(sorted(_SETTINGS), rng.choice((0, 1, 1, 1, 2))):
        settings[name] = rng.choice(_SETTINGS[name])
    return settings


def random_managers(rng: Random, _minor: int) -> dict[str, Any]:
    """Generate a first start with random settings."""
    return _query(random_settings(rng))


def random_numa_limit(rng: Random, _minor: int) -> dict[str, Any]:
    """Generate a machine whose number of NUMA nodes is near the limit."""
    limits = [{"max-allowable-numa-nodes": limit} for limit in ("7", "9", "16")]
    settings = {
        "topologyManagerPolicy": rng.choice(("none", "best-effort", "single-numa-node")),
        "topologyManagerPolicyOptions": rng.choice(({}, {}, *limits)),
    }
    return _query(settings) | {"numa_nodes": rng.choice((2, 8, 9, 10, 16, 17))}


def random_cpu_state(rng: Random, _minor: int) -> dict[str, Any]:
    """Generate a restart with a cpu_manager_state that is valid or nearly so."""

    def usually(value: Any, *others: Any) -> Any:
        return value if rng.random() < 0.85 else rng.choice(others)

    is_strict = rng.random() < 0.3
    has_pod = rng.random() < 0.3
    assigned = rng.choice((set(), {7}, {2, 3, 10}))
    pod_cpus = {9, 11} if has_pod else set()
    shared = set(range(is_strict, 12)) - assigned - pod_cpus
    state: dict[str, Any] = {
        "policyName": usually("static", "none"),
        "defaultCpuSet": usually(format_cpu_list(shared), "", "0-11", "1-11", "x"),
        "entries": {f"pod-{cpu}": {"app": str(cpu)} for cpu in sorted(assigned)},
    }
    if has_pod:
        state["podEntries"] = {"pod": {"cpuSet": format_cpu_list(pod_cpus)}}
    checksum = legacy_checksum(state, has_pods=usually(has_pod, not has_pod))
    document = {**state, "checksum": usually(checksum, 0, checksum + 1)}
    if rng.random() < 0.5:
        data = json.dumps(state)
        document |= {"data": data, "dataChecksum": usually(data_checksum(data), 0, 1)}
    policy = usually("static", "none")
    options = {"strict-cpu-reservation": str(is_strict)}
    settings = {
        "cpuManagerPolicy": policy,
        "cpuManagerPolicyOptions": options if policy == "static" else {},
        "reservedSystemCPUs": usually(rng.choice(("0", "")), "0-1", "0,7", "0,15"),
        "kubeReserved": {"cpu": usually("500m", "1500m", "12")},
        "featureGates": {"PodLevelResourceManagers": usually(has_pod, False)},
    }
    checkpoint = usually(json.dumps(document), json.dumps(document)[:-1], "", "{}")
    return _query(settings) | {"cpu_checkpoint": checkpoint, "cpus": usually(12, 16)}


def _query(settings: dict[str, Any]) -> dict[str, Any]:
    header = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    return {
        "kind": "managers",
        "files": {"kubelet.json": json.dumps(header | settings)},
        "args": ["--config=FOLDER/kubelet.json"],
        "capacity": CAPACITY_BYTES,
        "numa_nodes": 1,
        "cpus": 12,
        "cpu_checkpoint": None,
    }
