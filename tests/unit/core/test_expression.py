"""Tests for compiling OOM expressions."""

import pytest

from memqos.cel.errors import CompileError, EvaluationError
from memqos.core._expression import compile_trigger
from memqos.core._policy import DEFAULT_TRIGGER


def test_default_trigger_splits_into_three_clauses() -> None:
    clauses = compile_trigger(DEFAULT_TRIGGER).clauses
    assert [clause.text for clause in clauses] == DEFAULT_TRIGGER.split(" &&\n")
    assert clauses[2].evaluate({"time_since_trigger": 6 * 10**9}) is True


def test_names_include_dead_branches_but_not_loop_variables() -> None:
    text = "[1.0].exists(x, x > memory_full_avg10) || false && memory_some_avg10 > 1.0"
    assert compile_trigger(text).names == {"memory_full_avg10", "memory_some_avg10"}


@pytest.mark.parametrize(
    ("text", "constant"),
    [
        ("memory_full_avg10 > 1.0 && false", False),
        ("1 / 0 == 1 || true", True),
        ("System > Burstable", True),
        ("1.0 < memory_full_avg10", None),
        ("1 / 0 == 1", None),
    ],
)
def test_constant_is_set_when_no_variable_matters(text: str, constant: object) -> None:
    assert compile_trigger(text).constant is constant


def test_missing_variable_is_an_evaluation_error() -> None:
    with pytest.raises(EvaluationError, match=r"^no such attribute"):
        compile_trigger(DEFAULT_TRIGGER).evaluate({})


@pytest.mark.parametrize(
    ("text", "keys"),
    [
        (DEFAULT_TRIGGER, {3, 4}),
        ("qos_memory_current[?Burstable].orValue(1.0) > 1.0", {1}),
        ("memory_full_avg10 > 1.0", set()),
        (
            "multiply_qos_vectors(qos_memory_peak, {System: qos_memory_max[Burstable]}) > 1.0",
            {1, 4},
        ),
        ("qos_memory_peak[true ? 1 : 2] > 1.0", None),
        ("multiply_qos_vectors({System: 1.0}, qos_memory_peak) > 1.0", None),
        ("qos_memory_peak == qos_memory_current", None),
        ("qos_memory_peak.all(c, c > 1)", None),
    ],
)
def test_keys_list_the_classes_read_or_none_if_unknown(text: str, keys: set[int] | None) -> None:
    assert compile_trigger(text).keys == keys


@pytest.mark.parametrize(
    ("text", "position"),
    [("disk", (1, 1)), ("true &&\n  disk", (2, 3)), ("true && " * 40 + "disk", (1, 321))],
)
def test_caret_points_at_the_error(text: str, position: tuple[int, int]) -> None:
    with pytest.raises(CompileError) as raised:
        compile_trigger(text)
    line, caret = raised.value.excerpt(text).splitlines()
    assert raised.value.position(text) == position
    assert line[caret.index("^") :] == "disk"
