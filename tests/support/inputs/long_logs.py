"""Compare what a parser finds in a log with and without shortening."""

import math
from collections.abc import Callable
from unittest.mock import patch

from attrs import evolve

from memqos.errors import InputError
from memqos.formats import long_logs
from memqos.triage.postmortem.parsing.parser import ParsedLog


def outcome(read: Callable[[str], object], text: str) -> object:
    """Return the result of a parser, or the message of its error."""
    try:
        result = read(text)
    except InputError as error:
        return str(error)
    if isinstance(result, ParsedLog):  # A position only orders the events.
        return evolve(result, events=tuple(evolve(event, position=0) for event in result.events))
    return result


def unshortened_outcome(read: Callable[[str], object], text: str) -> object:
    with patch.object(long_logs, "_MIN_LOG_LENGTH", math.inf):
        return outcome(read, text)


def partly_reversed_journal(*, reversed_lines: int, forward_lines: int) -> list[str]:
    """Return a successful start with its newest line first, and then a later start that fails."""
    routine = '"Volume is mounted"'
    success = '"Starting Kubelet Plugin Manager"'
    error = "[memorymanager] you should specify the system reserved memory"
    healthy = [success, *[routine] * (reversed_lines - 1)]
    failed = [*[routine] * (forward_lines - 1), f'"command failed" err="{error}"']
    return _one_per_second(healthy, hour=8, pid=7)[::-1] + _one_per_second(failed, hour=9, pid=8)


def _one_per_second(messages: list[str], *, hour: int, pid: int) -> list[str]:
    lines = []
    for second, message in enumerate(messages):
        clock = f"{hour:02}:{second // 60:02}:{second % 60:02}"
        header = f"I0311 {clock}.000000 {pid} a.go:1]"
        lines.append(f"Mar 11 {clock} w7 kubelet[{pid}]: {header} {message}\n")
    return lines
