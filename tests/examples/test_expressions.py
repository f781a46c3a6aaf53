"""Test the examples in docs/expressions.md, and one for each function that memqos lists."""

import re

import pytest

from memqos.cel.errors import CompileError, EvaluationError, UnsupportedError
from memqos.core.expression import compile_expression
from memqos.oom.config import parse_oom_config
from memqos.oom.config_check import expression_names
from memqos.oom.lint_variables import lint_variables
from tests.support.docs.screens import PAGES, code_blocks
from tests.support.oom.cel_vectors import TRIGGER


#: Standard CEL, which the page leaves to the documentation of that language.
STANDARD_EXAMPLES = """\
7.0 / 2.0  // 3.5
1 / 0  // fails: division by zero
int(2.9)  // 2
uint(3)  // 3u
string(12u)  // "12"
bool(true)  // true
2 > 1 && !(3 > 4)  // true
false && 1 / 0 > 0  // false
2 > 1 ? "yes" : "no"  // "yes"
Podruntime in [System, Podruntime]  // true
duration("1m30s") > duration("5s")  // true
duration("90s").getMinutes()  // 1
duration("2h").getHours()  // 2
duration("1500ms").getSeconds()  // 1
duration("1500ms").getMilliseconds()  // 1500
[3, 4][0]  // 3
size([3, 4])  // 2
[1, 2, 3].exists(n, n > 2)  // true
[1, 2, 3].all(n, n > 2)  // false
[1, 2, 3].exists_one(n, n > 2)  // true
[1, 2, 3].filter(n, n > 1)  // [2, 3]
[1, 2, 3].map(n, n * 2)  // [2, 4, 6]
has({"a": 1}.a)  // true
optional.of(5u).hasValue()  // true
optional.none().or(optional.of(5u)).value()  // 5u
optional.of(5u).optFlatMap(n, optional.of(n + 1u)).value()  // 6u
optional.ofNonZeroValue(0u).hasValue()  // false
"/init.scope".endsWith(".scope")  // true
"/kubepods/besteffort".startsWith("/kubepods")  // true
""".splitlines()


def examples(language: str) -> list[str]:
    """Return the lines of all code blocks in one language."""
    blocks = [block for page in PAGES for block in code_blocks(page, language)]
    return [line for block in blocks for line in block.splitlines()]


@pytest.mark.parametrize("line", [*examples("cel"), *STANDARD_EXAMPLES])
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
    text = "\n".join(
        [*STANDARD_EXAMPLES, *examples("cel"), *examples("trigger"), *examples("ranking")]
    )
    assert [name for name in expression_names()["functions"] if f"{name}(" not in text] == []
