"""Refuse a command line whose files or standard input cannot be used as it says."""

from __future__ import annotations

import os
import stat
from contextlib import suppress

import click

from memqos.adapters.fs.stdin import has_unread_input


def require_distinct_files(*named: tuple[str, str | None]) -> None:
    """Check that no path is empty and that no two options name the same file.

    Args:
        named: Pairs of an option name and its path, which is None if the option is unset.

    Raises:
        click.UsageError: A path is empty, or two paths refer to the same file.
    """
    options: dict[str, str] = {}
    for option, name in named:
        if name is None or name == "-":
            continue
        if not name:
            raise click.UsageError(f"{option} requires a file name")
        other = options.setdefault(os.path.realpath(name), option)
        if other != option:
            raise click.UsageError(f"{other} and {option} name the same file: {name}")


def require_one_stdin(*names: str | None) -> None:
    """Check that at most one input, including --root and SNAPSHOT, reads standard input.

    Raises:
        click.UsageError: More than one input is ``-``.
    """
    values = click.get_current_context().params
    if [*names, values.get("root"), values.get("snapshot")].count("-") > 1:
        raise click.UsageError("only one input can be '-' (standard input)")


def refuse_unread_input(*names: str | None, includes_idle: bool = False) -> None:
    """Check that standard input has no data that the inputs `names` leave unread.

    With `includes_idle`, an open pipe counts even while it is empty. That is for a command that
    expects input, because a slow writer such as ``helm template`` may not have written yet.

    Raises:
        click.UsageError: It has. See `has_unread_input`.
    """
    if has_unread_input(names, includes_idle=includes_idle):
        raise click.UsageError(
            "standard input is redirected, but the command line does not say to read it; "
            "add '-' to read it, or '</dev/null' to ignore it"
        )


def require_rereadable(*names: str | None) -> None:
    """Check that each input can be read more than once, unlike standard input or a pipe.

    Raises:
        click.UsageError: An input is ``-`` or a pipe, such as ``<(command)``.
    """
    for name in filter(None, names):
        with suppress(OSError):  # the reader reports a missing file
            if name == "-" or stat.S_ISFIFO(os.stat(name).st_mode):
                source = "standard input" if name == "-" else f"the pipe {name}"
                raise click.UsageError(f"{source} cannot be read repeatedly; pass a file")
