"""The next step after a decision on a checkpoint, as a command or as lines to change."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import click
from attrs import evolve

from memqos.adapters.fs.files import read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.adapters.node.kubelet_config import find_node_config
from memqos.adapters.node.kubelet_flags import read_recorded_root_dir
from memqos.adapters.node.memory import KUBELET_CONFIG
from memqos.errors import MemqosError
from memqos.kubelet.loader import parse_fragment
from memqos.kubelet.merge import ConfigFragment
from memqos.memory_manager import Action, NodeAccess, Remedy, main_command, plan_steps
from memqos.results import Edit, Step
from memqos_cli.output.results import advice_fields, advice_text, command_line, edit_lines


#: where sudo looks for programs on every system
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
#: programs that have a kubelet in them, in its log
_RANCHER = r"(?<!\S)(k3s|rke2)\[[0-9]+\]: |\"kubelet exited: "
_NOT_PASSED_ON = ("output", "textfile", "drift_tolerance")


class CheckpointCommand(click.Command):
    """Remembers its arguments as they were typed, for the command that it proposes next."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments."""
        ctx.meta["arguments"] = tuple(args)
        return super().parse_args(ctx, args)


def node_access(inputs: NodeInputs) -> NodeAccess:
    """Describe how the current user reaches the node that the inputs came from."""
    path = inputs.checkpoint_file
    if inputs.log is not None or path is None:  # the commands are for another machine
        return NodeAccess(checkpoint=inputs.node_checkpoint, unit=inputs.unit)
    is_hidden = inputs.image is not None and inputs.image.status == "hidden"
    needs_root = is_hidden or not os.access(os.path.dirname(path) or ".", os.W_OK)
    host = click.get_current_context().params["host"]
    is_collected = read_recorded_root_dir(host) is not None
    return NodeAccess(
        checkpoint=inputs.node_checkpoint if is_collected else path,
        local_copy=path if is_collected else None,
        unit=inputs.unit,
        is_local=host.root == "/",
        needs_root=needs_root,
        recheck_helps=is_hidden and os.geteuid() != 0,
        program=tuple(_program(as_root=needs_root and os.geteuid() != 0)),
        options=tuple(_given_options()),
    )


def remedy_fields(remedy: Remedy, node: NodeAccess) -> dict[str, Any]:
    """Convert a remedy to JSON, as ``nextStep`` in the shared schema defines it."""
    advice = plan_steps(remedy, node)
    fields = advice_fields(advice)
    command = main_command(remedy, node)
    line = command_line(command) if command and command in advice.commands else None
    if remedy.action is Action.REBASELINE and len(advice.commands) > 1:
        stop, rebaseline, start = map(command_line, advice.commands)
        line = f"{stop} && {rebaseline}; {start}"
    return {
        "action": remedy.action,
        "explanation": remedy.explanation,
        **{key: fields[key] for key in ("type", "steps", "sideEffects")},
        "command": line,
        "kubeletConfiguration": dict(remedy.fields) or None,
    }


def remedy_text(
    remedy: Remedy, node: NodeAccess, *, host: Host | None = None, log: str = ""
) -> str:
    """Format the steps of a remedy, naming the file or flags that each edit belongs in."""
    advice = plan_steps(remedy, node)
    steps = []
    for step in advice.steps:
        if step.edit is None:
            steps.append(step)
            continue
        edits = _locate_edits(step.edit.fields, host, log)
        steps += [Step(f"Set in {edit.target}:", edit=edit) for edit in edits]
    return advice_text(evolve(advice, steps=tuple(steps)))


def config_step(fields: Mapping[str, object]) -> str:
    """Format the lines to change in kubelet's configuration, and where."""
    return "\n".join(
        "\n  ".join([f"set in {edit.target}:", *edit_lines(edit)])
        for edit in _locate_edits(fields, None, "")
    )


def _locate_edits(fields: Mapping[str, object], host: Host | None, log: str) -> list[Edit]:
    """Split fields between the configuration file and the flags, which override the file.

    Args:
        fields: the fields to set.
        host: whose configuration it is, None for the one that the command's options name.
        log: kubelet's log, if that was the input.
    """
    source, config = _find_config(host, log)
    if config is not None and config.fields is None:
        return [Edit(source, fields, as_flags=True)]
    in_flags = {name: value for name, value in fields.items() if config and name in config.flags}
    in_file = {name: value for name, value in fields.items() if name not in in_flags}
    edits = [Edit(source, in_file), Edit("kubelet's flags", in_flags, as_flags=True)]
    return [edit for edit in edits if edit.fields]


def _find_config(host: Host | None, log: str) -> tuple[str, ConfigFragment | None]:
    """Name the file that has kubelet's configuration, and read it where that is possible."""
    params = click.get_current_context().params
    names = params["kubelet_config"]
    host = host or params["host"]
    if not names:
        if program := re.search(_RANCHER, log):  # they give kubelet flags
            name = program[1] or "k3s"
            return f"kubelet-arg of /etc/rancher/{name}/config.yaml", ConfigFragment()
        on_node = f"/{KUBELET_CONFIG}" if host.is_archive else host.display(KUBELET_CONFIG)
        return find_node_config(host) or (on_node, None)
    with suppress(MemqosError):  # a folder, or standard input, which is read by now
        return names[0], parse_fragment(read_input(names[0]), names[0])
    return " and ".join(names), None


def _program(*, as_root: bool) -> list[str]:
    """Name this program as a shell finds it: a node has the zipapp or the binary, not on PATH.

    Args:
        as_root: by sudo, which looks in the system's directories alone.
    """
    if getattr(sys, "frozen", False):
        return [sys.executable]
    if archive := getattr(__spec__.loader, "archive", None):
        return [sys.executable, os.path.abspath(archive)]
    own, path = sys.argv[0], _SYSTEM_PATH if as_root else os.environ.get("PATH", _SYSTEM_PATH)
    is_found = any(os.path.isfile(f"{folder}/memqos") for folder in path.split(":"))
    if os.path.basename(own) == "memqos" and not is_found:
        return [os.path.abspath(own)]
    return ["memqos"]


def _given_options() -> list[str]:
    """Return the arguments of this command that the next one needs as well."""
    context = click.get_current_context()
    given, _, _ = context.command.make_parser(context).parse_args(list(context.meta["arguments"]))
    words = []
    for param in context.command.params:
        value = given.get(str(param.name))
        if value is None or param.name in _NOT_PASSED_ON or not isinstance(value, (str, list)):
            continue
        for text in [value] if isinstance(value, str) else value:
            words += [text] if isinstance(param, click.Argument) else [param.opts[0], text]
    return words
