"""Tell the user where a file belongs, if it was passed to the wrong option or command.

For ``memqos doctor dmesg.txt``, a parser could only say that the file is invalid. So after an
error, memqos recognizes the file by its content, and says "this is a kernel log; pass it with
--kernel-log". A *parameter* is an option or an argument, and is named here as in the help.
"""

from __future__ import annotations

import errno
import os
import shlex
from collections.abc import Container, Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import click

from memqos.base.wording import quote_command
from memqos.errors import (
    FileKind,
    HostIOError,
    InputError,
    SecondConfigzError,
    UnexpectedManifestsError,
    WrongFileError,
)
from memqos_cli.options.common import passed_parameters
from memqos_cli.options.defaults import SettingsCommand
from memqos_cli.options.named_files import has_name, help_names, is_output, string_values
from memqos_cli.options.plugin import COMMAND_INPUTS
from memqos_cli.options.source import find_source


class _Place(NamedTuple):
    """Where a kind of file belongs.

    Attributes:
        parameters: The options and arguments that take it, by their names in the help. The first
            that exists is suggested.
        command: The command to suggest if none of them exists.
        only_in: The commands in which `parameters` take it. By default, they do in every command.
        also_read_by: Other parameters that accept it, but that are never suggested.
        is_useful_alone: Whether `command` can check it without a node, and is therefore
            suggested even if the current command has an option for it.
    """

    parameters: tuple[str, ...]
    command: str
    only_in: tuple[str, ...] = ()
    also_read_by: tuple[str, ...] = ()
    is_useful_alone: bool = False


# tests/cli/options/test_named_files.py tries these names on the real commands.
_PLACES = {
    FileKind.KUBELET_CONFIG: _Place(
        ("--kubelet-config",), "plan-cgroups --kubelet-config", is_useful_alone=True
    ),
    FileKind.OOM_CONFIG: _Place(("--config", "--config-patch", "FILE"), "check-oom-config"),
    # LOG is the argument of explain-oom, which also finds kills in the statuses of pods.
    FileKind.POD_LIST: _Place(("--filename", "PATH", "LOG"), "plan-cgroups"),
    FileKind.MANIFESTS: _Place(
        ("--filename", "PATH"),
        "plan-cgroups",
        only_in=("plan-cgroups", "list-killable"),
        # A file can hold a configuration or a Node next to its workloads.
        also_read_by=(
            "--source-dir",
            "--exclude",
            "--kubelet-config",
            "--diff",
            "--node-file",
            "--machine-info",
        ),
    ),
    FileKind.STARTUP_LOG: _Place(
        ("CHECKPOINT",),
        "validate-checkpoint",
        only_in=("validate-checkpoint",),
        also_read_by=("--kernel-log", "--machine-info", "LOG"),
    ),
    FileKind.KERNEL_LOG: _Place(("--kernel-log", "LOG"), "explain-oom", is_useful_alone=True),
    FileKind.SNAPSHOT: _Place(
        ("--before", "--root", "--after", "SNAPSHOT", "CHECKPOINT", "BEFORE"), "doctor"
    ),
    FileKind.CHECKPOINT: _Place(("CHECKPOINT",), "validate-checkpoint"),
}


class FileCommand(SettingsCommand):
    """A command that reads files, and says where one belongs if it cannot use it."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the options, without opening any of the files."""
        ctx.meta["arguments"] = tuple(args)  # The hint for an unknown option needs them.
        return super().parse_args(ctx, args)

    @contextmanager
    def reporting_errors(self, ctx: click.Context) -> Iterator[None]:
        """If an error is about a file that belongs elsewhere, raise one that says where."""
        try:
            with super().reporting_errors(ctx):
                yield
        except WrongFileError as error:  # The parser has already recognized the file.
            raise _wrong_place_error(ctx, error.kind, error.source) from None
        except UnexpectedManifestsError as error:
            message = f"{error.message}. To check manifests, use 'memqos plan-cgroups'"
            raise InputError(message + _killable_hint(ctx), source=error.source) from None
        except SecondConfigzError as error:
            raise InputError(_second_configz_message(ctx, error)) from None
        except InputError as error:
            refuse_wrong_files(ctx, [error.source])
            raise
        except HostIOError as error:
            # After an error such as "permission denied", there is no content to recognize.
            was_readable = error.errno in (None, errno.EISDIR)
            refuse_wrong_files(ctx, [error.path] if was_readable else [])
            raise


def refuse_wrong_files(ctx: click.Context, suspects: Container[str | None]) -> None:
    """Raise InputError if a suspect file in the arguments belongs to another option or command.

    `suspects` names the files as errors do. A directory that is passed as a node's root is always
    suspect, because errors name the files below it.
    """
    for param in passed_parameters(ctx):
        takes_node = has_name(param, _PLACES[FileKind.SNAPSHOT].parameters)
        for name in string_values(ctx.params.get(str(param.name))):
            is_node_root = takes_node and os.path.isdir(name)  # noqa: PTH112 - Path can raise
            name_in_errors = "standard input" if name == "-" else name
            is_suspect = is_node_root or name in suspects or name_in_errors in suspects
            if not is_suspect:
                continue
            kinds = _recognize(name)
            if kinds and not any(_accepts(ctx, param, kind) for kind in kinds):
                raise _wrong_place_error(ctx, kinds[0], name_in_errors) from None


def suggest_command(arguments: Iterable[str]) -> str:
    """Name the command that reads the first recognized file among the arguments, or return ""."""
    for name in arguments:
        if kinds := _recognize(name):
            return f"{name} is {kinds[0].value}; {run_hint(kinds[0], name)}"
    return ""


def _recognize(name: str) -> tuple[FileKind, ...]:
    """Return all that a file can be used as. Messages name only the first kind."""
    from memqos.adapters.fs.file_kinds import recognize_file  # noqa: PLC0415 - slow

    return recognize_file(name)


def _accepts(ctx: click.Context, param: click.Parameter, kind: FileKind) -> bool:
    """Return whether a file of this kind is a proper value for the parameter."""
    if param.name == "diff" and kind in (FileKind.KUBELET_CONFIG, FileKind.OOM_CONFIG):
        # --diff takes a proposed version of whichever configuration the command reads.
        is_oom_command = _parameter_to_suggest(ctx, FileKind.OOM_CONFIG) is not None
        return kind is (FileKind.OOM_CONFIG if is_oom_command else FileKind.KUBELET_CONFIG)
    if is_output(param):  # The file's present content is not input.
        return True
    return has_name(param, (*_intended_parameters(ctx, kind), *_PLACES[kind].also_read_by))


def _parameter_to_suggest(ctx: click.Context, kind: FileKind) -> click.Parameter | None:
    """Return the current command's parameter for a kind of file, if it has one."""
    inputs = (param for param in ctx.command.params if not is_output(param))
    inputs_by_name = {name: param for param in inputs for name in help_names(param)}
    for name in _intended_parameters(ctx, kind):
        if name in inputs_by_name:
            return inputs_by_name[name]
    return None


def _intended_parameters(ctx: click.Context, kind: FileKind) -> tuple[str, ...]:
    """Return the names that a parameter for this kind can have in the current command."""
    place = _PLACES[kind]
    if place.only_in and ctx.info_name not in place.only_in:
        return ()
    return place.parameters


def _wrong_place_error(ctx: click.Context, kind: FileKind, name: str | None) -> InputError:
    hint = _place_hint(ctx, kind, name)
    if kind in (FileKind.MANIFESTS, FileKind.POD_LIST):
        hint += _killable_hint(ctx)
    if kind is FileKind.OOM_CONFIG and name in string_values(ctx.params.get("kubelet_config")):
        hint += ". If it has no kubelet settings, leave it out of --kubelet-config"
    return InputError(f"this is {kind.value}; {hint}", source=name)


def _place_hint(ctx: click.Context, kind: FileKind, name: str | None) -> str:
    """Say how to pass a file to the current command, or else which command reads it."""
    param = _parameter_to_suggest(ctx, kind)
    if param is None:
        return run_hint(kind, name)
    if not isinstance(param, click.Option):
        return "pass it as the argument, without an option"
    hint = f"pass it with {param.opts[0]}"
    # plan-cgroups would only suggest itself, with the same option.
    if _PLACES[kind].is_useful_alone and ctx.info_name != "plan-cgroups":
        hint += f", or run {_quoted_command(kind, name)}"
    return hint


def run_hint(kind: FileKind, name: str | None) -> str:
    """Say which command reads a file of this kind."""
    return f"to check it, run {_quoted_command(kind, name)}"


def _quoted_command(kind: FileKind, name: str | None) -> str:
    from memqos.adapters.fs.file_kinds import path_to_pass  # noqa: PLC0415 - slow

    # If the name is not a path, the content came from standard input.
    argument = shlex.quote(path_to_pass(name)) if name and os.path.lexists(name) else "-"
    return quote_command(f"memqos {_PLACES[kind].command} {argument}")


def _second_configz_message(ctx: click.Context, error: SecondConfigzError) -> str:
    """Offer --diff, but not in place of a startup check, because a plan reads no checkpoint."""
    is_plugin = not find_source(ctx).has_files
    if is_plugin and COMMAND_INPUTS[str(ctx.info_name)].config:
        return (
            "the plugin reads the node's own configz, so --kubelet-config cannot be a second one. "
            "To preview an edited configz, run 'kubectl memqos plan-cgroups', and pass the file "
            "with --diff instead of --kubelet-config"
        )
    if ctx.info_name == "plan-cgroups":
        return (
            f"{error.message}. To compare the two, pass the original with --kubelet-config, and "
            "the edited one with --diff"
        )
    return error.message


def _killable_hint(ctx: click.Context) -> str:
    """Name the counterpart of select-victim for manifests, which have no usage to rank."""
    hint = ". To see which of the pods can be killed, use 'memqos list-killable'"
    return hint if ctx.info_name == "select-victim" else ""
