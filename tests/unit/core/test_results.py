"""Tests of how the core's results behave as Python values."""

from collections.abc import Callable

import pytest

from memqos.core import Candidate, OOMPolicy, compare_drift, evaluate_trigger, select_victim


@pytest.mark.parametrize(
    ("call", "attribute"),
    [
        (lambda: evaluate_trigger({}, OOMPolicy(trigger="true")), "fires"),
        (lambda: evaluate_trigger({}, OOMPolicy(trigger="false")), "fires"),
        (lambda: compare_drift({0: 1}, {0: 1}), "within_tolerance"),
        (lambda: compare_drift({0: 1}, {0: 2}), "within_tolerance"),
        (lambda: select_victim([Candidate("web", "Burstable", 1)]), "victim"),
        (lambda: select_victim([]), "victim"),
    ],
    ids=["fires", "calm", "exact", "drifted", "victim", "no-victim"],
)
def test_decision_as_a_condition_raises_and_names_the_attribute(
    call: Callable[[], object], attribute: str
) -> None:
    result = call()

    assert hasattr(result, attribute)
    with pytest.raises(TypeError, match=rf"\.{attribute}\b"):
        bool(result)
