"""Parse and write JSON like Go's ``encoding/json``.

Python's defaults differ in ways that decide whether kubelet accepts a checkpoint: Python detects
UTF-16, accepts NaN, drops repeated keys, and loses the notation of numbers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from json import JSONDecodeError, JSONDecoder, JSONEncoder
from typing import NoReturn

from memqos.base._util import parse_int
from memqos.errors import InputError, JSONSyntaxError


class Number(str):
    """A JSON number in its original notation."""

    __slots__ = ()


class Object(list["tuple[str, Value]"]):
    """A JSON object as a list of (key, value) pairs, including repeated keys."""

    __slots__ = ()


type Value = str | Number | Object | list[Value] | bool | None

# Matches any escape sequence. Group 1 captures an unpaired surrogate, such as `\ud800`.
_ESCAPE = r"(?s)\\u[dD][89abAB]..\\u[dD][c-fC-F]..|(\\u[dD][89a-fA-F][0-9a-fA-F]{2})|\\."


def parse(data: bytes | str) -> Value:
    """Parse one JSON document.

    Inside strings, each invalid UTF-8 byte and each unpaired surrogate becomes U+FFFD.

    Raises:
        JSONSyntaxError: Go would report a syntax error.
        InputError: The nesting exceeds Python's recursion limit. Go allows 10,000 levels.
    """
    text = data.decode("utf-8", "surrogateescape") if isinstance(data, bytes) else data
    if not text.isascii():
        text = re.sub("[\ud800-\udfff]", "\ufffd", text)
    if "\\ud" in text.lower():
        text = re.sub(_ESCAPE, lambda match: "\\ufffd" if match[1] else match[0], text)
    try:
        document: Value = _DECODER.decode(text)
    except JSONDecodeError as error:
        character = text[error.pos : error.pos + 1]
        reason = error.msg.rstrip(": ").removesuffix(" at")
        message = f"invalid character {character!a} at column {error.colno}: {reason}"
        if not character or error.msg.startswith("Unterminated string"):
            message = "unexpected end of JSON input"
        raise JSONSyntaxError(message, line=error.lineno) from None
    except RecursionError:
        raise InputError("the JSON is nested too deeply") from None
    return document


def _reject_constant(constant: str) -> NoReturn:
    raise JSONSyntaxError(f"{constant} is not a JSON value")


_DECODER = JSONDecoder(
    object_pairs_hook=Object, parse_int=Number, parse_float=Number, parse_constant=_reject_constant
)


_FOLD = str.maketrans({"\u017f": "s", "\u212a": "k"})


def fold(name: str) -> str:
    """Normalize a field name for case-insensitive matching, as Go does."""
    return (name if name.isascii() else name.translate(_FOLD)).lower()


class TypeErrors:
    """A decoder that converts JSON values to Go types and records the first type mismatch.

    Like Go, it continues after a mismatch, so later fields are still decoded.

    Attributes:
        first: The first error with its JSON path, or None.
        unknown_fields: The JSON path of each field that was skipped because its struct lacks it.
    """

    def __init__(self) -> None:
        self.first: str | None = None
        self.unknown_fields: list[str] = []

    def add(self, value: Value, expected: str, path: str) -> None:
        """Record that the value at `path` does not have the expected type."""
        self.first = self.first or f"{path}: expected {expected}, got {_describe(value)}"

    def fields(
        self, value: Value, names: Mapping[str, str], path: str
    ) -> Iterator[tuple[str, Value]]:
        """Yield (field, value) for the known fields of a struct, in the file's order.

        Args:
            value: The JSON object. Null yields nothing.
            names: The struct's field names, keyed by their lowercase form from `fold`.
            path: The JSON path of the object.
        """
        if isinstance(value, Object):
            for key, item in value:
                field = names.get(fold(key))
                if field is None:
                    self.unknown_fields.append(f"{path[:200]}.{key[:60]}")
                else:
                    yield field, item
        elif value is not None:
            self.add(value, "an object", path)

    def string(self, value: Value, current: str, path: str) -> str:
        """Decode a Go string. Return `current` if the value is null or has the wrong type."""
        if isinstance(value, str) and not isinstance(value, Number):
            return value
        if value is not None:
            self.add(value, "a string", path)
        return current

    def integer(self, value: Value, current: int, path: str, *, signed: bool) -> int:
        """Decode a Go int64 or uint64.

        Return `current` if the value is null or has the wrong type.
        """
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
# `-12` or `+007`. The group has the digits without leading zeros, of which 64 bits need up to 20.
_INT_TEXT = re.compile(r"[+-]?0*([0-9]{1,20})")


def _integer(text: str, *, signed: bool) -> int | None:
    match = _INT_TEXT.fullmatch(text)
    if match is None or (not signed and text[0] in "+-"):
        return None
    number = -parse_int(match[1]) if text[0] == "-" else parse_int(match[1])
    low, high = (-(2**63), 2**63) if signed else (0, 2**64)
    return number if low <= number < high else None


def _describe(value: Value) -> str:
    match value:
        case Number():
            return f"the number {value[:40]}"
        case str():
            return "a string"
        case bool():
            return "a boolean"
        case Object():
            return "an object"
        case list():
            return "an array"
    return "null"


# Characters that Go escapes but Python does not.
_ESCAPED = {
    **{ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"},
    **dict.fromkeys(range(0xD800, 0xE000), "\\ufffd"),
}
_encode = JSONEncoder(ensure_ascii=False).encode


def quote(text: str) -> str:
    """Write a string as Go (1.22 or later) does, with its HTML escapes."""
    return _encode(text).translate(_ESCAPED)
