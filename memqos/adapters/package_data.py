"""What each code means: the texts in ``memqos/codes``, shipped with the package."""

from __future__ import annotations

import json
import re
from importlib.resources import files
from typing import Any

from attrs import frozen


# The links after "Source:" stand in angle brackets, as Markdown wants it.
_LINK = re.compile(r"<(https?://[^>]+)>")


@frozen(kw_only=True)
class CodeText:
    """One code, explained.

    Attributes:
        code: as it stands in the output.
        family: what the code belongs to.
        page: the name of its family's file, without the suffix.
        meaning: a sentence or two.
        cause: how it comes about.
        remedy: what to do.
        example: an input that has it, or a line of output that shows it.
        source: a link to the rule or to the report that it comes from.
    """

    code: str
    family: str
    page: str
    meaning: str
    cause: str
    remedy: str
    example: str
    source: str


def code_texts() -> tuple[CodeText, ...]:
    """Return the texts of all codes, family by family.

    Two families can have the same code, as `error` is a verdict and a candidate's state.
    """
    pages = sorted(files("memqos").joinpath("codes").iterdir(), key=lambda page: page.name)
    return tuple(
        text
        for page in pages
        for text in _parse(page.name.removesuffix(".md"), page.read_text("utf-8"))
    )


def _parse(page: str, text: str) -> list[CodeText]:
    head, *sections = text.split("\n## ")
    family = head.partition("\n")[0].removeprefix("# ")
    found = []
    for section in sections:
        code, meaning, items = section.strip().split("\n\n")
        fields = dict(item.removeprefix("- ").split(": ", 1) for item in items.split("\n"))
        found.append(
            CodeText(
                code=code,
                family=family,
                page=page,
                meaning=meaning,
                cause=fields["Cause"],
                remedy=fields["Do"],
                example=fields["Example"],
                source=_LINK.sub(r"\1", fields["Source"]),
            )
        )
    return found


_SHARED = "_shared"


def schema_kinds() -> tuple[str, ...]:
    """List the kinds that have a schema."""
    names = (entry.name for entry in files("memqos").joinpath("schemas").iterdir())
    kinds = {name.removesuffix(".json") for name in names if name.endswith(".json")}
    return tuple(sorted(kinds - {_SHARED}))


def schema_text(kind: str) -> str:
    """Return the JSON Schema of a kind, with the definitions that it shares with others."""
    schema, shared = _read(kind), _read(_SHARED)
    known = schema.setdefault("$defs", {})
    text = json.dumps(schema)
    while missing := set(re.findall(r'"#/\$defs/(\w+)"', text)) - known.keys():
        known |= {name: shared[name] for name in sorted(missing)}
        text = json.dumps(schema)
    return json.dumps(schema, indent=2, ensure_ascii=False) + "\n"


def _read(name: str) -> dict[str, Any]:
    text = files("memqos").joinpath("schemas").joinpath(f"{name}.json").read_text("utf-8")
    schema: dict[str, Any] = json.loads(text)
    return schema
