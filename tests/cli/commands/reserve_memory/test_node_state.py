"""Tests for ``memqos reserve-memory`` on nodes with a checkpoint."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.cases import CASES
from tests.support.nodes import (
    copy_node,
)
from tests.support.program import memqos


@pytest.mark.parametrize(
    ("size", "numa_nodes", "blockers"),
    [
        ("1Gi", [0], 0),
        ("15Gi", [1], 0),
        ("17Gi", [], 1),
        ("40Gi", [], 0),
        ("1Gi,hugepages-1Gi=1Gi", [], 0),
    ],
)
def test_pod_size_uses_the_checkpoint_and_changes_nothing(
    size: str, numa_nodes: list[int], blockers: int
) -> None:
    root = CASES / "reserve-memory/admission/node"
    result = memqos("reserve-memory", "--root", root, "--pod-size", size, "-o", "json")
    pod = result.json["pod"]
    assert result.code == (0 if numa_nodes else 1)
    assert (pod["numaNodes"], len(pod["blockedBy"])) == (numa_nodes, blockers)
    assert result.json["kubeletConfiguration"] == {}


@pytest.mark.parametrize(
    "fields", [{"featureGates": {"NoSuchGate": True}}, {"systemReserved": {"memory": "2Gi"}}]
)
def test_pod_size_uses_the_checkpoint_even_if_the_configuration_is_invalid(
    fields: dict[str, Any], tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, **fields)
    result = memqos("reserve-memory", "--root", root, "--pod-size", "17Gi", "-o", "json")
    assert (result.code, len(result.json["pod"]["blockedBy"]), result.json["advice"]) == (
        1,
        1,
        None,
    )
    assert "validate-checkpoint" in result.err


def test_valid_uneven_reservation_is_kept_without_a_drain() -> None:
    result = memqos(
        "reserve-memory", "--root", CASES / "reserve-memory/admission/node", "-o", "json"
    ).json
    assert [node["reservedBytes"] for node in result["numaNodes"]] == [1124 << 20, 0]
    assert result["advice"]["command"] is None
