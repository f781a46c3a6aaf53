"""Parse streams of YAML or JSON documents into plain data: dicts, lists and scalars."""

from __future__ import annotations

import json
import re
from codecs import getincrementaldecoder
from collections import deque
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from functools import cache
from io import BytesIO
from typing import Any, Protocol

from attrs import frozen

from memqos.errors import InputError, YAMLSyntaxError
from memqos.formats.fields import MAX_DEPTH


# A JSON value takes about 80 bytes. All pods of a large cluster have half this many.
_MAX_VALUES = 20_000_000
_LARGE_JSON_BYTES = 1 << 20
_CHUNK_BYTES = 1 << 16
_MAX_LEADING_WHITESPACE = 256 * _CHUNK_BYTES
_MAX_PATH_LENGTH = 4096
_TAIL_LENGTH = 1024
# kubectl drops a byte order mark where it has split the stream. Inside a line, one is content.
_MARKED_DOCUMENT = r"(?:(?<=\n)|(?<=\n\ufeff))((?!---).*\n---\r?\n)\ufeff"
# Lines that kubectl can take for the start of a document, although they are text in YAML.
_UNCLEAR_LINES = {
    r"\n---(?:#|[^\S \t\r\n])": "expected a space or a line break after '---'",
    r"\n\ufeff": "the line starts with a byte order mark; remove it",
}
#: What to do about the common syntax errors, by libyaml's message.
SYNTAX_HINTS = {
    "mapping values are not allowed in this context": "quote any value that contains ': '",
    "found character that cannot start any token": (
        "indent with spaces, not tabs, and quote text that begins with @, % or `"
    ),
    "did not find expected key": "check the indentation, and quote text that begins with { or [",
    "did not find expected <document start>": "each line must be 'key: value'",
}


@frozen
class Document:
    """One document of a stream.

    Attributes:
        data: The content, as plain data. YAML aliases share objects, so do not modify it.
        number: The 1-based position in the stream.
        line: The 1-based line on which the document starts.
        locate: Returns the line of a JSON path such as ``$.a[0].b``, or of its nearest ancestor.
        template: The file in Helm's ``# Source:`` comment, or None.
        locate_is_slow: Whether `locate` must parse a large JSON document again.
        repeated_keys: Each key that appears again, after the mapping that has it.
        strings: The quoted and block scalars of a YAML document.
    """

    data: Any
    number: int
    line: int
    locate: Callable[[str], int | None]
    template: str | None = None
    locate_is_slow: bool = False
    repeated_keys: Sequence[tuple[object, object]] = ()
    strings: Sequence[str] = ()


class Stream(Protocol):
    """A binary input, such as a file or standard input."""

    def read(self, size: int, /) -> bytes:
        """Return up to `size` bytes, or no bytes at the end of the input."""


def parse_documents(
    data: bytes,
    source: str,
    *,
    raw_keys: Container[str] = (),
    hint: str = "",
    allow_repeated_keys: bool = False,
) -> list[Document]:
    """Parse all documents in YAML or JSON data, skipping empty ones.

    Args:
        data: The content of a file.
        source: The name of the file, for error messages.
        raw_keys: YAML keys whose values stay strings, even if they look like booleans or numbers.
        hint: How to get valid input; appended to syntax errors.
        allow_repeated_keys: Whether the last value of a key counts, as it does for kubectl.

    Raises:
        InputError: The data is not UTF-8 or not YAML, repeats a key, or exceeds a size limit.
    """
    documents = iterate_documents(
        BytesIO(data),
        source,
        raw_keys=raw_keys,
        hint=hint,
        allow_repeated_keys=allow_repeated_keys,
    )
    return list(documents)


def iterate_documents(
    stream: Stream,
    source: str,
    *,
    raw_keys: Container[str] = (),
    hint: str = "",
    allow_repeated_keys: bool = False,
) -> Iterator[Document]:
    """Parse a stream like `parse_documents`, keeping one YAML document in memory at a time."""
    text = _TextStream(stream, source)
    documents = None
    if text.peek_start().startswith(("{", "[")):
        documents = _parse_json(text.peek_all(), source)
    yield from documents or _parse_yaml(text, raw_keys, hint, allow_repeated_keys)


def wrap_mapping(mapping: Mapping[str, Any], name: str) -> Document:
    """Copy the argument called `name` into a document of plain dicts and lists.

    Raises:
        TypeError: The argument is not a mapping.
        InputError: The mapping is nested too deeply, or contains itself.
    """
    data = _plain_data(mapping, 0)
    if not isinstance(data, dict):
        raise TypeError(f"{name} is of type {type(mapping).__name__}; expected str or a mapping")
    return Document(data, 1, 1, lambda _path: None)


def _plain_data(value: object, depth: int) -> object:
    if depth > MAX_DEPTH:
        raise InputError(f"the document is nested more than {MAX_DEPTH} levels deep")
    if isinstance(value, Mapping):
        return {key: _plain_data(item, depth + 1) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain_data(item, depth + 1) for item in value]
    return value


class _TextStream:
    """A UTF-8 stream with lookahead."""

    def __init__(self, stream: Stream, source: str) -> None:
        self.source = source
        self.has_template_syntax = False
        self.helm_sources = _HelmSources()
        self._stream = stream
        self._decoder = getincrementaldecoder("utf-8-sig")()
        self._line = 1
        self._lookahead = ""
        self._tail = "\n"

    def read(self, _size: int) -> str:
        """Return the next chunk of text. PyYAML allows it to exceed the requested size."""
        text = self._lookahead or self._decode_chunk()
        self._lookahead = ""
        self.helm_sources.feed(text)
        return text

    def peek_start(self) -> str:
        """Peek at the start of the text, skipping leading whitespace. No text is consumed."""
        chunks = []
        length = 0
        for chunk in iter(self._decode_chunk, ""):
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

    def peek_all(self) -> str:
        """Return all remaining text without consuming it."""
        self._lookahead = "".join([self._lookahead, *iter(self._decode_chunk, "")])
        return self._lookahead

    def _decode_chunk(self) -> str:
        while True:
            chunk = self._stream.read(_CHUNK_BYTES)
            try:
                text = self._decoder.decode(chunk, final=not chunk)
            except UnicodeDecodeError as error:
                line = self._line + error.object.count(b"\n", 0, error.start)
                raise InputError(
                    "the input is not UTF-8 text", source=self.source, line=line
                ) from None
            text = self._check_separators(text)
            self._line += chunk.count(b"\n")
            self.has_template_syntax |= "{{" in text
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
                line = self._line + text.count("\n", start, match.end())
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


def _parse_json(text: str, source: str) -> list[Document] | None:
    """Parse concatenated JSON documents. Return None for invalid JSON, which may still be YAML."""
    if sum(map(text.count, "[{,")) > _MAX_VALUES:
        raise InputError(f"the input has more than {_MAX_VALUES} values", source=source)
    decoder = json.JSONDecoder(parse_constant=_reject_constant, object_pairs_hook=_unique_members)
    content = re.compile(r"[^ \t\r\n]")
    documents: list[Document] = []
    line = 1
    end = 0
    while match := content.search(text, end):
        start = match.start()
        line += text.count("\n", end, start)
        try:
            data, end = decoder.raw_decode(text, start)
        except (ValueError, RecursionError):
            return None
        if _is_too_deep(data):  # The YAML parser then reports the line.
            return None
        locate = _json_locator(text[start:end], line)
        is_large = end - start > _LARGE_JSON_BYTES
        documents.append(Document(data, len(documents) + 1, line, locate, locate_is_slow=is_large))
        line += text.count("\n", start, end)
    return documents


def _is_too_deep(data: object) -> bool:
    """Check the nesting, which the decoder's own limit no longer bounds in Python 3.14."""
    level: list[Any] = [[data]]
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
        raise ValueError("duplicate key")
    return members


def _json_locator(text: str, first_line: int) -> Callable[[str], int | None]:
    """Return a function that finds the line number of a JSON path.

    On its first call, the function parses the text as YAML to get line numbers.
    """

    @cache
    def yaml_locator() -> Callable[[str], int | None]:
        if "\n" not in text:
            return lambda _path: 1
        from memqos.formats.goyaml import decode_stream  # noqa: PLC0415 - slow to import

        try:
            return next(decode_stream(text)).locate
        except InputError:
            return lambda _path: None

    def locate(path: str) -> int | None:
        line = yaml_locator()(path)
        return None if line is None else first_line + line - 1

    return locate


def _parse_yaml(
    text: _TextStream, raw_keys: Container[str], hint: str, allow_repeated_keys: bool
) -> Iterator[Document]:
    from memqos.formats.goyaml import decode_stream  # noqa: PLC0415 - slow to import

    try:
        documents = decode_stream(text, raw_keys, allow_repeated_keys=allow_repeated_keys)
        for number, document in enumerate(documents, start=1):
            template = text.helm_sources.pop_before(document.line)
            if document.data is not None:
                yield Document(
                    document.data,
                    number,
                    document.line,
                    document.locate,
                    template,
                    repeated_keys=document.repeated_keys,
                    strings=document.strings,
                )
    except YAMLSyntaxError as error:
        fix = SYNTAX_HINTS.get(error.message)
        if text.has_template_syntax:
            fix = "{{ }} looks like a template, so render it first, for example with helm template"
        error.message = "; ".join(filter(None, [f"this is not YAML: {error.message}", fix, hint]))
        raise error.locate(source=text.source) from None
    except InputError as error:
        raise error.locate(source=text.source) from None
