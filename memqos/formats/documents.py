"""Parse streams of YAML or JSON documents into plain data: dicts, lists and scalars."""

from __future__ import annotations

import math
import re
from codecs import getincrementaldecoder
from collections import deque
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import suppress
from io import BytesIO
from itertools import islice
from typing import Any, Protocol

from attrs import evolve, frozen

from memqos.base.arguments import plain_scalar
from memqos.errors import InputError, YAMLSyntaxError
from memqos.formats.fields import MAX_DEPTH
from memqos.formats.json_stream import JSONError, JSONLines, JSONStream, JSONValue


# Kubernetes supports 150,000 pods. A list can also have their controllers, and finished pods.
_MAX_ITEMS = 500_000
_LARGE_JSON_BYTES = 1 << 20
_CHUNK_BYTES = 1 << 16
_MAX_LEADING_WHITESPACE = 256 * _CHUNK_BYTES
_MAX_PATH_LENGTH = 4096
_TAIL_LENGTH = 1024
_JSON_START = r'[\s\[]*\{\s*"'
# The text before the first item of an array, or of a Kubernetes list.
_LIST_START = r'(?s)\[|\{.*?"items"\s*:\s*\['
_MAX_LIST_START = 4096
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
        is_large: Whether it is a large JSON document, or an item of one.
        repeated_keys: Each key that appears again, after the mapping that has it.
        entries: If there is such a key, all keys and values of the top-level mapping, in order.
        strings: The quoted and block scalars of a YAML document.
        path: The JSON path of `data`. If it is an item that `iterate_items` split off, `number`,
            `line` and the paths for `locate` are those of the whole list.
    """

    data: Any
    number: int
    line: int
    locate: Callable[[str], int | None]
    template: str | None = None
    is_large: bool = False
    repeated_keys: Sequence[tuple[object, object]] = ()
    entries: Sequence[tuple[object, object]] = ()
    strings: Sequence[str] = ()
    path: str = "$"


#: Takes the part of a list that precedes its items, and one item. Returns the item as a document
#: of its own, or None if it cannot be understood without the rest of the list.
Detach = Callable[[Any, Any], Any]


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
    return _parse_whole(_TextStream(stream, source), raw_keys, hint, allow_repeated_keys)


def iterate_items(
    stream: Stream, source: str, detach: Detach, *, hint: str = ""
) -> Iterator[Document]:
    """Parse a stream like `iterate_documents`, but split each large JSON list.

    Its items are yielded one at a time, followed by the list without them. A truncated list raises
    an error only at its end, so use no result before the iteration has finished.
    """
    text = _TextStream(stream, source)
    is_json = re.match(_JSON_START, text.peek_start())
    if not is_json or len(text.peek(_LARGE_JSON_BYTES)) <= _LARGE_JSON_BYTES:
        yield from _parse_whole(text, (), hint, allow_repeated_keys=False)
        return
    values = JSONStream("", text.chunks())
    number = 0
    try:
        for document in _limit_count(_split_json(values, detach)):
            number = document.number
            yield document
    except InputError as error:
        raise error.locate(source=source) from None
    if values.peek():  # YAML documents follow. Empty lines preserve their line numbers.
        text.put_back("\n" * (values.line - 1) + values.take())
        for document in _parse_yaml(text, (), hint, allow_repeated_keys=False):
            yield evolve(document, number=number + document.number)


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
    return plain_scalar(value)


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

    def read(self, size: int) -> str:
        """Return the next chunk of text. PyYAML allows it to exceed the requested size."""
        text = self._lookahead or self._decode_chunk()
        self._lookahead = ""
        self.has_template_syntax |= "{{" in text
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
                raise InputError(
                    "the input is not UTF-8 text", source=self.source, line=line
                ) from None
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


def _parse_whole(
    text: _TextStream, raw_keys: Container[str], hint: str, allow_repeated_keys: bool
) -> Iterator[Document]:
    documents = None
    if text.peek_start().startswith(("{", "[")):
        documents = _parse_json(text.peek(), text.source)
    yield from documents or _parse_yaml(text, raw_keys, hint, allow_repeated_keys)


def _parse_json(text: str, source: str) -> list[Document] | None:
    """Parse concatenated JSON documents. Return None for invalid JSON, which may still be YAML."""
    documents: list[Document] = []
    try:
        values = JSONStream(text)
        while values.peek():
            documents.append(_json_document(values.value(), len(documents) + 1))
    except JSONError:
        return None
    except InputError as error:
        raise error.locate(source=source) from None
    return documents


def _json_document(value: JSONValue, number: int) -> Document:
    locate = JSONLines(value.text, value.line).locate
    is_large = len(value.text) > _LARGE_JSON_BYTES
    return Document(value.data, number, value.line, locate, is_large=is_large)


def _split_json(values: JSONStream, detach: Detach) -> Iterator[Document]:
    """Parse concatenated JSON documents, up to a separator or a comment of YAML."""
    number = 0
    while values.peek() not in ("", "-", "#"):
        number += 1
        start = _large_list_start(values, detach)
        if start is None:
            yield _json_document(values.value(), number)
            continue
        line = values.line
        head = _parse_as_empty_list(values.take(len(start)))
        items_path = "$" if start == "[" else "$.items"
        for index, item in enumerate(values.items()):
            path = f"{items_path}[{index}]"
            data = detach(head, item.data) or item.data
            yield Document(data, number, line, _item_locator(item, path), is_large=True, path=path)
        values.put_back(start)
        yield Document(values.value().data, number, line, lambda _path: None)


def _limit_count(documents: Iterator[Document]) -> Iterator[Document]:
    yield from islice(documents, _MAX_ITEMS + 1)  # The list itself is a document too.
    if next(documents, None):
        raise InputError(
            f"the input has more than {_MAX_ITEMS} objects; select fewer with kubectl's "
            "--field-selector"
        )


def _large_list_start(values: JSONStream, detach: Detach) -> str | None:
    """Return the text before the first item, if the next document is a list to split."""
    match = re.match(_LIST_START, values.peek(_MAX_LIST_START))
    if match is None:
        return None
    try:
        head = _parse_as_empty_list(match[0])
    except JSONError:  # These are the items of a nested object, such as a volume.
        return None
    text = values.peek(_LARGE_JSON_BYTES)
    with suppress(JSONError):
        JSONStream(text).value()
        return None  # The whole document is small.
    with suppress(JSONError):  # The first item can be large too.
        if detach(head, JSONStream(text[match.end() :]).value().data) is None:
            return None
    return match[0]


def _parse_as_empty_list(start: str) -> object:
    return [] if start == "[" else JSONStream(start + "]}").value().data


def _item_locator(item: JSONValue, item_path: str) -> Callable[[str], int | None]:
    lines = JSONLines(item.text, item.line)
    return lambda path: lines.locate("$" + path.removeprefix(item_path))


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
                    entries=document.entries if document.repeated_keys else (),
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
