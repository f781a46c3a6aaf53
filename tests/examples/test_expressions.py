"""Test the examples in docs/expressions.md."""

import re

import pytest

from memqos.cel.errors import CompileError, EvaluationError, UnsupportedError
from memqos.core.expression import TRIGGER, compile_expression
from memqos.oom.config import parse_oom_config
from memqos.oom.config_check import expression_names
from memqos.oom.lint_variables import lint_variables
from tests.support.screens import PAGES, code_blocks


def examples(language: str) -> list[str]:
    """Return the lines of all code blocks in one language."""
    blocks = [block for page in PAGES for block in code_blocks(page, language)]
    return [line for block in blocks for line in block.splitlines()]


@pytest.mark.parametrize("line", examples("cel"))
def test_expression_has_the_documented_result(line: str) -> None:
    text, _, expected = line.partition("  // ")
    kind, _, reason = expected.partition(": ")
    errors = {"invalid": CompileError, "unsupported": UnsupportedError, "fails": EvaluationError}
    if kind not in errors:
        assert compile_expression(f"({text}) == {expected}", TRIGGER).evaluate({}) is True
        return
    message = None if kind == "unsupported" else re.escape(reason)
    with pytest.raises(errors[kind], match=message) as raised:
        compile_expression(text, TRIGGER).evaluate({})
    assert raised.type is errors[kind]


@pytest.mark.parametrize("line", examples("trigger"))
def test_example_trigger_works_on_talos(line: str) -> None:
    assert list(lint_variables(parse_oom_config(trigger=line))) == []


@pytest.mark.parametrize("line", examples("ranking"))
def test_example_ranking_works_on_talos(line: str) -> None:
    assert list(lint_variables(parse_oom_config(ranking=line))) == []


def test_every_function_and_macro_has_an_example() -> None:
    text = "\n".join([*examples("cel"), *examples("trigger"), *examples("ranking")])
    assert [name for name in expression_names()["functions"] if f"{name}(" not in text] == []
