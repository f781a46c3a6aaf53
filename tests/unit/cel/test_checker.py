"""Tests for the line between invalid expressions and unsupported ones."""

import pytest

from memqos.cel.errors import CompileError, UnsupportedError
from memqos.core.expression import compile_ranking


@pytest.mark.parametrize(
    ("text", "error_type", "reason"),
    [
        ("1.", CompileError, "invalid double literal"),
        ("-1u", CompileError, "invalid uint literal"),
        (f"{2**64}u", CompileError, "invalid uint literal"),
        ("dyn(1.0)", CompileError, "output type is dyn"),
        ("while", CompileError, "reserved identifier"),
        ("not", CompileError, "undeclared reference"),
        ('{"a": 1.0}.in', CompileError, "Syntax error"),
        ("[1].all(1, true)", CompileError, "simple name"),
        ("[1].all(__result__, true)", UnsupportedError, "reusing the name"),
        (f"- {2**63}", UnsupportedError, "a space after this sign"),
        ('b"ab"', UnsupportedError, "the literal"),
        ("int", UnsupportedError, "a type as a value"),
        ('bool("true")', UnsupportedError, "applied to"),
        ("[8, 0.5][0] ? 1.0 : 2.0", UnsupportedError, "mixed number types"),
        ("[?optional.of(1)]", UnsupportedError, "this syntax"),
        ("{1: 2}.map(k, k)[0]", UnsupportedError, "the order of a map"),
    ],
)
def test_rare_construct_is_invalid_or_unsupported(
    text: str, error_type: type[CompileError], reason: str
) -> None:
    with pytest.raises(error_type, match=reason) as raised:
        compile_ranking(text)
    assert raised.type is error_type
