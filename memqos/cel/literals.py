"""Check literals and signs, for which celpy's grammar differs from that of Talos' cel-go.

CompileError means that Talos rejects the text. UnsupportedError means that it may accept it, but
that memqos cannot guarantee the same value.
"""

from __future__ import annotations

import math
import re
from typing import Any

from memqos.cel.errors import CompileError, UnsupportedError
from memqos.cel.types import BOOL, DOUBLE, INT, STRING, UINT, Type


_POINT_WITHOUT_DIGIT = re.compile(r"\.(?![0-9])")  # as in `1.`
_TWO_SIGNS = re.compile(r"(?:[-!]\s*){2}")  # as in `!!true`
# `--1.0`, which has the same value in both libraries.
_TWICE_NEGATED_DOUBLE = re.compile(r"--[0-9]*\.")
# `- 9223372036854775808` or `- 0x8000000000000000`. Such a number fits into an int only if the
# parser takes the sign for a part of it.
_DETACHED_SIGN = re.compile(r"-\s+(?:[0-9]{19}|0x)")


def literal_type(token: Any, offset: int) -> Type:
    """Return the type of a literal, given celpy's token and its offset in the expression."""
    kind, text = token.type, token.value
    if kind == "FLOAT_LIT":
        if _POINT_WITHOUT_DIGIT.search(text) or math.isinf(float(text)):
            raise CompileError("invalid double literal", offset)
        return DOUBLE
    if kind == "INT_LIT":
        if not -(2**63) <= _integer_value(text) < 2**63:
            raise CompileError("invalid int literal", offset)
        return INT
    if kind == "UINT_LIT":
        if _integer_value(text) >= 2**64 or text.startswith("-"):
            raise CompileError("invalid uint literal", offset)
        return UINT
    if kind == "BOOL_LIT":
        return BOOL
    if kind == "STRING_LIT":
        return STRING
    raise UnsupportedError(f"the literal {text}", offset)


def _integer_value(text: str) -> int:
    base = 16 if "x" in text else 10
    return int(text.rstrip("uU"), base)  # type: ignore[misc]  # syntax.MAX_LENGTH limits it


def check_sign(code: str, offset: int) -> None:
    """Reject the ``-`` or ``!`` at an offset if the two libraries may parse it differently."""
    signs = _TWO_SIGNS.match(code, offset)
    if signs and not _TWICE_NEGATED_DOUBLE.match(code, offset):
        raise UnsupportedError(f"'{signs[0].strip()}'", offset)
    if _DETACHED_SIGN.match(code, offset):
        raise UnsupportedError("a space after this sign", offset)
