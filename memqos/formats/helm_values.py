"""Merge and edit Helm values as Helm does. No function changes its arguments."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from memqos.base._util import parse_int
from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import MAX_DEPTH, member


#: The keys and indexes that lead to a value.
type Path = tuple[str | int, ...]

# One key or index of a parameter's name, which has four in: ingress.hosts[0].a\.b
_STEP = r"((?:\\.|[^.\[\]\\])+)|\[([0-9]{1,9})\]"
_WORDS = {"true": True, "false": False, "null": None}
_MAX_INDEX = 1000


class Parameter(NamedTuple):
    """A value as ``helm --set NAME=VALUE`` takes it, or ``--set-string`` if it `is_string`."""

    name: str
    value: str
    is_string: bool = False

    def path(self) -> Path:
        """Return the path that it sets, or raise InputError."""
        path: Path = tuple(
            parse_int(index) if index else _unescape(key)
            for key, index in re.findall(_STEP, self.name)
        )
        has_large_index = any(isinstance(step, int) and step > _MAX_INDEX for step in path)
        if not 0 < len(path) <= MAX_DEPTH or isinstance(path[0], int) or has_large_index:
            raise InputError("the name of a Helm parameter is not a path that memqos can set")
        return path


def parse_values(content: bytes, source: str) -> Mapping[str, Any]:
    """Parse a file of values. Helm merges the documents of a file that has several.

    Raises:
        InputError: The content is not YAML, or not a mapping.
    """
    values: Mapping[str, Any] = {}
    for document in parse_documents(content, source, allow_repeated_keys=True):
        if not isinstance(document.data, dict):
            raise InputError("Helm values must be a mapping", source=source, line=document.line)
        values = merge(values, document.data)
    return values


def merge(base: Mapping[str, Any], override: Mapping[str, Any]) -> dict[str, Any]:
    """Merge mappings at every depth. A null stays, so that Helm later deletes the chart's default.

    >>> merge({"a": {"b": 1, "c": [2]}}, {"a": {"c": [3], "d": None}})
    {'a': {'b': 1, 'c': [3], 'd': None}}
    """
    merged = dict(base)
    for key, value in override.items():
        earlier = merged.get(key)
        are_mappings = isinstance(earlier, dict) and isinstance(value, dict)
        merged[key] = merge(merged[key], value) if are_mappings else value
    return merged


def not_in(defaults: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values for which there is no default.

    >>> not_in({"a": {"b": 1}, "c": None}, {"a": {"b": 2, "d": 3}, "c": 4})
    {'a': {'d': 3}}
    """
    rest = {}
    for key, value in values.items():
        if key not in defaults:
            rest[key] = value
        elif isinstance(value, dict) and isinstance(defaults[key], dict):
            rest[key] = not_in(defaults[key], value)
    return rest


def with_parameter(values: Mapping[str, Any], parameter: Parameter) -> Any:
    r"""Return the values after ``helm --set``.

    >>> with_parameter({}, Parameter(r"a\.b.c[1]", "{1,true}"))
    {'a.b': {'c': [None, [1, True]]}}

    Raises:
        InputError: The name is not a path, or exceeds a limit.
    """
    path = parameter.path()
    text = parameter.value
    if text.startswith("{") and text.endswith("}"):
        items = re.split(r"(?<!\\),", text[1:-1])
        return with_value(values, path, [typed(item, parameter.is_string) for item in items])
    return with_value(values, path, typed(text, parameter.is_string))


def typed(text: str, is_string: bool = False) -> object:
    """Return the value that ``helm --set`` makes of a word.

    >>> typed("512"), typed("0512"), typed("1.5"), typed("True")
    (512, '0512', '1.5', True)
    """
    if is_string:
        return _unescape(text)
    if re.fullmatch(r"0|[-+]?[1-9][0-9]{0,17}", text):
        return parse_int(text)
    return _WORDS.get(text.lower(), _unescape(text))


def _unescape(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def with_value(container: object, path: Path, value: object) -> Any:
    """Return a copy with a value at a path. Places that share a YAML anchor do not all change."""
    if not path:
        return value
    step, rest = path[0], path[1:]
    if isinstance(container, list) and isinstance(step, int):
        items = container + [None] * (step + 1 - len(container))
        items[step] = with_value(items[step], rest, value)
        return items
    if isinstance(container, dict):
        return {**container, step: with_value(container.get(step), rest, value)}
    return with_value([] if isinstance(step, int) else {}, path, value)


def value_at(value: Any, path: Path) -> Any:
    """Return the value at a path, or None if there is none."""
    for step in path:
        if isinstance(value, dict):
            value = value.get(step)
        elif isinstance(value, list) and isinstance(step, int) and step < len(value):
            value = value[step]
        else:
            return None
    return value


def walk(value: object, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield a value and everything in it, each after its path."""
    yield path, value
    if isinstance(value, dict):
        for key, child in value.items():
            yield from walk(child, (*path, key))
    elif isinstance(value, list):
        for index, child in enumerate(value):
            yield from walk(child, (*path, index))


def spell(path: Path) -> str:
    """Write a path like `ResourcesBlock.field`.

    >>> spell(("sidecars", 0, "log-agent", "resources"))
    "sidecars[0]['log-agent'].resources"
    """
    text = ""
    for step in path:
        text = f"{text}[{step}]" if isinstance(step, int) else member(text, str(step))
    return text.removeprefix(".")
