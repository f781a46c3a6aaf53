"""``memqos check-oom-config``."""

from __future__ import annotations

from typing import Any

import click
from attrs import asdict, evolve

from memqos.oom import (
    ConfigError,
    OOMConfig,
    UnsupportedExpressionError,
    expression_names,
    lint_config,
)
from memqos_cli.exit_codes import NO, NO_ANSWER, YES
from memqos_cli.options.common import debug_option, output_option, require_one_stdin
from memqos_cli.options.oom import Policy, config_fields, policy_options
from memqos_cli.output import document
from memqos_cli.output.oom.variables import names_text
from memqos_cli.output.terminal import note, printable, wrap, write


@click.command()
@click.argument("file", type=click.Path(readable=False, allow_dash=True), required=False)
@click.option(
    "--list",
    "list_names",
    is_flag=True,
    help="List what expressions may use, instead of checking a FILE.",
)
@policy_options("patches", "swap", "talos")
@output_option()
@debug_option
def command(
    file: str | None,
    list_names: bool,
    policy: Policy,
    output: str,
) -> None:
    """Check an OOMConfig FILE: its fields, and the types of its CEL expressions.

    The document can be a file of its own, or a part of a machine configuration. Prints the errors,
    or the warnings if it is valid. Exits 1 if Talos rejects it, and 3 if an expression uses CEL
    that memqos does not support.

    \b
    Examples:
      memqos check-oom-config oom.yaml
      talosctl get machineconfig -o yaml | memqos check-oom-config -
      memqos check-oom-config oom.yaml --swap-variables
      memqos check-oom-config --list
    """
    if list_names:
        if file is not None or policy.patches:
            raise click.UsageError("--list cannot be used with FILE or --config-patch")
        names = expression_names(swap=policy.swap)
        write(
            names_text(names)
            if output == "text"
            else document.render("OOMExpressionNames", names, output)
        )
        return
    if file is None:
        raise click.UsageError("Missing argument 'FILE'.")
    require_one_stdin(file, *policy.patches)
    result: OOMConfig | ConfigError | UnsupportedExpressionError
    try:
        result = evolve(policy, config=file).read()
    except (ConfigError, UnsupportedExpressionError) as error:
        result = error
    if output == "text":
        write(_text(printable(file), result))
    else:
        write(document.render("OOMConfigCheck", _fields(result), output))
    if isinstance(result, UnsupportedExpressionError):
        note(f"{file}: no verdict: an expression is unsupported; check it with talosctl validate")
        click.get_current_context().exit(NO_ANSWER)
    click.get_current_context().exit(YES if isinstance(result, OOMConfig) else NO)


def _fields(result: OOMConfig | ConfigError | UnsupportedExpressionError) -> dict[str, Any]:
    warnings = lint_config(result) if isinstance(result, OOMConfig) else ()
    return {**config_fields(result), "warnings": [asdict(warning) for warning in warnings]}


def _text(file: str, result: OOMConfig | ConfigError | UnsupportedExpressionError) -> str:
    if isinstance(result, OOMConfig):
        lines = [f"{file}: valid", *(wrap(f"note: {text}") for text in result.notes)]
        lines += [
            wrap(f"warning {warning.code} {warning.field}: {warning.message}")
            for warning in lint_config(result)
        ]
    else:
        lines = []
        for problem in result.problems:
            lines.append(f"{file}: {printable(str(problem))}")
            lines += map(printable, problem.excerpt.splitlines())
    return "".join(f"{line}\n" for line in lines)
