"""Split a text log into messages, each with its node, timestamp and program.

Prefixes are recognized only at the start of a line. Text that a pod injected into another
program's message therefore stays part of that message.
"""

from __future__ import annotations

import re

from attrs import frozen

from memqos.base._util import parse_int
from memqos.formats.log_envelope import RUNS_KUBELET, USERSPACE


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
SYSLOG_TIME = rf"\w[\w.]{{1,5}} +[0-9]{{1,2}} {_CLOCK}"
_DMESG_TIME = (
    r"[0-9]{1,12}\.[0-9]{1,9}"
    r"|[\w. ]{3,20} [0-9:]{8} (?:[A-Z]{3,5} )?[0-9]{4}"  # dmesg -T
    r"|[A-Z][a-z]{2} ?[0-9]+ [0-9:]{5}|\+[0-9.]+"  # dmesg -H
    rf"|{_ISO_TIME}"  # talosctl dmesg
)
_JOURNAL_TIME = rf"{SYSLOG_TIME}|{_ISO_TIME}|\w{{3}} {_ISO_TIME} \S{{1,6}}|[0-9]{{10}}\.[0-9]+"
HOST = r"[\w.:-]{1,253}"
_FACILITY = r"(?:(?P<facility>[a-z]{3,8}) *: *[a-z]{3,7} *: )?"

# Quotation marks of mail, the file name and line number of grep, or a console's login prompt.
_DECORATION = re.compile(
    r"[\s>|│]*(?:[\w./-]{0,255}(?:log|messages|dmesg|txt)[\w.-]{0,20}"
    r"(?::(?! )|-(?=\[|[A-Z][a-z]{2} )))?"
    r"(?:[0-9]{1,9}[:-] ?(?=[A-Z[]))?(?:\S{1,253} login: )?(?:<[0-9]+>)?"
)
# The opening bracket is optional because it is often lost when a log is copied.
_DMESG_PREFIX = re.compile(
    rf"(?:(?P<node>{HOST}): +)??{_FACILITY}(?:\[ *)?(?P<when>{_DMESG_TIME})"
    r"(?: <[^>]{1,20}>)?\]:? ?(?:\[ *[TC][0-9]+\] ?)?"
)
_JOURNAL_PREFIX = re.compile(rf"(?:(?P<node>{HOST}): )??{_FACILITY}(?P<when>{_JOURNAL_TIME})\s")
_TALOS_PREFIX = re.compile(rf"(?:{HOST}:)? *[a-z]{{3,8}}: +[a-z]{{3,7}}: \[{_ISO_TIME}\]: ")
_SYSLOG_PREFIX = re.compile(
    rf"^(?:(?:{_JOURNAL_TIME}) {HOST} [^\s:]+:)?(?: (?=\S))?(?:\[ *[0-9]+\.[0-9]+\] )?"
)
_KMSG_PREFIX = re.compile(r"([0-9]{1,9}),[0-9]{1,20},([0-9]{1,20}),[^;]{1,99};")
_FIRST_USERSPACE_PRIORITY = 8
_PROGRAM = re.compile(
    r"(?:(?P<node>[\w.*<>-]{1,253}) )?(?:kern\.[a-z]{3,7} )?"  # BusyBox adds the priority.
    r"(?P<program>kernel|kubelet|earlyoom|nohang|[^\s:[\]]{1,64}\[[0-9]+\]): ?"
)


def strip_syslog_prefix(text: str) -> str:
    """Remove what log collectors leave before a message: a header, a space, or the uptime."""
    return _SYSLOG_PREFIX.sub("", text, count=1)


def parse_line(raw: str, number: int) -> LogLine:
    """Split a line into its prefix and its message."""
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
