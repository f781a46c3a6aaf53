"""Render results as JSON or YAML documents with an ``apiVersion`` and a ``kind``."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import lru_cache
from math import isfinite, isnan
from typing import Any, cast

from memqos_cli.output.terminal import escape_workflow_commands


_API_VERSION = "memqos/v1"


def render(kind: str, fields: Mapping[str, Any], output: str) -> str:
    """Render one document as ``json`` or ``yaml``.

    Non-ASCII text is kept readable, unless the document contains an unprintable character such
    as U+202E (right-to-left override). In that case, all non-ASCII characters are escaped.
    """
    document = {"apiVersion": _API_VERSION, "kind": kind, **fields}
    if output == "json":
        try:
            text = _json(document)
        except ValueError:  # NaN or infinity
            document = _plain(document)
            text = _json(document)
        return text if _is_printable(text) else _json(document, escape=True)
    document = _plain(document)
    import yaml  # noqa: PLC0415  # slow to import

    dumper: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
    text = yaml.dump(document, Dumper=dumper, sort_keys=False, allow_unicode=True)
    if escape_workflow_commands(text) != text:
        dumper = cast("Any", type("QuotingDumper", (dumper,), {}))
        dumper.add_representer(str, _double_quoted)
    elif _is_printable(text):
        return text
    return str(yaml.dump(document, Dumper=dumper, sort_keys=False, allow_unicode=False))


def _double_quoted(dumper: Any, text: str) -> Any:
    """Represent a string in the only YAML style in which escaping it preserves its value."""
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"')


def pick(record: object, names: str) -> dict[str, Any]:
    """Return a dictionary of selected attributes, keyed by their names in camelCase.

    `names` lists the attribute names, separated by spaces.
    """
    return {field: getattr(record, name) for name, field in _fields(names)}


@lru_cache
def _fields(names: str) -> tuple[tuple[str, str], ...]:
    return tuple(
        (name, re.sub("_(.)", lambda match: match[1].upper(), name)) for name in names.split()
    )


def _is_printable(text: str) -> bool:
    return text.replace("\n", "").isprintable()


def _json(document: Mapping[str, Any], *, escape: bool = False) -> str:
    """Format JSON with one line per field, and one line per object in a list.

    List items are encoded without `indent`, so that json uses its faster C encoder.
    """

    def compact(value: Any) -> str:
        return json.dumps(value, ensure_ascii=escape, allow_nan=False)

    lines = []
    for name, value in document.items():
        if isinstance(value, (list, tuple)) and any(isinstance(item, dict) for item in value):
            items = ",\n".join(f"    {compact(item)}" for item in value)
            text = f"[\n{items}\n  ]"
        elif isinstance(value, dict):
            pretty = json.dumps(value, indent=2, ensure_ascii=escape, allow_nan=False)
            text = pretty.replace("\n", "\n  ")
        else:
            text = compact(value)
        lines.append(f"  {compact(name)}: {text}")
    return "{\n" + ",\n".join(lines) + "\n}\n"


def number(value: float | None) -> float | str | None:
    """Return a number in a form that JSON supports.

    NaN and infinite values become "NaN", "Infinity" or "-Infinity". Other values are unchanged.
    """
    if value is None or isfinite(value):
        return value
    if isnan(value):
        return "NaN"
    return "Infinity" if value > 0 else "-Infinity"


def _plain(value: Any) -> Any:
    """Convert a value to the types that both JSON and YAML support."""
    if isinstance(value, Mapping):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain(item) for item in value]
    if isinstance(value, str):
        return value.encode("utf-8", "replace").decode()  # replace lone surrogates
    return number(value) if isinstance(value, float) else value
