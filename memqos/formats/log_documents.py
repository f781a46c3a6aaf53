"""Split a log into JSON documents and text."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress

from memqos.formats.log_envelope import (
    field_text,
    has_record_or_object,
    message_text,
)
from memqos.formats.log_fragments import (
    CUT_STRING,
    join_split_strings,
)
from memqos.formats.long_logs import keep_only_newlines


_DECODER = json.JSONDecoder()
_DOCUMENT_START = re.compile(r'[\s\x1e]*(?=\{\s*"|\[\s*[\[{])')
# Among lines of text, indented JSON is part of another message or of a truncated document.
_UNINDENTED_START = re.compile(r"\n(?=\x1e?\{|\[\s{0,99}\{)")
_OUTER_OBJECT_END = re.compile(r"[\s\]]*\}")
_DOCKER_LINE_BYTES = 16 * 1024
# How journald, Docker's log drivers and Fluent Bit mark a line that the next record continues.
_PARTIAL_MARKS = (
    ("_LINE_BREAK", "line-max"),
    ("_LINE_BREAK", "nul"),
    ("CONTAINER_PARTIAL_MESSAGE", "true"),
    ("partial_last", "false"),
    ("logtag", "P"),
    ("_p", "P"),
)
_PARTIAL_CRI_LINES = re.compile(r"^(?:\S+ stderr P .*\n?)+(?:\S+ stderr F .*)?", re.MULTILINE)


def split_documents(text: str) -> Iterator[tuple[int, object]]:
    """Yield a log's JSON documents and the text between them, each with its first line's number.

    Text is yielded as a string. The rest of a string or line that was cut is yielded in a list,
    which is a document without records.
    """
    offset, number = 0, 1
    is_continued: dict[str, bool] = {}
    for start, end, document in _find_documents(text):
        if (between := text[offset:start]).strip():
            yield number, _hide_split_lines(between)
        number += between.count("\n")
        record = document if isinstance(document, dict) else {}
        stream = field_text(record.get("_PID") or record.get("stream"))
        is_partial = _is_partial(record)
        is_piece = is_partial or is_continued.get(stream)
        yield number, [message_text(record)] if record and is_piece else document
        is_continued[stream] = is_partial
        offset, number = end, number + text.count("\n", start, end)
    yield number, _hide_split_lines(text[offset:])


def _find_documents(text: str) -> Iterator[tuple[int, int, object]]:
    offset = 0
    for start, offset, document in _decode_stream(text):
        yield start, offset, document
    if not offset and (cut := CUT_STRING.match(text)):
        offset = cut.end()
        yield 0, offset, [cut[0]]
    # Decode slices, because each decoding error counts the lines that precede it.
    starts = [match.end() for match in _UNINDENTED_START.finditer(text, offset)]
    for first, last in zip(starts, [*starts[1:], len(text)]):
        for start, end, document in _decode_stream(text[first:last]):
            if has_record_or_object(document):  # Other JSON can be the end of a wrapped line.
                yield first + start, first + end, document


def _decode_stream(text: str) -> Iterator[tuple[int, int, object]]:
    """Yield the start, end and value of each document, up to the first text that is not one."""
    end = 0
    with suppress(ValueError, RecursionError):
        while start := _DOCUMENT_START.match(text, end):
            document, end = _DECODER.raw_decode(text, start.end())
            if _OUTER_OBJECT_END.match(text, end):  # It is a value in a truncated record.
                return
            yield start.end(), end, document


def _is_partial(record: Mapping[str, object]) -> bool:
    """Return whether a record's line continues in the next record of the same stream."""
    if any(record.get(key) == mark for key, mark in _PARTIAL_MARKS):
        return True
    # Docker's own files have no mark.
    line = field_text(record.get("log")) if "stream" in record else ""
    return len(line.encode(errors="replace")) >= _DOCKER_LINE_BYTES and not line.endswith("\n")


def _hide_split_lines(text: str) -> str:
    """Empty or join the pieces of a split line, so that the text of a value starts no line."""
    if " stderr P " in text:
        text = _PARTIAL_CRI_LINES.sub(keep_only_newlines, text)
    return join_split_strings(text)
