"""Tests for parsing incomplete or invalid node metrics."""

from __future__ import annotations

import pytest

from memqos.memory_manager.fleet.results import (
    NodeFailure,
    NodeQuery,
    NodeResult,
    Sample,
    parse_metrics,
)


DECISION = {"verdict": "exact", "reason": "equal", "order_dependent": "false", "instance": "n"}


def parse_node(**answers: list[Sample]) -> NodeResult | NodeFailure:
    """Parse the samples of a single node."""
    samples = dict.fromkeys(NodeQuery().expressions(), ()) | answers
    (outcome,) = parse_metrics(NodeQuery(), samples)
    return outcome


def test_missing_metrics_become_none() -> None:
    result = parse_node(decision=[Sample(DECISION, 1)])

    assert isinstance(result, NodeResult)
    assert (result.tolerance_bytes, result.auto_tolerance_bytes, result.kubelet_version) == (
        None,
    ) * 3


def test_starts_label_overrides_an_exact_verdict() -> None:
    result = parse_node(decision=[Sample(DECISION | {"starts": "false"}, 1)])

    assert isinstance(result, NodeResult)
    assert result.is_refused


@pytest.mark.parametrize(
    ("answers", "words"),
    [
        ({"decision": [Sample(DECISION | {"verdict": "maybe"}, 1)]}, "'maybe' is not a valid"),
        ({"decision": [Sample({"instance": "n"}, 1)]}, "verdict"),
        ({"image": [Sample({"instance": "n"}, 1)]}, "upgrade memqos"),
        ({"decision": [Sample(DECISION, 1)] * 2}, "add a node label"),
    ]
    + [
        ({"decision": [Sample(DECISION, 1)], "drift": [Sample(labels, value)]}, words)
        for labels, value, words in (
            ({"instance": "n"}, 1.0, "numa_node"),
            ({"instance": "n", "numa_node": "x"}, 1.0, "'x'"),
            ({"instance": "n", "numa_node": "0"}, float("nan"), "NaN"),
            ({"instance": "n", "numa_node": "0"}, float("inf"), "infinity"),
        )
    ],
)
def test_invalid_metrics_give_a_failure_that_names_the_node(
    answers: dict[str, list[Sample]], words: str
) -> None:
    failure = parse_node(**answers)

    assert isinstance(failure, NodeFailure)
    assert failure.message.startswith("n: ")
    assert words in failure.message


def test_skipped_check_metric_becomes_a_skipped_check() -> None:
    labels = {"instance": "n", "check": "drift-cause", "needs": "iomem"}
    result = parse_node(decision=[Sample(DECISION, 1)], skipped=[Sample(labels, 1)])

    assert isinstance(result, NodeResult)
    assert [(item.check, item.needs) for item in result.skipped] == [("drift-cause", "iomem")]
