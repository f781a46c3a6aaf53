"""Find the clauses, map lookups and cgroup path comparisons in an OOM expression."""

from __future__ import annotations

from memqos.cel.signatures import MACROS
from memqos.cel.syntax import (
    Node,
    ParsedExpression,
    elements,
    identifier,
    identifiers,
    string_value,
    unwrap,
)
from memqos.cel.types import Environment


def split(parsed: ParsedExpression, node: Node) -> tuple[str, list[Node]]:
    """Split an expression at its outermost ``&&`` or ``||``.

    Return the operator and its operands, or ``("", [])`` for any other expression.
    """
    call = parsed.as_call(node)
    if call is None or call.name not in ("_&&_", "_||_"):
        return "", []
    operator, (left, right) = call.name.strip("_"), call.args
    inner, operands = split(parsed, left)
    return operator, [*(operands if inner == operator else [left]), right]


def map_keys(
    parsed: ParsedExpression, root: Node, environment: Environment
) -> frozenset[int] | None:
    """Return the OOM classes that an expression looks up in its per-class map variables.

    Return None if the classes cannot be determined without evaluating the expression.
    """
    maps = {name for name, type_ in environment.variables.items() if type_.kind == "map"}
    unexplained = sum(identifier(node) in maps for node in root.find_data("ident"))
    keys: list[Node] = []
    for node in root.find_pred(lambda node: node is unwrap(node)):
        call = parsed.as_call(node)
        if call is None or len(call.args) != 2 or identifier(call.args[0]) not in maps:
            continue
        arg = unwrap(call.args[1])
        if call.name == "multiply_qos_vectors" and arg.data == "map_lit":
            keys += elements(arg)[::2]
        elif call.name in ("_[_]", "_[?_]"):
            keys.append(arg)
        else:
            return None
        unexplained -= 1
    names = {identifier(key) or "" for key in keys}
    if unexplained or not names <= environment.constants.keys():
        return None
    return frozenset(environment.constants[name][1] for name in names)


def path_literals(parsed: ParsedExpression, root: Node) -> tuple[str, ...]:
    """Return the string literals that an expression compares with the ``path`` variable."""
    operands: list[Node] = []
    for node in root.find_pred(lambda node: node is unwrap(node)):
        call = parsed.as_call(node)
        if call is None:
            continue
        if "path" in map(identifier, call.args):
            operands += call.args
        elif call.name in MACROS and "path" in identifiers(call.args[-1]):
            operands.append(call.args[0])
    values = (string_value(node) for operand in operands for node in operand.find_data("literal"))
    return tuple(dict.fromkeys(filter(None, values)))
