"""What a terminal needs: safe characters, columns, colour where it is wanted."""

from __future__ import annotations

import errno
import os
import select
import sys
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from time import gmtime, strftime
from typing import TextIO

import click


#: Where the context of a command keeps whether --quiet was given.
QUIET = "memqos.quiet"


_LONGEST = 2000
_WIDEST = 99


def printable(text: str) -> str:
    """Escape control characters and cut monsters: names in files are not to steer a terminal."""
    if len(text) > _LONGEST:
        text = f"{text[:_LONGEST]}... ({len(text)} characters)"
    return escape(text)


def escape(text: str) -> str:
    """Escape control characters, and whatever else is not printable, as Python does."""
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode() for char in text
    )


def note(text: str, *, always: bool = False) -> None:
    """Write one line to standard error. --quiet hides it, unless `always` is set."""
    context = click.get_current_context(silent=True)
    if not always and context is not None and context.meta.get(QUIET):
        return
    with suppress(OSError):  # nobody listens; the answer matters more
        sys.stderr.write(f"memqos: {printable(text)}\n")
        sys.stderr.flush()


def note_replaced(path: str) -> None:
    """Say that a file is there already, before a command that made another one writes it."""
    if os.path.isfile(path):
        note(f"replaces {path}")


def offer(stream: TextIO, line: str) -> None:
    """Write a line, cut to what fits a pipe at once, without waiting for a reader.

    Raises:
        OSError: it cannot be written; BlockingIOError where nobody reads, and the line is dropped.
    """
    stream.flush()
    try:
        descriptor = stream.fileno()
    except (OSError, ValueError):  # no file
        stream.write(line)
        stream.flush()
        return
    poll = select.poll()
    poll.register(descriptor, select.POLLOUT)
    if not poll.poll(0):
        raise BlockingIOError(errno.EAGAIN, "nobody reads it")
    data = line.encode("utf-8", "replace")
    if len(data) > select.PIPE_BUF:
        data = data[: select.PIPE_BUF - 1] + b"\n"
    os.write(descriptor, data)


def write(text: str) -> None:
    """Write a result to standard output, in UTF-8 whatever the locale."""
    write_bytes(text.encode("utf-8", "replace"))


def write_bytes(data: bytes | memoryview) -> None:
    """Write binary data to standard output."""
    sys.stdout.flush()
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def colour(text: str, name: str) -> str:
    """Colour a text, on a terminal only and not with NO_COLOR."""
    wanted = sys.stdout.isatty() and not os.environ.get("NO_COLOR")
    if not wanted or os.environ.get("TERM") == "dumb":
        return text
    return click.style(text, fg=name)


def _columns() -> int:
    """Return the width of the terminal, at most 99; of a file or pipe, always that."""
    if not sys.stdout.isatty():
        return _WIDEST
    from shutil import get_terminal_size

    return min(_WIDEST, get_terminal_size().columns)


def utc(time: float, form: str) -> str:
    """Write seconds since the epoch as a date or time of day, in UTC."""
    return strftime(form, gmtime(time))


def wrap(text: str, indent: int = 0) -> str:
    """Break a paragraph into lines that fit; all but the first are indented."""
    from textwrap import fill

    return fill(
        printable(text),
        max(_columns(), indent + 20),
        initial_indent=" " * indent,
        subsequent_indent=" " * indent,
        break_long_words=False,
        break_on_hyphens=False,
    )[indent:]


def table(
    header: Sequence[str], rows: Iterable[Sequence[str]], *, figures: Collection[int] = ()
) -> str:
    """Lay out columns as kubectl does: upper-case titles, three spaces between.

    Those numbered in `figures` are aligned on the right.
    """
    lines = [tuple(header), *(tuple(printable(cell) for cell in row) for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines)]
    return "".join(
        "   ".join(
            cell.rjust(width) if column in figures else cell.ljust(width)
            for column, (cell, width) in enumerate(zip(line, widths))
        ).rstrip()
        + "\n"
        for line in lines
    )
