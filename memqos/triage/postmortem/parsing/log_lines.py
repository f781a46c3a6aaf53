"""Read the node, timestamp and program from the prefix of a log line.

dmesg, journalctl, syslog, talosctl and /dev/kmsg each have their own prefix.
Prefixes are recognized only at the start of a line. Text that a pod injected into another
program's message therefore stays part of that message.
"""

from __future__ import annotations

import re

from attrs import frozen

from memqos.base._util import parse_int
from memqos.formats.k0s_logs import K0S_HEADER
from memqos.formats.log_envelope import RUNS_KUBELET, USERSPACE


@frozen
class LogLine:
    """One log message. The node, timestamp and program are empty if the log omits them."""

    text: str
    node: str = ""
    when: str = ""
    #: "kernel", a process of the journal such as "app[7]", or a name without brackets: a known
    #: program such as "kubelet", or a syslog facility such as "user".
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
    def names_process(self) -> bool:
        """Whether the journal or a log record attributes the line to a userspace process."""
        return self.program.endswith("]")

    @property
    def may_be_kernel(self) -> bool:
        """Whether the line could have come from the kernel."""
        return self.program in ("", "kernel")

    @property
    def may_be_kubelet(self) -> bool:
        """Whether the line could have come from kubelet, or from a program that embeds it."""
        return not self.names_process or bool(RUNS_KUBELET.search(self.program))


#: How kubelet's logger starts a message: `I0303 10:05:00.000001 812 prober.go:120] `.
KLOG_HEADER = re.compile(r"[IWEF](?P<when>[0-9]{4} [0-9:.]{8,15}) +[0-9]+ [\w.-]+\.go:[0-9]+\] ")

_CLOCK = r"[0-9]{2}:[0-9]{2}:[0-9]{2}(?:[.,][0-9]{1,9})?"
# `2026-12-17T12:00:00.123456+00:00`
_ISO_TIME = rf"[0-9]{{4}}[-/][0-9]{{2}}[-/][0-9]{{2}}[T ]{_CLOCK}(?:Z|[+-][0-9:]{{2,5}})?"
#: `Dec 17 12:00:00`, in any language.
SYSLOG_TIME = rf"\w[\w.]{{1,5}}[ \t]+[0-9]{{1,2}} {_CLOCK}"
_DMESG_TIME = (
    r"[0-9]{1,12}\.[0-9]{1,9}"  # seconds since boot: `123.456789`
    r"|[\w. ]{3,20} [0-9:]{8} (?:[A-Z]{3,5} )?[0-9]{4}"  # dmesg -T: `Thu Dec 17 12:00:00 2026`
    r"|[A-Z][a-z]{2} ?[0-9]+ [0-9:]{5}|\+[0-9.]+"  # dmesg -H: `Dec17 12:00` or `+0.000004`
    rf"|{_ISO_TIME}"  # talosctl dmesg
)
# The time of syslog, an ISO time, `Thu 2026-12-17 12:00:00 UTC`, or seconds since the epoch.
_JOURNAL_TIME = rf"{SYSLOG_TIME}|{_ISO_TIME}|\w{{3}} {_ISO_TIME} \S{{1,6}}|[0-9]{{10}}\.[0-9]+"
HOST = r"[\w.:-]{1,253}"
# The facility and the level, if any: `kern  :warn  : `.
_FACILITY = r"(?:(?P<facility>[a-z]{3,8}) *: *[a-z]{3,7} *: )?"

# What gets in front of a prefix when a log is copied. Every part is optional.
_DECORATION = re.compile(
    r"[\s>|│]*"  # quoting: `> `
    r"(?:[\w./-]{0,255}(?:log|messages|dmesg|txt)[\w.-]{0,20}"  # grep's file: `/var/log/messages`
    r"(?::(?! )|-(?=\[|[A-Z][a-z]{2} )))?"  # with `:` for a match, or `-` for its context
    r"(?:[0-9]{1,9}[:-] ?(?=[A-Z[]))?"  # a line number: `5: `
    r"(?:\S{1,253} login: )?"  # a console's prompt: `node-a login: `
    r"(?:<[0-9]+>)?"  # the priority on a serial console: `<6>`
)
# A time in brackets: `[  123.456789] `, or the prefix of talosctl.
# This pattern and the next try without a node first (`??`), because a facility such as `kern: `
# also looks like the name of one.
_DMESG_PREFIX = re.compile(
    rf"(?:(?P<node>{HOST}): +)??{_FACILITY}"
    rf"(?:\[\s*)?(?P<when>{_DMESG_TIME})"  # The opening bracket is often lost in a copy.
    r"(?: <[^>]{1,20}>)?\]:? ?"  # dmesg -d adds the time since the last line: ` <    0.000004>`
    r"(?:\[ *[TC][0-9]+\] ?)?"  # the thread or the CPU: `[ T7] `
)
# A time without brackets: `Dec 17 12:00:00 `.
_JOURNAL_PREFIX = re.compile(rf"(?:(?P<node>{HOST}): )??{_FACILITY}(?P<when>{_JOURNAL_TIME})\s")
# dmesg -t can still print the facility (-x), and the time since the last line (-d):
# `kern  :warn  : [<    0.000004>] `. Both parts are optional.
_TIMELESS_PREFIX = re.compile(
    r"(?:(?P<facility>[a-z0-9]{3,8}) *:(?:emerg|alert|crit|err|warn|notice|info|debug) *: )?"
    r"(?:\[< *[0-9]+\.[0-9]{6}>\] )?"
)
# `10.0.0.1: kern: warning: [2026-01-12T20:27:31.9Z]: `
_TALOS_PREFIX = re.compile(rf"(?:{HOST}:)? *[a-z]{{3,8}}: +[a-z]{{3,7}}: \[{_ISO_TIME}\]: ")
# `Mar 11 08:14:07 w7 kernel: [1.5] `, or only its space or its uptime.
_SYSLOG_PREFIX = re.compile(
    rf"^(?:(?:{_JOURNAL_TIME}) {HOST} [^\s:]+:)?(?: (?=\S))?(?:\[ *[0-9]+\.[0-9]+\] )?"
)
# The priority, sequence number, microseconds since boot, and flags: `6,1204,123456789,-;`.
_KMSG_PREFIX = re.compile(r"([0-9]{1,9}),[0-9]{1,20},([0-9]{1,20}),[^;]{1,99};")
# A priority is 8 times the facility, plus the level. The kernel's facility is 0.
_FIRST_USERSPACE_PRIORITY = 8
# What follows the time in syslog: `node-a kernel: ` or `node-1 kubelet[812]: `.
_PROGRAM = re.compile(
    r"(?:(?P<node>[\w.*<>-]{1,253}) )?(?:kern\.[a-z]{3,7} )?"  # BusyBox adds the priority.
    r"(?P<program>kernel|kubelet|earlyoom|nohang|[^\s:[\]]{1,64}\[[0-9]+\]): ?"
)


def parse_line(raw: str, number: int) -> LogLine:
    """Split the line with this number into its prefix and its message.

    The prefix is read from the left, and ends with the first part that shows the program.
    """
    if kmsg := _KMSG_PREFIX.match(raw):
        return _parse_kmsg_line(kmsg, number)

    line = _DECORATION.sub("", raw, count=1)
    is_talos = _TALOS_PREFIX.match(line) is not None
    node, when, program, rest = _split_time_prefix(line)
    if program:
        return LogLine(rest, node, when, program, number, is_talos)

    if origin := _PROGRAM.match(rest):
        message = rest[origin.end() :]
        # syslog can keep the kernel's own prefix: `node-a kernel: [  123.456789] `.
        if origin["program"] == "kernel" and (uptime := _DMESG_PREFIX.match(message)):
            message = message[uptime.end() :]
            when = when or uptime["when"]
        return LogLine(message, origin["node"] or node, when, origin["program"], number, is_talos)

    if header := KLOG_HEADER.match(rest):
        return LogLine(rest, node, when or header["when"], "kubelet", number, is_talos)
    if K0S_HEADER.match(rest):  # Without a program, the line could pass for the kernel's.
        return LogLine(rest, node, when, "k0s[]", number, is_talos)
    return LogLine(rest, node, when, "", number, is_talos)


def _parse_kmsg_line(prefix: re.Match[str], number: int) -> LogLine:
    priority, microseconds = prefix.groups()
    digits = microseconds.zfill(7)
    return LogLine(
        prefix.string[prefix.end() :],
        when=f"{digits[:-6]}.{digits[-6:]}",  # in seconds, as dmesg prints it
        program="kernel" if parse_int(priority) < _FIRST_USERSPACE_PRIORITY else USERSPACE,
        number=number,
    )


def _split_time_prefix(line: str) -> tuple[str, str, str, str]:
    """Return the node, time and program that a line shows up to its timestamp, and the rest."""
    dmesg_prefix = _DMESG_PREFIX.match(line)
    prefix = dmesg_prefix or _JOURNAL_PREFIX.match(line) or _TIMELESS_PREFIX.match(line)
    if not prefix or not prefix[0]:
        return "", "", "", line

    rest = line[prefix.end() :]
    if facility := prefix["facility"]:
        program = "kernel" if facility == "kern" else facility
    elif not dmesg_prefix and rest.startswith("\t"):
        # klog indents the lines of a value, such as a probe's output, and Docker can put a time
        # before each. Without a program, such a line could pass for the kernel's.
        program = USERSPACE
    else:
        program = ""
    parts = prefix.groupdict()
    return parts.get("node") or "", parts.get("when", ""), program, rest


def strip_syslog_prefix(text: str) -> str:
    """Remove what log collectors leave before a message: a header, a space, or the uptime."""
    return _SYSLOG_PREFIX.sub("", text, count=1)
