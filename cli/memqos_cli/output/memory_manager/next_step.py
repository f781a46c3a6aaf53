"""Build the memqos commands that advice suggests, from the current command line."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from functools import partial

import click

from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.adapters.node.checkpoint_report import node_access
from memqos.memory_manager.remediation.advice import Action, Remedy
from memqos.results import Command
from memqos_cli.installation import standalone_program


#: The directories that are in sudo's PATH on every distribution.
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_NOT_FORWARDED = (
    "output",
    "fail_on",
    "textfile",
    "drift_tolerance",
    "backup_dir",
    "filenames",
    "kernel_log",
)


def suggest_command(inputs: NodeInputs) -> Callable[[Remedy], Command]:
    """Return a builder of memqos commands that read the same files as the current one."""
    if inputs.log is not None or inputs.checkpoint_file is None:  # for another machine
        return memqos_command
    needs_root = node_access(inputs).needs_root
    return partial(
        memqos_command,
        program=tuple(_program(as_root=needs_root and os.geteuid() != 0)),
        options=tuple(_forwarded_arguments()),
        needs_root=needs_root,
    )


def memqos_command(
    remedy: Remedy,
    program: tuple[str, ...] = ("memqos",),
    options: tuple[str, ...] = (),
    *,
    needs_root: bool = True,
) -> Command:
    """Return rebaseline-checkpoint for a re-baseline, and validate-checkpoint otherwise."""
    if remedy.action is not Action.REBASELINE:
        return Command((*program, "validate-checkpoint", *options), needs_root=True)
    if remedy.tolerance:
        options += ("--drift-tolerance", remedy.tolerance)
    return Command((*program, "rebaseline-checkpoint", *options, "--write"), needs_root)


def _program(*, as_root: bool) -> list[str]:
    """Return the command that starts the current memqos program, even if it is not on PATH.

    Args:
        as_root: Whether memqos will run under sudo, which searches only system directories.
    """
    if program := standalone_program():
        return list(program)
    script = sys.argv[0]
    path = _SYSTEM_PATH if as_root else os.environ.get("PATH", _SYSTEM_PATH)
    is_on_path = any(os.path.isfile(f"{directory}/memqos") for directory in path.split(":"))
    if os.path.basename(script) == "memqos" and not is_on_path:
        return [os.path.abspath(script)]
    return ["memqos"]


def _forwarded_arguments() -> list[str]:
    """Return the current command-line arguments to reuse in a suggested follow-up command."""
    context = click.get_current_context()
    values, _, _ = context.command.make_parser(context).parse_args(list(context.meta["arguments"]))
    arguments = []
    for param in context.command.params:
        value = values.get(str(param.name))
        if value is None or param.name in _NOT_FORWARDED or not isinstance(value, (str, list)):
            continue
        for text in [value] if isinstance(value, str) else value:
            arguments += [text] if isinstance(param, click.Argument) else [param.opts[0], text]
    return arguments
