"""Render the steps that fix a failed check, using the current node's paths and commands."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import click

from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.adapters.node.checkpoint_report import node_access
from memqos.adapters.node.config_files import ConfigFiles
from memqos.memory_manager import Action, NodeAccess, Remedy, plan_steps
from memqos.results import Advice, Command
from memqos_cli.output.results import advice_text, command_line, edit_lines
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import escape


#: The directories that are in sudo's PATH on every distribution.
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_NOT_FORWARDED = ("output", "fail_on", "textfile", "drift_tolerance", "backup_dir")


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


def remedy_fields(remedy: Remedy, node: NodeAccess) -> dict[str, Any]:
    """Convert a remedy to JSON, as ``nextStep`` in the shared schema defines it."""
    advice = plan_steps(remedy, node, memqos_command(remedy))
    fields = advice.to_dict()
    return {
        "action": remedy.action,
        "explanation": remedy.explanation,
        **{key: fields[key] for key in ("type", "steps", "sideEffects")},
        "command": _one_line(remedy, advice),
        "kubeletConfiguration": dict(remedy.fields) or None,
    }


def _one_line(remedy: Remedy, advice: Advice) -> str | None:
    """Join all of a remedy's commands, including any node drain, into one shell command line.

    Return None if there is no command, or if a step edits the configuration.
    """
    commands = [command_line(command) for command in advice.commands]
    if not commands or advice.edits or remedy.action is Action.CONFIGURE:
        return None
    if remedy.action is Action.REBASELINE and len(commands) > 1:
        stop, rebaseline, start = commands
        return f"{stop} && {rebaseline}; {start}"  # start kubelet even after a refusal
    return " && ".join(commands)


def remedy_text(remedy: Remedy, node: NodeAccess) -> str:
    """Format the steps of a remedy, naming the file or flags that each edit belongs in."""
    return advice_text(_files(node).place_edits(plan_steps(remedy, node, memqos_command(remedy))))


def config_text(fields: Mapping[str, object], node: NodeAccess) -> str:
    """Format configuration fields for the user to copy, under the name of the file to edit."""
    text = ""
    for edit in _files(node).edits(fields):
        text += paragraph(f"Set in {edit.target}:")
        lines = edit_lines(edit) if edit.as_flags else _yaml_lines(edit.fields)
        text += "".join(f"  {escape(line)}\n" for line in lines)
    return text


def _yaml_lines(fields: Mapping[str, object]) -> list[str]:
    lines = []
    for name, value in fields.items():
        if value and isinstance(value, list):
            lines += [f"{name}:", *(f"- {json.dumps(item)}" for item in value)]
        else:
            lines.append(f"{name}: {json.dumps(value)}")
    return lines


def _files(node: NodeAccess) -> ConfigFiles:
    params = click.get_current_context().params
    return ConfigFiles(params["host"], params["kubelet_config"], node.flag_fields)


def _program(*, as_root: bool) -> list[str]:
    """Return the command that starts the current memqos program, even if it is not on PATH.

    Args:
        as_root: Whether memqos will run under sudo, which searches only system directories.
    """
    if getattr(sys, "frozen", False):
        return [sys.executable]
    if archive := getattr(__spec__.loader, "archive", None):
        return [sys.executable, os.path.abspath(archive)]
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
