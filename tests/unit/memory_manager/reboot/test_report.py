"""Tests for combining the forecasts of several snapshots."""

import pytest

from memqos.memory_manager.reboot.report import NodeForecast, report_forecasts


@pytest.mark.parametrize(
    ("boots", "kept"),
    [
        ({"old": "ab", "new": "abc"}, ["new"]),
        ({"new": "abc", "old": "ab"}, ["new"]),
        ({"newest": "cd", "older": "abc", "oldest": "a"}, ["newest"]),
        ({"first": "ab", "last": "ab"}, ["last"]),
        ({"one": "xa", "two": "xb"}, ["one", "two"]),  # one image, whose build was recorded
        ({"unread": "", "node": "a", "other": ""}, ["unread", "node", "other"]),
    ],
)
def test_only_the_newest_snapshot_of_each_node_is_kept(
    boots: dict[str, str], kept: list[str]
) -> None:
    nodes = [NodeForecast(name=name, boot_ids=tuple(ids)) for name, ids in boots.items()]

    result = report_forecasts(nodes)

    assert [node.name for node in result.nodes] == kept
    assert len(result.report.notes) == (len(kept) < len(boots))
