"""YAML and JSON documents as plain data, read as Kubernetes reads them.

Kubernetes decodes YAML 1.1 with Go's yaml v2 rules: `y` and `off` are booleans, `0644` is 420,
`1e3` is a number, `1:30` and dates are strings.
"""

from __future__ import annotations

import json
import re
from codecs import getincrementaldecoder
from collections.abc import Callable, Container, Iterator, Mapping
from functools import cache
from io import BytesIO
from math import inf
from typing import Any, NamedTuple, Protocol

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats.fields import HELM_HINT, is_field_name


#: What all aliases of a stream may expand to. Each value counts as its text plus `_NODE_BYTES`.
_MAX_ALIAS_BYTES = 32 * 1024 * 1024
_NODE_BYTES = 32
_MAX_DEPTH = 200
# Some 200 bytes each while a document is read.
_MAX_NODES = 5_000_000
# Of JSON, whose values take some 80 bytes each. All pods of a large cluster have half as many.
_MAX_VALUES = 20_000_000
_CHUNK = 1 << 16
_MAX_BLANKS = 256 * _CHUNK
_LONGEST_NAME = 4096
_TEMPLATE = "(?m)^# Source: (.*)"


class Document(NamedTuple):
    """One document of a stream.

    Attributes:
        data: dicts, lists, strings, numbers, booleans, None.
        number: 1-based position in the stream.
        line: 1-based line where it starts.
        locate: maps a JSON path (``$.a[0].b``) to its line; the nearest known parent's line.
        template: the file that Helm made it of, None if no comment says so.
    """

    data: Any
    number: int
    line: int
    locate: Callable[[str], int | None]
    template: str | None = None


def wrap_mapping(mapping: Mapping[str, Any]) -> Document:
    """Copy a decoded object into a document of plain dicts and lists.

    Raises:
        TypeError: the argument is not a mapping.
        InputError: it is nested too deeply, or contains itself.
    """
    data = _plain_data(mapping, 0)
    if not isinstance(data, dict):
        raise TypeError(f"text is of type {type(mapping).__name__}; expected str or a mapping")
    return Document(data, 1, 1, lambda _path: None)


def _plain_data(value: object, depth: int) -> object:
    if depth > _MAX_DEPTH:
        raise InputError(f"nested more than {_MAX_DEPTH} levels deep")
    if isinstance(value, Mapping):
        return {key: _plain_data(item, depth + 1) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain_data(item, depth + 1) for item in value]
    return value


def read_documents(
    data: bytes, source: str, *, texts: Container[str] = (), hint: str = ""
) -> list[Document]:
    """Read all documents of a YAML or JSON stream; empty ones are left out.

    Args:
        data: the stream.
        source: its name, for errors.
        texts: keys whose values YAML leaves as they are written, even ``false`` and numbers.
        hint: how to get valid input; appended to syntax errors.

    Raises:
        InputError: not UTF-8, not YAML, a repeated key, an alias bomb, or nested too deeply.
    """
    return list(iterate_documents(BytesIO(data), source, texts=texts, hint=hint))


class Stream(Protocol):
    """What is read bit by bit: a file, or standard input."""

    def read(self, size: int, /) -> bytes:
        """Return at most `size` bytes, none at the end."""


def iterate_documents(
    stream: Stream, source: str, *, texts: Container[str] = (), hint: str = ""
) -> Iterator[Document]:
    """Yield the documents of a YAML or JSON stream, as `read_documents` does.

    A YAML stream is not held as a whole, only its largest document is.

    Args:
        stream: the bytes.
        source: its name, for errors.
        texts: as for `read_documents`.
        hint: as for `read_documents`.
    """
    text = _Text(stream, source)
    if text.peek()[:1] in ("{", "["):
        whole = text.read_all()
        if sum(map(whole.count, "[{,")) > _MAX_VALUES:
            raise InputError(f"more than {_MAX_VALUES} values", source=source)
        documents = _read_json(whole)
        if documents is not None:
            yield from documents
            return
        text.push(whole)
    yield from _read_yaml(text, source, texts, hint)


class _Text:
    """Decodes a stream as it is read."""

    def __init__(self, stream: Stream, source: str) -> None:
        self.stream = stream
        self.source = source
        self.decoder = getincrementaldecoder("utf-8")()
        self.lines = 0
        self.ahead = ""
        self.template = False
        self.templates = _Templates()

    def read(self, size: int) -> str:
        """Return some characters, none at the end. The YAML reader keeps more than `size`."""
        text, self.ahead = self.ahead or self._next(max(size, _CHUNK)), ""
        self.templates.feed(text)
        return text

    def _next(self, size: int = _CHUNK) -> str:
        text = ""
        while not text:
            chunk = self.stream.read(size)
            try:
                # Each of some files that were put together can begin with a byte order mark.
                text = self.decoder.decode(chunk, final=not chunk).replace("\ufeff", "")
            except UnicodeDecodeError as error:
                line = self.lines + error.object.count(b"\n", 0, error.start) + 1
                raise InputError("not UTF-8 text", source=self.source, line=line) from None
            self.lines += chunk.count(b"\n")
            if not chunk:
                break
        self.template = self.template or "{{" in text
        return text

    def peek(self) -> str:
        """Return the start of the text, without leading whitespace and without consuming it."""
        chunks, size = [self._next()], 0
        while chunks[-1] and (size < _CHUNK or not chunks[-1].strip()):
            size += len(chunks[-1])
            if size > _MAX_BLANKS:
                raise InputError("begins with megabytes of blanks", source=self.source)
            chunks.append(self._next())
        self.ahead = "".join(chunks)
        return self.ahead.lstrip()

    def read_all(self) -> str:
        """Read the rest."""
        chunks = [self.ahead]
        while chunk := self._next():
            chunks.append(chunk)
        self.ahead = ""
        return "".join(chunks)

    def push(self, text: str) -> None:
        """Put text back."""
        self.ahead = text


class _Templates:
    """Finds Helm's comments, which say of which file a document was made."""

    def __init__(self) -> None:
        self.line = 1
        self.start = ""
        self.found: list[tuple[int, str]] = []

    def feed(self, text: str) -> None:
        """Take the next part of the text; it may begin and end within a line."""
        lines, end, start = (self.start + text).rpartition("\n")
        at = 0
        for match in re.finditer(_TEMPLATE, lines):
            self.line += lines.count("\n", at, match.start())
            at = match.start()
            self.found.append((self.line, match[1].strip()))
        self.line += lines.count("\n", at) + len(end)
        self.start = start[:_LONGEST_NAME]

    def before(self, line: int) -> str | None:
        """Return the last one before a line that is not before an earlier line asked for."""
        name = None
        while self.found and self.found[0][0] < line:
            name = self.found.pop(0)[1]
        return name


def _read_json(text: str) -> list[Document] | None:
    """Read JSON documents, one after another; None for something else, as YAML's flow style."""

    def refuse(_name: str) -> None:
        raise ValueError

    def members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        result = dict(pairs)
        if len(result) != len(pairs):
            raise ValueError
        return result

    decoder = json.JSONDecoder(parse_constant=refuse, object_pairs_hook=members)
    found: list[Document] = []
    line, end = 1, 0
    while match := re.compile(r"[ \t\r\n]*(?=[^ \t\r\n])").match(text, end):
        line += text.count("\n", end, match.end())
        start = match.end()
        try:
            data, end = decoder.raw_decode(text, start)
        except (ValueError, RecursionError):
            return None
        found.append(Document(data, len(found) + 1, line, _json_locator(text[start:end], line)))
        line += text.count("\n", start, end)
    return found


def _json_locator(text: str, first: int) -> Callable[[str], int | None]:
    """Find lines in JSON, which is read as YAML for that, once: only few need it."""

    @cache
    def find() -> Callable[[str], int | None]:
        import yaml

        try:
            return _locator(next(_Composer().documents(text)))
        except (yaml.YAMLError, InputError):
            return lambda _path: None

    def locate(path: str) -> int | None:
        line = find()(path)
        return None if line is None else first + line - 1

    return locate


def _read_yaml(text: _Text, source: str, texts: Container[str], hint: str) -> Iterator[Document]:
    import yaml

    composer = _Composer()
    try:
        for node in composer.documents(text):
            data = _Builder(texts).build(node, 0)
            template = text.templates.before(node.line)
            if data is not None:
                yield Document(data, composer.number, node.line, _locator(node), template)
    except yaml.YAMLError as error:
        failure = _yaml_error(error, hint, template=text.template)
        raise failure.locate(source=source, document=composer.number or None) from None
    except InputError as error:
        raise error.locate(source=source, document=composer.number or None) from None


class _Node(NamedTuple):
    """A YAML node: a scalar with its text, a sequence of nodes, or a mapping of node pairs."""

    id: str
    value: Any
    line: int
    is_string: bool = False


class _Composer:
    """Build node graphs from PyYAML's events.

    PyYAML's own composer rejects a redefined anchor, which YAML and kubectl allow, and does not
    limit alias expansion.
    """

    def __init__(self) -> None:
        self.number = 0
        self._nodes = 0
        self._total_bytes = 0
        self._alias_bytes = 0
        #: Each anchored node with its expanded size, which is None until the node ends.
        self._anchors: dict[str, tuple[_Node, int | None]] = {}

    def documents(self, text: Any) -> Iterator[_Node]:
        """Yield the root node of each document in a string or a text stream."""
        import yaml

        events = yaml.parse(text, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                self.number += 1
                self._nodes = 0
                self._anchors = {}
                yield from self._children(events, 0)

    def _children(self, events: Iterator[Any], depth: int) -> list[_Node]:
        """Compose nodes up to the end of the enclosing collection or document."""
        if depth > _MAX_DEPTH + 1:
            raise InputError(f"nested more than {_MAX_DEPTH} levels deep")
        nodes = []
        for event in events:
            event_type = type(event).__name__
            if event_type == "ScalarEvent":
                nodes.append(self._scalar(event))
            elif event_type == "AliasEvent":
                nodes.append(self._alias(event))
            elif event_type == "MappingStartEvent":
                nodes.append(self._collection("mapping", event, events, depth))
            elif event_type == "SequenceStartEvent":
                nodes.append(self._collection("sequence", event, events, depth))
            else:
                break
            self._nodes += 1
            if self._nodes > _MAX_NODES:
                raise InputError(f"more than {_MAX_NODES} nodes in one document")
        return nodes

    def _scalar(self, event: Any) -> _Node:
        is_string = bool(event.style) or event.tag == "tag:yaml.org,2002:str"
        node = _Node("scalar", event.value, event.start_mark.line + 1, is_string)
        size = _NODE_BYTES + len(event.value.encode("utf-8", "replace"))
        self._total_bytes += size
        if event.anchor:
            self._anchors[event.anchor] = node, size
        return node

    def _collection(self, kind: str, event: Any, events: Iterator[Any], depth: int) -> _Node:
        node = _Node(kind, [], event.start_mark.line + 1)
        start = self._total_bytes
        self._total_bytes += _NODE_BYTES
        if event.anchor:
            self._anchors[event.anchor] = node, None
        children = self._children(events, depth + 1)
        node.value.extend(children if kind == "sequence" else zip(children[::2], children[1::2]))
        if event.anchor and self._anchors[event.anchor][0] is node:  # a child can redefine it
            self._anchors[event.anchor] = node, self._total_bytes - start
        return node

    def _alias(self, event: Any) -> _Node:
        line = event.start_mark.line + 1
        if event.anchor not in self._anchors:
            raise InputError("not YAML: found undefined alias", line=line)
        node, size = self._anchors[event.anchor]
        if size is None:
            raise InputError("an alias is inside its own anchor", line=line)
        self._total_bytes += size
        self._alias_bytes += size
        if self._alias_bytes > _MAX_ALIAS_BYTES:
            raise InputError(f"aliases expand to more than {_MAX_ALIAS_BYTES} bytes", line=line)
        return node


_HINTS = {
    "mapping values are not allowed in this context": "; quote text that has a colon and a space",
    "found character that cannot start any token": (
        "; indent with spaces, not tabs, and quote a text that begins with @, % or `"
    ),
    "did not find expected key": "; check the indentation, and quote text that begins with { or [",
    "did not find expected <document start>": "; each line must be 'key: value'",
}


def _yaml_error(error: Exception, format_hint: str, *, template: bool) -> InputError:
    # Not the whole message of the error, which quotes the line.
    problem = getattr(error, "problem", None) or str(error).split("\n", 1)[0]
    message = f"not YAML: {problem}"
    if template:
        message += " ({{ }} looks like a template; render it first, as helm template does)"
    else:
        message += _HINTS.get(problem, "")
    if format_hint:
        message += f"; {format_hint}"
    mark = getattr(error, "problem_mark", None)
    return InputError(message, line=None if mark is None else mark.line + 1)


class _Builder:
    """Convert a node graph to plain data."""

    def __init__(self, texts: Container[str]) -> None:
        self.texts = texts

    def build(self, node: _Node, depth: int) -> Any:
        if node.id == "scalar":
            return _scalar(node)
        if depth > _MAX_DEPTH:  # aliases add to the depth
            raise InputError(f"nested more than {_MAX_DEPTH} levels deep", line=node.line)
        if node.id == "sequence":
            return [self.build(item, depth + 1) for item in node.value]
        return self._mapping(node, depth)

    def _mapping(self, node: _Node, depth: int) -> dict[Any, Any]:
        result: dict[Any, Any] = {}
        merged: dict[Any, Any] = {}
        for key_node, value_node in node.value:
            if key_node.id != "scalar":
                raise InputError(f"a key is not a scalar; {HELM_HINT}", line=key_node.line)
            if key_node.value == "<<" and not key_node.is_string:
                self._merge(merged, value_node, depth)
                continue
            key = _scalar(key_node)
            if key in result:
                name = f"the key {key_node.value!r}" if is_field_name(key_node.value) else "a key"
                raise InputError(f"{name} is given twice", line=key_node.line)
            value = self.build(value_node, depth + 1)
            is_text = key in self.texts and isinstance(value, (int, float))
            result[key] = value_node.value if is_text else value
        return {**merged, **result} if merged else result

    def _merge(self, merged: dict[Any, Any], value_node: _Node, depth: int) -> None:
        sources = value_node.value if value_node.id == "sequence" else [value_node]
        for item in sources:
            if item.id != "mapping":
                raise InputError("'<<' needs a mapping", line=value_node.line)
            for name, value in self.build(item, depth + 1).items():
                merged.setdefault(name, value)


_WORDS: dict[str, Any] = dict.fromkeys(["", "~", "null", "Null", "NULL"])
_WORDS |= dict.fromkeys(
    ["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"], True
)
_WORDS |= dict.fromkeys(
    ["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"], False
)
_FIRST_OF_NUMBERS = frozenset("+-.0123456789") | {""}
_INTEGER = r"[-+]?(?:0[xX][0-9a-fA-F]+|0[bB][01]+|0[oO]?[0-7]+|0|[1-9][0-9]*)"
_FLOAT = r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?"


def _scalar(node: _Node) -> Any:
    text: str = node.value
    if node.is_string:  # quoted, a block, or !!str
        return text
    if text[:1] not in _FIRST_OF_NUMBERS:
        return _WORDS.get(text, text)
    if not text:
        return None
    plain = text.replace("_", "")
    if re.fullmatch(_INTEGER, plain) and len(plain) <= 66:
        number = _go_integer(plain)
        if -(2**63) <= number < 2**64:
            return number
    if re.fullmatch(_FLOAT, plain) and (real := float(plain)) not in (inf, -inf):
        return real
    return text


def _go_integer(text: str) -> int:
    sign = -1 if text.startswith("-") else 1
    digits = text.lstrip("+-")
    if len(digits) > 1 and digits[0] == "0" and digits[1] in "01234567":
        return sign * parse_int(digits, 8)
    return sign * parse_int(digits, 0)


_STEP = r"\.([^.\[\]]+)|\[([0-9]+)\]|\['((?:[^'\\]|\\.)*)'\]"


def _locator(root: _Node) -> Callable[[str], int | None]:
    def locate(path: str) -> int | None:
        node = root
        line: int = root.line
        for match in re.finditer(_STEP, path):
            name, index = match[1] or match[3], match[2]
            if node.id == "mapping" and name is not None:
                found = [(k, v) for k, v in node.value if k.value == name]
                if not found:
                    break
                line, node = found[0][0].line, found[0][1]
            elif (
                node.id == "sequence" and index is not None and parse_int(index) < len(node.value)
            ):
                node = node.value[parse_int(index)]
                line = node.line
            else:
                break
        return line

    return locate
