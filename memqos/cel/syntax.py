"""Parse CEL expressions with celpy, and inspect their syntax trees.

celpy's grammar differs from that of cel-go, which Talos uses. CompileError means that Talos
rejects the text. UnsupportedError means that memqos cannot guarantee to read it as Talos does.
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
_BINARY_RULES = {"conditionalor", "conditionaland", "relation", "addition", "multiplication"}
_PRECEDENCE_RULES = {"expr", "unary", "member", *_BINARY_RULES}


class Call(NamedTuple):
    """A call to an operator, function or method. A method's name starts with a dot."""

    name: str
    args: list[Node]
    offset: int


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
        self._simplify()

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
            lines = self.text.split("\n")[: (error.line or 1) - 1]
            offset = sum(len(line) + 1 for line in lines) + (error.column or 1) - 1
            if "$END" in str(error.__context__).partition("\n")[0]:
                offset = len(self.text.rstrip())
            raise self.syntax_error(offset) from None

    def syntax_error(self, offset: int) -> CompileError:
        """Describe the unexpected input at an offset."""
        word = re.match(r"\w+|.", self.text[offset:])
        message = f"Syntax error: unexpected {repr(word[0]) if word else 'end of expression'}"
        return CompileError(message, offset, hints.for_syntax(self.text, offset))

    def _simplify(self) -> None:
        """Remove redundant grammar nodes from a syntax tree, and fill in missing positions."""
        booleans = re.finditer(r"\b(?:true|false)\b", self.code)  # celpy loses their positions
        for node in self.tree.iter_subtrees_topdown():  # type: ignore[no-untyped-call]  # in lark
            if node.data == "literal" and node.meta.start_pos is None:
                node.meta.start_pos, node.meta.end_pos = next(booleans).span()
        for node in self.tree.iter_subtrees():
            children: list[Any] = node.children
            if node.meta.start_pos is None:
                node.meta.start_pos = children[0].meta.start_pos
            if node.meta.end_pos is None:
                node.meta.end_pos = children[-1].meta.end_pos
            if node.data == "member_index":
                self._restore_index(node, *children)
            if node.data in _PRECEDENCE_RULES and len(children) == 1:
                node.set(children[0].data, children[0].children)

    def _restore_index(self, node: Node, target: Node, key: Node) -> None:
        """Restore the ``?`` of ``a[?b]``, which was removed because celpy cannot parse it."""
        if "?" in self.code[target.meta.end_pos : key.meta.start_pos]:
            node.data = "optional_index"
        closing, offset = self.operator_after(key)
        if closing == ",":
            raise self.syntax_error(offset)

    def text_of(self, node: Node) -> str:
        """Return the text of a node."""
        return self.text[node.meta.start_pos : node.meta.end_pos]

    def operator_after(self, node: Node) -> tuple[str, int]:
        """Return the operator that follows a node, and its offset."""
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
            left, right = children
            if not node.data.startswith("conditional"):
                left = left.children[0]
            operator, offset = self.operator_after(left)
            return Call("@in" if operator == "in" else f"_{operator}_", [left, right], offset)
        if node.data == "unary":
            return Call(f"{self.code[node.meta.start_pos]}_", children[1:], node.meta.start_pos)
        names = {"expr": "_?_:_", "member_index": "_[_]", "optional_index": "_[?_]"}
        if node.data in names:
            return Call(names[node.data], children, self.operator_after(children[0])[1])
        if node.data not in ("ident_arg", "member_dot_arg"):
            return None
        args = children[-1].children if isinstance(children[-1], celpy.Expression) else []
        name = children[0 if node.data == "ident_arg" else 1]
        offset = self.code.index("(", name.end_pos)
        if node.data == "ident_arg":
            return Call(str(name), args, offset)
        if identifier(children[0]) == "optional":
            return Call(f"optional.{name}", args, offset)
        return Call(f".{name}", [children[0], *args], offset)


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
    """Blank out a comment or string literal. Reject literals that celpy would misread."""
    text, offset = match[0], match.start()
    if text.startswith("//"):
        return " " * len(text)
    if len(text) == 1:
        raise CompileError("Syntax error: unterminated string", offset)
    is_raw = text[0].isalpha()
    if text in ('"""', "'''") or (is_raw and text[-2] == "\\"):
        raise UnsupportedError("this kind of string", offset)
    for escape in () if is_raw else filter(None, _ESCAPE.findall(text)):
        if escape in "?`XuU0123":
            raise UnsupportedError(f"the escape \\{escape}", offset)
        raise CompileError(f"Syntax error: invalid escape \\{escape}", offset, "write \\\\")
    return '"' * len(text)
