"""The ``memqos check-oom-config`` command."""

from __future__ import annotations

from functools import partial

import click
from attrs import evolve

from memqos.oom.config_check import expression_names
from memqos.reporting.findings import Location
from memqos.reporting.rules.oom import LINT
from memqos_cli.options.common import verbosity_options
from memqos_cli.options.file_checks import refuse_unread_input, require_one_stdin
from memqos_cli.options.oom import Policy, policy_options, talos_label
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.output import document
from memqos_cli.output.model import CI_FORMATS, Output
from memqos_cli.output.oom.config import config_screen
from memqos_cli.output.oom.variables import names_text
from memqos_cli.output.report import finish
from memqos_cli.output.terminal import write


@click.command(cls=ReportCommand, kind="OOMConfigCheck")
@click.argument("file", type=click.Path(readable=False, allow_dash=True), required=False)
@click.option(
    "--list",
    "list_names",
    is_flag=True,
    help="List the variables, constants and functions available in expressions.",
)
@policy_options("patches", "talos")
@report_options([LINT], *CI_FORMATS)
@verbosity_options
def command(file: str | None, list_names: bool, policy: Policy, output: Output) -> None:
    """Validate a Talos OOMConfig and warn about risky expressions.

    FILE is an OOMConfig or a Talos machine configuration. The exit code is 1 if Talos would reject
    the file or ignore an expression, or if the trigger fires on a healthy node, can never fire, or
    fails. It is 3 if memqos cannot evaluate an expression.

    \b
    Examples:
      memqos check-oom-config oom.yaml
      talosctl get machineconfig -o yaml | memqos check-oom-config -
      memqos check-oom-config --list
    """
    if list_names:
        if file is not None or policy.patches:
            raise click.UsageError("--list cannot be used with FILE or --config-patch")
        if output.format in CI_FORMATS:
            raise click.UsageError(f"--list cannot be used with -o {output.format}")
        names = expression_names()
        is_text = output.format == "text"
        write(names_text(names) if is_text else document.render(names, output.format))
        return
    if file is None:
        refuse_unread_input(*policy.patches)
        raise click.UsageError("Missing argument 'FILE'.")
    require_one_stdin(file, *policy.patches)
    check = evolve(policy, config=file).check()
    screen = partial(config_screen, check, output.fail_on, talos=talos_label(check.talos))
    finish(check, output, screen, subjects=lambda: {"node": Location(file)})
