"""Tests for parsing Node objects."""

from typing import Any

import pytest

from memqos.errors import InputError
from memqos.manifests.node import NodeFacts, parse_node, resolve_node


def test_parse_node_returns_capacity_swap_and_kernel() -> None:
    node = parse_node(
        {
            "metadata": {"name": "n"},
            "status": {
                "capacity": {
                    "cpu": "4",
                    "memory": "16Ki",
                    "hugepages-2Mi": "2Mi",
                    "hugepages-1Gi": "0",
                },
                "nodeInfo": {"kernelVersion": "6.1.0", "swap": {"capacity": 4096}},
            },
        }
    )

    assert node == NodeFacts(
        name="n",
        capacity_bytes=16384,
        hugepage_bytes=2 << 20,
        hugepages_by_size=(("hugepages-2Mi", 2 << 20), ("hugepages-1Gi", 0)),
        runs_with_swap=True,
        swap_bytes=4096,
        kernel="6.1.0",
    )
    assert parse_node({"metadata": {"name": "n"}}) == NodeFacts(name="n")


@pytest.mark.parametrize(
    ("status", "path"),
    [
        ({"capacity": {"memory": True}}, "$.status.capacity.memory"),
        ({"capacity": {"memory": "-1"}}, "$.status.capacity.memory"),
        ({"capacity": {"hugepages-2Mi": "x"}}, "$.status.capacity['hugepages-2Mi']"),
        ({"capacity": {"hugepages-2Mi": "-2Mi"}}, "$.status.capacity['hugepages-2Mi']"),
        ({"nodeInfo": {"swap": {"capacity": "1Gi"}}}, "$.status.nodeInfo.swap.capacity"),
    ],
)
def test_invalid_node_field_raises_with_its_json_path(status: Any, path: str) -> None:
    with pytest.raises(InputError) as caught:
        parse_node({"metadata": {"name": "n"}, "status": status})

    assert caught.value.path == path


def test_largest_node_is_selected_although_another_has_no_name() -> None:
    nodes = [NodeFacts(capacity_bytes=1 << 30), NodeFacts(name="large", capacity_bytes=8 << 30)]

    facts, _ = resolve_node(nodes, NodeFacts())

    assert (facts.name, facts.capacity_bytes, facts.is_assumed) == ("large", 8 << 30, True)
