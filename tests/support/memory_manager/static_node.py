"""Build the inputs of a node with the Static policy and two NUMA nodes of 8Gi."""

from typing import Any

from attrs import evolve

from memqos.core import parse_iomem
from memqos.kubelet.config import KubeletConfig, parse_kubelet_config, with_source
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode
from memqos.memory_manager.startup.inputs import ValidationInput
from tests.support.inputs import vectors


MIB = 1024 * 1024
GIB = 1024 * MIB
#: A kernel image of 44Mi, so the automatic tolerance is 108Mi.
IOMEM = "1000000-3bfffff : Kernel code\n"


def machine(drift: tuple[int, ...] = (0, 0), pages: int = 512) -> Machine:
    """Return the machine with a drift in bytes, and `pages` hugepages of 2Mi per NUMA node."""
    nodes = tuple(
        NUMANode(number, 8 * GIB + change, (Hugepages(2048, pages),))
        for number, change in enumerate(drift)
    )
    return Machine(nodes, sum(node.memory_bytes for node in nodes))


def reserved_memory(*amounts: str) -> list[dict[str, Any]]:
    """Return a ``reservedMemory`` with an amount for each of the first NUMA nodes."""
    return [{"numaNode": node, "limits": {"memory": size}} for node, size in enumerate(amounts)]


def _numa_state(number: int, reserved: int, pinned: int) -> dict[str, Any]:
    allocatable = 7 * GIB - reserved
    memory = {
        "total": 8 * GIB,
        "systemReserved": reserved,
        "allocatable": allocatable,
        "reserved": pinned,
        "free": allocatable - pinned,
    }
    hugepages = {"total": GIB, "allocatable": GIB, "free": GIB}
    return {
        "numberOfAssignments": 1 if pinned else 0,
        "memoryMap": {"memory": memory, "hugepages-2Mi": hugepages},
        "cells": [number],
    }


def checkpoint(pinned: int = GIB) -> dict[str, Any]:
    """Return the checkpoint. NUMA node 0 reserves 1Gi, and a container holds `pinned` bytes."""
    return {
        "policyName": "Static",
        "machineState": {"0": _numa_state(0, GIB, pinned), "1": _numa_state(1, 0, 0)},
        "entries": {"db": {"main": [{"numaAffinity": [0], "type": "memory", "size": pinned}]}},
    }


def static_node(fields: dict[str, Any] | None = None, **changes: Any) -> ValidationInput:
    """Return a node on which kubelet starts, but for these configuration fields and inputs."""
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "memoryManagerPolicy": "Static",
        "systemReserved": {"memory": "924Mi"},
        "reservedMemory": reserved_memory("1Gi"),
    }
    inputs = ValidationInput(
        machine=machine(),
        checkpoint=vectors.v3_text(checkpoint()).encode(),
        kernel_image=parse_iomem(IOMEM),
        config=config | (fields or {}),
        kubelet_version=37,
    )
    return evolve(inputs, **changes)


def vector_node(name: str) -> ValidationInput:
    """Return the machine and the checkpoint of a validate.json case, without a configuration."""
    (case,) = (case for case in vectors.vectors("validate") if case["name"] == name)
    text = vectors.file_text(case) or ""
    return static_node(machine=vectors.machine(case), checkpoint=text.encode(), config=None)


def kubelet_config(fields: dict[str, Any], **source: Any) -> KubeletConfig:
    """Return a configuration with only these fields, and these attributes of its source."""
    return with_source(parse_kubelet_config(fields), **source)
