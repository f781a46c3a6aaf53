"""Decode JSON text one value at a time, so that a large list need not fit in memory."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cached_property
from typing import Any, NamedTuple

from memqos.errors import InputError, YAMLSyntaxError
from memqos.formats.fields import MAX_DEPTH, SIZE_HINT, is_field_name, split_path


COMMENT_STARTS = ("//", "/*")
# The most values that are decoded at once. Each takes about 80 bytes.
_MAX_VALUES = 20_000_000
_MIN_READ_LENGTH = 1 << 18
# The decoder reports an incomplete token, such as a pair of \u escapes, at its start.
_MAX_TOKEN_LENGTH = 12
_WHITESPACE = re.compile(r"[ \t\r\n]*")
_HAS_COMMENT = "JSON does not allow a comment; remove it"
_TRUNCATED = "the JSON is truncated; check that the command that wrote it succeeded"


class JSONError(InputError):
    """The text is not JSON, repeats a key, or is nested too deeply. It may still be YAML."""


class JSONCommentError(JSONError, YAMLSyntaxError):
    """The text has a comment of JavaScript. As YAML, that would merge with the key after it."""


class JSONValue(NamedTuple):
    """A decoded value, its text, and the 1-based line on which it starts."""

    data: Any
    text: str
    line: int


class JSONStream:
    """A position in JSON text. Text before the position is discarded.

    Args:
        text: The start of the text.
        chunks: The rest of the text, which is read as needed.
        line: The number of the first line. The attribute follows the position.
    """

    def __init__(self, text: str, chunks: Iterable[str] = (), *, line: int = 1) -> None:
        self.line = line
        self._text = _check_value_count(text)
        self._position = 0
        self._chunks = iter(chunks)
        self._has_more = True

    def peek(self, length: int = 1) -> str:
        """Skip whitespace, and return the next `length` characters without consuming them."""
        while True:
            if space := _WHITESPACE.match(self._text, self._position):
                self.take(len(space[0]))
            if len(self._text) - self._position >= length or not self._read_more():
                return self._text[self._position : self._position + length]

    def take(self, length: int | None = None) -> str:
        """Consume `length` characters that have been read, or all of them."""
        text = self._text[self._position : None if length is None else self._position + length]
        self._position += len(text)
        self.line += text.count("\n")
        return text

    def put_back(self, text: str) -> None:
        """Insert text at the position. The text that follows it keeps its line numbers."""
        self._text = text + self._text[self._position :]
        self._position = 0
        self.line -= text.count("\n")

    def value(self) -> JSONValue:
        """Consume the next value.

        Raises:
            JSONError: The value is invalid or truncated.
            InputError: The value is too large.
        """
        self.peek()
        line = self.line
        try:
            data, end = self._decode()
            text = self.take(end - self._position)
            # Counting is much faster than visiting every value.
            if text.count("{") + text.count("[") <= MAX_DEPTH or not _is_too_deep(data):
                return JSONValue(data, text, line)
        except RecursionError:
            pass  # The decoder has reached its own limit on nesting.
        raise JSONError(f"the document is nested more than {MAX_DEPTH} levels deep", line=line)

    def items(self) -> Iterator[JSONValue]:
        """Consume the items of an array, from after its ``[`` to before its ``]``."""
        if self.peek() == "]":
            return
        yield self.value()
        while (separator := self.peek()) == ",":
            self.take(1)
            yield self.value()
        if separator != "]":
            message = "this is not JSON: expected ',' or ']'" if separator else _TRUNCATED
            raise JSONError(message, line=self.line)

    def _decode(self) -> tuple[Any, int]:
        # Read ahead when little text is left, because a value that is cut off is decoded again.
        if self._has_more and len(self._text) - self._position < _MIN_READ_LENGTH // 4:
            self._read_more()
        while True:
            try:
                return _DECODER.raw_decode(self._text, self._position)
            except json.JSONDecodeError as error:
                line = self.line + self._text.count("\n", self._position, error.pos)
                if self._text.startswith(COMMENT_STARTS, error.pos):
                    raise JSONCommentError(_HAS_COMMENT, line=line) from None
                is_at_end = len(self._text) - error.pos <= _MAX_TOKEN_LENGTH
                if not is_at_end and not error.msg.startswith("Unterminated string"):
                    problem = error.msg.lower().removesuffix(" at")
                    raise JSONError(f"this is not JSON: {problem}", line=line) from None
            except ValueError as error:
                raise JSONError(f"this is not JSON: {error}", line=self.line) from None
            # The error is at the end of what was read, so more text may complete the value.
            if not self._read_more():
                raise JSONError(_TRUNCATED, line=line)

    def _read_more(self) -> bool:
        """Double the unconsumed text, so that decoding a value again takes linear time in all."""
        parts = [self._text[self._position :]]
        missing = max(len(parts[0]), _MIN_READ_LENGTH)
        while missing > 0 and (chunk := next(self._chunks, "")):
            parts.append(chunk)
            missing -= len(chunk)
        self._has_more = missing <= 0
        if len(parts) == 1:
            return False
        self._text = _check_value_count("".join(parts))
        self._position = 0
        return True


class JSONLines:
    """The line numbers in valid JSON text. Only the values on a requested path are searched."""

    def __init__(self, text: str, line: int) -> None:
        self._text = text
        self._line = line

    def locate(self, path: str) -> int:
        """Return the line of a JSON path such as ``$.a[0].b``, or of its nearest ancestor."""
        line, value = self._line, self
        for key in split_path(path):
            is_one_line = line == value._line and "\n" not in value._text
            if is_one_line or key not in value._children:
                break
            line, value = value._children[key]
        return line

    @cached_property
    def _children(self) -> dict[str | int, tuple[int, JSONLines]]:
        """The line of each key or item, and the lines of its value."""
        if not self._text.startswith(("[", "{")):
            return {}
        stream = JSONStream(self._text, line=self._line)
        if stream.take(1) == "[":
            items = enumerate(stream.items())
            return {index: (item.line, JSONLines(item.text, item.line)) for index, item in items}
        children: dict[str | int, tuple[int, JSONLines]] = {}
        while stream.peek() == '"':
            key = stream.value()
            stream.take(len(stream.peek()))  # the colon
            value = stream.value()
            stream.take(len(stream.peek()))  # a comma, or the closing brace
            children[key.data] = key.line, JSONLines(value.text, value.line)
        return children


def _check_value_count(text: str) -> str:
    if len(text) > _MAX_VALUES and sum(map(text.count, "[{,")) > _MAX_VALUES:
        raise InputError(f"the input has more than {_MAX_VALUES} values; {SIZE_HINT}")
    return text


def _is_too_deep(data: object) -> bool:
    """Check the nesting, which the decoder's own limit no longer bounds in Python 3.14."""
    level: list[Any] = [[data]]
    # The depths 0 to MAX_DEPTH may have collections. The one after them must have none.
    for _ in range(MAX_DEPTH + 2):
        level = [
            child
            for parent in level
            for child in (parent.values() if isinstance(parent, dict) else parent)
            if isinstance(child, (dict, list))
        ]
        if not level:
            return False
    return True


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON value")


def _unique_members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) != len(pairs):
        ((key, _),) = Counter(key for key, _ in pairs).most_common(1)
        # A key that does not look like a field name could be a secret, so it is not shown.
        raise ValueError(f"duplicate key {key!r}" if is_field_name(key) else "duplicate key")
    return members


_DECODER = json.JSONDecoder(parse_constant=_reject_constant, object_pairs_hook=_unique_members)
