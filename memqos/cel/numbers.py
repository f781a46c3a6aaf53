"""Arithmetic with the ranges and the rounding of Go."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from typing import NoReturn

from memqos._util import parse_int
from memqos.cel.problems import EvaluationError
from memqos.cel.values import INT_MAX, INT_MIN, UINT_MAX, Uint


# Go's underscores stand between digits, or behind 0x. A number can be read in one way only.
_DIGITS = "[0-9]+(?:_[0-9]+)*"
_HEX = "[0-9a-fA-F]+(?:_[0-9a-fA-F]+)*"
_DECIMAL = re.compile(
    rf"[+-]?(?:{_DIGITS}(?:\.(?:{_DIGITS})?)?|\.{_DIGITS})(?:[eE][+-]?{_DIGITS})?", re.ASCII
)
_HEXADECIMAL = re.compile(
    rf"[+-]?0[xX](?:_?{_HEX}(?:\.(?:{_HEX})?)?|\.{_HEX})[pP][+-]?{_DIGITS}", re.ASCII
)
_SPECIAL = {
    **dict.fromkeys(("inf", "+inf", "infinity", "+infinity"), math.inf),
    **dict.fromkeys(("-inf", "-infinity"), -math.inf),
    "nan": math.nan,
}


def fail(message: str) -> NoReturn:
    """End the evaluation."""
    raise EvaluationError(message)


def to_int(value: int) -> int:
    """Return an int64, or refuse what is beyond its range."""
    return int(value) if INT_MIN <= value <= INT_MAX else fail("integer overflow")


def to_uint(value: int) -> Uint:
    """Return a uint64, or refuse what is beyond its range."""
    return Uint(value) if 0 <= value <= UINT_MAX else fail("unsigned integer overflow")


def divide(left: float, right: float) -> float:
    """Divide doubles as IEEE 754 does."""
    if right:
        return left / right
    if left != left or not left or right != right:  # noqa: PLR0124 - NaN
        return math.nan
    return math.copysign(math.inf, left) * math.copysign(1.0, right)


def int_divide(left: int, right: int) -> int:
    """Divide integers; the result is cut, not rounded."""
    if not right:
        fail("division by zero")
    quotient = abs(left) // abs(right)
    return quotient if (left < 0) is (right < 0) else -quotient


def int_modulo(left: int, right: int) -> int:
    """Return the rest of a division; it has the sign of the dividend."""
    if not right:
        fail("modulus by zero")
    if left == INT_MIN and right == -1:
        fail("integer overflow")
    rest = abs(left) % abs(right)
    return -rest if left < 0 else rest


def int_from_double(value: float) -> int:
    """Cut a double to an int."""
    return int(value) if -(2.0**63) < value < 2.0**63 else fail("integer overflow")


def uint_from_double(value: float) -> Uint:
    """Cut a double to an unsigned integer."""
    return Uint(value) if 0 <= value < 2.0**64 else fail("unsigned integer overflow")


def int_from_text(text: str) -> int:
    """Read a decimal int."""
    match = re.fullmatch(r"([+-]?)0*([0-9]{1,20})", text, re.ASCII)
    value = parse_int(match[1] + match[2]) if match else INT_MAX + 1
    return value if INT_MIN <= value <= INT_MAX else _no_number("int")


def uint_from_text(text: str) -> Uint:
    """Read a decimal unsigned integer."""
    match = re.fullmatch(r"0*([0-9]{1,20})", text, re.ASCII)
    value = parse_int(match[1]) if match else UINT_MAX + 1
    return Uint(value) if value <= UINT_MAX else _no_number("uint")


def _no_number(kind: str) -> NoReturn:
    fail(f"type conversion error from 'string' to '{kind}'")


def double_from_text(text: str) -> float:
    """Read a double as Go's ParseFloat does."""
    if text.isascii() and text.lower() in _SPECIAL:
        return _SPECIAL[text.lower()]
    value = math.inf
    if _DECIMAL.fullmatch(text):
        value = float(text.replace("_", ""))
    elif _HEXADECIMAL.fullmatch(text):
        with suppress(OverflowError):
            value = float.fromhex(text.replace("_", ""))
    return _no_number("double") if math.isinf(value) else value


def double_text(value: float) -> str:
    """Print a double as Go's ``%g`` does: the shortest digits, exponents from 1e+06 on."""
    if not math.isfinite(value):
        return "NaN" if value != value else f"{value:+}".title()  # noqa: PLR0124 - NaN
    text = next(text for places in range(17) if float(text := f"{value:.{places}e}") == value)
    digits, exponent = text.split("e")
    if -4 <= parse_int(exponent) < 6:
        places = len(digits.lstrip("-").replace(".", "")) - 1 - parse_int(exponent)
        return f"{value:.{max(0, places)}f}"
    return text
