"""Apply the configuration changes that memqos suggests, so that kubelet can validate them.

Each generator yields queries that kubelet must evaluate without an error.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from random import Random
from typing import Any

from memqos.base.quantity import parse_exact_quantity
from memqos.core import parse_iomem
from memqos.kubelet.config import parse_kubelet_config
from memqos.kubelet.validation.rejections import placeholder_fields
from memqos.memory_manager.remediation.advisor import advise
from memqos.memory_manager.remediation.reserved_memory import propose_reservation
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.validate import evaluate
from memqos.memory_qos.model import Plan
from memqos.reporting.advice import KUBELET_CONFIGURATION, NODE
from tests.conformance.queries import Query, random_cgroups, random_gates
from tests.support.inputs.vectors import machine_of
from tests.support.kubelet.conformance import plan_query


type Config = Mapping[str, Any]

# kubelet validates in stages, so fixing one error can reveal another.
_MAX_ROUNDS = 3
_NUMA_NODES = [
    {"id": node, "memory_bytes": 4 << 30, "hugepages": [{"page_size_kib": 2048, "pages": 16}]}
    for node in (0, 1)
]
_MACHINE = machine_of(_NUMA_NODES)
_IMAGE = parse_iomem(
    "01000000-01ffffff : Kernel code\n02000000-02ffffff : Kernel rodata\n"
    "03000000-033fffff : Kernel data\n03400000-03bfffff : Kernel bss\n"
)
_STATIC = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "memoryManagerPolicy": "Static",
    "evictionHard": {"memory.available": "100Mi"},
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "100Mi"}}],
}
_STATIC_CHANGES: dict[str, tuple[Any, ...]] = {
    "memoryManagerPolicy": ("static", "BestEffort"),
    "memoryManagerPolicyOptions": ({"memory-drift-tolerance": "auto"}, {"unknown": "1"}),
    "systemReserved": (
        {"memory": "1Gi"},
        {"memory": "64Gi"},
        {"memroy": "1GB"},
        {"hugepages-2Mi": "8Mi"},
        {"hugepages-2Mi": "5Mi"},
        {"hugepages-2Mi": "1Gi"},
        {"hugepages-1Gi": "1Gi"},
    ),
    "kubeReserved": ({"memory": "300M"}, {"memory": "-1"}, {"hugepages-2Mi": "40Mi"}),
    "evictionHard": ({"memory.available": "5%"}, {"memory.available": "200MB"}),
    "reservedMemory": (
        [],
        [{"numaNode": 7, "limits": {"memory": "100Mi"}}],
        [{"numaNode": 0, "limits": {"memory": "0", "cpu": "1"}}],
        [{"numaNode": 1, "limits": {"memory": "100Mi", "hugepages-2Mi": "8Mi"}}],
    ),
}


def memory_qos_advice(rng: Random, minor: int) -> Iterator[Query]:
    """Fix a random configuration, then apply each suggestion for the resulting plan."""
    query = random_cgroups(rng, minor)
    plan = plan_query(query, minor)
    for _ in range(_MAX_ROUNDS):
        if plan.kubelet_starts:
            break
        for fields in _suggestions(plan):
            query = _edit_query(query, fields)
        plan = plan_query(query, minor)
    yield query
    config = plan.config
    # Audits, rollbacks and event reports build their advice from the rollback.
    for fields in (*_suggestions(plan), config.rollback_fields()):
        yield _edit_query(query, fields)


def memory_manager_advice(rng: Random, minor: int) -> Iterator[Query]:
    """Apply the advice of the Memory Manager commands to a random node."""
    config: Config = {
        **_STATIC,
        "featureGates": random_gates(rng, minor),
        **{
            name: rng.choice(values)
            for name, values in _STATIC_CHANGES.items()
            if rng.random() < 0.3
        },
    }
    start = ValidationInput(
        machine=_MACHINE,
        checkpoint=None,
        kernel_image=_IMAGE,
        config=parse_kubelet_config(config),
        kubelet_version=minor,
    )
    remedy = advise(start, evaluate(start))
    if remedy.instructions:  # Only the operator knows the intended value.
        return
    config = _edit(config, remedy.fields)
    yield from _startup_queries(config)
    parsed = parse_kubelet_config(config)
    reservation = propose_reservation(parsed, _MACHINE, minor_version=minor)
    if reservation.refusal is None:
        yield from _startup_queries(_edit(config, reservation.fields))


def _suggestions(plan: Plan) -> Iterator[Config]:
    for finding in plan.report.findings:
        if chosen := placeholder_fields(
            finding
        ):  # Without an edit, the operator chooses a valid value.
            yield dict(chosen)
        advice = finding.advice
        steps = advice.steps
        # An oracle has one version, so it can check only the alternative to an upgrade.
        if advice.alternative and any(edit.target == NODE for edit in advice.edits):
            steps = (advice.alternative,)
        for step in steps:
            if step.edit and step.edit.target == KUBELET_CONFIGURATION:
                yield step.edit.fields


def _edit(config: Config, fields: Config) -> Config:
    return {name: value for name, value in {**config, **fields}.items() if value is not None}


def _edit_query(query: Query, fields: Config) -> Query:
    config = _edit(json.loads(query["files"]["kubelet.json"]), fields)
    return {**query, "files": {"kubelet.json": json.dumps(config)}}


def _startup_queries(config: Config) -> Iterator[Query]:
    """Validate a configuration for the machine, then start the Memory Manager with it."""
    yield {
        "kind": "cgroups",
        "files": {"kubelet.json": json.dumps(config)},
        "args": ["--config=FOLDER/kubelet.json"],
        "capacity": _MACHINE.capacity_bytes,
        "hugepages": 64 << 20,
        "swap_controller": False,
        "swap_capacity": 0,
        "pods": [],
    }
    if config["memoryManagerPolicy"] == "None":
        return
    reserved = Counter(
        memory=parse_exact_quantity(config["evictionHard"]["memory.available"]).value
    )
    for field in ("systemReserved", "kubeReserved"):
        for resource in ("memory", "hugepages-2Mi"):
            reserved[resource] += parse_exact_quantity(
                config.get(field, {}).get(resource, "0")
            ).value
    yield {
        "kind": "start",
        "policy": config["memoryManagerPolicy"],
        "checkpoint": None,
        "nodes": _NUMA_NODES,
        "reservation": {resource: str(size) for resource, size in reserved.items() if size},
        "reserved": config["reservedMemory"],
    }
