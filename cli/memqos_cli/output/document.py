"""Render the documents of `memqos.reporting.serialize` as JSON or YAML."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, cast

from memqos_cli.output.terminal import escape_workflow_commands


_PART_LENGTH = 1 << 16


def render(document: Mapping[str, Any], output: str) -> str:
    """Render one document as ``json`` or ``yaml``.

    Non-ASCII text is kept readable, unless the document contains an unprintable character such
    as U+202E (right-to-left override). In that case, all non-ASCII characters are escaped.
    """
    if output == "json":
        return "".join(json_parts(document))
    import yaml  # noqa: PLC0415  # slow to import

    def dump(dumper: Any, *, allow_unicode: bool) -> str:
        return "".join(
            yaml.dump(part, Dumper=dumper, sort_keys=False, allow_unicode=allow_unicode)
            for part in map(_without_surrogates, _yaml_parts(document))
        )

    dumper: Any = yaml.CSafeDumper
    text = dump(dumper, allow_unicode=True)
    if escape_workflow_commands(text) != text:
        dumper = cast("Any", type("QuotingDumper", (dumper,), {}))
        dumper.add_representer(str, _double_quoted)
    elif _is_printable(text):
        return text
    return dump(dumper, allow_unicode=False)


def json_parts(document: Mapping[str, Any]) -> Iterator[str]:
    """Render JSON in parts that split no string, because the whole text can be very large."""
    return _json(document, escape=not all(map(_is_printable, _json(document))))


def render_in_stream(document: Mapping[str, Any], output: str) -> str:
    """Render one of several documents: JSON takes one line, and YAML starts with ``---``."""
    text = render(document, output)
    if output == "json":
        return " ".join(line.strip() for line in text.split("\n")).strip() + "\n"
    return f"---\n{text}"


def _yaml_parts(document: Mapping[str, Any]) -> Iterator[object]:
    """Split a document into values whose YAML adds up to that of the whole.

    PyYAML needs much memory for a large value. It does not indent a list under its key, so each
    item after the first can be written as a list of its own.
    """
    for name, value in document.items():
        if isinstance(value, list):
            yield {name: value[:1]}
            yield from ([item] for item in value[1:])
        else:
            yield {name: value}


def _double_quoted(dumper: Any, text: str) -> Any:
    """Represent a string in the only YAML style in which escaping it preserves its value."""
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"')


def _is_printable(text: str) -> bool:
    return text.replace("\n", "").isprintable()


def _json(document: Mapping[str, Any], *, escape: bool = False) -> Iterator[str]:
    """Format JSON with one line per field, and one line per object in a list.

    List items are encoded without `indent`, so that json uses its faster C encoder.
    """
    compact = json.JSONEncoder(ensure_ascii=escape, allow_nan=False).encode
    text = "{\n"
    for index, (name, value) in enumerate(document.items()):
        text += (",\n" if index else "") + f"  {compact(name)}: "
        if isinstance(value, (list, tuple)) and any(isinstance(item, dict) for item in value):
            for position, item in enumerate(value):
                text += (",\n    " if position else "[\n    ") + compact(item)
                if len(text) > _PART_LENGTH:
                    yield text
                    text = ""
            text += "\n  ]"
        elif isinstance(value, dict):
            pretty = json.dumps(value, indent=2, ensure_ascii=escape, allow_nan=False)
            text += pretty.replace("\n", "\n  ")
        else:
            text += compact(value)
    yield text + "\n}\n"


def _without_surrogates(value: Any) -> Any:
    """Replace the lone surrogates in all strings, because YAML cannot represent them."""
    if isinstance(value, dict):
        return {key: _without_surrogates(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_without_surrogates(item) for item in value]
    return value.encode("utf-8", "replace").decode() if isinstance(value, str) else value
