"""Implement CEL's ``matches()`` with RE2, whose syntax is nearly identical to Go's."""

from __future__ import annotations

import re
from typing import Any

import re2
from celpy.celtypes import BoolType
from celpy.evaluation import CELEvalError

from memqos.cel.errors import UnsupportedError


_MAX_PATTERN_BYTES = 1 << 17
# RE2 matches \B and \C on bytes, and knows fewer Unicode class names than Go.
_UNSUPPORTED_ESCAPES = (r"\B", r"\C", r"\p", r"\P")


def check_pattern(pattern: str, offset: int) -> None:
    """Raise UnsupportedError if RE2 and Go may treat the pattern differently.

    A malformed pattern passes, because Talos reports it only during evaluation.
    """
    for escape in re.findall(r"\\.", pattern):
        if escape in _UNSUPPORTED_ESCAPES:
            raise UnsupportedError(f"{escape} in a pattern", offset)
    if not pattern.isascii():
        raise UnsupportedError("a non-ASCII pattern", offset)
    try:
        _compile(pattern)
    except re2.error as error:
        if b"too large" in error.args[0]:
            raise UnsupportedError("a pattern this large", offset) from None


def matches(text: str, pattern: str) -> BoolType:
    """Return whether the pattern matches any part of the text."""
    text = text.encode(errors="replace").decode()  # a path need not be valid UTF-8
    try:
        return BoolType(_compile(str(pattern)).search(text) is not None)
    except re2.error as error:
        reason = error.args[0].decode(errors="replace")
        raise CELEvalError(f"error parsing regexp: {reason}") from None


def _compile(pattern: str) -> Any:
    options = re2.Options()
    options.log_errors = False  # by default, RE2 writes to stderr
    options.max_mem = _MAX_PATTERN_BYTES
    return re2.compile(pattern, options)
