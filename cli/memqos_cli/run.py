"""Runs the command line and maps what happened to an exit status."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import TextIO

import click
from click.exceptions import Exit

from memqos._util import did_you_mean
from memqos.errors import MemqosError, redact_urls
from memqos_cli.exit_codes import BROKEN_PIPE, INTERRUPTED, NO_ANSWER, USAGE, YES
from memqos_cli.output.terminal import printable


def invoke(command: click.Command, arguments: list[str], name: str, obj: object = None) -> int:
    """Run a click command with `obj` in its context, and return its exit status."""
    try:
        # Not command.main(): it turns a closed pipe into exit status 1, which means "no" here.
        with command.make_context(name, list(arguments), obj=obj) as context:
            command.invoke(context)
    except Exit as end:
        return end.exit_code
    return YES


def _dispatch(arguments: list[str], name: str) -> int:
    from memqos_cli.main import cli

    if "_MEMQOS_COMPLETE" in os.environ:
        cli.main(arguments, prog_name="memqos")
    return invoke(cli, arguments, name)


def run(
    arguments: list[str],
    name: str = "memqos",
    dispatch: Callable[[list[str], str], int] = _dispatch,
) -> int:
    """Call `dispatch` with the arguments and the program name; map errors to an exit status."""
    if not has_output():
        return _fail("memqos: standard output is closed", NO_ANSWER)
    try:
        return _run(arguments, name, dispatch)
    finally:
        drop_unwritten(sys.stdout)
        drop_unwritten(sys.stderr)


def has_output() -> bool:
    """Return whether standard output is open; open standard error if the caller closed it."""
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
    return sys.stdout is not None


def _run(arguments: list[str], name: str, dispatch: Callable[[list[str], str], int]) -> int:
    if "\0" in "".join(arguments):  # from another program: a shell cannot pass one
        return _fail("memqos: an argument cannot have a NUL", USAGE)
    try:
        code = dispatch(arguments, name)
        sys.stdout.flush()
    except click.UsageError as error:
        command = error.ctx.command_path if error.ctx else name
        if not arguments and error.ctx is not None:
            sys.stderr.write(f"{error.ctx.get_help()}\n")
            return USAGE
        text = _nearest(" ".join(error.format_message().split()))
        if isinstance(error, click.NoSuchOption) and error.option_name in ("-k", "--kustomize"):
            text = f"no {error.option_name}; pipe it: kubectl kustomize DIR | {command} -f -"
        return _fail(f"{command}: {text} (see {command} --help)", USAGE)
    except (click.Abort, KeyboardInterrupt):
        return INTERRUPTED
    except BrokenPipeError:
        return BROKEN_PIPE  # nobody reads any more
    except MemqosError as error:
        return _fail(f"memqos: {error}", NO_ANSWER)
    except MemoryError:
        return _fail("memqos: out of memory", NO_ANSWER)
    except OSError as error:
        return _fail(f"memqos: {error.filename or 'output'}: {error.strerror}", NO_ANSWER)
    except Exception as error:  # a crash must not look like the answer "no"
        if "--debug" in arguments:
            raise
        return _fail(
            f"memqos: internal error: {type(error).__name__}: {error} (--debug shows where)",
            NO_ANSWER,
        )
    return code


def _nearest(message: str) -> str:
    """Of many choices, name the nearest in place of them all."""
    head, middle, choices = message.partition(" is not one of ")
    if not middle:
        return message
    value = head.rpartition(": ")[2].strip("'")
    hint = did_you_mean(value, re.findall(r"[^', ]+", choices.rstrip(".")))
    return f"{head} is not known; {hint}" if hint else message


def _fail(line: str, code: int) -> int:
    with suppress(OSError):
        sys.stderr.write(printable(redact_urls(line)) + "\n")
        sys.stderr.flush()
    return code


def drop_unwritten(stream: TextIO) -> None:
    """Drop what a full disk or a closed pipe did not take: it would fail once more at exit."""
    try:
        stream.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
