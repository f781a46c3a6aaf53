"""Tests of how the core's results behave as Python values."""

from collections.abc import Callable

import pytest

from memqos.core import (
    Candidate,
    OOMPolicy,
    compare_drift,
    container_memory,
    evaluate_trigger,
    parse_iomem,
    select_victim,
)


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


@pytest.mark.parametrize(
    "call",
    [
        lambda size: parse_iomem(f"1000-{size}fff : Kernel code\n"),
        lambda size: compare_drift({0: 0}, {0: size}),
        lambda size: container_memory(qos_class="Burstable", limit_bytes=size << 20),
        lambda size: evaluate_trigger({}, OOMPolicy(trigger=f"{size} > 1")),
        lambda size: select_victim([Candidate("web", "Burstable", size)]),
    ],
    ids=["iomem", "drift", "container", "trigger", "victim"],
)
def test_set_keeps_only_distinct_results(call: Callable[[int], object]) -> None:
    assert len({call(1), call(1), call(2)}) == 2
