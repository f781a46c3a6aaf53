"""Makers of options: durations, sizes, and groups that a command takes as one value."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Mapping
from functools import partial, wraps
from typing import Any, TypeVar

import click

from memqos._util import did_you_mean
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.errors import InputError
from memqos.formats.api_fields import FieldValidation
from memqos.formats.duration import parse_duration
from memqos.quantity import parse_quantity
from memqos.versions import (
    DEFAULT_KUBELET,
    parse_kubelet_version,
)
from memqos_cli.output.terminal import QUIET, VERBOSE, note


Command = TypeVar("Command", bound=Callable[..., Any])


#: Makes an option that names a file to read; ``-`` is standard input.
file_option = partial(
    click.option, type=click.Path(readable=False, allow_dash=True), metavar="FILE"
)


def combine(*options: Callable[[Any], Any]) -> Callable[[Command], Command]:
    """Make one decorator of several, in the order of the help."""

    def add(command: Any) -> Any:
        for option in reversed(options):
            command = option(command)
        return command

    return add


class _HostType(click.ParamType):  # type: ignore[type-arg]  # click 8.1 takes none
    name = "DIR|TAR|-"

    def shell_complete(self, _ctx: Any, _param: Any, incomplete: str) -> list[Any]:
        from click.shell_completion import CompletionItem  # nothing else needs it

        return [CompletionItem(incomplete, type="file")]

    def convert(self, value: Any, _param: Any, _ctx: Any) -> Host:
        return value if isinstance(value, Host) else open_host(str(value))


class _LiveHostType(_HostType):
    name = "DIR"

    def __init__(self, instead: str) -> None:
        self.instead = instead

    def convert(self, value: Any, param: Any, ctx: Any) -> Host:
        if value == "-" or os.path.isfile(value):
            message = f"{value!r} is a snapshot; expected the root of a running node"
            self.fail(message + self.instead, param, ctx)
        return super().convert(value, param, ctx)


class KubeletVersion(click.ParamType):  # type: ignore[type-arg]  # click 8.1 takes none
    """``1.NN`` or a full version such as ``v1.36.2``; gives NN."""

    name = "1.NN"

    def convert(self, value: Any, param: Any, ctx: Any) -> int:
        """Take NN, or fail as a usage error."""
        if isinstance(value, int):
            return value
        try:
            return parse_kubelet_version(str(value))
        except InputError as error:
            self.fail(error.message, param, ctx)


kubelet_version_option = click.option(
    "--kubelet-version",
    type=KubeletVersion(),
    help=f"The release whose rules apply.  [default: the node's own, else 1.{DEFAULT_KUBELET}]",
)


def _check_tolerance(_ctx: Any, _param: Any, value: str | None) -> str | None:
    """Refuse what every kubelet refuses."""
    if value in (None, "auto", "off"):
        return value
    try:
        if parse_quantity(value).nanos > 0:
            return value
    except InputError as error:
        near = did_you_mean(value, ("auto", "off"))
        raise click.BadParameter(f"{error}; {near}" if near else str(error)) from None
    raise click.BadParameter(f"{value} is not auto, off or above 0")


_DRIFT_TOLERANCE: dict[str, Any] = {
    "metavar": "auto|off|QUANTITY",
    "help": "What-if: assume a kubelet with KEP-6232 and this memory-drift-tolerance. "
    "For a re-baseline, the largest drift to accept.",
}
#: What kubelet refuses is an answer here.
drift_tolerance_option = click.option("--drift-tolerance", **_DRIFT_TOLERANCE)
valid_drift_tolerance_option = click.option(
    "--drift-tolerance", callback=_check_tolerance, **_DRIFT_TOLERANCE
)

root_option = click.option(
    "--root",
    "host",
    type=_HostType(),
    default="/",
    show_default=True,
    help="The host's root, or a snapshot of it; '-' reads one from standard input.",
)


def live_root_option(instead: str = "") -> Callable[[Command], Command]:
    """Make --root for what changes with time; `instead` ends the message for a snapshot."""
    return click.option(
        "--root",
        "host",
        type=_LiveHostType(instead),
        default="/",
        show_default=True,
        help="The host's root.",
    )


manifests_option = file_option(
    *("-f", "--filename", "filenames"),
    multiple=True,
    required=True,
    metavar="FILE|DIR|-",
    help="Manifests, or a PodList: YAML or JSON; repeatable, directories recursively.",
)

kubelet_config_option = file_option(
    "--kubelet-config",
    multiple=True,
    metavar="FILE|DIR",
    help="KubeletConfiguration in any form: kubelet's file, configz, kubeadm's, OpenShift's, "
    "Talos', EKS', k3s', or flags.  Repeat it for drop-ins and their directory.",
)


validate_option = click.option(
    "--validate",
    type=click.Choice([str(item) for item in FieldValidation]),
    default=str(FieldValidation.WARN),
    show_default=True,
    callback=lambda _ctx, _param, value: FieldValidation(value),
    help="How to treat unknown fields in the input.",
)


def _page_size(_ctx: Any, _param: Any, value: str | None) -> int | None:
    if value is None:
        return None
    try:
        size = parse_quantity(value).value
    except InputError as error:
        raise click.BadParameter(error.message) from None
    if not 512 <= size <= 1 << 30 or size & (size - 1):
        raise click.BadParameter(f"{value} is not a page size: a power of two of at least 512")
    return size


page_size_option = click.option(
    "--page-size",
    callback=_page_size,
    metavar="BYTES",
    help="The node's base page size.  [default: detected, else 4096]",
)

cgroup_root_option = click.option(
    "--cgroup-root",
    type=click.Path(readable=False),
    metavar="DIR",
    help="The directory of the cgroup tree, instead of ROOT/sys/fs/cgroup.",
)


def _set_verbosity(ctx: click.Context, _param: Any, level: int) -> None:
    ctx.meta[VERBOSE] = level > 0
    if level > 1:
        sys.addaudithook(_log_opened_file)


def _log_opened_file(event: str, arguments: tuple[Any, ...]) -> None:
    """Print the path of an ``open`` audit event, unless the file belongs to Python."""
    if event != "open" or not isinstance(path := arguments[0], str):
        return
    if not path.startswith((sys.prefix, sys.base_prefix)) and not path.endswith(".pyc"):
        note(f"opens {path}")


#: The options that every command accepts.
debug_option = combine(
    click.option(
        *("-q", "--quiet"),
        is_flag=True,
        expose_value=False,
        callback=lambda ctx, _param, is_quiet: ctx.meta.update({QUIET: is_quiet}),
        help="Hide notes and progress bars.",
    ),
    click.option(
        *("-v", "--verbose"),
        count=True,
        expose_value=False,
        callback=_set_verbosity,
        help="Show informational findings and details. Use -vv to also list every file opened.",
    ),
    click.option(
        "--debug", is_flag=True, expose_value=False, help="Show a traceback on internal errors."
    ),
)


def fail_on_option(codes: Iterable[str]) -> Callable[[Command], Command]:
    """Create ``--fail-on``, whose value is a tuple of severities and finding `codes`."""
    return click.option(
        "--fail-on",
        type=click.Choice([*sorted(map(str, codes)), "info", "warning", "error"]),
        multiple=True,
        default=["error"],
        show_default=True,
        metavar="CODE|SEVERITY",
        help="Exit 1 for findings with this code, or at or above this severity "
        "(info, warning, error). Can be repeated.",
    )


def require_distinct_files(*named: tuple[str, str | None]) -> None:
    """Refuse options with an empty name, or the same file: one would destroy the other.

    Args:
        named: each option with its file, None if it was not given.

    Raises:
        UsageError: there is such an option.
    """
    options: dict[str, str] = {}
    for option, name in named:
        if name is None or name == "-":
            continue
        if not name:
            raise click.UsageError(f"{option} names no file")
        other = options.setdefault(os.path.realpath(name), option)
        if other != option:
            raise click.UsageError(f"{other} and {option} name the same file: {name}")


def require_one_stdin(*names: str | None) -> None:
    """Refuse a second ``-``, beside that of ``--root``: the first would leave nothing to read.

    Raises:
        click.UsageError: more than one of the inputs' names is ``-``.
    """
    host = click.get_current_context().params.get("host")
    if [*names, host and host.root].count("-") > 1:
        raise click.UsageError("only one input can be '-', standard input")


textfile_option = click.option(
    "--textfile",
    type=click.Path(readable=False),
    metavar="FILE",
    help="Also write the Prometheus metrics to FILE, atomically, for node_exporter.",
)


def output_option(*more: str) -> Callable[[Command], Command]:
    """Make ``-o/--output`` with the common formats and those in `more`.

    Where ``prometheus`` is one of them, the command has ``--textfile``, too.
    """
    output = click.option(
        "-o",
        "--output",
        type=click.Choice(["text", "json", "yaml", *more]),
        default="text",
        show_default=True,
        help="Output format.",
    )
    return combine(textfile_option, output) if "prometheus" in more else output


def option_group(
    name: str, make: Callable[..., Any], options: Mapping[str, Callable[[Command], Command]]
) -> Callable[[Command], Command]:
    """Make a decorator that adds options, whose values the command takes as one.

    Args:
        name: the command's parameter.
        make: makes its value; takes those of the options by name.
        options: by the name of their value.
    """

    def add(command: Any) -> Any:
        @wraps(command)
        def run(**given: Any) -> Any:
            values = {key: given.pop(key) for key in options}
            return command(**{name: make(**values)}, **given)

        return combine(*options.values())(run)

    return add


def duration_option(
    *names: str, help_text: str, default: str | None = None, above_zero: bool = False
) -> Callable[[Command], Command]:
    """Make an option that takes a Go duration and gives nanoseconds."""
    lowest = 1 if above_zero else 0
    return _amount_option(names, "DURATION", parse_duration, lowest, default, help_text)


def size_option(
    *names: str, help_text: str, default: str | None = None, what: str = "above 0"
) -> Callable[[Command], Command]:
    """Make an option that takes a quantity above 0 and gives bytes; another is not `what`."""

    def parse(text: str) -> int:
        return parse_quantity(text).value

    return _amount_option(names, "QUANTITY", parse, 1, default, help_text, what)


def _amount_option(
    names: tuple[str, ...],
    metavar: str,
    parse: Callable[[str], int],
    lowest: int,
    default: str | None,
    help_text: str,
    what: str = "above 0",
) -> Callable[[Command], Command]:
    def convert(_ctx: Any, _param: Any, value: str | None) -> int | None:
        if value is None:
            return None
        try:
            amount = parse(value)
        except InputError as error:
            raise click.BadParameter(str(error)) from None
        if amount < lowest:
            raise click.BadParameter(f"{value} is {f'not {what}' if lowest else 'negative'}")
        return amount

    return click.option(
        *names,
        metavar=metavar,
        callback=convert,
        default=default,
        show_default=default is not None,
        help=help_text,
    )
