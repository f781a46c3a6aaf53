"""Read the data files that ship with memqos.

These are the JSON Schemas, and the help text for each result, reason and finding code.
"""

from __future__ import annotations

import json
import re
from importlib.resources import files
from typing import Any

from attrs import frozen

from memqos.reporting import resize
from memqos.reporting.rules import Rule, RuleGroup
from memqos.reporting.rules.catalog import RULE_GROUPS, RULES


# A Markdown autolink, such as <https://kubernetes.io/docs>.
_LINK = re.compile(r"<(https?://[^>]+)>")
# The line that can follow a fix, such as "- Changes: ADD_LIMIT". It names constants in `resize`.
_CHANGES = re.compile(r"\n- Changes: (.+)")


@frozen(kw_only=True)
class CodeText:
    """The explanation of one result, reason or finding code.

    Attributes:
        code: The code, as it appears in the output.
        family: The title of its group of codes.
        page: The name of its page in the documentation.
        meaning: A short definition.
        cause: Why the condition occurs.
        remedy: How to fix it.
        example: An input that triggers the code, or a line of output.
        source: A link to the upstream rule or bug report.
        correction: The example after the fix. Only rules have one.
        script: The lines of a shell command that `remedy` refers to, which must not be wrapped.
    """

    code: str
    family: str
    page: str
    meaning: str
    cause: str
    remedy: str
    example: str
    source: str
    correction: str = ""
    script: str = ""


def code_texts() -> tuple[CodeText, ...]:
    """Return the explanations of all codes, grouped by family.

    A family is a group of rules, or the outcomes in one file of ``reporting/rules/pages``. A
    code can be in several families.
    """
    outcomes = (
        text for page, markdown in outcome_pages().items() for text in _parse_page(page, markdown)
    )
    return (*(_describe(rule, group) for group in RULE_GROUPS for rule in group), *outcomes)


def outcome_pages() -> dict[str, str]:
    """Return the Markdown in ``reporting/rules/pages`` by name, with the cautions of each fix."""
    pages = files("memqos.reporting.rules").joinpath("pages").iterdir()
    return {
        page.name.removesuffix(".md"): _CHANGES.sub(_as_cautions, page.read_text("utf-8"))
        for page in sorted(pages, key=lambda page: page.name)
    }


def _as_cautions(line: re.Match[str]) -> str:
    changes = [getattr(resize, name) for name in line[1].split(", ")]
    return "".join(f" {caution}" for caution in resize.all_cautions(changes))


def check_names() -> set[str]:
    """Return the names that a skipped check can have: a rule's code, or a name of its own."""
    return {*RULES, *(text.code for text in code_texts() if text.page == "skipped-checks")}


def _describe(rule: Rule, group: RuleGroup) -> CodeText:
    return CodeText(
        code=rule.code,
        family=group.title,
        page=group.page,
        meaning=rule.summary,
        cause=rule.cause,
        remedy=rule.fix_with_cautions,
        example=rule.example,
        correction=rule.correction,
        source=rule.source,
    )


def _parse_page(page: str, text: str) -> list[CodeText]:
    head, *sections = text.split("\n## ")
    family = head.partition("\n")[0].removeprefix("# ")
    explanations = []
    for section in sections:
        prose, _, block = section.partition("\n```sh\n")
        code, meaning, items = prose.strip().split("\n\n")
        fields = dict(item.removeprefix("- ").split(": ", 1) for item in items.split("\n"))
        explanations.append(
            CodeText(
                code=code,
                family=family,
                page=page,
                meaning=meaning,
                cause=fields["Cause"],
                remedy=fields["Fix"],
                example=fields["Example"],
                source=_LINK.sub(r"\1", fields["Source"]),
                script=block.partition("```")[0],
            )
        )
    return explanations


_SHARED = "_shared"


def schema_kinds() -> tuple[str, ...]:
    """List the kinds of output document that have a JSON Schema."""
    names = (entry.name for entry in files("memqos.reporting").joinpath("schemas").iterdir())
    kinds = {name.removesuffix(".json") for name in names if name.endswith(".json")}
    return tuple(sorted(kinds - {_SHARED}))


def schema_text(kind: str) -> str:
    """Return the JSON Schema of an output kind, including the shared definitions that it uses."""
    schema, shared = _read_schema(kind), _read_schema(_SHARED)
    shared["code"] = {"enum": sorted(RULES)}
    shared["checkName"] = {"enum": sorted(check_names())}
    definitions = schema.setdefault("$defs", {})
    text = json.dumps(schema)
    # A reference looks like "#/$defs/NAME". A definition that is added can have more of them.
    while missing := set(re.findall(r'"#/\$defs/(\w+)"', text)) - definitions.keys():
        definitions |= {name: shared[name] for name in sorted(missing)}
        text = json.dumps(schema)
    return json.dumps(schema, indent=2, ensure_ascii=False) + "\n"


def _read_schema(name: str) -> dict[str, Any]:
    path = files("memqos.reporting").joinpath("schemas").joinpath(f"{name}.json")
    schema: dict[str, Any] = json.loads(path.read_text("utf-8"))
    return schema
