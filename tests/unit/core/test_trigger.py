"""Tests for evaluating a trigger on plain values."""

from datetime import timedelta
from typing import Any

import pytest

from memqos import OOMPolicy, evaluate_trigger
from memqos.errors import InputError
from memqos.oom import parse_config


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
    config = parse_config(trigger="qos_memory_current[Guaranteed] > 0.0", talos=talos)

    assert evaluate_trigger({"qos_memory_current": {"Guaranteed": 1}}, config).fires is fires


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
    config = parse_config(trigger="qos_memory_current[7] > 0.0")

    result = evaluate_trigger({"qos_memory_current": {}}, config)

    assert (result.fires, result.error) == (False, "no such key: 7")
