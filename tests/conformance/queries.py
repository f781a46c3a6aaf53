"""Conformance queries: the vectors, and random cases generated from a seed."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

from memqos.base.quantity import parse_exact_quantity
from memqos.base.versions import Feature, kubelet_has


sys.path.insert(0, str(Path(__file__).parents[2]))

from attrs import evolve, fields_dict

from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE
from memqos.memory_manager.checkpoint.encoder import encode_v1, encode_v3
from memqos.memory_manager.policy.assignments import (
    AppliedAssignments,
    apply_assignments,
    assignments,
)
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode, default_state
from memqos.memory_manager.state import Block, CheckpointContent, MachineState, MemoryTable
from tests.support.inputs import vectors
from tests.support.memory_manager.boots import boots, configs


type Query = dict[str, Any]

_FIRST_MINOR_WITH_POD_LEVEL_GATE = 36
_GATES_OF_1_38 = (
    "NodeMemoryReservationPolicy",
    "WorkloadControlledSwap",
    "DRANodeAllocatableResources",
    "PerPodPIDLimit",
)
#: Values that are invalid in some or all versions, or on some nodes.
_RISKY_FIELDS: tuple[tuple[str, Any], ...] = (
    ("memoryThrottlingFactor", 0.0),
    ("memoryThrottlingFactor", 1.5),
    ("memoryReservationPolicy", "Hard"),
    ("memoryReservationPolicy", "soft"),
    ("memorySwap", {"swapBehavior": "WorkloadControlledSwap"}),
    ("memorySwap", {"swapBehavior": "UnlimitedSwap"}),
    ("systemReserved", {"memory": "200Mi", "hugepages-2Mi": "8Mi"}),
    ("systemReserved", {"hugepages-2Mi": "0"}),
    ("systemReserved", {"hugepages-2Mi": "3Mi"}),
    ("systemReserved", {"memory": "64Gi"}),
    ("kubeReserved", {"hugepages-2Mi": "1Gi"}),
    ("kubeReserved", {"hugepages-1Gi": "1Gi"}),
    ("kubeReserved", {"hugepages-x": "2Mi"}),
    ("kubeReserved", {"memroy": "1GB"}),
    ("evictionHard", {"memory.available": "200MB"}),
    ("enforceNodeAllocatable", ["pods", "none"]),
)
_GIB, _MIB = 1 << 30, 1 << 20
_SIZES = ("0", "1", "64Mi", "100M", "128Mi", "200Mi", "1Gi", "1.5Gi", "4095", "1e8", "3Gi")


def vector_queries(minor: int) -> Iterator[tuple[str, Query]]:
    """Yield the name and query of each vector that an oracle can evaluate."""
    for number, case in enumerate(vectors.vectors("checksum")):
        text = case["checkpoint_json_text"]
        if text is not None:
            for policy in ("Static", "static"):
                name = f"checksum/{case.get('name', number)}/{policy}"
                yield name, {"kind": "load", "policy": policy, "checkpoint": text}
    for case in vectors.vectors("validate"):
        options = vectors.policy_options(case)
        if options and not kubelet_has(minor, Feature.DRIFT_TOLERANCE):
            continue
        yield (
            f"validate/{case['name']}",
            {
                "kind": "start",
                "policy": case["policy_name"],
                "gates": {
                    name: on
                    for name, on in vectors.gates(case).items()
                    if (options or name != DRIFT_TOLERANCE_GATE)
                    and minor >= _FIRST_MINOR_WITH_POD_LEVEL_GATE
                },
                **({"options": options, "iomem": case.get("iomem")} if options else {}),
                "checkpoint": _file(case, minor),
                "nodes": case["machine"]["nodes"],
                "reservation": _texts(vectors.node_reservation(case)),
                "reserved": [
                    {"numaNode": node, "limits": _texts(limits)}
                    for node, limits in vectors.reservations(case)
                ],
            },
        )


def reboot_queries(minor: int) -> Iterator[tuple[str, Query]]:
    """Yield a startup query for each captured reboot, using the previous boot's checkpoint."""
    reserved = {"memory": str(64 * _MIB)}
    pairs = (pair for config in configs() for pair in pairwise(boots(config)))
    for number, (before, now) in enumerate(pairs):
        nodes = [
            {
                "id": node,
                "memory_bytes": size,
                "hugepages": [
                    {"page_size_kib": kib, "pages": pages}
                    for kib, pages in now.hugepages[node].items()
                ],
            }
            for node, size in now.memory.items()
        ]
        yield (
            f"boots/{number}",
            {
                "kind": "start",
                "policy": "Static",
                "gates": {},
                "checkpoint": _encode(vectors.content(before.document({0: 64 * _MIB})), minor),
                "nodes": nodes,
                "reservation": reserved,
                "reserved": [{"numaNode": 0, "limits": reserved}],
            },
        )


def _texts(amounts: dict[str, int]) -> dict[str, str]:
    return {name: str(value) for name, value in amounts.items()}


def _file(case: vectors.Case, minor: int) -> str | None:
    """Return a case's checkpoint in a format that this kubelet version reads."""
    checkpoint = case["checkpoint"]
    if checkpoint is None or "text" in checkpoint:
        return vectors.file_text(case)
    return _encode(vectors.content(checkpoint), minor)


def _encode(content: CheckpointContent, minor: int) -> str:
    return encode_v3(content) if minor >= 37 else encode_v1(content)


def random_start(rng: Random, minor: int) -> Query:
    """Generate a machine and a checkpoint that matches it exactly or nearly."""
    nodes = tuple(
        NUMANode(
            number,
            rng.choice((2, 4, 8)) * _GIB - rng.choice((0, 0, 4096, 37656 << 10)),
            (Hugepages(2048, rng.choice((0, 0, 16))),),
        )
        for number in range(rng.choice((1, 2, 2, 4)))
    )
    machine = Machine(nodes, sum(node.memory_bytes for node in nodes))
    reserved = {node.id: {"memory": rng.choice((100, 256, 512)) * _MIB} for node in nodes}
    hugepages = rng.choice((0, 0, 0, 8 * _MIB))
    if hugepages:
        reserved[0]["hugepages-2Mi"] = hugepages
    entries = {
        f"pod-{number}": {
            "c": tuple(
                Block(
                    rng.choice(((0,), (0,), (0, len(nodes) - 1), (len(nodes) - 1,))),
                    rng.choice(("memory", "memory", "memory", "hugepages-2Mi")),
                    rng.choice((0, 1, 64, 1024, 3000)) * _MIB,
                )
                for _ in range(rng.choice((1, 1, 2)))
            )
        }
        for number in range(rng.choice((0, 1, 1, 2, 3)))
    }
    applied = apply_assignments(default_state(machine, reserved), assignments(entries, None))
    assert isinstance(applied, AppliedAssignments)
    content = CheckpointContent(
        policy_name="Static", machine_state=_changed(applied.state, rng), entries=entries
    )
    total = sum(limits["memory"] for limits in reserved.values())
    return {
        "kind": "start",
        "policy": rng.choice(("Static",) * 9 + ("None",)),
        "gates": {},
        "checkpoint": _encode(content, minor),
        "nodes": [
            {
                "id": node.id,
                "memory_bytes": node.memory_bytes,
                "hugepages": [
                    {"page_size_kib": size.page_size_kib, "pages": size.pages}
                    for size in node.hugepages or ()
                ],
            }
            for node in nodes
        ],
        "reservation": {
            "memory": str(total + rng.choice((0,) * 9 + (1,))),
            "hugepages-2Mi": str(rng.choice((hugepages,) * 19 + (2 * _MIB,))),
        },
        "reserved": [
            {"numaNode": node, "limits": _texts(limits)} for node, limits in reserved.items()
        ],
    }


def _changed(state: MachineState, rng: Random) -> MachineState:
    """Change at most one value of a machine state."""
    field = rng.choice((None, None, *fields_dict(MemoryTable), "cells", "count"))
    if field is None:
        return state
    number = rng.choice(sorted(state))
    node = state[number]
    assert node is not None
    if field == "cells":
        changed = evolve(node, cells=tuple(reversed(node.cells or ())) * rng.choice((1, 2)))
    elif field == "count":
        changed = evolve(node, number_of_assignments=node.number_of_assignments + 1)
    else:
        tables = dict(node.memory_map or {})
        name = rng.choice(sorted(tables))
        table = tables[name]
        assert table is not None
        tables[name] = evolve(table, **{field: getattr(table, field) + 4096})
        changed = evolve(node, memory_map=tables)
    return {**state, number: changed}


def random_gates(rng: Random, minor: int) -> dict[str, bool]:
    """Choose feature gates, occasionally ones that this version rejects."""
    probabilities = {"MemoryQoS": 0.6, "PodLevelResources": 0.06, "AllAlpha": 0.03}
    probabilities |= dict.fromkeys((DRIFT_TOLERANCE_GATE, "NodeSwap", "MemoryQOS"), 0.02)
    probabilities |= dict.fromkeys(_GATES_OF_1_38, 0.5 if minor >= 38 else 0.01)
    return {
        name: rng.random() < 0.85
        for name, probability in probabilities.items()
        if rng.random() < probability
    }


def random_cgroups(rng: Random, minor: int) -> Query:
    """Make a node with a configuration and a few pods."""
    gates = random_gates(rng, minor)
    config: dict[str, Any] = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "cgroupDriver": rng.choice(("systemd", "cgroupfs")),
        "featureGates": gates,
    }
    choices: dict[str, tuple[Any, ...]] = {
        "memoryThrottlingFactor": (0.9, 0.8, 0.123, 1.0),
        "memoryReservationPolicy": ("None", "TieredReservation", "TieredReservation"),
        "systemReserved": ({"memory": "200Mi"}, {"memory": "0.5Gi", "cpu": "100m"}),
        "kubeReserved": ({"memory": "300M"}, {}),
        "evictionHard": ({"memory.available": "5%"}, {"memory.available": "500Mi"}, {}),
        "enforceNodeAllocatable": (
            [],
            ["none"],
            ["pods"],
            ["pods", "system-reserved"],
            ["pods", "kube-reserved", "system-reserved"],
        ),
        "systemReservedCgroup": ("/system.slice", "/system"),
        "kubeReservedCgroup": ("/runtime.slice",),
        "singleProcessOOMKill": (True, False),
        "memorySwap": ({"swapBehavior": "LimitedSwap"}, {"swapBehavior": "NoSwap"}, {}),
    }
    if minor < 36:  # unknown field: kubelet falls back to lenient decoding
        del choices["memoryReservationPolicy"]
    for name, values in choices.items():
        if rng.random() < 0.35:
            config[name] = rng.choice(values)
    if gates.get("NodeMemoryReservationPolicy") and rng.random() < 0.8:
        config["memoryReservationPolicy"] = rng.choice(("Hard", "Soft"))
    if gates.get("WorkloadControlledSwap") and rng.random() < 0.8:
        behavior = rng.choice(("LimitedSwap", "WorkloadControlledSwap"))
        config["memorySwap"] = {"swapBehavior": behavior}
    config.update(rng.sample(_RISKY_FIELDS, rng.choice((0, 0, 0, 1))))
    pods = [_pod(rng, number) for number in range(rng.choice((0, 1, 2, 2, 3)))]
    if minor >= 38:
        for pod in pods:
            _add_1_38_resources(rng, pod)
    return {
        "kind": "cgroups",
        "files": {"kubelet.json": json.dumps(config)},
        "args": ["--config=FOLDER/kubelet.json"],
        "capacity": rng.choice((8 * _GIB, 16 * _GIB - 12345 * 4096)),
        "swap_controller": rng.random() < 0.7,
        "swap_capacity": rng.choice((0, 2 * _GIB, 3 * _GIB)),
        "hugepages": rng.choice((0, 64 * _MIB)),
        "pods": pods,
    }


def random_configuration(rng: Random, minor: int) -> Query:
    """Generate a kubelet configuration file, drop-ins and flags."""

    def amounts() -> dict[str, str]:
        return {
            name: rng.choice(("100Mi", "1Gi", "500m", "2"))
            for name in rng.sample(("cpu", "memory", "ephemeral-storage"), rng.randint(0, 2))
        }

    def fields() -> dict[str, Any]:
        every: dict[str, Any] = {
            "kubeReserved": amounts(),
            "systemReserved": amounts(),
            "evictionHard": {
                name: rng.choice(("100Mi", "5%", "10%"))
                for name in rng.sample(("memory.available", "nodefs.available"), 1)
            },
            "mergeDefaultEvictionSettings": rng.random() < 0.5,
            "memoryManagerPolicy": rng.choice(("None", "Static")),
            "cgroupRoot": rng.choice(("", "/a")),
            "cgroupDriver": rng.choice(("systemd", "cgroupfs")),
            "enforceNodeAllocatable": rng.choice((["pods"], [], ["none"])),
            "singleProcessOOMKill": rng.random() < 0.5,
            "memoryThrottlingFactor": rng.choice((0.5, 0.9, None, 1.5)),
        }
        return {name: every[name] for name in rng.sample(sorted(every), rng.randint(0, 5))}

    typed = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
    gates = {"featureGates": random_gates(rng, minor)}
    files = {"kubelet.json": json.dumps({**typed, **gates, **fields()})}
    for number in range(rng.randint(0, 2)):
        files[f"d/{number}0.conf"] = json.dumps({**typed, **fields()})
    flags = {
        "kube-reserved": "memory=2Gi",
        "eviction-hard": "memory.available<300Mi",
        "cgroup-driver": "systemd",
        "system-reserved": "cpu=1,memory=3Gi",
        "enforce-node-allocatable": "pods",
    }
    args = [f"--{name}={flags[name]}" for name in rng.sample(sorted(flags), rng.randint(0, 2))]
    directory = ["--config-dir=FOLDER/d"] if len(files) > 1 else []
    return {
        "kind": "configuration",
        "files": files,
        "args": ["--config=FOLDER/kubelet.json", *directory, *args],
    }


def _pod(rng: Random, number: int) -> dict[str, Any]:
    uid = f"{rng.getrandbits(32):08x}-1111-4222-8333-{number:012x}"
    spec: dict[str, Any] = {
        "containers": [_container(rng, f"c{n}") for n in range(rng.choice((1, 1, 2)))]
    }
    if rng.random() < 0.2:
        spec["initContainers"] = [_container(rng, f"i{n}") for n in range(rng.choice((1, 2)))]
        for init in spec["initContainers"]:
            if rng.random() < 0.5:
                init["restartPolicy"] = "Always"
    if rng.random() < 0.3:
        # Until 1.36, an empty one makes the pod BestEffort whatever its containers request.
        spec["resources"] = _resources(rng, "3Gi") or {"requests": {"memory": "1Gi"}}
    if rng.random() < 0.15:
        spec["overhead"] = {"memory": "120Mi"}
        # Use the canonical form, as the API server does. With a fraction, 1.37 adds the overhead
        # to the pod's own request again each time it reads the request.
        spec = json.loads(json.dumps(spec).replace('"1.5Gi"', '"1536Mi"'))
    if rng.random() < 0.1:
        spec["priorityClassName"] = "system-node-critical"
        spec["priority"] = 2000001000
    return {"metadata": {"name": f"p{number}", "namespace": "default", "uid": uid}, "spec": spec}


def _add_1_38_resources(rng: Random, pod: dict[str, Any]) -> None:
    """Add swap limits, a PID limit and the memory of devices."""
    spec = pod["spec"]
    for owner in (spec, *spec["containers"]):
        if rng.random() < 0.2:
            limits = owner.setdefault("resources", {}).setdefault("limits", {})
            limits["swap"] = rng.choice(("0", "128Mi", "1Gi"))
    if rng.random() < 0.1:
        spec.setdefault("resources", {}).setdefault("limits", {})["pids"] = "2048"
    if rng.random() < 0.25:
        amounts = {
            "requests": {"memory": "1Gi"},
            "limits": {"memory": rng.choice(("1Gi", "2Gi"))},
        }
        entries = [{"containerName": name, **amounts} for name in ("", "c0")]
        pod["status"] = {"extraNodeAllocatableResources": entries}


def _container(rng: Random, name: str) -> dict[str, Any]:
    return {"name": name, "image": "x", "resources": _resources(rng, None)}


def _resources(rng: Random, limit: str | None) -> dict[str, Any]:
    """Choose requests and limits; a request is never above its limit."""
    resources: dict[str, dict[str, str]] = {"requests": {}, "limits": {}}
    for name, values in (("memory", _SIZES), ("cpu", ("100m", "1"))):
        shape = rng.choice(("none", "request", "limit", "both", "equal"))
        low = rng.randrange(len(values))
        high = low if shape == "equal" else rng.randrange(low, len(values))
        if name == "memory" and shape == "both":
            pair = sorted((values[low], values[high]), key=_bytes)
        else:
            pair = [values[low], values[high]]
        if shape in ("request", "both", "equal"):
            resources["requests"][name] = pair[0]
        if shape in ("limit", "both", "equal"):
            resources["limits"][name] = limit or pair[1]
    return {name: amounts for name, amounts in resources.items() if amounts}


def _bytes(text: str) -> int:

    return parse_exact_quantity(text).value
