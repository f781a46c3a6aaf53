"""Run a command and convert its errors to a short message and an exit code."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import TextIO

import click
from click.exceptions import Exit

from memqos.errors import MemqosError, redact_urls
from memqos_cli.exit_codes import BROKEN_PIPE, INTERRUPTED, OK, UNKNOWN, USAGE
from memqos_cli.main import cli
from memqos_cli.output.progress import progress_bar
from memqos_cli.output.terminal import error_lines


def invoke(command: click.Command, arguments: list[str], name: str, obj: object = None) -> None:
    """Run a click command with `obj` in its context. It raises `Exit` to set the exit code."""
    # Not command.main(): it turns a closed pipe into exit status 1, which means FAIL here.
    with command.make_context(name, list(arguments), obj=obj) as context:
        command.invoke(context)


def _dispatch(arguments: list[str], name: str) -> None:
    if "_MEMQOS_COMPLETE" in os.environ:
        cli.main(arguments, prog_name="memqos")
    invoke(cli, arguments, name)


def run(
    arguments: list[str],
    name: str = "memqos",
    dispatch: Callable[[list[str], str], None] = _dispatch,
) -> int:
    """Call `dispatch` with the arguments and the program name; map errors to an exit status."""
    if not has_output():
        return _fail("memqos: standard output is closed", UNKNOWN)
    try:
        return copy_context().run(_run, arguments, name, dispatch)  # keeps --quiet local
    finally:
        drop_unwritten(sys.stdout)
        drop_unwritten(sys.stderr)


def has_output() -> bool:
    """Return whether standard output is open. Redirect a closed standard error to /dev/null."""
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
    return sys.stdout is not None


def _run(arguments: list[str], name: str, dispatch: Callable[[list[str], str], None]) -> int:
    if "\0" in "".join(arguments):  # only possible when called from Python
        return _fail("memqos: arguments must not contain NUL characters", USAGE)
    try:
        with progress_bar():
            code = _exit_code(partial(dispatch, arguments, name))
        sys.stdout.flush()
    except click.UsageError as error:
        command = error.ctx.command_path if error.ctx else name
        if not arguments and error.ctx is not None:
            sys.stderr.write(f"{error.ctx.get_help()}\n")
            return USAGE
        from memqos_cli.suggestions import usage_text  # noqa: PLC0415 - slows down --help

        return _fail(f"{command}: {usage_text(error)} (see {command} --help)", USAGE)
    except click.Abort, KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        return BROKEN_PIPE
    except MemqosError as error:
        from memqos_cli.output.advice import error_text  # noqa: PLC0415 - slows down --help

        return _fail(f"memqos: {error_text(error)}", UNKNOWN)
    except MemoryError:
        return _fail("memqos: out of memory", UNKNOWN)
    except OSError as error:
        return _fail(f"memqos: {error.filename or 'output'}: {error.strerror}", UNKNOWN)
    except Exception as error:  # a crash must not look like a FAIL verdict
        if "--debug" in arguments:
            raise
        return _fail(
            f"memqos: internal error: {type(error).__name__}: {error} (--debug shows a traceback)",
            UNKNOWN,
        )
    return code


def _exit_code(call: Callable[[], None]) -> int:
    try:
        call()
    except Exit as exit_request:
        return exit_request.exit_code
    return OK


def _fail(line: str, code: int) -> int:
    with suppress(OSError):
        sys.stderr.write(error_lines(redact_urls(line)))
        sys.stderr.flush()
    return code


def drop_unwritten(stream: TextIO) -> None:
    """Flush `stream`. If that fails, redirect it to /dev/null to avoid another error at exit."""
    try:
        stream.flush()
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
