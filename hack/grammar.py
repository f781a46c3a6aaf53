"""Prints memqos/cel/tables.py: the parser that cel-python's grammar gives, with our changes to it.

To build it takes a quarter of a second, which a check of one expression should not.
"""

from __future__ import annotations

import json
import sys
from importlib.util import find_spec
from pathlib import Path

from lark import Lark
from lark.lexer import TerminalDef
from lark.parsers.lalr_analysis import Shift


_FOLDER = Path(__file__).parents[1] / "memqos" / "cel"


def source() -> str:
    """Return the grammar: cel-python's, and our changes to it."""
    celpy = find_spec("celpy")
    assert celpy is not None
    assert celpy.origin is not None
    files = (Path(celpy.origin).with_name("cel.lark"), _FOLDER / "grammar.lark")
    return "\n".join(file.read_text(encoding="utf-8") for file in files)


def tables() -> str:
    """Return the tables as JSON; memqos/cel/lalr.py says what is in them."""
    grammar = Lark(
        source(), start="expr", parser="lalr", keep_all_tokens=True, maybe_placeholders=False
    )
    table = grammar.parser.parser._parse_table  # noqa: SLF001  # lark shows its tables nowhere else
    (start,), (end,) = table.start_states.values(), table.end_states.values()
    # lark numbers the states in another order each time: count them as they are reached.
    reached = [start]
    for state in reached:
        goals = sorted(
            (symbol, goal)
            for symbol, (action, goal) in table.states[state].items()
            if action is Shift
        )
        reached += [goal for goal in dict(goals).values() if goal not in reached]
    rules = sorted(grammar.rules, key=str)
    return json.dumps(
        {
            "terminals": {
                terminal.name: terminal.pattern.to_regexp()
                for terminal in sorted(grammar.terminals, key=_priority)
            },
            "ignored": sorted(grammar.ignore_tokens),
            "rules": [(rule.origin.name, len(rule.expansion)) for rule in rules],
            "states": [
                {
                    symbol: reached.index(goal) if action is Shift else ~rules.index(goal)
                    for symbol, (action, goal) in sorted(table.states[state].items())
                }
                for state in reached
            ],
            "start": 0,
            "end": reached.index(end),
        },
        separators=(",", ":"),
    )


def _priority(terminal: TerminalDef) -> tuple[int, int, int, str]:
    """Order terminals as lark does: of two that match, the first counts."""
    pattern = terminal.pattern
    return (-terminal.priority, -pattern.max_width, -len(pattern.value), terminal.name)


def module() -> str:
    """Return the file."""
    return f'''"""The tables of the parser, which hack/grammar.py prints."""

TABLES = {tables()!r}
'''


if __name__ == "__main__":
    sys.stdout.write(module())
