"""Split a text log into messages, each with its node, timestamp and program.

Prefixes are recognized only at the start of a line. Text that a pod injected into another
program's message therefore stays part of that message.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from attrs import evolve, frozen

from memqos.base._util import parse_int
from memqos.formats.log_envelope import PROBE_EVENT, RUNS_KUBELET, USERSPACE, is_in_json_string
from memqos.formats.long_logs import numbered_lines


@frozen
class LogLine:
    """One log message. The node, timestamp and program are empty if the log omits them."""

    text: str
    node: str = ""
    when: str = ""
    program: str = ""
    #: The line of the input on which the message starts, if known.
    number: int | None = None
    #: Whether the line has the prefix of talosctl dmesg.
    is_talos: bool = False

    @property
    def has_prefix(self) -> bool:
        """Whether the line has a log prefix, such as a timestamp."""
        return bool(self.node or self.when or self.program)

    @property
    def may_be_kernel(self) -> bool:
        """Whether the line could have come from the kernel."""
        return self.program in ("", "kernel")

    @property
    def may_be_kubelet(self) -> bool:
        """Whether the line could have come from kubelet, or from a program that embeds it."""
        return not self.program.endswith("]") or bool(RUNS_KUBELET.search(self.program))


KLOG_HEADER = re.compile(r"[IWEF](?P<when>[0-9]{4} [0-9:.]{8,15}) +[0-9]+ [\w.-]+\.go:[0-9]+\] ")

_CLOCK = r"[0-9]{2}:[0-9]{2}:[0-9]{2}(?:[.,][0-9]{1,9})?"
_ISO_TIME = rf"[0-9]{{4}}[-/][0-9]{{2}}[-/][0-9]{{2}}[T ]{_CLOCK}(?:Z|[+-][0-9:]{{2,5}})?"
_SYSLOG_TIME = rf"\w[\w.]{{1,5}} +[0-9]{{1,2}} {_CLOCK}"
_DMESG_TIME = (
    r"[0-9]{1,12}\.[0-9]{1,9}"
    r"|[\w. ]{3,20} [0-9:]{8} (?:[A-Z]{3,5} )?[0-9]{4}"  # dmesg -T
    r"|[A-Z][a-z]{2} ?[0-9]+ [0-9:]{5}|\+[0-9.]+"  # dmesg -H
    rf"|{_ISO_TIME}"  # talosctl dmesg
)
_JOURNAL_TIME = rf"{_SYSLOG_TIME}|{_ISO_TIME}|\w{{3}} {_ISO_TIME} \S{{1,6}}|[0-9]{{10}}\.[0-9]+"
_HOST = r"[\w.:-]{1,253}"
_FACILITY = r"(?:(?P<facility>[a-z]{3,8}) *: *[a-z]{3,7} *: )?"

# Quotation marks of mail, the file name and line number of grep, or a console's login prompt.
_DECORATION = re.compile(
    r"[\s>|│]*(?:[\w./-]{0,255}(?:log|messages|dmesg|txt)[\w.-]{0,20}"
    r"(?::(?! )|-(?=\[|[A-Z][a-z]{2} )))?"
    r"(?:[0-9]{1,9}[:-] ?(?=[A-Z[]))?(?:\S{1,253} login: )?(?:<[0-9]+>)?"
)
# The opening bracket is optional because it is often lost when a log is copied.
_DMESG_PREFIX = re.compile(
    rf"(?:(?P<node>{_HOST}): +)??{_FACILITY}(?:\[ *)?(?P<when>{_DMESG_TIME})"
    r"(?: <[^>]{1,20}>)?\]:? ?(?:\[ *[TC][0-9]+\] ?)?"
)
_JOURNAL_PREFIX = re.compile(rf"(?:(?P<node>{_HOST}): )??{_FACILITY}(?P<when>{_JOURNAL_TIME})\s")
_TALOS_PREFIX = re.compile(rf"(?:{_HOST}:)? *[a-z]{{3,8}}: +[a-z]{{3,7}}: \[{_ISO_TIME}\]: ")
_SYSLOG_PREFIX = re.compile(
    rf"^(?:(?:{_JOURNAL_TIME}) {_HOST} [^\s:]+:)?(?: (?=\S))?(?:\[ *[0-9]+\.[0-9]+\] )?"
)
_KMSG_PREFIX = re.compile(r"([0-9]{1,9}),[0-9]{1,20},([0-9]{1,20}),[^;]{1,99};")
_FIRST_USERSPACE_PRIORITY = 8
_PROGRAM = re.compile(
    r"(?:(?P<node>[\w.*<>-]{1,253}) )?(?:kern\.[a-z]{3,7} )?"  # BusyBox adds the priority.
    r"(?P<program>kernel|kubelet|earlyoom|nohang|[^\s:[\]]{1,64}\[[0-9]+\]): ?"
)
# The only multi-line messages in an OOM report. rsyslog and /dev/kmsg escape their newlines.
_STATISTICS = re.compile(r"\s*(?:Memory cgroup stats for |Mem-Info:|anon |cache |active_anon:)")
_NEWLINE = re.compile(r"\n|#012|\\x0a")
_COUNTERS = re.compile(r"(?:\w+[ :][0-9]+\b ?)+")
_LOST_NEWLINE = re.compile(
    rf"(?<=\S) +(?=\[ *[0-9]+\.[0-9]{{6}}\] |{_SYSLOG_TIME} {_HOST} kernel: )"
)
_MIN_WRAP_COLUMN = 79
# journalctl and dmesg indent the further lines of a message by the width of its prefix.
_MIN_PREFIX_WIDTH = len("[    0.000000] ")
_SECONDS_PER_DAY = 24 * 3600
_TIME_OF_DAY = re.compile(r"([0-9]{2}):([0-9]{2}):([0-9]{2})")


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
    first, second = _parse_line(text, 0), _LOST_NEWLINE.search(text)
    if not (second and first.may_be_kernel) or PROBE_EVENT.search(text, 0, second.start()):
        return False
    # Talos ends its own messages with JSON.
    return first.text.startswith("[talos] ") or not is_in_json_string(text, second.start())


def strip_syslog_prefix(text: str) -> str:
    """Remove what log collectors leave before a message: a header, a space, or the uptime."""
    return _SYSLOG_PREFIX.sub("", text, count=1)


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


def seconds_between(earlier: str, later: str) -> float | None:
    """Return the seconds between two log timestamps, or None if they are not comparable."""
    start, end = _split_timestamp(earlier), _split_timestamp(later)
    if start is None or end is None or start[0] != end[0]:
        return None
    return end[1] - start[1]


def min_seconds_between(earlier: str, later: str) -> float:
    """Return the shortest time that can have passed between two log timestamps, or 0 if unknown.

    Dates come in many formats and languages, so a different date counts as the next day.
    """
    start, end = _split_timestamp(earlier), _split_timestamp(later)
    if start is None or end is None or bool(start[0]) != bool(end[0]):
        return 0
    return end[1] - start[1] + (0 if start[0] == end[0] else _SECONDS_PER_DAY)


def _split_timestamp(when: str) -> tuple[str, float] | None:
    """Split a log timestamp into a date and a number of seconds.

    If the timestamp is a time since boot, the date is an empty string.
    """
    if re.fullmatch(r"[0-9]+\.[0-9]+", when):
        return "", float(when)
    match = _TIME_OF_DAY.search(when)
    if match is None:
        return None
    hours, minutes, seconds = map(parse_int, match.groups())
    return when[: match.start()], hours * 3600 + minutes * 60 + seconds


def _join_continuations(raw_lines: Iterable[tuple[int, str]]) -> Iterator[LogLine]:
    """Join indented and wrapped lines to the message that they continue."""
    message = LogLine("")
    continuations: list[str] = []
    message_indent = previous_width = 0
    for number, raw in raw_lines:
        line = _parse_line(raw.rstrip(), number)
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


def _parse_line(raw: str, number: int) -> LogLine:
    if kmsg := _KMSG_PREFIX.match(raw):
        is_kernel = parse_int(kmsg[1]) < _FIRST_USERSPACE_PRIORITY
        program = "kernel" if is_kernel else USERSPACE
        microseconds = kmsg[2].zfill(7)
        when = f"{microseconds[:-6]}.{microseconds[-6:]}"
        return LogLine(raw[kmsg.end() :], when=when, program=program, number=number)
    node = when = program = ""
    text = _DECORATION.sub("", raw, count=1)
    is_talos = _TALOS_PREFIX.match(text) is not None
    if prefix := _DMESG_PREFIX.match(text) or _JOURNAL_PREFIX.match(text):
        node, when, text = prefix["node"] or "", prefix["when"], text[prefix.end() :]
        program = "kernel" if prefix["facility"] == "kern" else prefix["facility"] or ""
        if not program and prefix.re is _JOURNAL_PREFIX and text.startswith("\t"):
            program = USERSPACE  # klog indents the lines of a value, such as a probe's output.
    if not program and (origin := _PROGRAM.match(text)):
        node, program, text = origin["node"] or node, origin["program"], text[origin.end() :]
        if program == "kernel" and (uptime := _DMESG_PREFIX.match(text)):
            when, text = when or uptime["when"], text[uptime.end() :]
    if not program and (header := KLOG_HEADER.match(text)):
        when, program = when or header["when"], "kubelet"
    return LogLine(text, node, when, program, number, is_talos)
