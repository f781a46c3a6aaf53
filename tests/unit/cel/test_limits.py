"""Tests with expressions that are designed to exhaust time, memory or the stack."""

import gc
import sys
from contextlib import suppress
from random import Random

import pytest

from memqos.cel.checker import MAX_DEPTH
from memqos.cel.errors import CompileError, EvaluationError, UnsupportedError
from memqos.core.expression import compile_ranking
from tests.support.oom.cel_vectors import outcome
from tests.support.oom.expressions import random_case


TEN = "[0, 1, 2, 3, 4, 5, 6, 7, 8, 9]"
EIGHTFOLD = f"[1]{'.map(w, [w, w, w, w, w, w, w, w])' * 12}"
CONCATENATED = f"({' + '.join(['[1]'] * 30)})"
#: A condition, the error type, and part of the message.
HOSTILE = {
    "growing lists": (f"{EIGHTFOLD} == {EIGHTFOLD}", UnsupportedError, "a loop over"),
    "growing types": (f"size([1]{'.map(w, {w: w})' * 40}) > 0", UnsupportedError, "a loop over"),
    "growing text": (f"[path]{'.map(w, w + w)' * 30}[0] == path", UnsupportedError, "concat"),
    "nested loops": (
        f"{TEN}.all(a, {TEN}.all(b, {TEN}.all(c, true)))",
        UnsupportedError,
        "complex",
    ),
    "long ranges": (
        f"{CONCATENATED}.all(a, {CONCATENATED}.all(b, true))",
        UnsupportedError,
        "complex",
    ),
    "many patterns": (" || ".join(["path.matches('x')"] * 45), UnsupportedError, "complex"),
    "large pattern": ("path.matches('(.*x){1000}y')", UnsupportedError, "this large"),
    "nested pattern": ("path.matches('((a{100}){100}){100}')", EvaluationError, "repetition"),
    "many errors": (" || ".join(["1 / 0 == class"] * 40), EvaluationError, "^division by zero$"),
    "long number": (f"{'9' * 4000} > 1", CompileError, "invalid int literal"),
    "long exponent": ("1e999999999 > 1.0", CompileError, "invalid double literal"),
    "long duration": (f'int(duration("{"ms" * 1000}!")) > 1', EvaluationError, "conversion"),
    "long text": (" " * 4096 + "true", UnsupportedError, "longer than 4096"),
    "open string": ('"' + "\\a" * 2000, CompileError, "unterminated string"),
    "open parentheses": ("(" * 4000, CompileError, "Syntax error"),
    "deep nesting": ("-(" * 500 + "1" + ")" * 500, UnsupportedError, "complex"),
}


@pytest.mark.parametrize("name", HOSTILE)
def test_hostile_expression_fails_with_a_reason(name: str) -> None:
    condition, error_type, reason = HOSTILE[name]
    with pytest.raises(error_type, match=reason) as raised:
        compile_ranking(f"{condition} ? 1.0 : 2.0").evaluate({"path": "x" * 230, "class": 1})
    assert raised.type is error_type


@pytest.mark.parametrize("template", ["{} + 1.0", "({})", "double({})", "memory_max.orValue({})"])
def test_deepest_expression_runs_without_changing_the_recursion_limit(template: str) -> None:
    text = "uint(class)" if "orValue" in template else "double(class)"
    for _ in range(MAX_DEPTH - 3):
        text = template.format(text)
    original_limit = sys.getrecursionlimit()
    sys.setrecursionlimit(900)
    try:
        assert compile_ranking(f"double({text})").evaluate({"class": 1, "memory_max": None}) >= 1
        assert sys.getrecursionlimit() == 900
    finally:
        sys.setrecursionlimit(original_limit)


@pytest.mark.sweep
@pytest.mark.parametrize("text", ["{0: 1.0}[class]", "double(1 / 0)", "[1.0][class + 1]"])
def test_repeated_evaluation_retains_no_objects(text: str) -> None:
    expression = compile_ranking(text)
    counts = []
    for _ in range(2):
        for _ in range(200):
            with suppress(EvaluationError):
                expression.evaluate({"class": 0})
        gc.collect()
        counts.append(len(gc.get_objects()))
    assert counts[1] - counts[0] < 100


def test_generated_expressions_raise_only_documented_errors() -> None:
    random = Random(0)
    outcomes = {outcome(random_case(random))["outcome"] for _ in range(200)}
    assert outcomes >= {"value", "eval-error", "invalid-expression"}
