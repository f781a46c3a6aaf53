"""A fix that tells the reader to change a request, a limit or a systemd unit must declare that.

Types cannot stop anyone from writing ``fix("Raise the limit.")``, which would get no caution. This
test reads the source, so it also covers the fixes that no regression case reaches.
"""

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import pytest

import memqos


class Kind(NamedTuple):
    """How a sentence asks for a kind of change, and how the source declares one."""

    prose: str
    declaration: str


# Up to three words between a verb and its object, as in "raise the container's memory limit".
_BETWEEN = r"(?: (?!(?:and|or|if|to|for|with|below|above|storage)\b)[\w'{}-]+){0,3}? "
_LIMIT = r"(?:limits?\b|(?:spec\.)?resources\.limits)"
_REQUEST = r"(?:requests?\b|(?:spec\.)?resources\.requests)"
KINDS = {
    "raise a limit": Kind(
        rf"(?:raise|double|increase){_BETWEEN}(?:request and |\w+ or the [\w']+ )?{_LIMIT}"
        r"|double it\b",
        r"RAISE_LIMIT|RAISE_REQUEST_AND_LIMIT|limit=Move.RAISE|raise_some_limit|limit_changes"
        r"|_higher_limit|_set_limit|CORRECT_SIZES|SET_MEMORY_MAX",
    ),
    "add or lower a limit": Kind(
        rf"(?:set|add|give|lower|reduce){_BETWEEN}(?:requests and )?{_LIMIT}|limit the memory",
        r"ADD_LIMIT|ADD_REQUEST_AND_LIMIT|Move.ADD|Move.LOWER",
    ),
    "raise a request": Kind(
        rf"(?:raise|double|increase|match){_BETWEEN}{_REQUEST}",
        r"RAISE_REQUEST|request=Move.RAISE|raise_request|limit_changes",
    ),
    "set or lower a request": Kind(
        rf"(?:set|add|give|lower|reduce){_BETWEEN}{_REQUEST}|request less"
        r"|(?:set|lower) [^.]*resources\.requests",
        r"(?:ADD|RAISE|LOWER)_REQUEST|request=Move|(?:raise|scale|pin)_request",
    ),
    "change a unit": Kind(
        r"(?:set|raise|lower|cap|limit)\b[^.]* \(?Memory(?:Min|Low|High|Max)\b"
        r"|limit a service|remove the limit",
        r"_MEMORY_(?:MIN|LOW|HIGH|MAX)|_with_unit_change",
    ),
}
#: The fixes that need no declaration, with the reason.
EXEMPT = {
    "memory_qos/plan/sizes/min_advice.py:use_soft_policy": "Only its alternative lowers one.",
}
# A definition with one of these names builds advice or a rule. Any other can only supply words.
_BUILDERS = {"fix", "workaround", "resize", "explanation", "Step", "Advice"}
# The arguments of a finding or a rule that describe the problem.
_DESCRIPTIONS = {"message", "summary", "predicate", "cause", "example", "correction"}


def literals(node: ast.AST) -> Iterator[str]:
    """Yield the strings in a definition, except for docstrings, errors and descriptions."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(
            getattr(part, "value", "") if isinstance(part, ast.Constant) else "{}"
            for part in node.values
        )
    elif isinstance(node, ast.Constant):
        yield str(node.value)
    elif not (is_docstring(node) or isinstance(node, ast.Raise) or is_description(node)):
        for child in ast.iter_child_nodes(node):
            yield from literals(child)


def is_docstring(node: ast.AST) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def is_description(node: ast.AST) -> bool:
    return isinstance(node, ast.keyword) and node.arg in _DESCRIPTIONS


def names_in(definition: ast.AST) -> Iterator[str]:
    """Yield the names that a definition uses, and arguments such as ``limit=Move.RAISE``."""
    for node in ast.walk(definition):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
            yield node.id
        elif isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == "Move":
            yield ast.unparse(node)
        elif isinstance(node, ast.keyword) and node.arg:
            yield ast.unparse(node) if node.arg in ("request", "limit") else node.arg


def definitions(source: str) -> dict[str, ast.stmt]:
    """Return the functions, classes and constants of a module by name."""
    found: dict[str, ast.stmt] = {}
    for node in ast.parse(source).body:
        if isinstance(node, (ast.FunctionDef, ast.ClassDef)):
            found[node.name] = node
        elif isinstance(node, (ast.Assign, ast.AnnAssign)):
            found[
                ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
            ] = node
    return found


def missing_kinds(text: str, code: str) -> list[str]:
    """Return the kinds of change that `text` asks for, and that `code` does not declare."""
    return [
        name
        for name, kind in KINDS.items()
        if re.search(rf"(?i)(?<!you )(?<!unable to )\b(?:{kind.prose})", text.replace("`", ""))
        and not re.search(kind.declaration, code)
    ]


def undeclared(sources: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the undeclared changes in some modules, by ``file:definition``."""
    modules = {file: definitions(source) for file, source in sources.items()}
    public = {
        name: node for nodes in modules.values() for name, node in nodes.items() if name[0] != "_"
    }
    names = {node: set(names_in(node)) for nodes in modules.values() for node in nodes.values()}
    builders = {node for node in names if names[node] & _BUILDERS}
    found = {}
    for file, nodes in modules.items():
        for name, node in nodes.items():
            if node not in builders:
                continue
            used = [nodes.get(word) or public.get(word) for word in names[node]]
            parts = [node, *(item for item in used if item and item not in builders)]
            text = "\n".join(literal for part in parts for literal in literals(part))
            if kinds := missing_kinds(text, " ".join(names[node])):
                found[f"{file}:{name}"] = kinds
    return found


def test_every_fix_declares_the_changes_that_it_asks_for() -> None:
    package = Path(memqos.__file__).parent
    sources = {
        str(path.relative_to(package)): path.read_text("utf-8") for path in package.rglob("*.py")
    }
    found = undeclared(sources)
    for page in package.glob("reporting/rules/pages/*.md"):
        for section in page.read_text("utf-8").split("\n## "):
            fields = dict(re.findall(r"(?m)^- (\w+): (.*)", section))
            if kinds := missing_kinds(fields.get("Fix", ""), fields.get("Changes", "")):
                found[f"{page.name}:{section.split()[0]}"] = kinds

    assert {place: kinds for place, kinds in found.items() if place not in EXEMPT} == {}
    assert EXEMPT.keys() <= found.keys()


@pytest.mark.parametrize(
    ("source", "kind", "change"),
    [
        ('X = fix("Raise the limit."{})', "raise a limit", "RAISE_LIMIT"),
        (
            'X = R.add("x", fix="At least double the `resources.limits.memory`."{})',
            "raise a limit",
            "RAISE_LIMIT",
        ),
        (
            'def X(p): return fix(f"Give {{p}} a memory limit."{})',
            "add or lower a limit",
            "ADD_LIMIT",
        ),
        ('_A = "Increase its request."\nX = workaround(_A{})', "raise a request", "RAISE_REQUEST"),
        (
            'def a(): return "lower the request"\nX = fix(a(){})',
            "set or lower a request",
            "LOWER_REQUEST",
        ),
        ('X = fix("Set MemoryMin= on the slice."{})', "change a unit", "SET_MEMORY_MIN"),
    ],
)
def test_check_fails_until_the_change_is_declared(source: str, kind: str, change: str) -> None:
    assert undeclared({"a.py": source.format("")}) == {"a.py:X": [kind]}
    assert undeclared({"a.py": source.format(f", changes=[{change}]")}) == {}


def test_check_fails_for_a_change_in_the_wrong_direction() -> None:
    source = 'X = fix("Raise the request.", changes=[LOWER_REQUEST])'

    assert undeclared({"a.py": source}) == {"a.py:X": ["raise a request"]}
