"""``memqos help``."""

from __future__ import annotations

import click

from memqos_cli.options.common import debug_option
from memqos_cli.output.terminal import write


def _complete(context: click.Context, _param: click.Parameter, incomplete: str) -> list[str]:
    group = context.find_root().command
    names = group.list_commands(context) if isinstance(group, click.Group) else []
    return [name for name in names if name.startswith(incomplete)]


@click.command()
@click.argument("name", metavar="[COMMAND]", required=False, shell_complete=_complete)
@debug_option
@click.pass_context
def command(context: click.Context, name: str | None) -> None:
    """Show the list of commands, or all options of a COMMAND."""
    group = context.find_root()
    if name is None:
        write(group.get_help() + "\n")
        return
    assert isinstance(group.command, click.Group)  # noqa: S101  # the root of memqos is one
    _, found, _ = group.command.resolve_command(group, [name])
    if found is not None:
        found.epilog = None
        for param in found.params:
            if isinstance(param, click.Option):
                param.hidden = False
        write(found.get_help(click.Context(found, info_name=name, parent=group)) + "\n")
