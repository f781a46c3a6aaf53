"""JSON as Go's ``encoding/json`` reads and writes it.

Python's json module differs where it decides a kubelet start: it sniffs UTF-16, takes NaN, keeps
the last of repeated keys, and forgets how a number was written.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from json import JSONDecodeError, JSONDecoder, JSONEncoder
from typing import NoReturn, Union

from memqos._util import parse_int
from memqos.errors import InputError, JSONSyntaxError


class Number(str):
    """A JSON number, as it was written."""

    __slots__ = ()


class Object(list["tuple[str, Value]"]):
    """A JSON object: its (key, value) pairs in order, repeated keys kept."""

    __slots__ = ()


Value = Union[str, Number, Object, "list[Value]", bool, None]

# An escaped pair of surrogates; a lone one, in the group; any other escape.
_ESCAPE = r"(?s)\\u[dD][89abAB]..\\u[dD][c-fC-F]..|(\\u[dD][89a-fA-F][0-9a-fA-F]{2})|\\."


def parse(data: bytes | str) -> Value:
    """Parse one JSON document.

    Bytes that are not UTF-8 are allowed inside strings only, each becoming U+FFFD, as do lone
    surrogate escapes.

    Raises:
        JSONSyntaxError: what Go reports before it looks at types.
        InputError: it is nested deeper than Python reads, some hundred levels. Go reads 10,000.
    """
    text = data.decode("utf-8", "surrogateescape") if isinstance(data, bytes) else data
    if not text.isascii():
        text = re.sub("[\ud800-\udfff]", "\ufffd", text)
    if "\\ud" in text.lower():
        text = re.sub(_ESCAPE, lambda match: "\\ufffd" if match[1] else match[0], text)
    try:
        document: Value = _DECODER.decode(text)
    except JSONDecodeError as error:
        found = text[error.pos : error.pos + 1]
        why = error.msg.rstrip(": ").removesuffix(" at")
        message = f"invalid character {found!a} at column {error.colno}: {why}"
        if not found or error.msg.startswith("Unterminated string"):
            message = "unexpected end of JSON input"
        raise JSONSyntaxError(message, line=error.lineno) from None
    except RecursionError:
        raise InputError("JSON nested so deeply that no kubelet wrote it") from None
    return document


def _refuse(constant: str) -> NoReturn:
    raise JSONSyntaxError(f"{constant} is not a JSON value")


_DECODER = JSONDecoder(
    object_pairs_hook=Object, parse_int=Number, parse_float=Number, parse_constant=_refuse
)


_FOLD = str.maketrans({"\u017f": "s", "\u212a": "k"})


def fold(name: str) -> str:
    """Fold a field name as Go does to match struct fields regardless of case."""
    return (name if name.isascii() else name.translate(_FOLD)).lower()


class TypeErrors:
    """Decodes JSON values into Go's scalar types, and collects what does not fit.

    Go keeps the first type error and goes on decoding, so later fields are still filled in.

    Attributes:
        first: the first error in a sentence, with the JSON path; None while all fits.
    """

    def __init__(self) -> None:
        self.first: str | None = None

    def add(self, value: Value, expected: str, path: str) -> None:
        """Record that ``value`` at ``path`` is not ``expected``."""
        self.first = self.first or f"{path}: {_describe(value)} where {expected} is expected"

    def fields(
        self, value: Value, names: Mapping[str, str], path: str
    ) -> Iterator[tuple[str, Value]]:
        """Yield (field, value) for the known fields of a struct, in the file's order.

        Args:
            value: an Object, or None, which leaves a struct as it is.
            names: folded field name to field name.
            path: where the struct stands.
        """
        if isinstance(value, Object):
            for key, item in value:
                field = names.get(fold(key))
                if field is not None:
                    yield field, item
        elif value is not None:
            self.add(value, "an object", path)

    def string(self, value: Value, current: str, path: str) -> str:
        """Decode a Go string; null leaves ``current``."""
        if isinstance(value, str) and not isinstance(value, Number):
            return value
        if value is not None:
            self.add(value, "a string", path)
        return current

    def integer(self, value: Value, current: int, path: str, *, signed: bool) -> int:
        """Decode a Go int64 (signed) or uint64; null leaves ``current``."""
        if isinstance(value, Number):
            number = _integer(value, signed=signed)
            if number is not None:
                return number
        if value is not None:
            self.add(value, "a 64-bit integer" if signed else "an unsigned 64-bit integer", path)
        return current

    def int_key(self, key: str, path: str) -> int | None:
        """Decode a map key of Go type int, or record the error and return None."""
        number = _integer(key, signed=True) if _INT_KEY.fullmatch(key) else None
        if number is None:
            self.first = self.first or f"{path}: the key {key[:60]!r} is not an integer"
        return number


_INT_KEY = re.compile(r"[+-]?[0-9]+")
_INT_TEXT = re.compile(r"[+-]?0*([0-9]{1,20})")


def _integer(text: str, *, signed: bool) -> int | None:
    match = _INT_TEXT.fullmatch(text)
    if match is None or (not signed and text[0] in "+-"):
        return None
    number = -parse_int(match[1]) if text[0] == "-" else parse_int(match[1])
    low, high = (-(2**63), 2**63) if signed else (0, 2**64)
    return number if low <= number < high else None


def _describe(value: Value) -> str:
    if isinstance(value, Number):
        return f"the number {value[:40]}"
    if isinstance(value, str):
        return "a string"
    if isinstance(value, bool):
        return "a boolean"
    if isinstance(value, Object):
        return "an object"
    return "an array" if isinstance(value, list) else "null"


# What Go escapes, and Python does not.
_ESCAPED = {
    **{ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"},
    **dict.fromkeys(range(0xD800, 0xE000), "\\ufffd"),
}
_encode = JSONEncoder(ensure_ascii=False).encode


def quote(text: str) -> str:
    """Write a string as Go (1.22 or later) does, with its HTML escapes."""
    return _encode(text).translate(_ESCAPED)
