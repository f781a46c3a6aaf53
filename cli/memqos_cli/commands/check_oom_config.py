"""The ``memqos check-oom-config`` command."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import click
from attrs import evolve

from memqos import serialize
from memqos.adapters.fs.files import read_input
from memqos.oom import (
    ConfigError,
    LintCode,
    UnsupportedExpressionError,
    expression_names,
    field_lines,
    lint_config,
)
from memqos_cli.exit_codes import FAIL, OK, UNKNOWN
from memqos_cli.options.common import (
    fail_on_option,
    output_option,
    require_one_stdin,
    verbosity_options,
)
from memqos_cli.options.oom import Policy, is_inline_patch, policy_options
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.oom.config import config_fields, problems_text, valid_config_text
from memqos_cli.output.oom.variables import names_text
from memqos_cli.output.screen import file_location
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@click.argument("file", type=click.Path(readable=False, allow_dash=True), required=False)
@click.option(
    "--list",
    "list_names",
    is_flag=True,
    help="List the variables, constants and functions available in expressions.",
)
@policy_options("patches", "swap", "talos")
@fail_on_option(LintCode)
@output_option()
@verbosity_options
def command(
    file: str | None,
    list_names: bool,
    policy: Policy,
    fail_on: tuple[str, ...],
    output: str,
) -> None:
    """Validate a Talos OOMConfig and warn about risky expressions.

    FILE is an OOMConfig or a Talos machine configuration. Exits 1 if Talos would reject it, and
    3 if an expression uses CEL that memqos does not support.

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
            else document.render(serialize.document("OOMExpressionNames", names), output)
        )
        return
    if file is None:
        raise click.UsageError("Missing argument 'FILE'.")
    require_one_stdin(file, *policy.patches)
    exit_code = _check(file, policy, fail_on, output)
    click.get_current_context().exit(exit_code)


def _check(file: str, policy: Policy, fail_on: tuple[str, ...], output: str) -> int:
    """Validate the file, print the result and return the exit code."""
    source = read_input(file)
    locations = _field_locations(file, source, policy.patches)
    talos = policy.talos_label
    try:
        config = evolve(policy, config=file).parse(source)
    except (ConfigError, UnsupportedExpressionError) as error:
        if output == "text":
            write(problems_text(error, locations, talos=talos))
        else:
            write(
                document.render(serialize.document("OOMConfigCheck", config_fields(error)), output)
            )
        if isinstance(error, ConfigError):
            return FAIL
        note(f"{file}: unsupported expression; check it with talosctl validate")
        return UNKNOWN

    warnings = list(lint_config(config))
    passed = not any(warning.matches(fail_on) for warning in warnings)
    for field in config.default_fields:
        locations.pop(field, None)
    if output == "text":
        write(valid_config_text(config, warnings, locations, talos=talos, passed=passed))
    else:
        write(
            document.render(
                serialize.document("OOMConfigCheck", config_fields(config, warnings)), output
            )
        )
    return OK if passed else FAIL


def _field_locations(file: str, source: bytes, patches: Sequence[str]) -> dict[str, str]:
    """Return the ``file:line`` where each OOMConfig field is set, keyed by field name.

    If patches override a field, its location is in the last patch that sets it.
    """
    inputs = [(file, source)]
    for patch in patches:
        path = patch.removeprefix("@")
        if is_inline_patch(patch):
            inputs.append(("--config-patch", os.fsencode(patch)))
        elif Path(path).is_file():
            inputs.append((path, read_input(path)))
        else:  # a pipe cannot be read twice, and may override any earlier field
            inputs.clear()
    return {
        field: file_location(name, line)
        for name, content in inputs
        for field, line in field_lines(content).items()
    }
