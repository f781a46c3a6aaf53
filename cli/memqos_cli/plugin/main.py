"""Dispatch the commands of ``kubectl memqos``."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, cast

import click
from click.exceptions import Exit

from memqos.adapters.cluster.kubectl import Kubectl
from memqos.adapters.fs.inputs import read_input
from memqos.adapters.node.cgroup.readings import is_snapshot
from memqos.adapters.process import exit_on_signals
from memqos_cli.main import COMMANDS, cli
from memqos_cli.options.common import passed_parameters
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.named_files import passed_paths
from memqos_cli.options.plugin import (
    COMMAND_INPUTS,
    CONNECTION_OPTIONS,
    NODE_OPTIONS,
    SELECTORS,
    PluginArguments,
    parse_arguments,
)
from memqos_cli.options.report import ReportCommand
from memqos_cli.options.source import Source
from memqos_cli.output.progress import start_stage
from memqos_cli.output.terminal import write
from memqos_cli.plugin import status
from memqos_cli.plugin.inputs import fetch_inputs
from memqos_cli.run import invoke, run


_NAME: Final = "kubectl memqos"
_HELP_OPTIONS: Final = frozenset({"-h", "--help"})
# The parameters with which plan-cgroups previews a change.
_PREVIEW_PARAMETERS: Final = ("diff", "diff_version", "factor", "policy")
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


def _dispatch(words: list[str], name: str) -> None:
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
    elif command == "status":
        _run_status(arguments, ["--help"] if wants_help else options)
    elif command in COMMAND_INPUTS and wants_help:
        with suppress(Exit):
            invoke(cli, list(arguments.rest), name)
        supplied = ", ".join(COMMAND_INPUTS[command].options)
        write(f"\n{_OPTIONS_HELP}\nThe plugin supplies {supplied}.\n")
    elif command in COMMAND_INPUTS:
        _run_with_inputs(command, arguments, options)
    elif command in _NODE_ONLY_COMMANDS and not wants_help:
        raise _node_only_error(command)
    elif command in ("explain-oom", "measure-events") and not wants_help:
        _run_on_files(command, arguments, options)
    else:
        invoke(cli, words, name)


def _parse(name: str, options: list[str], source: Source) -> click.Context:
    """Validate a memqos command's options. This opens no input and makes no request."""
    parent = click.Context(cli, info_name=_NAME, obj=source, **cli.context_settings)
    command = cast("click.Command", cli.get_command(parent, name))
    return command.make_context(name, list(options), parent)


def _run_with_inputs(name: str, arguments: PluginArguments, options: list[str]) -> None:
    """Run a memqos command on inputs from the cluster."""
    context = _parse(name, options, Source.from_cluster())
    command = cast("ReportCommand", context.command)
    with context, exit_on_signals(), TemporaryDirectory(prefix="memqos-") as directory:
        _refuse_other_node(context)
        context.invoke(require_one_stdin, *passed_paths(context))
        with command.reporting_errors(context):
            if COMMAND_INPUTS[name].snapshot:
                _check_own_inputs(context)
            is_preview = name == "plan-cgroups" and _is_preview(context)
            values, context.obj = fetch_inputs(
                name, arguments, Path(directory), is_preview=is_preview
            )
        _add_values(context, values)
        start_stage("Working")
        command.invoke(context)


def _is_preview(context: click.Context) -> bool:
    return any(context.params[name] is not None for name in _PREVIEW_PARAMETERS)


def _refuse_other_node(context: click.Context) -> None:
    """Reject the options and arguments that would replace the node that the plugin reads."""
    if any(context.params.get(name) is not None for name in ("snapshot", "source")):
        context.fail("SNAPSHOT is not supported through kubectl; select a node with --node")
    for param in passed_parameters(context):
        if conflicts := {"--root", "--cgroup-root", "--node-file"}.intersection(param.opts):
            context.fail(
                f"the plugin reads the node's data from the cluster; remove {conflicts.pop()}"
            )


def _check_own_inputs(context: click.Context) -> None:
    """Reject a missing file or an invalid OOM configuration before the privileged pod starts."""
    for path in passed_paths(context):
        if path not in ("", "-") and not os.access(path, os.R_OK):
            read_input(path)  # This raises the usual error.
    values = context.params
    # A command with --ranking, such as select-victim, reads an OOM configuration. If that comes
    # from a pipe, checking it now would leave nothing for the command to read.
    if "ranking" in values and (values["config"] is None or Path(values["config"]).is_file()):
        from memqos_cli.options.oom import Policy  # noqa: PLC0415 - slow to import

        policy = Policy(
            **{name: values[name] for name in ("config", "talos", "ranking", "strict")}
        )
        # This exits if the configuration is invalid, with a report if -o is json or yaml.
        policy.require(values["output"])


def _add_values(context: click.Context, values: Iterable[tuple[str, object]]) -> None:
    """Set the command's options to the values that were fetched from the cluster.

    In a repeatable option, the user's values follow the cluster's. In any other, they replace it.
    """
    params = {param.opts[-1]: param for param in context.command.params}
    for option, value in values:
        param = params[option]
        name = str(param.name)
        if param.multiple:
            context.params[name] = (value, *context.params[name])
        elif param not in passed_parameters(context):
            context.params[name] = value


def _run_on_files(name: str, arguments: PluginArguments, options: list[str]) -> None:
    """Run a command that would read this machine if the user passed no log or snapshot."""
    with _parse(name, options, Source()) as context:
        has_files = any(context.params.get(key) is not None for key in ("log", "before", "after"))
        if not has_files and not any(map(is_snapshot, context.params.get("paths", ()))):
            raise _node_only_error(name)
        if arguments.options:
            option, _ = arguments.options[0]
            raise click.NoSuchOption(option, ctx=context)
        context.command.invoke(context)


def _node_only_error(name: str) -> click.UsageError:
    return click.UsageError(f"{name} cannot run through kubectl; run 'memqos {name}' on the node")


def _run_status(arguments: PluginArguments, options: list[str]) -> None:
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
        invoke(status.command, options, f"{_NAME} status", kubectl)
