"""The values of literals."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any

from memqos._util import parse_int
from memqos.cel.problems import SyntaxProblemError
from memqos.cel.values import INT_MAX, INT_MIN, UINT_MAX, Uint
from memqos.errors import InputError


_ESCAPED = re.compile(
    r"\\(?:[xX]([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-3][0-7]{2})|(.))",
    re.DOTALL,
)
_SIMPLE = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


def read_literal(kind: str, text: str, offset: int) -> Any:
    """Return the value of a literal; `kind` is the name that the grammar has for it."""
    if kind == "INT_LIT":
        return _ranged("int", text, INT_MIN, INT_MAX, offset)
    if kind == "UINT_LIT":
        return Uint(_ranged("uint", text[:-1], 0, UINT_MAX, offset))
    if kind == "FLOAT_LIT":
        if abs(value := float(text)) == float("inf"):
            raise SyntaxProblemError("invalid double literal", offset)
        return value
    if kind == "STRING_LIT":
        return _unescape(text, offset, binary=False).decode("utf-8", "surrogatepass")
    if kind == "BYTES_LIT":
        return _unescape(text[1:], offset, binary=True)
    return {"true": True, "false": False, "null": None}[text]


def _ranged(kind: str, text: str, low: int, high: int, offset: int) -> int:
    with suppress(InputError):  # far too long
        value = parse_int(text, 16 if "0x" in text else 10)
        if low <= value <= high:
            return value
    raise SyntaxProblemError(f"invalid {kind} literal", offset)


def _unescape(text: str, offset: int, *, binary: bool) -> bytes:
    """Return what is between the quotes; an escape is a byte in bytes, a character in text."""
    raw = text[0] in "rR"
    text = text[raw:].replace("\r\n", "\n").replace("\r", "\n")
    quotes = 3 if text[:3] in ('"""', "'''") else 1
    body, made, position = text[quotes:-quotes], [], 0
    for match in () if raw else _ESCAPED.finditer(body):
        made.append(body[position : match.start()].encode("utf-8", "surrogatepass"))
        position = match.end()
        byte, four, eight, octal, simple = match.groups()
        if simple:
            made.append(_SIMPLE.get(simple, simple).encode())
            continue
        point = parse_int(octal, 8) if octal else parse_int(byte or four or eight, 16)
        if binary and (four or eight):
            raise SyntaxProblemError("unable to unescape string", offset)
        if point > 0x10FFFF or 0xD800 <= point <= 0xDFFF:
            raise SyntaxProblemError("invalid unicode code point", offset)
        made.append(bytes([point]) if binary else chr(point).encode())
    made.append(body[position:].encode("utf-8", "surrogatepass"))
    return b"".join(made)
