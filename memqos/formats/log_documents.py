"""Split a log into JSON documents, plain text, and fragments that cannot be trusted.

A log can be JSON Lines, indented JSON, text, or several of those in one file. journald and the
container runtimes also split a long line into several records. A pod can pad its probe output so
that such a piece starts with a forged message, so no piece is ever read as a message.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from typing import NamedTuple

from memqos.formats.line_numbers import keep_only_newlines
from memqos.formats.log_envelope import field_text, has_record_or_object, message_text
from memqos.formats.log_fragments import CUT_STRING, join_split_strings


_DECODER = json.JSONDecoder()
# The space before `{"`, `[{` or `[[`, but not before dmesg's `[  12.3]`. In a JSON text sequence
# (RFC 7464), \x1e precedes each document.
_DOCUMENT_START = re.compile(r'[\s\x1e]*(?=\{\s*"|\[\s*[\[{])')
# The line break before a `{` or `[{` in the first column. Among lines of text, indented JSON is
# part of another message or of a truncated document.
_UNINDENTED_START = re.compile(r"\n(?=\x1e?\{|\[\s{0,99}\{)")
# A `}` or `]}` after a document, which shows that it is only a value in a truncated record.
_OUTER_OBJECT_END = re.compile(r"[\s\]]*\}")
_DOCKER_LINE_BYTES = 16 * 1024
# How journald, Docker's log drivers and Fluent Bit mark a line that the next record continues.
_PARTIAL_MARKS = (
    ("_LINE_BREAK", "line-max"),
    # kubelet's text format does not escape a NUL byte in a probe's output.
    ("_LINE_BREAK", "nul"),
    ("CONTAINER_PARTIAL_MESSAGE", "true"),
    ("partial_last", "false"),
    ("logtag", "P"),
    ("_p", "P"),
)
# The partial (P) and final (F) pieces of a line that a CRI runtime has split, each of which
# starts like `2026-03-11T08:14:07.1Z stderr P `.
_PARTIAL_CRI_LINES = re.compile(r"^(?:\S+ stderr P .*\n?)+(?:\S+ stderr F .*)?", re.MULTILINE)


class PlainText(NamedTuple):
    """The lines before, between or after the documents."""

    text: str


class Decoded(NamedTuple):
    """A complete document, which can hold log records or API objects."""

    data: object


class Fragment(NamedTuple):
    """A piece of a line that was split or cut. A pod may have written all of it."""

    text: str


type LogPart = PlainText | Decoded | Fragment


def split_documents(text: str) -> Iterator[tuple[int, LogPart]]:
    """Yield the parts of a log in order, each with the number of its first line."""
    offset, number = 0, 1
    split_lines = SplitLines()
    for start, end, part in _find_json(text):
        between = text[offset:start]
        if between.strip():
            yield number, PlainText(_hide_split_lines(between))
        number += between.count("\n")

        if isinstance(part, Decoded):
            yield number, split_lines.as_fragment_if_split(part)
        else:
            yield number, part
        number += text.count("\n", start, end)
        offset = end
    yield number, PlainText(_hide_split_lines(text[offset:]))


def _find_json(text: str) -> Iterator[tuple[int, int, Decoded | Fragment]]:
    """Yield the start, the end and the content of each part of a log that is JSON."""
    # The log can start with any number of documents, or in the middle of one.
    offset = 0
    for start, end, document in _decode_stream(text):
        yield start, end, Decoded(document)
        offset = end
    if offset == 0 and (cut := CUT_STRING.match(text)):
        offset = cut.end()
        yield 0, offset, Fragment(cut[0])

    # After that, documents are mixed with text. They are decoded in slices, because each decoding
    # error counts all lines that precede it, which would take quadratic time.
    boundaries = [match.end() for match in _UNINDENTED_START.finditer(text, offset)]
    boundaries.append(len(text))
    for slice_start, slice_end in pairwise(boundaries):
        for start, end, document in _decode_stream(text[slice_start:slice_end]):
            if has_record_or_object(document):  # Other JSON can be the end of a wrapped line.
                yield slice_start + start, slice_start + end, Decoded(document)


def _decode_stream(text: str) -> Iterator[tuple[int, int, object]]:
    """Yield the start, end and value of each document, up to the first text that is not one."""
    end = 0
    with suppress(ValueError, RecursionError):
        while start := _DOCUMENT_START.match(text, end):
            document, end = _DECODER.raw_decode(text, start.end())
            if _OUTER_OBJECT_END.match(text, end):
                return
            yield start.end(), end, document


class SplitLines:
    """A tracker of split lines, whose last piece has no mark of its own.

    A *stream* is a process in the journal, or a container's stdout or stderr. The records of other
    streams can come between two pieces.
    """

    def __init__(self) -> None:
        self._is_unfinished_by_stream: dict[str, bool] = {}

    def as_fragment_if_split(self, document: Decoded) -> Decoded | Fragment:
        """Take the log's next document, and replace it if it has only a piece of a line."""
        record = document.data if isinstance(document.data, dict) else {}
        stream = field_text(record.get("_PID") or record.get("stream"))
        continues_line = self._is_unfinished_by_stream.get(stream, False)
        is_partial = _is_partial(record)
        self._is_unfinished_by_stream[stream] = is_partial
        if record and (continues_line or is_partial):
            return Fragment(message_text(record))
        return document


def _is_partial(record: Mapping[str, object]) -> bool:
    """Return whether a record's line continues in the next record of the same stream."""
    if not record.items().isdisjoint(_PARTIAL_MARKS):
        return True
    # Docker's own files have no mark. A piece has the full length, and lacks the line break.
    line = field_text(record.get("log")) if "stream" in record else ""
    return len(line.encode(errors="replace")) >= _DOCKER_LINE_BYTES and not line.endswith("\n")


def _hide_split_lines(text: str) -> str:
    """Empty or join the pieces of a split line, so that the text of a value starts no line."""
    if " stderr P " in text:
        text = _PARTIAL_CRI_LINES.sub(keep_only_newlines, text)
    return join_split_strings(text)
