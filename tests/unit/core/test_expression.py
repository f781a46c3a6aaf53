"""Tests for compiling OOM expressions."""

from collections.abc import Callable

import pytest
from attrs import evolve

from memqos.cel.errors import CompileError, EvaluationError, UnsupportedError
from memqos.cel.types import DOUBLE, DURATION, INT, STRING, UINT, map_of, optional_of
from memqos.core.expression import (
    NEVER_NS,
    RANKING_NAMES,
    SIZE_FILES,
    TRIGGER_NAMES,
    _trigger_names,
    compile_expression,
    compile_ranking,
    compile_trigger,
    multiply_qos_vectors,
)
from memqos.core.policy import DEFAULT_TRIGGER
from tests.support.oom.cel_vectors import TRIGGER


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
        ("qos_memory_peak[System] > 1.0 && size(qos_memory_peak) > 1", None),
        ("multiply_qos_vectors(qos_memory_peak, true ? {System: 1.0} : {0: 1.0}) > 1.0", None),
        ("qos_memory_peak == {System: 1.0}", None),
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


@pytest.mark.parametrize(
    ("text", "joined", "clauses"),
    [
        (" (true) ", "", [" (true) "]),
        ("1 < 2", "", ["1 < 2"]),
        ("true && false", "&&", ["true", "false"]),
        ("true || false || 1 < 2", "||", ["true", "false", "1 < 2"]),
        ("true && false || 1 < 2", "||", ["true && false", "1 < 2"]),
    ],
)
def test_expression_splits_only_at_its_outermost_operator(
    text: str, joined: str, clauses: list[str]
) -> None:
    expression = compile_trigger(text)

    assert (expression.joined, [clause.text for clause in expression.clauses]) == (joined, clauses)


@pytest.mark.parametrize(
    ("condition", "literals"),
    [
        ("path.contains('a') || 'b' == path || path.endsWith('a')", ["a", "b"]),
        ("path in ['a', ''] && 'b' != 'c'", ["a"]),
        ("['a', 'b'].exists(name, path.contains(name))", ["a", "b"]),
        ("['a'].exists(name, name == 'b') && path == 'c'", ["c"]),
        ("'a' == 'b'", []),
        ("(path) == 'a' && ('b' + 'c') != 'd'", ["a"]),
    ],
)
def test_path_literals_are_the_strings_that_the_path_is_compared_with(
    condition: str, literals: list[str]
) -> None:
    assert sorted(compile_ranking(f"{condition} ? 0.0 : 1.0").path_literals) == literals


@pytest.mark.parametrize(
    "text",
    [
        "[Besteffort, Burstable, Guaranteed, Podruntime, System] == [0, 1, 2, 3, 4]",
        f"[KiB, MiB, GiB, TiB, PiB, EiB] == [{', '.join(f'{2**n}u' for n in range(10, 61, 10))}]",
        f"[kB, MB, GB, TB, PB, EB] == [{', '.join(f'{10**n}u' for n in range(3, 19, 3))}]",
    ],
)
def test_constants_have_the_values_of_talos(text: str) -> None:
    assert compile_trigger(text).constant is True


def test_trigger_variables_have_the_names_types_and_units_of_talos() -> None:
    fields = {"avg10": "%", "avg60": "%", "avg300": "%", "total": "µs"}
    pressure = {
        f"memory_{line}_{name}": unit for line in ("some", "full") for name, unit in fields.items()
    }
    sizes = dict.fromkeys(("memory_current", "memory_peak", "memory_max"), "bytes")
    expected = {name: (DOUBLE, unit) for name, unit in pressure.items()}
    expected |= {
        f"qos_{name}": (map_of(INT, DOUBLE), unit) for name, unit in (pressure | sizes).items()
    }
    expected |= {f"d_{name}": (type_, f"{unit}/s") for name, (type_, unit) in expected.items()}
    expected["time_since_trigger"] = (DURATION, "")

    # Build the table again, because mutation tests do not repeat an import.
    for variables in (TRIGGER_NAMES, dict(_trigger_names())):
        assert {name: (item.type, item.unit) for name, item in variables.items()} == expected
        assert all(item.help for item in variables.values())


def test_ranking_variables_have_the_names_types_and_units_of_talos() -> None:
    files = {f"memory_{name}": f"memory.{name}" for name in ("current", "peak", "max")}

    assert files == SIZE_FILES
    assert {name: (item.type, item.unit) for name, item in RANKING_NAMES.items()} == {
        **dict.fromkeys(files, (optional_of(UINT), "bytes")),
        "path": (STRING, ""),
        "class": (INT, ""),
    }


def test_keys_are_known_even_if_every_constant_is_one() -> None:
    environment = evolve(TRIGGER, constants={"System": (INT, 4)})

    assert compile_expression("qos_memory_peak[System]", environment).keys == frozenset({4})


def test_environment_of_the_newest_talos_compares_nan_without_an_error() -> None:
    assert compile_expression("0.0 / 0.0 < 1.0", TRIGGER).evaluate({}) is False


def test_time_before_the_first_trigger_is_the_largest_go_duration() -> None:
    assert NEVER_NS == 9_223_372_036_854_775_807


def test_vectors_are_multiplied_for_the_classes_in_both() -> None:
    assert multiply_qos_vectors({0: 2.0, 1: 3.0, 2: 100.0}, {0: 5.0, 1: 7.0, 4: 100.0}) == 31.0


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("1.0", "bool"),
        ("path == ''", "only in cgroupRankingExpression"),
        ("swap_free > 0", "no swap"),
    ],
)
def test_trigger_must_be_a_condition_on_its_own_variables(text: str, problem: str) -> None:
    with pytest.raises(CompileError) as raised:
        compile_trigger(text)

    assert problem in f"{raised.value} {raised.value.hint}"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("true", "double"),
        ("memory_full_avg10", "only in triggerExpression"),
        ("multiply_qos_vectors({0: 1.0}, {0: 1.0})", "multiply_qos_vectors"),
    ],
)
def test_ranking_must_be_a_score_from_its_own_variables(text: str, problem: str) -> None:
    with pytest.raises(CompileError) as raised:
        compile_ranking(text)

    assert problem in f"{raised.value} {raised.value.hint}"


@pytest.mark.parametrize(
    ("compile_text", "suffix"), [(compile_trigger, ""), (compile_ranking, " ? 1.0 : 0.0")]
)
def test_only_an_old_cel_go_may_accept_a_number_as_a_duration(
    compile_text: Callable[..., object], suffix: str
) -> None:
    text = f"duration(5) > duration('1s'){suffix}"

    with pytest.raises(UnsupportedError):
        compile_text(text, legacy_cel=True)
    with pytest.raises(CompileError, match="no matching overload"):
        compile_text(text)
