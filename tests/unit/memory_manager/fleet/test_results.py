"""Results from metrics that are not what memqos writes; the others are in test_prometheus.py."""

from __future__ import annotations

import pytest

from memqos.memory_manager import NodeFailure, NodeResult
from memqos.memory_manager.fleet.results import NodeQuery, Sample, parse_metrics


DECISION = {"verdict": "exact", "reason": "equal", "order_dependent": "false", "instance": "n"}


def only(**answers: list[Sample]) -> NodeResult | NodeFailure:
    """Make the result of the only node."""
    found = dict.fromkeys(NodeQuery().expressions(), ()) | answers
    (outcome,) = parse_metrics(NodeQuery(), found)
    return outcome


def test_unknown_stays_unknown() -> None:
    """What a node does not tell is None, and not 0."""
    made = only(decision=[Sample(DECISION, 1)])

    assert isinstance(made, NodeResult)
    assert (made.tolerance_bytes, made.auto_bound_bytes, made.kubelet_version) == (None,) * 3


def test_kubelet_ends_after_its_memory_manager() -> None:
    """An exact checkpoint does not mean that kubelet starts."""
    made = only(decision=[Sample(DECISION | {"starts": "false"}, 1)])

    assert isinstance(made, NodeResult)
    assert made.is_refused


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
def test_what_is_not_of_memqos(answers: dict[str, list[Sample]], words: str) -> None:
    """One node's odd metrics are one failure, with the node's name."""
    failure = only(**answers)

    assert isinstance(failure, NodeFailure)
    assert failure.message.startswith("n: ")
    assert words in failure.message
