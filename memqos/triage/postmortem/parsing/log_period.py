"""Find the order of a log, and the period that its kernel messages cover.

The parsers need the oldest line first. And a log without a kill proves nothing about the time
before its first kernel message, so a report needs to know when that was.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import pairwise

from memqos.formats.long_logs import ORDER_SAMPLE_SIZE
from memqos.formats.timestamps import parse_timestamp
from memqos.triage.postmortem.parsing.kernel_patterns import KILLED_PROCESS
from memqos.triage.postmortem.parsing.log_lines import LogLine
from memqos.triage.postmortem.parsing.log_times import seconds_between


# The timestamps that only dmesg prints: `123.456789`, `Thu Dec 17 12:00:00 2026` (-T) and
# `Dec17 12:00` (-H). Any program may write the ISO format.
_KERNEL_TIME = re.compile(r"[0-9]{1,9}\.[0-9]+|.* [0-9]{4}|[A-Z][a-z]{2} ?[0-9]+ [0-9:]{5}")
# Kernel messages with the seconds since the epoch: `audit: type=2000 audit(1767225000.192:1)` and
# `rtc_cmos 00:00: setting system clock to 2026-01-01T00:56:40 UTC (1767229000)`.
CLOCK_MESSAGE = re.compile(
    r"(?:audit: type=[0-9]+ audit|\S+ \S+: setting system clock to [0-9: T-]+UTC )"
    r"\(([0-9]{10})[.)]"
)
# The line of /proc/stat that can be saved with dmesg: `btime 1767614400`.
_BOOT_TIME = re.compile(r"btime ([0-9]{10})")
#: Seconds since boot: `123.456789`. Seconds since the epoch have ten digits.
UPTIME = re.compile(r"[0-9]{1,9}\.[0-9]+")


def is_newest_first(lines: Sequence[LogLine]) -> bool:
    """Detect a reversed log, such as the output of ``journalctl -r``."""
    times = list(dict.fromkeys(line.when for line in lines))[:ORDER_SAMPLE_SIZE]
    steps = [step for pair in pairwise(times) if (step := seconds_between(*pair))]
    if len(steps) <= 2:  # The times are too few to show the order.
        return _kill_precedes_choice(lines)
    backward_steps = sum(step < 0 for step in steps)
    return backward_steps > len(steps) * 3 / 4


def _kill_precedes_choice(lines: Sequence[LogLine]) -> bool:
    """Return whether the first victim is killed before the kernel has chosen it.

    The kernel logs ``oom-kill:...,task=app,pid=7,uid=0``, and then ``Killed process 7``.
    """
    messages = [line.text for line in lines if line.may_be_kernel]
    for position, message in enumerate(messages):
        if killed := KILLED_PROCESS.match(message):
            choice = f",pid={killed['pid']},uid="
            is_chosen_before = any(choice in other for other in messages[:position])
            is_chosen_after = any(choice in other for other in messages[position + 1 :])
            return is_chosen_after and not is_chosen_before
    return False


def is_from_kernel(line: LogLine) -> bool:
    """Return whether a line's program, or else its timestamp, shows that the kernel wrote it."""
    if line.program:
        return line.program == "kernel"
    return bool(_KERNEL_TIME.fullmatch(line.when)) or line.text.startswith("Linux version ")


def kernel_starts(lines: Sequence[LogLine]) -> dict[str, str]:
    """Return when each node's kernel log starts, as epoch time if another line dates it."""
    starts: dict[str, str] = {}
    dated: dict[str, str] = {}
    for line in filter(is_from_kernel, lines):
        start = starts.setdefault(line.node, line.when)
        clock = CLOCK_MESSAGE.match(line.text)
        if clock and line.node not in dated and parse_timestamp(start) is None:
            elapsed = seconds_between(start, line.when)
            if elapsed is not None:
                dated[line.node] = f"{float(clock[1]) - elapsed:.6f}"

    if UPTIME.fullmatch(start := starts.get("", "")):
        for line in lines:
            if not line.has_prefix and (boot := _BOOT_TIME.fullmatch(line.text)):
                dated[""] = f"{float(boot[1]) + float(start):.6f}"
    return starts | dated


def boot_time_of(lines: Sequence[LogLine], starts: Mapping[str, str]) -> float | None:
    """Return the epoch time from which a log counts its seconds, if `kernel_starts` dated it."""
    first = next(filter(is_from_kernel, lines), None)
    if first is None or not UPTIME.fullmatch(first.when) or starts[first.node] == first.when:
        return None
    return float(starts[first.node]) - float(first.when)


def starts_at_boot(lines: Sequence[LogLine]) -> bool:
    """Return whether the kernel's lines are those of a single boot, from its beginning."""
    boots = [line.when for line in lines if line.text.startswith("Linux version ")]
    if len(boots) != 1:
        return False
    # The version is not always the first message, for example on arm64, so allow one second.
    elapsed = seconds_between(lines[0].when, boots[0])
    if elapsed is None:
        return lines[0].when == boots[0]
    return 0 <= elapsed <= 1
