"""Random starts of the Topology, CPU and Memory Managers, with valid and invalid settings."""

from __future__ import annotations

import json
from random import Random
from typing import Any

from memqos.formats.cpu_list import format_cpu_list
from memqos.memory_manager.checkpoint.checksum import data_checksum
from memqos.memory_manager.checkpoint.cpu import legacy_checksum
from tests.conformance.settings import random_settings


#: The first kubelet version whose oracle starts all three managers.
FIRST_MINOR = 37
CAPACITY_BYTES = 16 << 30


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
