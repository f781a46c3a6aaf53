r"""Make PyYAML accept the same text as go-yaml, by marking the places where they differ.

Only go-yaml reads ``"it\'s"`` and ``[fd00::]``, and only PyYAML reads ``"a\/b"``. What these
characters mean depends on the quotes and brackets around them, which only the parser knows. So
each gets a mark that PyYAML accepts in every position, and `unmark` then restores the scalar.
"""

from __future__ import annotations

import re
from io import StringIO
from typing import Protocol

from memqos.errors import InputError
from memqos.formats.odd_spaces import OddSpaces


# Unicode reserves this character for a program's internal use.
_MARK = "\ufdd0"
# In double quotes, `\_` becomes a no-break space. Anywhere else, it stays as it is.
_ESCAPE_MARK = f"_{_MARK}"
_USED_ESCAPE_MARK = f"\xa0{_MARK}"


class Text(Protocol):
    """A stream of text."""

    def read(self, size: int, /) -> str:
        """Return the next chunk, or an empty string at the end."""


class MarkedStream:
    """The input for PyYAML, with its marks.

    Attributes:
        odd_spaces: What was found in the text that has been read so far.
    """

    def __init__(self, text: bytes | Text) -> None:
        if isinstance(text, bytes):  # PyYAML gets the same bytes back, and judges their encoding.
            text = StringIO(text.decode("utf-8", "surrogateescape"), newline="")
        self.odd_spaces = OddSpaces()
        self._stream = text
        self._last_character = ""

    def read(self, size: int = -1, /) -> bytes:
        """Return the next chunk. A place to mark can start in the previous one."""
        previous, chunk = self._last_character, self._stream.read(size)
        self._last_character = chunk[-1:]
        self.odd_spaces.feed(chunk)
        return _mark(previous + chunk)[len(previous) :].encode("utf-8", "surrogateescape")


def _mark(text: str) -> str:
    """Insert a mark between each pair of characters on which the parsers can disagree."""
    text = re.sub(r"\\(?=['/])", rf"\\{_ESCAPE_MARK}", text)
    return re.sub(r":(?=[,\]}])", f":{_MARK}", text)


def unmark(scalar: str, line: int) -> str:
    """Return the value that go-yaml gives a scalar of marked text.

    Raises:
        InputError: go-yaml rejects the scalar.
    """
    if f"{_USED_ESCAPE_MARK}/" in scalar:
        raise InputError(r"Kubernetes rejects \/ in double quotes; write / instead", line=line)
    return re.sub(f"{_ESCAPE_MARK}|{_USED_ESCAPE_MARK}|{_MARK}", "", scalar)
