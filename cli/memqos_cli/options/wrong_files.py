"""Tell the user where a file belongs, if it was passed to the wrong option or command."""

from __future__ import annotations

import errno
import os
import shlex
from collections.abc import Container, Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import click

from memqos.errors import (
    FileKind,
    HostIOError,
    InputError,
    UnexpectedManifestsError,
    WrongFileError,
)
from memqos.reporting.findings import Note
from memqos_cli.options.common import passed_parameters
from memqos_cli.options.defaults import SettingsCommand
from memqos_cli.options.named_files import OUTPUT_PARAMETERS, help_names, string_values


class _Place(NamedTuple):
    """Where a kind of file belongs.

    Attributes:
        parameters: The options and arguments that take it, by their names in the help. The first
            that exists is suggested.
        command: The command to suggest if none of them exists.
        only_in: The commands in which `parameters` take it. By default, they do in every command.
        also_read_by: Other parameters that accept it, but that are never suggested.
    """

    parameters: tuple[str, ...]
    command: str
    only_in: tuple[str, ...] = ()
    also_read_by: tuple[str, ...] = ()


_PLACES = {
    FileKind.KUBELET_CONFIG: _Place(("--kubelet-config",), "plan-cgroups --kubelet-config"),
    FileKind.OOM_CONFIG: _Place(("--config", "--config-patch", "FILE"), "check-oom-config"),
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
    FileKind.KERNEL_LOG: _Place(("--kernel-log", "LOG"), "explain-oom"),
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
        except WrongFileError as error:
            raise _redirect(ctx, error.kind, error.source) from None
        except UnexpectedManifestsError as error:
            message = f"{error.message}. To check manifests, use 'memqos plan-cgroups'"
            raise InputError(message + _killable_hint(ctx), source=error.source) from None
        except InputError as error:
            refuse_wrong_files(ctx, [error.source])
            raise
        except HostIOError as error:
            was_readable = error.errno in (None, errno.EISDIR)
            refuse_wrong_files(ctx, [error.path] if was_readable else [])
            raise


def refuse_wrong_files(ctx: click.Context, suspects: Container[str | None]) -> None:
    """Raise InputError if a suspect file in the arguments belongs to another option or command.

    A directory that is passed as a node is always suspect, because errors name the files below it.
    """
    for param in passed_parameters(ctx):
        takes_node = not help_names(param).isdisjoint(_PLACES[FileKind.SNAPSHOT].parameters)
        for name in string_values(ctx.params.get(str(param.name))):
            is_root = takes_node and os.path.isdir(name)  # noqa: PTH112 - Path can raise
            source = "standard input" if name == "-" else name
            kinds = _recognize(name) if is_root or name in suspects or source in suspects else ()
            if kinds and not any(_takes(ctx, param, kind) for kind in kinds):
                raise _redirect(ctx, kinds[0], source) from None


def suggest_command(arguments: Iterable[str]) -> str:
    """Name the command that reads the first recognized file among the arguments, or return ""."""
    for name in arguments:
        if kinds := _recognize(name):
            return f"{name} is {kinds[0].value}; {_run_hint(kinds[0], name)}"
    return ""


def failed_start_notes(text: str, name: str) -> list[Note]:
    """Name the command that explains a log, if the log shows that kubelet failed to start."""
    from memqos.memory_manager.reports.kubelet_log import shows_failed_start  # noqa: PLC0415 - slow

    kind = FileKind.STARTUP_LOG
    note = Note(f"this is {kind.value}; {_run_hint(kind, name)}", is_essential=True)
    return [note] if shows_failed_start(text) else []


def _recognize(name: str) -> tuple[FileKind, ...]:
    from memqos.adapters.fs.file_kinds import recognize_file  # noqa: PLC0415 - slow

    return recognize_file(name)


def _takes(ctx: click.Context, param: click.Parameter, kind: FileKind) -> bool:
    if param.name == "diff" and kind in (FileKind.KUBELET_CONFIG, FileKind.OOM_CONFIG):
        is_oom_command = _find_parameter(ctx, FileKind.OOM_CONFIG) is not None
        return kind is (FileKind.OOM_CONFIG if is_oom_command else FileKind.KUBELET_CONFIG)
    labels = (*_parameters(ctx, kind), *_PLACES[kind].also_read_by, *OUTPUT_PARAMETERS)
    return not help_names(param).isdisjoint(labels)


def _find_parameter(ctx: click.Context, kind: FileKind) -> click.Parameter | None:
    inputs = (
        param for param in ctx.command.params if help_names(param).isdisjoint(OUTPUT_PARAMETERS)
    )
    params = {label: param for param in inputs for label in help_names(param)}
    return next((params[name] for name in _parameters(ctx, kind) if name in params), None)


def _parameters(ctx: click.Context, kind: FileKind) -> tuple[str, ...]:
    place = _PLACES[kind]
    return place.parameters if not place.only_in or ctx.info_name in place.only_in else ()


def _redirect(ctx: click.Context, kind: FileKind, name: str | None) -> InputError:
    param = _find_parameter(ctx, kind)
    if param is None:
        hint = _run_hint(kind, name)
    elif isinstance(param, click.Option):
        hint = f"pass it with {param.opts[0]}"
        needs_no_node = kind in (FileKind.KUBELET_CONFIG, FileKind.KERNEL_LOG)
        if needs_no_node and ctx.info_name != "plan-cgroups":
            hint += f", or run '{_command_line(kind, name)}'"
    else:
        hint = "pass it as the argument, without an option"
    if kind in (FileKind.MANIFESTS, FileKind.POD_LIST):
        hint += _killable_hint(ctx)
    return InputError(f"this is {kind.value}; {hint}", source=name)


def _run_hint(kind: FileKind, name: str | None) -> str:
    return f"to check it, run '{_command_line(kind, name)}'"


def _command_line(kind: FileKind, name: str | None) -> str:
    from memqos.adapters.fs.file_kinds import path_to_pass  # noqa: PLC0415 - slow

    argument = shlex.quote(path_to_pass(name)) if name and os.path.lexists(name) else "-"
    return f"memqos {_PLACES[kind].command} {argument}"


def _killable_hint(ctx: click.Context) -> str:
    """Name the counterpart of select-victim for manifests, which have no usage to rank."""
    hint = ". To see which of the pods can be killed, use 'memqos list-killable'"
    return hint if ctx.info_name == "select-victim" else ""
