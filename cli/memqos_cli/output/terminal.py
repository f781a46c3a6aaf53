"""Terminal output: escaping, wrapping, tables and color."""

from __future__ import annotations

import errno
import os
import re
import select
import sys
import textwrap
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from time import gmtime, strftime
from typing import TextIO

import click

from memqos_cli.output.progress import erase_progress, make_room_for_output


WIDTH = 80
_MAX_TEXT_LENGTH = 2000
# What stays on one line: 'quoted text', "(see ...)", and a command such as "memqos explain-oom".
_UNBREAKABLE = r"(?<!\w)'[^']+'(?!\w)|\(see [\w -]+\)|memqos \w+-[\w-]+"
# The "::" that starts a line, even after spaces, as in GitHub's command "::error::message".
_LEADING_COLONS = re.compile(r"(?<![^\r\n])([^\S\r\n]*)::")
#: Whether `note` prints only essential messages. --quiet sets it.
QUIET = ContextVar("quiet", default=False)


def printable(text: str) -> str:
    """Escape and truncate untrusted text, so that it cannot control or flood a terminal."""
    if len(text) > _MAX_TEXT_LENGTH:
        text = f"{text[:_MAX_TEXT_LENGTH]}... ({len(text)} characters)"
    return escape(text)


def elide(text: str, length: int, *, tail: int = 0) -> str:
    """Fit text into `length` characters with an ellipsis, keeping the last `tail` of them."""
    if len(text) <= length:
        return text
    return f"{text[: length - tail - 1]}…{text[len(text) - tail :]}"


def escape(text: str) -> str:
    """Replace unprintable characters and workflow commands with Python escape sequences."""
    text = escape_workflow_commands(text)
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode() for char in text
    )


def escape_workflow_commands(text: str) -> str:
    """Escape text that a GitHub Actions runner would execute if it appeared in a step's output.

    The runner looks for ``::`` at the start of a line and for ``##[`` anywhere (ActionCommand in
    actions/runner). The escape sequences leave the value of a JSON string unchanged.
    """
    text = text.replace("##[", r"##\u005b")
    return _LEADING_COLONS.sub(r"\1\\u003a:", text) if "::" in text else text


def note(text: str, *, always: bool = False) -> None:
    """Write a message to standard error. --quiet hides it, unless `always` is set."""
    if not always and QUIET.get():
        return
    erase_progress()
    with suppress(OSError):  # a closed standard error must not cost the result
        sys.stderr.write(error_lines(f"memqos: {text}"))
        sys.stderr.flush()


def note_replaced(path: str) -> None:
    """Print a note if an existing file is about to be overwritten."""
    if os.path.isfile(path):
        note(f"overwriting {path}")


def write_nonblocking(stream: TextIO, line: str) -> None:
    """Write a line without blocking, truncated to the size of an atomic pipe write.

    Raises:
        BlockingIOError: The pipe is full, and the line was dropped.
        OSError: The write failed.
    """
    line = escape_workflow_commands(line)
    stream.flush()
    try:
        descriptor = stream.fileno()
    except OSError, ValueError:  # an in-memory stream
        stream.write(line)
        stream.flush()
        return
    poll = select.poll()
    poll.register(descriptor, select.POLLOUT)
    if not poll.poll(0):
        raise BlockingIOError(errno.EAGAIN, "the output pipe is full")
    data = line.encode("utf-8", "replace")
    if len(data) > select.PIPE_BUF:
        data = data[: select.PIPE_BUF - 1] + b"\n"
    os.write(descriptor, data)


def write(text: str, *, is_annotations: bool = False) -> None:
    """Write text to standard output as UTF-8, regardless of the locale.

    Workflow commands are escaped, unless the text consists of memqos's own GitHub annotations.
    """
    if not is_annotations:
        text = escape_workflow_commands(text)
    write_bytes(text.encode("utf-8", "replace"))


def write_bytes(data: bytes | memoryview) -> None:
    """Write binary data to standard output."""
    make_room_for_output()
    sys.stdout.flush()
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def color(text: str, name: str | None = None, *, bold: bool = False) -> str:
    """Style text if standard output is a terminal and NO_COLOR is not set."""
    if not _is_terminal(sys.stdout) or os.environ.get("NO_COLOR"):
        return text
    return click.style(text, fg=name, bold=bold or None)


def _is_terminal(stream: TextIO) -> bool:
    return stream.isatty() and os.environ.get("TERM") != "dumb"


def error_lines(text: str) -> str:
    """Format a message for standard error.

    On a terminal, the message is wrapped. In a pipe or log, it stays on one line.

    Paths and quoted commands are never split, so that they can be copied.
    """
    text = printable(text)
    if _is_terminal(sys.stderr):
        # NUL can stand in for a space, because `printable` has escaped any real one.
        text = re.sub(_UNBREAKABLE, lambda match: match[0].replace(" ", "\0"), text)
        text = _fill(text, _columns(sys.stderr), 0, 2).replace("\0", " ")
    return escape_workflow_commands(text) + "\n"


def _columns(stream: TextIO) -> int:
    """Return the width to wrap text at: 80 columns, or fewer on a narrow terminal."""
    try:
        return min(WIDTH, os.get_terminal_size(stream.fileno()).columns or WIDTH)
    except OSError, ValueError:  # not a terminal
        return WIDTH


def utc(time: float, pattern: str) -> str:
    """Format seconds since the epoch in UTC, using a strftime pattern."""
    return strftime(pattern, gmtime(time))


def fill(text: str, first_indent: int, indent: int) -> str:
    """Escape and wrap text, with separate indents for the first line and the other lines."""
    return _fill(printable(text), _columns(sys.stdout), first_indent, indent)


def _fill(text: str, width: int, first_indent: int, indent: int) -> str:
    return textwrap.fill(
        text,
        max(width, indent + 20),
        initial_indent=" " * first_indent,
        subsequent_indent=" " * indent,
        break_long_words=False,
        break_on_hyphens=False,
    )


def table(
    header: Sequence[str], rows: Iterable[Sequence[str]], *, align_right: Collection[int] = ()
) -> str:
    """Format a table in kubectl's style. `align_right` has the indexes of numeric columns."""
    lines = [tuple(header), *(tuple(printable(cell) for cell in row) for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    spare_per_gap = (WIDTH - sum(widths)) // max(len(widths) - 1, 1)
    gap = "  " if spare_per_gap == 2 else "   "  # Narrow the gaps only if that makes it fit.
    return "".join(
        gap.join(
            cell.rjust(width) if column in align_right else cell.ljust(width)
            for column, (cell, width) in enumerate(zip(line, widths, strict=True))
        ).rstrip()
        + "\n"
        for line in lines
    )
