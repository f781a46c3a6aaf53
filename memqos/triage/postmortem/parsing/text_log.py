"""Split a text log into messages."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.formats.log_envelope import PROBE_EVENT
from memqos.formats.log_fragments import is_in_json_string
from memqos.formats.long_logs import numbered_lines
from memqos.triage.postmortem.parsing.log_lines import (
    HOST,
    SYSLOG_TIME,
    LogLine,
    parse_line,
)


# The only multi-line messages in an OOM report. rsyslog and /dev/kmsg escape their newlines.
_STATISTICS = re.compile(r"\s*(?:Memory cgroup stats for |Mem-Info:|anon |cache |active_anon:)")
_NEWLINE = re.compile(r"\n|#012|\\x0a")
_COUNTERS = re.compile(r"(?:\w+[ :][0-9]+\b ?)+")
_LOST_NEWLINE = re.compile(
    rf"(?<=\S) +(?=\[ *[0-9]+\.[0-9]{{6}}\] |{SYSLOG_TIME} {HOST} kernel: )"
)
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
    first, second = parse_line(text, 0), _LOST_NEWLINE.search(text)
    if not (second and first.may_be_kernel) or PROBE_EVENT.search(text, 0, second.start()):
        return False
    # Talos ends its own messages with JSON.
    return first.text.startswith("[talos] ") or not is_in_json_string(text, second.start())


def _join_continuations(raw_lines: Iterable[tuple[int, str]]) -> Iterator[LogLine]:
    """Join indented and wrapped lines to the message that they continue."""
    message = LogLine("")
    continuations: list[str] = []
    message_indent = previous_width = 0
    for number, raw in raw_lines:
        line = parse_line(raw.rstrip(), number)
        indent = len(raw) - len(raw.lstrip())
        is_indented = indent > message_indent + 1 or raw.startswith("\t", message_indent)
        lacks_prefix = message.has_prefix and not line.has_prefix
        # An indented line may imitate a prefix: a probe's output or an executable's name can.
        # A kernel message with less indentation than a prefix was only pasted unevenly.
        is_past_prefix = indent >= message_indent + _MIN_PREFIX_WIDTH
        # talosctl keeps the kernel's own indentation of statistics, which is at most one space.
        is_unwrapped = indent > message_indent or message.is_talos
        is_counters = lacks_prefix and is_unwrapped and _continues_statistics(message, raw)
        is_further_line = is_indented and (lacks_prefix or not message.may_be_kernel)
        if is_past_prefix or is_further_line or is_counters:
            continuations.append(f"\n{raw.strip()}")
        elif lacks_prefix and previous_width >= _MIN_WRAP_COLUMN:
            continuations.append(raw.rstrip("\r"))
        else:
            yield from _joined_message(message, continuations)
            if line.when.startswith("+"):  # dmesg -H prints offsets from the previous line.
                line = evolve(line, when=message.when)
            message, message_indent, continuations = line, indent, []
        previous_width = len(raw)
    yield from _joined_message(message, continuations)


def _continues_statistics(message: LogLine, raw: str) -> bool:
    return bool(_STATISTICS.match(message.text) and _COUNTERS.fullmatch(raw.strip()))


def _joined_message(message: LogLine, continuations: list[str]) -> Iterator[LogLine]:
    if continuations:
        yield evolve(message, text=message.text + "".join(continuations))
    elif message.text:
        yield message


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
