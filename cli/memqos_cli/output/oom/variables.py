"""Render the variables, constants and functions of OOM expressions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import table


def names_text(names: Mapping[str, Any]) -> str:
    """Format the result of `expression_names` as tables."""
    functions = [
        paragraph(f"Trigger function: {function['signature']} ({function['help']})", hanging=2)
        for function in names["triggerFunctions"]
    ]
    return sections(
        _variable_table("TRIGGER VARIABLE", names["triggerVariables"]),
        paragraph(
            "The qos_* variables have one value for each class, as in qos_memory_current[System]. "
            "The other variables are node-wide. PSI (pressure stall information) measures the "
            "time in which some tasks (some) or all tasks (full) waited for memory."
        ),
        _variable_table("RANKING VARIABLE", names["rankingVariables"]),
        _constant_table("CLASS", names["classes"]),
        _constant_table("UNIT", names["units"]),
        *functions,
        paragraph(f"CEL functions: {', '.join(names['functions'])}", hanging=2),
    )


def _variable_table(title: str, variables: list[dict[str, str]]) -> str:
    rows = [(item["name"], item["type"], item["unit"], item["help"]) for item in variables]
    return table((title, "TYPE", "UNIT", "DESCRIPTION"), rows)


def _constant_table(title: str, constants: Mapping[str, int]) -> str:
    return table((title, "VALUE"), [(name, str(value)) for name, value in constants.items()])
