"""The next step after a decision on a checkpoint, as a command or as lines to change."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from shlex import join
from typing import Any

import click

from memqos.adapters.fs.files import read_input
from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import StartInputs
from memqos.adapters.node.kubelet_config import find_node_config
from memqos.adapters.node.memory import KUBELET_CONFIG
from memqos.errors import MemqosError
from memqos.kubelet.loader import find_configuration
from memqos.kubelet.merge import Configuration
from memqos.memory_manager import Action, Advice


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


def next_step(inputs: StartInputs, advice: Advice) -> str:
    """Give the command to run, or the lines to change and where; empty for neither."""
    if advice.fields:
        return config_step(advice.fields, log=inputs.log or "")
    return next_command(inputs, advice) or ""


def config_step(config: Mapping[str, object], *, host: Host | None = None, log: str = "") -> str:
    """Give the lines to change in kubelet's configuration, as fields or as flags, and where.

    What a flag sets already must be changed there: it counts more than the file.

    Args:
        config: the fields to set.
        host: whose configuration it is, None for that which the command's options name.
        log: of kubelet, if that is what was given.
    """
    place, found = _find_config(host, log)
    has_file = found is None or found.fields is not None
    steps: dict[str, list[str]] = {}
    for name, value in config.items():
        if has_file and not (found and name in found.flags):
            steps.setdefault(place, []).append(f"{name}: {json.dumps(value)}")
        else:
            flags = "kubelet's flags" if has_file else place
            steps.setdefault(flags, []).append(_flag(name, value))
    return "\n".join("\n  ".join([f"set in {where}:", *steps[where]]) for where in steps)


def _find_config(host: Host | None, log: str) -> tuple[str, Configuration | None]:
    """Name the file that has kubelet's configuration, and read it where that is possible."""
    params = click.get_current_context().params
    names = () if host else params["kubelet_config"]
    host = host or params["host"]
    if not names:
        if program := re.search(_RANCHER, log):  # they give kubelet flags
            name = program[1] or "k3s"
            return f"kubelet-arg of /etc/rancher/{name}/config.yaml", Configuration()
        on_node = f"/{KUBELET_CONFIG}" if host.is_packed else host.display(KUBELET_CONFIG)
        return find_node_config(host) or (on_node, None)
    with suppress(MemqosError):  # a folder, or standard input, which is read by now
        return names[0], find_configuration(read_input(names[0]), names[0])
    return " and ".join(names), None


def _flag(name: str, value: Any) -> str:
    """Write a field as the flag of kubelet that sets it."""
    if isinstance(value, list):
        nodes = [(item["numaNode"], item["limits"].items()) for item in value]
        value = ";".join(f"{node}:{_pairs(limits, '=')}" for node, limits in nodes)
    elif isinstance(value, dict):
        value = _pairs(value.items(), "<" if name == "evictionHard" else "=")
    flag = re.sub("([A-Z])", r"-\1", name).lower()
    return f"{flag}={value}"


def _pairs(items: Iterable[tuple[str, object]], sign: str) -> str:
    return ",".join(
        f"{key}{sign}{str(value).lower() if isinstance(value, bool) else value}"
        for key, value in items
    )


def next_command(inputs: StartInputs, advice: Advice) -> str | None:
    """Write a command that works as it stands, for the same user, with the same inputs."""
    path = None if inputs.log is not None else inputs.checkpoint_file
    file = path or inputs.node_checkpoint
    is_root = os.geteuid() == 0
    is_hidden = inputs.image is not None and inputs.image.status == "hidden" and not is_root
    as_root = is_hidden or (not is_root and not os.access(os.path.dirname(file) or ".", os.W_OK))
    # What is for another node has nothing of this machine.
    program = _program(as_root=as_root) if path else ["memqos"]
    options = _given_options() if path else []
    if advice.action is Action.RESET:
        command = join(["mv", file, f"{file}.old"])
    elif advice.action is Action.REBASELINE:
        command = join([*program, "rebaseline-checkpoint", *options, "--write"])
        if inputs.unit is not None:  # or kubelet would overwrite the file
            command = f"systemctl stop {inputs.unit} && {command}; systemctl start {inputs.unit}"
    elif inputs.log is not None and advice.action is Action.LOOK:
        command = join([*program, "validate-checkpoint"])
    elif is_hidden:
        command = join([*program, "validate-checkpoint", *options])
    else:
        return None
    if not as_root:
        return command
    return join(["sudo", "sh", "-c", command]) if "&&" in command else f"sudo {command}"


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
