"""Runs the command line and maps what happened to an exit status."""

from __future__ import annotations

import os
import re
import sys
from contextlib import suppress
from typing import TextIO

import click
from click.exceptions import Exit

from memqos._util import did_you_mean
from memqos.errors import MemqosError, redact_urls
from memqos_cli.exit_codes import BROKEN_PIPE, INTERRUPTED, NO_ANSWER, USAGE, YES
from memqos_cli.output.terminal import printable


def run(arguments: list[str], name: str = "memqos") -> int:
    """Run memqos with its command-line arguments, called `name`; return the exit status."""
    if not has_output():
        return _fail("memqos: standard output is closed", NO_ANSWER)
    try:
        return _run(arguments, name)
    finally:
        drop_unwritten(sys.stdout)
        drop_unwritten(sys.stderr)


def has_output() -> bool:
    """Return whether standard output is open; open standard error if the caller closed it."""
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
    return sys.stdout is not None


def _run(arguments: list[str], name: str) -> int:
    if "\0" in "".join(arguments):  # from another program: a shell cannot pass one
        return _fail("memqos: an argument cannot have a NUL", USAGE)
    from memqos_cli.main import cli

    if "_MEMQOS_COMPLETE" in os.environ:
        cli.main(arguments, prog_name="memqos")
    try:
        try:
            # Not cli.main(): it turns a closed pipe into exit status 1, which means "no" here.
            with cli.make_context(name, list(arguments)) as context:
                cli.invoke(context)
            code = YES
        except Exit as end:
            code = end.exit_code
        sys.stdout.flush()
    except click.UsageError as error:
        command = error.ctx.command_path if error.ctx else "memqos"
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
