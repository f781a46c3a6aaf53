"""Test that the answers of ``memqos reserve-memory`` are about the node, not about a copy."""

from pathlib import Path

import pytest

from tests.support.commands.program import memqos


REPORTS = Path(__file__).parents[3] / "data" / "reports"
STATE = REPORTS / "validate-checkpoint/checkpoint-without-its-node/state.json"
CONFIG = REPORTS / "reserve-memory/reserve-memory-on-a-workstation/kubelet.yaml"

pytestmark = pytest.mark.usefixtures("workstation")


@pytest.mark.parametrize(("size", "numa_nodes"), [("70Gi", [0]), ("80Gi", [1]), ("200Gi", [])])
def test_pod_size_uses_a_copied_checkpoint(size: str, numa_nodes: list[int]) -> None:
    result = memqos("reserve-memory", STATE, "--pod-size", size, "-o", "json")

    assert result.json["pod"]["numaNodes"] == numa_nodes
    assert [item["memoryBytes"] for item in result.json["numaNodes"]] == [
        99759243264 - (10 << 30),
        99283886080 - (10 << 30),
    ]


def test_pod_size_applies_the_topology_policy_to_a_copied_checkpoint() -> None:
    options = ("--pod-size", "90Gi", "--kubelet-config", CONFIG, "-o", "json")

    result = memqos("reserve-memory", STATE, *options)

    assert result.json["pod"]["rejection"] == "TopologyAffinityError"


def test_reservation_without_a_node_keeps_the_configured_numa_nodes() -> None:
    document = memqos("reserve-memory", "--kubelet-config", CONFIG, "-o", "json").json

    assert [(item["reservedBytes"], item["memoryBytes"]) for item in document["numaNodes"]] == [
        (2148 << 20, None),
        (2 << 30, None),
    ]
    assert [item["check"] for item in document["skippedChecks"]] == ["reservation-fits-machine"]


@pytest.mark.parametrize(
    "options",
    [
        ("--kube-reserved", "memory=1Gi"),
        ("--kubelet-config", CONFIG, "--pod-size", "1Gi"),
        ("--numa-node", "0", "--eviction-hard", "memory.available<5%"),
    ],
)
def test_answer_that_needs_the_node_is_unknown_elsewhere(options: tuple[str, ...]) -> None:
    assert memqos("reserve-memory", *options).code == 3
