"""Reads a text by the tables of an LALR(1) grammar, which ``hack/grammar.py`` writes."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Mapping
from functools import cache
from typing import Any, NamedTuple

from memqos.cel.problems import SyntaxProblemError
from memqos.cel.tables import TABLES


class Token(str):
    """A piece of the text, with its name in the grammar and its place."""

    __slots__ = ("name", "offset")
    name: str
    offset: int

    def __new__(cls, text: str, name: str, offset: int) -> Token:  # noqa: PYI034  # typing.Self is of Python 3.11
        """Make a token."""
        token = super().__new__(cls, text)
        token.name, token.offset = name, offset
        return token


class _Part(list[Any]):
    """What a repetition in a rule has gathered; it becomes a part of the rule."""


class _Tables(NamedTuple):
    """What to do next.

    Attributes:
        terminals: patterns of the tokens, by name; the first that matches counts.
        ignored: the tokens that stand for nothing, such as spaces.
        rules: name and number of symbols of each rule.
        states: by the next symbol, the state to go to, or the rule that is complete as ``~rule``.
        start: the first state.
        end: the state in which all is read.
    """

    terminals: Mapping[str, re.Pattern[str]]
    ignored: Collection[str]
    rules: list[tuple[str, int]]
    states: list[dict[str, int]]
    start: int
    end: int


@cache
def _tables() -> _Tables:
    tables = json.loads(TABLES)
    terminals = {name: re.compile(pattern) for name, pattern in tables["terminals"].items()}
    return _Tables(**{**tables, "terminals": terminals})


def read(text: str, build: Callable[[str, list[Any]], Any]) -> Any:
    """Read a text from the inside out.

    Args:
        text: the whole of it.
        build: makes a value of a rule, by its name and what it is made of: tokens and values.

    Raises:
        SyntaxProblemError: the grammar has no such text.
    """
    tables = _tables()
    states, values = [tables.start], list[Any]()
    offset = 0
    while states[-1] != tables.end:
        token = _next_token(text, offset, tables, tables.states[states[-1]])
        offset = token.offset + len(token)
        while (action := tables.states[states[-1]].get(token.name, 0)) < 0:
            name, size = tables.rules[~action]
            parts = []
            for value in values[-size:]:
                parts += value if isinstance(value, _Part) else [value]
            del states[-size:], values[-size:]
            values.append(_Part(parts) if name.startswith("_") else build(name, parts))
            states.append(tables.states[states[-1]][name])
        if action:
            states.append(action)
            values.append(token)
        elif token or states[-1] != tables.end:
            what = f"'{token[:20]}'" if token else "end of the expression"
            raise SyntaxProblemError(f"Syntax error: unexpected {what}", token.offset)
    return values[-1]


def _next_token(text: str, offset: int, tables: _Tables, state: Collection[str]) -> Token:
    """Return the token at an offset that the state can use, or else whatever it is."""
    while offset < len(text):
        token = _match(text, offset, tables, {*state, *tables.ignored}) or _match(
            text, offset, tables, tables.terminals
        )
        if token is None:
            message = f"Syntax error: token recognition error at: '{text[offset : offset + 20]}'"
            raise SyntaxProblemError(message, offset)
        if token.name not in tables.ignored:
            return token
        offset += len(token)
    return Token("", "$END", len(text))


def _match(text: str, offset: int, tables: _Tables, names: Collection[str]) -> Token | None:
    for name, pattern in tables.terminals.items():
        if name in names and (match := pattern.match(text, offset)):
            return Token(match[0], name, offset)
    return None
