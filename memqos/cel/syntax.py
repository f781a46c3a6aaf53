"""Parse CEL expressions with celpy, and inspect their syntax trees.

celpy's grammar differs from that of cel-go, which Talos uses. CompileError means that Talos
rejects the text. UnsupportedError means that memqos cannot guarantee to read it as Talos does.

A node has the name of its grammar rule in ``data``, and its parts in ``children``. These are the
shapes that this module takes apart, written as ``rule(children)``::

    a && b      conditionaland(a, b), and likewise conditionalor
    a + b       addition(addition_add(a), b), and likewise relation and multiplication
    -a          unary(unary_neg(), a)
    a ? b : c   expr(a, b, c)
    a[b]        member_index(a, b); memqos adds optional_index for a[?b]
    f(a, b)     ident_arg("f", exprlist(a, b))
    a.f(b)      member_dot_arg(a, "f", exprlist(b))
    [a, b]      list_lit(exprlist(a, b))
    (a)         primary(paren_expr(a))
"""

from __future__ import annotations

import math
import re
from typing import Any, Final, NamedTuple

import celpy
from celpy.celparser import CELParseError, CELParser
from celpy.evaluation import celstr

from memqos.cel import hints
from memqos.cel.errors import CompileError, UnsupportedError
from memqos.cel.types import BOOL, DOUBLE, INT, STRING, UINT, Type


Node = celpy.Expression[Any]

MAX_LENGTH: Final = 4096

# A `// comment`, triple quotes, `r"\pL"`, `"a"`, or the lone quote of an unterminated string.
# This runs in linear time. celpy's lexer takes exponential time on an unterminated string.
_STRING_OR_COMMENT = re.compile(
    r"""//.*|"{3}|'{3}|\b[bB]?[rR](?:"[^"\r\n]*"(?!")|'[^'\r\n]*'(?!'))"""
    r"""|"(?:[^"\\\r\n]|\\.)*"|'(?:[^'\\\r\n]|\\.)*'|["']"""
)
# A supported escape such as `\n`. For any other, such as `\101`, the group is its first character.
_ESCAPE = re.compile(r"""\\(?:[abfnrtv"'\\]|x[0-9a-fA-F]{2}|u(?![dD])[0-9a-fA-F]{4}|(.))""")
# The first characters of CEL's other escapes, such as `\?`, `\X41` or the octal `\101`.
_UNSUPPORTED_ESCAPE_STARTS = "?`XuU0123"
# The comma in `[1,]`, or the question mark in `a[?b]`.
_TRAILING_COMMA_OR_OPTIONAL_INDEX = re.compile(r",(?=\s*[]}])|(?<=\[)\s*\?")
# An optional field or element, as in `{"a": 1}.?a` or `[1, ?a]`, or a field name in backticks.
_UNSUPPORTED_SYNTAX = re.compile(r"(?:(?<![0-9])\.|[,{])\s*\?|\.\s*`")
# `&&`, `<=` or another operator of two characters, or else any single character.
_OPERATOR = re.compile(r"&&|\|\||[<>=!]=|in\b|\S")
_POINT_WITHOUT_DIGIT = re.compile(r"\.(?![0-9])")  # as in `1.`
_TWO_SIGNS = re.compile(r"(?:[-!]\s*){2}")  # as in `!!true`
# `--1.0`, which has the same value in both libraries.
_TWICE_NEGATED_DOUBLE = re.compile(r"--[0-9]*\.")
# `- 9223372036854775808` or `- 0x8000000000000000`. Such a number fits into an int only if the
# parser takes the sign for a part of it.
_DETACHED_SIGN = re.compile(r"-\s+(?:[0-9]{19}|0x)")

_LOGICAL_RULES = {"conditionalor", "conditionaland"}
_BINARY_RULES = {*_LOGICAL_RULES, "relation", "addition", "multiplication"}
# celpy wraps an operand in one node for each level of precedence, even without an operator.
_PRECEDENCE_RULES = {"expr", "unary", "member", *_BINARY_RULES}
_OPERATOR_BY_RULE = {"expr": "_?_:_", "member_index": "_[_]", "optional_index": "_[?_]"}


class Call(NamedTuple):
    """A call to an operator, function or method."""

    name: str  # such as `_+_`, `size`, or `.contains` for a method
    args: list[Node]  # A method's receiver comes first.
    offset: int  # of the operator or the opening parenthesis


class ParsedExpression:
    """An expression, as text and as a syntax tree.

    Attributes:
        text: The original expression.
        code: The text with strings and comments blanked out; offsets are the same.
        tree: celpy's syntax tree.
    """

    def __init__(self, text: str) -> None:
        if len(text) > MAX_LENGTH:
            raise UnsupportedError(f"an expression longer than {MAX_LENGTH} characters", 0)
        self.text = text
        self.code = _STRING_OR_COMMENT.sub(_mask, text)
        self.tree = self._parse()
        self._locate_booleans()
        self._normalize_tree()

    def _parse(self) -> Node:
        if match := _UNSUPPORTED_SYNTAX.search(self.code):
            raise UnsupportedError(f"the syntax {match[0]!r}", match.end() - 1)
        characters = list(self.text)
        for match in _TRAILING_COMMA_OR_OPTIONAL_INDEX.finditer(self.code):
            characters[match.end() - 1] = " "  # celpy's grammar has neither
        try:
            # Not through celpy.Environment, which changes the process's recursion limit.
            return CELParser().parse("".join(characters))
        except CELParseError as error:
            raise self.syntax_error(self._error_offset(error)) from None

    def _error_offset(self, error: CELParseError) -> int:
        # celpy's parser, Lark, calls the end of the input $END.
        if "$END" in str(error.__context__).partition("\n")[0]:
            return len(self.text.rstrip())
        earlier_lines = self.text.split("\n")[: (error.line or 1) - 1]
        return sum(len(line) + 1 for line in earlier_lines) + (error.column or 1) - 1

    def syntax_error(self, offset: int) -> CompileError:
        """Describe the unexpected input at an offset."""
        word = re.match(r"\w+|.", self.text[offset:])
        message = f"Syntax error: unexpected {repr(word[0]) if word else 'end of expression'}"
        return CompileError(message, offset, hints.for_syntax(self.text, offset))

    def _locate_booleans(self) -> None:
        """Restore the positions of ``true`` and ``false``, which celpy loses."""
        booleans = re.finditer(r"\b(?:true|false)\b", self.code)
        for node in self.tree.iter_subtrees_topdown():  # type: ignore[no-untyped-call]  # in lark
            if node.data == "literal" and node.meta.start_pos is None:
                node.meta.start_pos, node.meta.end_pos = next(booleans).span()

    def _normalize_tree(self) -> None:
        """Give each node a position, restore indexes, and remove the wrappers for precedence.

        Children come before their parent, which needs their positions and final shapes.
        """
        for node in self.tree.iter_subtrees():
            children: list[Any] = node.children
            if node.meta.start_pos is None:
                node.meta.start_pos = children[0].meta.start_pos
            if node.meta.end_pos is None:
                node.meta.end_pos = children[-1].meta.end_pos
            if node.data == "member_index":
                target, key = children
                self._reject_comma_in_index(key)
                if "?" in self.code[target.meta.end_pos : key.meta.start_pos]:
                    node.data = "optional_index"  # `_parse` hid the question mark from celpy.
            if node.data in _PRECEDENCE_RULES and len(children) == 1:
                (operand,) = children
                node.set(operand.data, operand.children)

    def _reject_comma_in_index(self, key: Node) -> None:
        """Reject ``a[1,]``. `_parse` hid its comma, mistaking it for the valid one of ``[1,]``."""
        closing, offset = self.operator_after(key)
        if closing == ",":
            raise self.syntax_error(offset)

    def text_of(self, node: Node) -> str:
        """Return the text of a node."""
        return self.text[node.meta.start_pos : node.meta.end_pos]

    def operator_after(self, node: Node) -> tuple[str, int]:
        """Return the operator that follows a node and its offset, or raise CompileError."""
        match = next(_OPERATOR.finditer(self.code, node.meta.end_pos))
        if match[0] == "i":  # celpy reads "a inb" as "a in b"
            raise self.syntax_error(match.start())
        return match[0], match.start()

    def as_call(self, node: Node) -> Call | None:
        """Convert an operator, function or method node to a `Call`.

        Return None for any other kind of node.
        """
        node = unwrap(node)
        children: list[Any] = node.children
        if node.data in _BINARY_RULES:
            return self._binary_call(node)
        if node.data == "unary":
            _, operand = children
            offset = node.meta.start_pos
            return Call(f"{self.code[offset]}_", [operand], offset)
        if node.data in _OPERATOR_BY_RULE:
            _, offset = self.operator_after(children[0])
            return Call(_OPERATOR_BY_RULE[node.data], children, offset)
        if node.data == "ident_arg":
            name = children[0]
            return Call(str(name), _arguments(node), self.code.index("(", name.end_pos))
        if node.data == "member_dot_arg":
            return self._method_call(node)
        return None

    def _binary_call(self, node: Node) -> Call:
        left, right = node.children
        if node.data not in _LOGICAL_RULES:
            (left,) = left.children  # The operand is inside a node such as addition_add.
        operator, offset = self.operator_after(left)
        return Call("@in" if operator == "in" else f"_{operator}_", [left, right], offset)

    def _method_call(self, node: Node) -> Call:
        children: list[Any] = node.children
        receiver, name = children[:2]
        offset = self.code.index("(", name.end_pos)
        if identifier(receiver) == "optional":  # optional.of(1) is a function in a namespace.
            return Call(f"optional.{name}", _arguments(node), offset)
        return Call(f".{name}", [receiver, *_arguments(node)], offset)


def _arguments(call: Node) -> list[Node]:
    """Return what is between a call's parentheses. If they are empty, it has no exprlist."""
    last_child = call.children[-1]
    return last_child.children if isinstance(last_child, celpy.Expression) else []


def unwrap(node: Node) -> Node:
    """Return the node inside any enclosing parentheses."""
    while node.data in ("primary", "paren_expr"):
        node = node.children[0]
    return node


def identifier(node: Node) -> str | None:
    """Return the name of an identifier node, or None for any other node."""
    node = unwrap(node)
    return str(node.children[0]) if node.data == "ident" else None


def identifiers(node: Node) -> set[str]:
    """Return the names of all variables and constants in a tree."""
    return {str(child.children[0]) for child in node.find_data("ident")}


def string_value(node: Node) -> str | None:
    """Return the value of a string literal, or None for any other node."""
    node = unwrap(node)
    if node.data != "literal":
        return None
    token: Any = node.children[0]
    return str(celstr(token)) if token.type == "STRING_LIT" else None


def elements(node: Node) -> list[Node]:
    """Return the elements of a list or map literal.

    For a map, the result alternates between keys and values.
    """
    return node.children[0].children if node.children else []


def literal_type(token: Any, offset: int) -> Type:
    """Return the type of a literal, given celpy's token and its offset in the expression."""
    kind, text = token.type, token.value
    if kind == "FLOAT_LIT":
        if _POINT_WITHOUT_DIGIT.search(text) or math.isinf(float(text)):
            raise CompileError("invalid double literal", offset)
        return DOUBLE
    if kind == "INT_LIT":
        if not -(2**63) <= _integer_value(text) < 2**63:
            raise CompileError("invalid int literal", offset)
        return INT
    if kind == "UINT_LIT":
        if _integer_value(text) >= 2**64 or text.startswith("-"):
            raise CompileError("invalid uint literal", offset)
        return UINT
    if kind == "BOOL_LIT":
        return BOOL
    if kind == "STRING_LIT":
        return STRING
    raise UnsupportedError(f"the literal {text}", offset)


def _integer_value(text: str) -> int:
    base = 16 if "x" in text else 10
    return int(text.rstrip("uU"), base)  # type: ignore[misc]  # MAX_LENGTH limits it


def check_sign(code: str, offset: int) -> None:
    """Reject the ``-`` or ``!`` at an offset if the two libraries may parse it differently."""
    signs = _TWO_SIGNS.match(code, offset)
    if signs and not _TWICE_NEGATED_DOUBLE.match(code, offset):
        raise UnsupportedError(f"'{signs[0].strip()}'", offset)
    if _DETACHED_SIGN.match(code, offset):
        raise UnsupportedError("a space after this sign", offset)


def _mask(match: re.Match[str]) -> str:
    """Overwrite a comment with spaces, or check a string and overwrite it with quotes."""
    text = match[0]
    if text.startswith("//"):
        return " " * len(text)
    _check_string(text, match.start())
    return '"' * len(text)


def _check_string(text: str, offset: int) -> None:
    """Reject an invalid or unsupported string. `text` includes its prefix and quotes."""
    if len(text) == 1:
        raise CompileError("Syntax error: unterminated string", offset)
    is_raw = text[0].isalpha()
    ends_with_backslash = text[-2] == "\\"
    # In `r"a\" + "b"`, the raw string ends after the backslash, but celpy reads an escaped quote.
    if text in ('"""', "'''") or (is_raw and ends_with_backslash):
        raise UnsupportedError("this kind of string", offset)
    if is_raw:
        return  # It has no escapes.

    bad_escapes = [start for start in _ESCAPE.findall(text) if start]
    if not bad_escapes:
        return
    escape = bad_escapes[0]
    if escape in _UNSUPPORTED_ESCAPE_STARTS:
        raise UnsupportedError(f"the escape \\{escape}", offset)
    raise CompileError(f"Syntax error: invalid escape \\{escape}", offset, "write \\\\")
