"""Tests for the settings that differ between two plans."""

from typing import Any

import pytest

from memqos.kubelet.config import KubeletConfig, with_source
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.plan.change.diff import behavior_change
from memqos.memory_qos.plan.node.planner import draft_plan
from tests.support.memory_qos.plans import planned


ONLY_DISK = {"evictionHard": {"nodefs.available": "10%"}}


def hard(threshold: str) -> dict[str, Any]:
    """Build a configuration with a hard eviction threshold for memory."""
    return {"evictionHard": {"memory.available": threshold}}


@pytest.mark.parametrize(
    ("old", "new", "capacity", "expected"),
    [
        ({}, hard("4Gi"), None, ("100Mi", "4Gi")),
        ({}, hard("100Mi"), None, None),
        ({}, ONLY_DISK, None, ("100Mi", None)),
        ({}, ONLY_DISK | {"mergeDefaultEvictionSettings": True}, None, None),
        (hard("0%"), hard("100%"), None, None),
        (hard("1Gi"), hard("1024Mi"), None, None),
        (hard("5%"), hard("10%"), None, ("5%", "10%")),
        (hard("4Gi"), hard("25%"), None, ("4Gi", "25%")),
        (hard("4Gi"), hard("25%"), 16 << 30, None),
    ],
)
def test_eviction_threshold_is_listed_only_if_its_effective_value_changes(
    old: Any, new: Any, capacity: int | None, expected: object
) -> None:
    plans = (planned(settings, capacity_bytes=capacity) for settings in (old, new))

    change = behavior_change(*plans).eviction_threshold

    assert (change and (change.before, change.after)) == expected


def test_eviction_threshold_that_a_tool_adds_is_unknown() -> None:
    config = with_source(KubeletConfig(), added_reservations=("evictionHard",))

    change = behavior_change(draft_plan(config, NodeFacts(), ()), planned(hard("4Gi")))

    assert change.to_dict()["evictionThreshold"]["before"] == "?"
