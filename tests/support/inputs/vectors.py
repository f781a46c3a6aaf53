"""Load the test vectors in tests/data/vectors and convert them to library types."""

import base64
import json
from collections.abc import Iterable, Mapping
from functools import cache
from typing import Any

import pytest

from memqos.base.quantity import Quantity, bytes_quantity
from memqos.core.iomem import KernelImage, parse_iomem
from memqos.kubelet.config import MemoryReservation
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure, load
from memqos.memory_manager.policy.config import MemoryManagerConfig, check_reserved_memory
from memqos.memory_manager.policy.machine import Hugepages, Machine, NUMANode
from memqos.memory_manager.state import CheckpointContent
from tests.support.paths import DATA


type Case = Mapping[str, Any]

VECTORS_DIR = DATA / "vectors"


@cache
def vectors(name: str) -> tuple[Case, ...]:
    """Return all cases of one file."""
    text = (VECTORS_DIR / f"{name}.json").read_text(encoding="utf-8")
    return tuple(json.loads(text, object_hook=_respell_reason))


def _respell_reason(fields: dict[str, Any]) -> dict[str, Any]:
    """Convert the snake_case reason of a vector to the kebab-case code that memqos reports."""
    if reason := fields.get("reason_kind"):
        fields["reason_kind"] = reason.replace("_", "-")
    return fields


def named(name: str) -> list[Any]:
    """Return the cases of one file as named pytest parameters."""
    return [pytest.param(case, id=case["name"]) for case in vectors(name)]


def fnv1a(data: bytes) -> int:
    """Compute the 32-bit FNV-1a hash, independently of the library."""
    value = 0x811C9DC5
    for byte in data:
        value = (value ^ byte) * 0x01000193 % 2**32
    return value


def v3_text(document: object) -> str:
    """Encode checkpoint content as a v3 file without the compatibility copy."""
    data = json.dumps(document)
    checksum = fnv1a(b"(string)" + data.encode())
    return json.dumps({"data": data, "dataChecksum": checksum})


def content(document: object) -> CheckpointContent:
    """Convert a decoded checkpoint to a `CheckpointContent`."""
    loaded = load(v3_text(document).encode(), minor_version=38)
    assert isinstance(loaded, LoadedCheckpoint), loaded
    return loaded.content


def checksum_bytes(case: Case) -> bytes:
    """Return the checkpoint file of a checksum.json case."""
    text = case["checkpoint_json_text"]
    return base64.b64decode(case["checkpoint_b64"]) if text is None else text.encode()


def file_text(case: Case) -> str | None:
    """Return the checkpoint file of a validate.json case, None for no file."""
    checkpoint = case["checkpoint"]
    if checkpoint is None:
        return None
    return str(checkpoint["text"]) if "text" in checkpoint else v3_text(checkpoint)


def machine(case: Case) -> Machine:
    """Return the machine of a validate.json case."""
    return machine_of(case["machine"]["nodes"])


def machine_of(documents: Iterable[Case]) -> Machine:
    """Build a machine from NUMA nodes in the format of validate.json."""
    nodes = tuple(
        NUMANode(
            node["id"],
            node["memory_bytes"],
            tuple(Hugepages(size["page_size_kib"], size["pages"]) for size in node["hugepages"]),
        )
        for node in documents
    )
    return Machine(nodes, sum(node.memory_bytes for node in nodes))


def reservations(case: Case) -> list[tuple[int, dict[str, int]]]:
    """Convert reserved bytes by NUMA node and resource to reservedMemory entries."""
    if case["system_reserved"] is not None:
        return [(int(node), limits) for node, limits in case["system_reserved"].items()]
    return [
        (item["numa_node"], item["limits"]) for item in case["reserved_config"]["reserved_memory"]
    ]


def node_reservation(case: Case) -> dict[str, int]:
    """Return the Node Allocatable reservation for each resource, in bytes."""
    if case["system_reserved"] is None:
        return dict(case["reserved_config"]["node_allocatable_reservation"])
    totals: dict[str, int] = {}
    for _, limits in reservations(case):
        for resource, value in limits.items():
            totals[resource] = totals.get(resource, 0) + value
    return totals


def policy_options(case: Case) -> dict[str, str]:
    """Return memoryManagerPolicyOptions, using the case's `tolerance_bytes` if it is set."""
    if case.get("tolerance_bytes"):
        return {DRIFT_TOLERANCE: str(case["tolerance_bytes"])}
    return dict(case.get("policy_options") or {})


def gates(case: Case) -> dict[str, bool]:
    """Return the feature gates, with the drift gate enabled if the case sets a tolerance."""
    return dict(case["gates"]) | (
        {DRIFT_TOLERANCE_GATE: True} if case.get("tolerance_bytes") else {}
    )


def settings(case: Case) -> MemoryManagerConfig:
    """Return the Memory Manager configuration of a validate.json case."""
    reserved = tuple(
        MemoryReservation(node, {name: bytes_quantity(value) for name, value in limits.items()})
        for node, limits in reservations(case)
    )
    wanted: dict[str, Quantity] = {
        name: bytes_quantity(value) for name, value in node_reservation(case).items()
    }
    return MemoryManagerConfig(
        policy_name=case["policy_name"],
        policy_options=policy_options(case),
        drift_tolerance_gate=gates(case).get(DRIFT_TOLERANCE_GATE, False),
        pod_level_gate=gates(case).get("PodLevelResourceManagers", False),
        system_reserved=check_reserved_memory(reserved, wanted, machine(case)),
    )


def checkpoint(case: Case) -> LoadedCheckpoint | LoadFailure | None:
    """Return the checkpoint of a validate.json case as 1.38 loads it."""
    text = file_text(case)
    return None if text is None else load(text.encode(), minor_version=38)


def image(case: Case) -> KernelImage | None:
    """Return the kernel image of a validate.json case."""
    text = case.get("iomem")
    return None if text is None else parse_iomem(text)
