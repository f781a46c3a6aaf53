"""Read UTF-8 text in chunks, for the YAML and JSON parsers.

The input can be a pipe with a large pod list, so it is read only once. Lookahead lets the caller
choose a parser first. The JSON parser then consumes `chunks`. PyYAML calls `read`, which also
handles what PyYAML would miss: Helm's comments, and the lines at which kubectl splits a stream.
"""

from __future__ import annotations

import math
import re
from codecs import getincrementaldecoder
from collections import deque
from collections.abc import Iterator
from typing import Protocol

from memqos.errors import InputError


_CHUNK_BYTES = 1 << 16
_MAX_LEADING_WHITESPACE = 256 * _CHUNK_BYTES
_MAX_PATH_LENGTH = 4096
# This much of a chunk is checked again with the next, because a separator can span both.
_TAIL_LENGTH = 1024
# A document's last line, the separator and a byte order mark: "a: 1\n---\n\ufeff". kubectl splits
# the stream at the separator and decodes each part as a file, which drops a mark at its start.
# The last line can itself follow a mark, and must not be another separator.
_MARKED_DOCUMENT = r"(?:(?<=\n)|(?<=\n\ufeff))((?!---).*\n---\r?\n)\ufeff"
# Lines that kubectl can take for the start of a document, although they are text in YAML.
# The first is `---#`, or `---` before unusual whitespace.
_UNCLEAR_LINES = {
    r"\n---(?:#|[^\S \t\r\n])": "expected a space or a line break after '---'",
    r"\n\ufeff": "the line starts with a byte order mark; remove it",
}
# A comment, or a quoted string such as "{{ .host }}". An action with quotes of its own ends the
# string early, so "{{ include "name" . }}" does not match.
_QUOTED_TEXT = r"""(?<![^\s\[,])(?:(["'])(?:\{\{(?:(?!\1)[^}\n])*\}\}|(?!\1|\{\{).)*\1|#.*)"""


def without_quoted_text(text: str) -> str:
    """Remove the comments and quoted strings of YAML, in which braces cause no syntax error."""
    return re.sub(_QUOTED_TEXT, "", text)


class Stream(Protocol):
    """A binary input, such as a file or standard input."""

    def read(self, size: int, /) -> bytes:
        """Return up to `size` bytes, or no bytes at the end of the input."""


class TextStream:
    """A UTF-8 stream with lookahead. `errors` means the same as for `open`."""

    def __init__(self, stream: Stream, source: str, *, errors: str = "strict") -> None:
        self.source = source
        self.has_template_syntax = False
        self.helm_sources = _HelmSources()
        self._stream = stream
        self._decoder = getincrementaldecoder("utf-8-sig")(errors)
        self._line = 1
        self._lookahead = ""
        self._tail = "\n"

    def read(self, size: int) -> str:
        """Return the next chunk of text. PyYAML allows it to exceed the requested size."""
        text = self._lookahead or self._decode_chunk()
        self._lookahead = ""
        if "{{" in text and not self.has_template_syntax:
            self.has_template_syntax = "{{" in without_quoted_text(text)
        checked = self._check_separators(text)
        if text and not checked:  # It was only a byte order mark.
            return self.read(size)
        self.helm_sources.feed(checked)
        return checked

    def peek_start(self) -> str:
        """Peek at the start of the text, skipping leading whitespace. No text is consumed."""
        chunks = []
        length = 0
        for chunk in self.chunks():
            chunks.append(chunk)
            length += len(chunk)
            if length >= _CHUNK_BYTES and chunk.strip():
                break
            if length > _MAX_LEADING_WHITESPACE:
                raise InputError(
                    "the input starts with megabytes of whitespace", source=self.source
                )
        self._lookahead = "".join(chunks)
        return self._lookahead.lstrip()

    def peek(self, length: float = math.inf) -> str:
        """Return more than `length` characters, or all remaining ones, without consuming them."""
        chunks = []
        for chunk in self.chunks():
            chunks.append(chunk)
            length -= len(chunk)
            if length < 0:
                break
        self.put_back("".join(chunks))
        return self._lookahead

    def chunks(self) -> Iterator[str]:
        """Consume the text, without the checks that only YAML needs."""
        while chunk := self._lookahead or self._decode_chunk():
            self._lookahead = ""
            yield chunk

    def put_back(self, text: str) -> None:
        """Make `text` the next chunk."""
        self._lookahead = text + self._lookahead

    def _decode_chunk(self) -> str:
        while True:
            chunk = self._stream.read(_CHUNK_BYTES)
            try:
                text = self._decoder.decode(chunk, final=not chunk)
            except UnicodeDecodeError as error:
                line = self._line + error.object.count(b"\n", 0, error.start)
                message = "the input is not UTF-8 text; save it as UTF-8"
                raise InputError(message, source=self.source, line=line) from None
            self._line += chunk.count(b"\n")
            if text or not chunk:
                return text

    def _check_separators(self, chunk: str) -> str:
        """Return the next chunk, so that it has the same documents as it does for kubectl."""
        text = self._tail + chunk
        start = len(self._tail)
        if "\ufeff" in chunk:
            text = re.sub(_MARKED_DOCUMENT, r"\1", text)
        for pattern, message in _UNCLEAR_LINES.items():
            if match := re.search(pattern, text):
                line = self._line - text.count("\n", match.end())
                raise InputError(message, source=self.source, line=line)
        self._tail = text[-_TAIL_LENGTH:]
        return text[start:]


class _HelmSources:
    """The ``# Source: FILE`` comments that Helm prints above each document."""

    def __init__(self) -> None:
        self._line = 1
        self._partial_line = ""
        self._comments: deque[tuple[int, str]] = deque()

    def feed(self, chunk: str) -> None:
        """Scan the next chunk of text, which may start or end in the middle of a line."""
        text, newline, partial_line = (self._partial_line + chunk).rpartition("\n")
        position = 0
        for match in re.finditer("\n# Source: (.*)", "\n" + text):
            self._line += text.count("\n", position, match.start())
            position = match.start()
            self._comments.append((self._line, match[1].strip()))
        self._line += text.count("\n", position) + len(newline)
        self._partial_line = partial_line[:_MAX_PATH_LENGTH]

    def pop_before(self, line: int) -> str | None:
        """Return the file named by the last ``# Source:`` comment before `line`, or None.

        All comments before that line are then discarded.
        """
        file = None
        while self._comments and self._comments[0][0] < line:
            _, file = self._comments.popleft()
        return file
