"""Tell the user where a file belongs, if it was passed to the wrong option or command."""

from __future__ import annotations

import os
import re
from collections.abc import Container, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NamedTuple

import click

from memqos.errors import FileKind, HostIOError, InputError, WrongFileError
from memqos_cli.output.help import GroupedCommand


class _Place(NamedTuple):
    """Where a kind of file belongs.

    Attributes:
        parameters: The options and arguments that take it, by their names in the help. The first
            that exists is suggested.
        command: The command to suggest if none of them exists.
    """

    parameters: tuple[str, ...]
    command: str


_PLACES = {
    FileKind.KUBELET_CONFIG: _Place(("--kubelet-config",), "plan-cgroups --kubelet-config"),
    FileKind.OOM_CONFIG: _Place(("--config", "--config-patch", "FILE"), "check-oom-config"),
    FileKind.POD_LIST: _Place(("--filename", "PATH", "LOG"), "plan-cgroups"),
    FileKind.KERNEL_LOG: _Place(("--kernel-log", "LOG"), "explain-oom"),
    FileKind.SNAPSHOT: _Place(
        ("--before", "--root", "--after", "SNAPSHOT", "CHECKPOINT", "BEFORE"), "doctor"
    ),
    FileKind.CHECKPOINT: _Place(("CHECKPOINT",), "validate-checkpoint"),
}
#: These name a file to write.
_OUTPUTS = ("TARGET", "--actions", "--plot", "--record", "--textfile")
_CONFIG_PARAMETERS = ("kubelet_config", "config", "patches", "diff")


def config_files() -> list[str]:
    """Return the files that the current command reads as a kubelet or OOM configuration."""
    values = click.get_current_context().params
    return [name for key in _CONFIG_PARAMETERS for name in _names(values.get(key))]


@contextmanager
def _explaining_wrong_files(ctx: click.Context, arguments: Sequence[str]) -> Iterator[None]:
    """If an error is about a file that belongs elsewhere, replace it with one that says where."""
    try:
        yield
    except WrongFileError as error:
        raise _redirect(ctx.command, error.kind, error.source) from None
    except InputError as error:
        refuse_wrong_files(ctx, arguments, [error.source])
        raise
    except HostIOError as error:
        if error.errno is None:  # the file was readable
            refuse_wrong_files(ctx, arguments, [error.path])
        raise


def refuse_wrong_files(
    ctx: click.Context, arguments: Sequence[str], suspects: Container[str | None]
) -> None:
    """Raise InputError if a suspect file in the arguments belongs to another option or command."""
    command = ctx.command
    probe = click.Context(command, resilient_parsing=True, ignore_unknown_options=True)
    values, _, _ = command.make_parser(probe).parse_args(list(arguments))
    for param in command.params:
        for name in filter(os.path.isfile, _names(values.get(param.name or ""))):
            if name not in suspects:
                continue
            from memqos.adapters.fs.file_kinds import recognize_file  # noqa: PLC0415 - slow

            kinds = recognize_file(name)
            if kinds and not any(_takes(command, param, kind) for kind in kinds):
                raise _redirect(command, kinds[0], name) from None


def _names(value: object) -> list[str]:
    values = value if isinstance(value, (list, tuple)) else [value]
    return [item for item in values if isinstance(item, str)]


def _labels(param: click.Parameter) -> set[str]:
    if isinstance(param, click.Option):
        return set(param.opts)
    return set(re.findall("[A-Z]+", f"{param.metavar or ''} {str(param.name).upper()}"))


def _takes(command: click.Command, param: click.Parameter, kind: FileKind) -> bool:
    if param.name == "diff":  # it takes what the command's configuration option takes
        is_config = kind in (FileKind.KUBELET_CONFIG, FileKind.OOM_CONFIG)
        return is_config and _find_parameter(command, kind) is not None
    return not _labels(param).isdisjoint((*_PLACES[kind].parameters, *_OUTPUTS))


def _find_parameter(command: click.Command, kind: FileKind) -> click.Parameter | None:
    inputs = (param for param in command.params if _labels(param).isdisjoint(_OUTPUTS))
    params = {label: param for param in inputs for label in _labels(param)}
    return next((params[name] for name in _PLACES[kind].parameters if name in params), None)


def _redirect(command: click.Command, kind: FileKind, name: str | None) -> InputError:
    param = _find_parameter(command, kind)
    if param is None:
        place = f"to 'memqos {_PLACES[kind].command}'"
    elif isinstance(param, click.Option):
        place = f"with {param.opts[0]}"
    else:
        place = "as the argument, without an option"
    return InputError(f"is {kind.value}; pass it {place}", source=name)


class FileCommand(GroupedCommand):
    """A command that reads files, and says where one belongs if it cannot use it."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the options. Some of them, such as --root, read their input at once."""
        ctx.meta["arguments"] = tuple(args)
        with self.reporting_errors(ctx, ctx.meta["arguments"]):
            return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command."""
        with self.reporting_errors(ctx, ctx.meta["arguments"]):
            return super().invoke(ctx)

    def reporting_errors(
        self, ctx: click.Context, arguments: Sequence[str], /
    ) -> AbstractContextManager[None]:
        """Return a context for reading the command's input."""
        return _explaining_wrong_files(ctx, arguments)
