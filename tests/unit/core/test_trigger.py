"""Tests for evaluating a trigger on plain values."""

from datetime import timedelta
from itertools import product
from typing import Any

import pytest

from memqos import OOMPolicy, evaluate_trigger
from memqos.core.trigger import ClauseValue, clause_values, trigger_fires
from memqos.errors import InputError
from memqos.oom.config import parse_oom_config


STALL = {"d_qos_memory_full_total": {"System": 500.0}, "qos_memory_full_avg10": {"System": 6}}


@pytest.mark.parametrize(
    ("changes", "clauses"),
    [
        ({}, [True, True, True]),
        ({"d_qos_memory_full_total": {"System": 375}}, [False, True, True]),
        ({"qos_memory_full_avg10": {"BestEffort": 90.0}}, [True, False, True]),
        ({"time_since_trigger": timedelta(seconds=5)}, [True, True, False]),
        ({"time_since_trigger": timedelta(seconds=5, microseconds=1)}, [True, True, True]),
        ({"time_since_trigger": timedelta.max}, [True, True, True]),
        ({"time_since_trigger": timedelta(0)}, [True, True, False]),
        ({"d_qos_memory_full_total": {"System": 375.01}}, [True, True, True]),
        ({"d_qos_memory_full_total": {"Podruntime": 750}}, [False, True, True]),
        ({"d_qos_memory_full_total": {"Podruntime": 750.01}}, [True, True, True]),
        ({"qos_memory_full_avg10": {"System": 2, "Podruntime": 3}}, [True, False, True]),
        ({"qos_memory_full_avg10": {"System": 2, "Podruntime": 3.01}}, [True, True, True]),
    ],
)
def test_default_trigger_fires_above_all_thresholds(
    changes: dict[str, Any], clauses: list[bool]
) -> None:
    result = evaluate_trigger(STALL | changes)

    assert [clause.value for clause in result.clauses] == clauses
    assert result.fires is all(clauses)


def test_omitted_class_is_zero() -> None:
    config = OOMPolicy(trigger="qos_memory_current[Burstable] == 0.0")

    assert evaluate_trigger({"qos_memory_current": {}}, config).fires


@pytest.mark.parametrize(("talos", "fires"), [("1.13.6", False), ("1.14.0", True)])
def test_guaranteed_pods_count_only_if_talos_measures_them(talos: str, fires: bool) -> None:
    config = parse_oom_config(trigger="qos_memory_current[Guaranteed] > 0.0", talos=talos)

    result = evaluate_trigger({"qos_memory_current": {"Guaranteed": 1}}, config)

    assert (result.fires, result.error) == (fires, None)


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"memory_ful_avg10": 1.0}, InputError),
        ({"qos_memory_current": {"Kernel": 1}}, InputError),
        ({"qos_memory_current": {"BestEffort": 1, "Besteffort": 2}}, InputError),
        ({"memory_full_avg10": float("nan")}, InputError),
        ({"time_since_trigger": timedelta(seconds=-1)}, InputError),
        ({"memory_full_avg10": 10**400}, InputError),
        ({"time_since_trigger": 5}, TypeError),
        ({"qos_memory_current": 1.0}, TypeError),
        ({"memory_full_avg10": True}, TypeError),
    ],
)
def test_invalid_variable_is_refused(changes: dict[str, Any], error: type[Exception]) -> None:
    with pytest.raises(error):
        evaluate_trigger(STALL | changes)


def test_missing_variable_is_refused_even_if_another_clause_decides() -> None:
    with pytest.raises(InputError, match="qos_memory_full_avg10"):
        evaluate_trigger({"d_qos_memory_full_total": {}})


def test_failing_expression_does_not_fire_and_gives_its_error() -> None:
    config = parse_oom_config(trigger="qos_memory_current[7] > 0.0")

    result = evaluate_trigger({"qos_memory_current": {}}, config)

    assert (result.fires, result.error) == (False, "no such key: 7")


@pytest.mark.parametrize(
    ("variables", "nanoseconds"),
    [
        ({"time_since_trigger": timedelta(microseconds=3)}, 3000),
        ({"time_since_trigger": timedelta(microseconds=2**53 + 1)}, (2**53 + 1) * 1000),
        ({"time_since_trigger": timedelta.max}, 2**63 - 1),
        ({}, 2**63 - 1),
    ],
)
def test_time_since_the_trigger_is_at_most_the_largest_go_duration(
    variables: dict[str, timedelta], nanoseconds: int
) -> None:
    policy = OOMPolicy(trigger=f"time_since_trigger == duration('{nanoseconds}ns')")

    assert evaluate_trigger(variables, policy).fires


def test_true_clause_fires_although_another_fails() -> None:
    policy = OOMPolicy(trigger="1 / 0 == 1 || memory_full_avg10 == 2.5")

    result = evaluate_trigger({"memory_full_avg10": 2.5}, policy)

    assert (result.fires, result.error) == (True, None)
    assert result.clauses == (
        ClauseValue("1 / 0 == 1", None),
        ClauseValue("memory_full_avg10 == 2.5", True),
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "shape", ["{} && {} && {}", "{} || {} || {}", "{} && {} || {}", "{} && ({} || {})", "!({})"]
)
def test_result_is_that_of_the_whole_expression(shape: str) -> None:
    for operands in product(["true", "false", "1 / 0 == 1"], repeat=shape.count("{}")):
        policy = OOMPolicy(trigger=shape.format(*operands))

        result = evaluate_trigger({}, policy)

        assert (result.fires, result.error) == trigger_fires(policy.trigger, {}), operands


def test_clauses_have_no_values_without_a_sample() -> None:
    assert clause_values(OOMPolicy(trigger="true").trigger, {}) == ()


def test_misspelled_variable_gets_a_suggestion() -> None:
    with pytest.raises(InputError, match="memory_full_avg10"):
        evaluate_trigger({"memory_ful_avg10": 1.0})


@pytest.mark.parametrize(
    ("variables", "path"),
    [
        ({"memory_full_avg10": float("inf")}, "memory_full_avg10"),
        ({"qos_memory_current": {"System": float("inf")}}, "qos_memory_current[System]"),
    ],
)
def test_error_has_the_path_of_an_infinite_value(variables: dict[str, Any], path: str) -> None:
    with pytest.raises(InputError) as raised:
        evaluate_trigger(variables)

    assert raised.value.path == path
