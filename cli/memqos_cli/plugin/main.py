"""Dispatch the commands of ``kubectl memqos``."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, cast

import click

from memqos.adapters.cluster.kubectl import Kubectl
from memqos.adapters.node.readings import is_snapshot
from memqos.adapters.process import exit_on_signals
from memqos_cli.exit_codes import OK
from memqos_cli.main import COMMANDS, cli
from memqos_cli.options.plugin import (
    COMMAND_INPUTS,
    CONNECTION_OPTIONS,
    NODE_OPTIONS,
    SELECTORS,
    PluginArguments,
    parse_arguments,
)
from memqos_cli.options.source import Source
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.progress import disable_progress, start_stage
from memqos_cli.output.terminal import write
from memqos_cli.plugin import status
from memqos_cli.plugin.inputs import fetch_inputs
from memqos_cli.run import invoke, run


_NAME: Final = "kubectl memqos"
_HELP_OPTIONS: Final = frozenset({"-h", "--help"})
# Through kubectl, users would expect these to act on a cluster node instead of their workstation.
_NODE_ONLY_COMMANDS: Final = (
    "rebaseline-checkpoint",
    "serve-metrics",
    "snapshot",
    "watch-oom",
)
_OPTIONS_HELP: Final = """\
Plugin options:
  --node NAME    The node to inspect. You can omit this option if all selected
                 pods run on the same node.
  -n, -A, -l     Select pods, as in kubectl get. The totals for a node always
                 include all of its pods.
  --image IMAGE  Read the node's files with a temporary privileged pod that
                 runs this memqos image. -n sets the namespace of that pod.
  --pod-running-timeout DURATION
                 How long to wait for that pod to start.  [default: 2m]
  --context, --kubeconfig, --as, ...
                 The plugin passes these connection options to kubectl.
"""
_HELP: Final = """\
Usage: kubectl memqos COMMAND [OPTIONS]

  Check memory management in a cluster, using your kubectl credentials.

  Examples:
    kubectl memqos status
    kubectl memqos plan-cgroups -n shop --node node-1
    kubectl memqos doctor --node node-1 -n memqos-reader --image IMAGE

Commands:
  status                 Show memory settings and findings for every node.
{commands}
  Commands that read only local files, such as explain-oom, also work.

{options}"""


def run_plugin(arguments: list[str]) -> int:
    """Run the plugin and return its exit code."""
    return run(arguments, _NAME, _dispatch)


def _dispatch(words: list[str], name: str) -> int:
    arguments = parse_arguments(words)
    command, *options = arguments.rest or ("help",)
    wants_help = command == "help" or not _HELP_OPTIONS.isdisjoint(options)
    if command == "help":
        command = options[0] if options else "--help"
    if command in _HELP_OPTIONS:
        commands = "".join(
            f"  {command_name:<22} {COMMANDS[command_name]}\n" for command_name in COMMAND_INPUTS
        )
        write(_HELP.format(commands=commands, options=_OPTIONS_HELP))
        return OK
    if command == "status":
        return _run_status(arguments, ["--help"] if wants_help else options)
    if command not in COMMAND_INPUTS:
        if _acts_on_this_machine(command, options) and not wants_help:
            raise click.UsageError(
                f"{command} cannot run through kubectl; run 'memqos {command}' on the node"
            )
        return invoke(cli, words, name)
    if wants_help:
        invoke(cli, list(arguments.rest), name)
        supplied = ", ".join(COMMAND_INPUTS[command].options)
        write(f"\n{_OPTIONS_HELP}\nThe plugin supplies {supplied}.\n")
        return OK
    return _run_with_inputs(command, arguments, options)


def _run_with_inputs(name: str, arguments: PluginArguments, options: list[str]) -> int:
    """Run a memqos command on inputs from the cluster."""
    # The context is built by hand, because the settings also apply to the report of a failure.
    parent = click.Context(cli, info_name=_NAME, obj=Source.from_cluster(), **cli.context_settings)
    command = cast("GroupedCommand", cli.resolve_command(parent, [name, *options])[1])
    context = click.Context(command, parent, name)
    _check_syntax(context, options)
    if "-q" in options or "--quiet" in options:
        disable_progress()
    with exit_on_signals(), TemporaryDirectory(prefix="memqos-") as directory:
        with command.reporting_errors(context, options):
            inputs, source = fetch_inputs(name, arguments, Path(directory))
        start_stage("Working")
        return invoke(command, [*inputs, *options], name, source, parent)


def _acts_on_this_machine(command: str, options: list[str]) -> bool:
    if command == "measure-events":
        values = _raw_values(command, options)
        paths = values["paths"] if isinstance(values.get("paths"), tuple) else ()
        return not (values.keys() & {"before", "after"} or any(map(is_snapshot, paths)))
    if command == "explain-oom":
        return not isinstance(_raw_values(command, options).get("log"), str)
    return command in _NODE_ONLY_COMMANDS


def _raw_values(name: str, options: list[str]) -> dict[str, Any]:
    """Return a command's arguments by parameter name, without validating them."""
    command = cast("click.Command", cli.get_command(click.Context(cli), name))
    context = click.Context(command, resilient_parsing=True, ignore_unknown_options=True)
    return command.make_parser(context).parse_args(list(options))[0]


def _run_status(arguments: PluginArguments, options: list[str]) -> int:
    for name in NODE_OPTIONS:
        if name != "--node" and arguments.value(name):
            message = (
                f"status does not take {name}; use -l to select nodes (all their pods "
                "are included)"
            )
            raise click.UsageError(message)
    kubectl = Kubectl(arguments.forward(CONNECTION_OPTIONS))
    options = [*arguments.forward(("--node", *SELECTORS)), *options]
    with exit_on_signals():
        return invoke(status.command, options, f"{_NAME} status", kubectl)


def _check_syntax(context: click.Context, options: list[str]) -> None:
    """Reject invalid options before any request is made or a privileged pod is started."""
    values, _, params = context.command.make_parser(context).parse_args(list(options))
    if any(isinstance(values.get(name), str) for name in ("snapshot", "source")):
        context.fail("SNAPSHOT is not supported through kubectl; select a node with --node")
    for param in params:
        if conflicts := {"--root", "--cgroup-root", "--node-file"}.intersection(param.opts):
            context.fail(
                f"the plugin reads the node's data from the cluster; remove {conflicts.pop()}"
            )
        if isinstance(param.type, click.Choice):
            param.type_cast_value(context, values[str(param.name)])
