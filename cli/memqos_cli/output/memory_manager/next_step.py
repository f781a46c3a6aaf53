"""Render the steps that fix a failed check, using the current node's paths and commands."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from typing import Any

import click
from attrs import evolve, frozen

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import ARCHIVES, open_host
from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.adapters.node.kubelet_config import find_edit_target, find_node_config
from memqos.adapters.node.memory import KUBELET_CONFIG
from memqos.errors import MemqosError
from memqos.kubelet.edits import config_source_in_log, fields_to_set_as_flags, locate_edits
from memqos.kubelet.merge import ConfigFragment
from memqos.memory_manager import Action, NodeAccess, Remedy, plan_steps
from memqos.results import Advice, Command, Edit, Step
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.results import advice_text, command_line, edit_lines
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import escape


#: The directories that are in sudo's PATH on every distribution.
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_NOT_FORWARDED = ("output", "textfile", "drift_tolerance", "backup_dir")


class CheckpointCommand(GroupedCommand):
    """A CLI command that saves its unparsed arguments.

    memqos reuses the arguments when it suggests which command to run next.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Save the arguments, then parse them.

        If the CHECKPOINT argument is a snapshot, treat it as if it had been passed with --root.
        """
        ctx.meta["arguments"] = tuple(args)
        remaining = super().parse_args(ctx, args)
        path = None if ctx.resilient_parsing else ctx.params["checkpoint"]
        if path and _is_snapshot(path) and ctx.params["host"].root == "/":
            ctx.params.update(checkpoint=None, host=open_host(path))
        return remaining


def _is_snapshot(path: str) -> bool:
    return path.endswith(tuple(ARCHIVES)) or os.path.isdir(os.path.join(path, "sys"))


@frozen(kw_only=True)
class _InputAccess(NodeAccess):
    """The details needed to suggest a memqos command that reads the same node's files.

    Attributes:
        program: The argument list that runs memqos.
        options: The arguments that select the node's inputs.
    """

    program: tuple[str, ...]
    options: tuple[str, ...]


def node_access(inputs: NodeInputs) -> NodeAccess:
    """Return the paths and privileges that suggested commands must use."""
    path = inputs.checkpoint_file
    flag_fields = fields_to_set_as_flags(inputs.validation.config if inputs.validation else None)
    if inputs.log is not None or path is None:  # the commands are for another machine
        return NodeAccess(
            name=inputs.node_name,
            checkpoint=inputs.node_checkpoint,
            unit=inputs.unit,
            flag_fields=flag_fields,
        )
    is_hidden = inputs.image is not None and inputs.image.status == "hidden"
    needs_root = is_hidden or not os.access(os.path.dirname(path) or ".", os.W_OK)
    host = click.get_current_context().params["host"]
    return _InputAccess(
        name=inputs.node_name,
        checkpoint=inputs.node_checkpoint if inputs.is_copy else path,
        local_copy=path if inputs.is_copy else None,
        unit=inputs.unit,
        is_local=host.root == "/",
        needs_root=needs_root,
        recheck_helps=is_hidden and os.geteuid() != 0,
        flag_fields=flag_fields,
        program=tuple(_program(as_root=needs_root and os.geteuid() != 0)),
        options=tuple(_forwarded_arguments()),
    )


def _memqos_command(remedy: Remedy, node: NodeAccess) -> Command:
    """Return the memqos command to suggest for a remedy.

    The command is rebaseline-checkpoint for a re-baseline, and validate-checkpoint otherwise.
    """
    program: tuple[str, ...] = ("memqos",)
    options: tuple[str, ...] = ()
    if isinstance(node, _InputAccess):
        program, options = node.program, node.options
    if remedy.action is not Action.REBASELINE:
        return Command((*program, "validate-checkpoint", *options), needs_root=True)
    if remedy.tolerance:
        options += ("--drift-tolerance", remedy.tolerance)
    return Command((*program, "rebaseline-checkpoint", *options, "--write"), node.needs_root)


def remedy_fields(remedy: Remedy, node: NodeAccess) -> dict[str, Any]:
    """Convert a remedy to JSON, as ``nextStep`` in the shared schema defines it."""
    advice = plan_steps(remedy, node, _memqos_command(remedy, node))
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


def remedy_text(
    remedy: Remedy, node: NodeAccess, *, host: Host | None = None, log: str = "", indent: int = 0
) -> str:
    """Format the steps of a remedy, naming the file or flags that each edit belongs in."""
    advice = plan_steps(remedy, node, _memqos_command(remedy, node))
    steps = []
    for step in advice.steps:
        if step.edit is None:
            steps.append(step)
            continue
        edits = _locate_edits(step.edit.fields, node, host, log)
        steps += [Step(f"Set in {edit.target}:", edit=edit) for edit in edits]
    return advice_text(evolve(advice, steps=tuple(steps)), indent)


def config_text(fields: Mapping[str, object], node: NodeAccess) -> str:
    """Format configuration fields for the user to copy, under the name of the file to edit."""
    text = ""
    for edit in _locate_edits(fields, node, None, ""):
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


def _locate_edits(
    fields: Mapping[str, object], node: NodeAccess, host: Host | None, log: str
) -> list[Edit]:
    """Read kubelet's configuration, and return the edits that set the fields.

    Args:
        fields: The fields to set.
        node: Node details, including which fields must be changed with kubelet flags.
        host: The node to read from. If None, the command-line options select the node.
        log: kubelet's log, if that was the input.
    """
    source, config = _find_config(node, host, log)
    return locate_edits(fields, config, source)


def _find_config(
    node: NodeAccess, host: Host | None, log: str
) -> tuple[str, ConfigFragment | None]:
    """Return the name of the kubelet configuration file, and its content if readable."""
    params = click.get_current_context().params
    names = params["kubelet_config"]
    host = host or params["host"]
    if not names:
        if source := config_source_in_log(log):
            return source, ConfigFragment()
        on_node = f"/{KUBELET_CONFIG}" if host.is_archive else host.display(KUBELET_CONFIG)
        source, config = find_node_config(host) or (on_node, None)
        if host.is_archive and config is not None:  # a snapshot merges the files and flags
            return "the node's kubelet configuration", evolve(config, fields_by_file={})
        return source, config
    try:
        source, config = find_edit_target(names)
    except MemqosError:  # standard input or a pipe was already read
        source, config = "kubelet's configuration file", ConfigFragment(fields={})
    return source, evolve(config, flags=dict.fromkeys(node.flag_fields))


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
