"""Split a text log into messages, which do not always coincide with its lines.

A terminal wraps long lines, and a web page joins them. A message can also have *further lines*,
which dmesg and journalctl indent. A pod can write those, with a line break in its probe output or
in the name of an executable. Each message is therefore first put together, and then cut to its
first line. Only the kernel's memory statistics keep their further lines.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.formats.line_numbers import numbered_lines
from memqos.formats.log_envelope import PROBE_EVENT
from memqos.formats.log_fragments import is_in_json_string
from memqos.triage.postmortem.parsing.log_lines import HOST, SYSLOG_TIME, LogLine, parse_line


# The start of the only multi-line messages in an OOM report.
_STATISTICS = re.compile(r"\s*(?:Memory cgroup stats for |Mem-Info:|anon |cache |active_anon:)")
# A line break, also as rsyslog and /dev/kmsg escape it.
_NEWLINE = re.compile(r"\n|#012|\\x0a")
# A line of statistics: `anon 4096` or `active_anon:7 isolated_anon:0`.
_COUNTERS = re.compile(r"(?:\w+[ :][0-9]+\b ?)+")
# The space before a prefix within a line: `[  123.456789] ` or `Dec 17 12:00:00 node-a kernel: `.
_LOST_NEWLINE = re.compile(
    rf"(?<=\S) +(?=\[ *[0-9]+\.[0-9]{{6}}\] |{SYSLOG_TIME} {HOST} kernel: )"
)
# A shorter line was not wrapped by a terminal of 80 columns or more.
_MIN_WRAP_COLUMN = 79
# journalctl and dmesg indent the further lines of a message by the width of its prefix.
_MIN_PREFIX_WIDTH = len("[    0.000000] ")


def parse_text_log(text: str, first_line: int = 1) -> Iterator[LogLine]:
    """Yield the messages in the output of dmesg, journalctl, syslog, talosctl or a console."""
    stripped = text.rstrip()
    raw_lines = numbered_lines(stripped, first_line)
    if "\n" not in stripped and _has_lost_newlines(text):
        raw_lines = ((first_line, raw) for raw in _LOST_NEWLINE.split(stripped))
    for message in _join_continuations(raw_lines):
        yield from split_message(message)


def _has_lost_newlines(text: str) -> bool:
    """Return whether a line consists of several kernel messages that a web page has joined."""
    first_message = parse_line(text, number=0)
    gap = _LOST_NEWLINE.search(text)
    if gap is None or not first_message.may_be_kernel:
        return False
    # A pod can imitate a second prefix in its probe output, which an Event or a record quotes.
    if PROBE_EVENT.search(text, 0, gap.start()):
        return False
    if first_message.text.startswith("[talos] "):  # Talos ends its own messages with JSON.
        return True
    return not is_in_json_string(text, gap.start())


def _join_continuations(raw_lines: Iterable[tuple[int, str]]) -> Iterator[LogLine]:
    """Join further lines and wrapped lines to the message that they continue."""
    message = LogLine("")
    continuations: list[str] = []
    message_indent = previous_width = 0
    for number, raw in raw_lines:
        line = parse_line(raw.rstrip(), number)
        indent = len(raw) - len(raw.lstrip())
        lacks_prefix = message.has_prefix and not line.has_prefix

        if _is_further_line(message, message_indent, raw, indent, lacks_prefix=lacks_prefix):
            continuations.append(f"\n{raw.strip()}")
        elif lacks_prefix and previous_width >= _MIN_WRAP_COLUMN:
            continuations.append(raw.rstrip("\r"))  # A terminal has wrapped the previous line.
        else:
            if joined := _joined_message(message, continuations):
                yield joined
            if line.when.startswith("+"):  # dmesg -H prints offsets from the previous line.
                line = evolve(line, when=message.when)
            message, message_indent, continuations = line, indent, []
        previous_width = len(raw)
    if joined := _joined_message(message, continuations):
        yield joined


def _is_further_line(
    message: LogLine, message_indent: int, raw: str, indent: int, *, lacks_prefix: bool
) -> bool:
    """Return whether the line `raw` follows a line break within `message`.

    `lacks_prefix` says that the message has a log prefix, and this line has none.
    """
    extra_indent = indent - message_indent  # A pasted log can be indented as a whole.
    if extra_indent >= _MIN_PREFIX_WIDTH:
        return True  # Any prefix on this line is an imitation.

    if extra_indent > 1 or raw.startswith("\t", message_indent):
        # A kernel message that is indented by less than a prefix was only pasted unevenly.
        is_uneven_paste = message.may_be_kernel and not lacks_prefix
        return not is_uneven_paste

    # The kernel itself indents statistics by at most one space, and talosctl adds nothing to that.
    if lacks_prefix and (extra_indent == 1 or message.is_talos):
        return bool(_STATISTICS.match(message.text) and _COUNTERS.fullmatch(raw.strip()))
    return False


def _joined_message(message: LogLine, continuations: list[str]) -> LogLine | None:
    """Return the complete message, or None for an empty line."""
    if continuations:
        return evolve(message, text=message.text + "".join(continuations))
    return message if message.text else None


def split_message(message: LogLine) -> Iterator[LogLine]:
    """Split multi-line kernel statistics into lines. Truncate other messages to one line."""
    if message.may_be_kernel and _STATISTICS.match(message.text):
        first, *others = _NEWLINE.split(message.text)
        yield evolve(message, text=first)
        # A process can be named "anon ", so that a message about it starts like statistics.
        for text in others:
            if _COUNTERS.fullmatch(text.strip()):
                yield evolve(message, text=text)
    elif "\n" in message.text:
        yield evolve(message, text=message.text.partition("\n")[0])
    else:
        yield message
