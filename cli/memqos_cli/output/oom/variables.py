"""What the expressions of an OOMConfig may use, as tables."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from memqos_cli.output.terminal import table, wrap


def names_text(names: Mapping[str, Any]) -> str:
    """Write the names as tables."""

    def variables(title: str, of: str) -> str:
        rows = [(each["name"], each["type"], each["unit"], each["help"]) for each in names[of]]
        return table((title, "TYPE", "UNIT", "WHAT IT IS"), rows)

    def numbers(title: str, of: str) -> str:
        return table((title, "VALUE"), [(name, str(value)) for name, value in names[of].items()])

    functions = [(each["signature"], each["help"]) for each in names["triggerFunctions"]]
    return "\n".join(
        (
            variables("TRIGGER VARIABLE", "triggerVariables"),
            table(("TRIGGER FUNCTION", "WHAT IT GIVES"), functions),
            variables("RANKING VARIABLE", "rankingVariables"),
            numbers("CLASS", "classes"),
            numbers("UNIT", "units"),
            wrap("Functions of CEL in both: " + ", ".join(names["functions"])) + "\n",
        )
    )
