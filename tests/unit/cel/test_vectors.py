"""Compare memqos with results recorded from cel-go."""

from typing import Any

import pytest

from memqos.cel.errors import CompileError, EvaluationError, UnsupportedError
from memqos.core.expression import compile_ranking, compile_trigger
from tests.support.oom.cel_vectors import (
    UNSUPPORTED,
    cases,
    outcome,
    ranking_values,
    trigger_values,
)


def error_message(case: dict[str, Any]) -> str | None:
    """Return a case's error in cel-go's format, or None if the expression is unsupported."""
    text = case["expression"]
    try:
        if case["kind"] == "rank":
            compile_ranking(text).evaluate(ranking_values(case["candidate"]))
        else:
            compile_trigger(text).evaluate(trigger_values(case))
    except UnsupportedError:
        return None
    except CompileError as error:
        line, column = error.position(text)
        return f"<input>:{line}:{column}: {error}"
    except EvaluationError as error:
        return str(error)
    return "no error"


def test_sample_of_the_vectors_has_the_results_of_cel_go() -> None:
    for case in cases("cel.json")[::20]:
        assert outcome(case) in (case["expect"], UNSUPPORTED), case["expression"]
    for case in cases("cel-plausible.json")[::20]:
        assert outcome(case) == case["expect"], case["expression"]


@pytest.mark.slow
def test_vectors_are_never_wrong_and_95_percent_supported() -> None:
    for name, min_supported in (("cel.json", 0.95), ("cel-plausible.json", 1)):
        suite = cases(name)
        supported = 0
        for case in suite:
            actual = outcome(case)
            is_same = repr(actual) == repr(case["expect"])  # distinguishes 0.0 from -0.0
            assert is_same or actual == UNSUPPORTED, (case["expression"], actual)
            supported += is_same
        assert supported >= min_supported * len(suite), (name, supported)


def test_type_and_evaluation_errors_have_the_message_of_cel_go() -> None:
    own_wording = ("Syntax", "output type", "regexp")
    # Of nested errors, cel-go lists the leftmost first and memqos reports the innermost.
    nested_errors = "!= !System in"
    different = [
        (message, case["cel_go_says"], case["expression"])
        for case in cases("cel.json")
        if case["expect"]["outcome"] != "value"
        and nested_errors not in case["expression"]
        and not any(word in case["cel_go_says"] for word in own_wording)
        and (message := error_message(case)) not in (None, case["cel_go_says"])
    ]
    assert not different, "\n".join(map(str, different))
