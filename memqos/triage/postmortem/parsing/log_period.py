"""Find the order of a log, and the period that it covers."""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.triage.postmortem.parsing.kernel_log import KILLED_PROCESS
from memqos.triage.postmortem.parsing.log_lines import LogLine
from memqos.triage.postmortem.parsing.log_times import seconds_between
from memqos.triage.postmortem.parsing.unrelated_lines import ORDER_SAMPLE_SIZE


# The timestamps of dmesg, dmesg -T and dmesg -H. Any program may write the ISO format.
_KERNEL_TIME = re.compile(r"[0-9]{1,9}\.[0-9]+|.* [0-9]{4}|[A-Z][a-z]{2} ?[0-9]+ [0-9:]{5}")
# Kernel messages that have the time since the epoch.
_CLOCK_MESSAGE = re.compile(
    r"(?:audit: type=[0-9]+ audit|\S+ \S+: setting system clock to [0-9: T-]+UTC )"
    r"\(([0-9]{10})[.)]"
)
_UPTIME = re.compile(r"[0-9]{1,9}\.[0-9]+")


def is_newest_first(lines: Sequence[LogLine]) -> bool:
    """Detect a reversed log, such as the output of ``journalctl -r``."""
    times = list(dict.fromkeys(line.when for line in lines))[:ORDER_SAMPLE_SIZE]
    steps = [step for pair in zip(times, times[1:]) if (step := seconds_between(*pair))]
    if len(steps) > 2:
        return sum(step < 0 for step in steps) > len(steps) * 3 / 4
    # Without usable times, check whether the first victim is killed before it is chosen.
    messages = [line.text for line in lines if line.may_be_kernel]
    for position, message in enumerate(messages):
        if killed := KILLED_PROCESS.match(message):
            is_choice = [f",pid={killed['pid']},uid=" in other for other in messages]
            return any(is_choice[position + 1 :]) and not any(is_choice[:position])
    return False


def is_from_kernel(line: LogLine) -> bool:
    """Return whether a line's program, or else its timestamp, shows that the kernel wrote it."""
    if line.program:
        return line.program == "kernel"
    return bool(_KERNEL_TIME.fullmatch(line.when)) or line.text.startswith("Linux version ")


def kernel_starts(lines: Sequence[LogLine]) -> dict[str, str]:
    """Return when each node's kernel log starts, as epoch time if a clock message dates it."""
    starts = {line.node: line.when for line in reversed(lines)}
    for line in lines:
        clock = _CLOCK_MESSAGE.match(line.text)
        if clock and all(map(_UPTIME.fullmatch, (starts[line.node], line.when))):
            elapsed = float(line.when) - float(starts[line.node])
            starts[line.node] = f"{float(clock[1]) - elapsed:.6f}"
    return starts


def starts_at_boot(lines: Sequence[LogLine]) -> bool:
    """Return whether the kernel's lines are those of a single boot, from its beginning."""
    boots = [line.when for line in lines if line.text.startswith("Linux version ")]
    if len(boots) != 1:
        return False
    # The version is not always the first message, for example on arm64.
    elapsed = seconds_between(lines[0].when, boots[0])
    return lines[0].when == boots[0] if elapsed is None else 0 <= elapsed <= 1
