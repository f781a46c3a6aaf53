"""Find where kubelet's starts begin and end in its log.

A *start* is the output of one kubelet process. A log can hold many, from several boots, and a
failure matters only if no later start succeeded.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from memqos.errors import InputError
from memqos.formats.log_envelope import LAUNCHERS, RUNS_KUBELET
from memqos.formats.long_logs import order_votes
from memqos.formats.timestamps import KLOG_TIME


# kubelet logs this only after the Memory Manager has started.
_STARTED = "Starting Kubelet Plugin Manager"
# With KEP-6232, this follows a logged difference that does not stop the Memory Manager.
DRIFT_TOLERATED = "Tolerating a small NUMA node memory drift"

# The time and the PID in klog's header: `E0303 10:30:00.000001 990 run.go:72] `
_TIME = re.compile(rf"(?<=[IWEF]){KLOG_TIME}(?= )")
_PID = re.compile(r"\d\.\d+ +(\d+) \w+\.go:\d+\] ")
# kubelet logs this as it starts: "Kubelet version" kubeletVersion="v1.34.3"
_VERSION = re.compile(r'kubeletVersion="?v1\.\d')
# `kubelet`, `k3s-agent` or `microk8s.daemon-kubelite`
_KUBELET_PROGRAM = rf"[\w.-]{{0,40}}(?:{RUNS_KUBELET.pattern})[\w.-]{{0,40}}"
# `w7 kubelet[9]: `, where the group is the node's name. Old syslogs have no PID.
_JOURNAL_PREFIX = re.compile(
    rf"(?<!\S)(\S+) (?:{_KUBELET_PROGRAM}|{'|'.join(LAUNCHERS)})"
    r"(?:\[\d*\]: |: (?=[IWEF]\d{4} ))"
)
# What precedes the program with `journalctl --no-hostname`: `08:14:07`, `1772438400.000001`,
# `100.000000]` or the time zone.
_END_OF_TIME = re.compile(
    r"(?:.*T)?..:..:..(?:[.+Z-].*)?|[0-9]+\.[0-9]{6}|.*\]|[A-Z]{3,5}|[+-][0-9]+"
)
# The error with which kubelet exits. Each alternative has one group, for the error's text.
_FATAL_ERROR = re.compile(
    # "command failed" err="no runtime"
    r'(?:command failed|ailed to run kubelet|start ContainerManager)" err="(.{1,2000})"\s*$'
    # k3s, RKE2, and kubelet before 1.20: level=fatal msg="kubelet exited: no swap"
    r"|(?:kubelet exited:|failed to run Kubelet:|parse kubelet flag:|start ContainerManager) "
    r'(.{1,2000}?)"*$'
)


class FatalError(NamedTuple):
    """The error with which kubelet exited, and the whole line that has it."""

    message: str
    line: str


def oldest_first(messages: Sequence[str], removed_votes: int) -> Sequence[str]:
    """Reverse a log whose times mostly go backward, as they do with ``journalctl -r``.

    The lines that shortening removed still count, through `ShortLog.removed_votes`.
    """
    times = [time[0] for line in messages if (time := _TIME.search(line))]
    is_reversed = order_votes(times) + removed_votes < 0
    return messages[::-1] if is_reversed else messages


def find_node_name(messages: Sequence[str]) -> str | None:
    """Return the node that a journal names. Raise `InputError` if it names several."""
    words = {prefix[1] for line in messages if (prefix := _JOURNAL_PREFIX.search(line))}
    names = sorted(word for word in words if not _END_OF_TIME.fullmatch(word))
    if len(names) > 1:
        raise InputError(
            f"the file contains logs from {len(names)} kubelets ({', '.join(names[:4])}); pass "
            "the log of only one"
        )
    return names[0] if names else None


def lines_since_last_success(messages: Sequence[str]) -> Sequence[str]:
    """Return the lines after the last success, or all lines if there is none."""
    for index in reversed(range(len(messages))):
        if _is_success(messages[index]):
            return messages[index + 1 :]
    return messages


def success_of_last_start(messages: Sequence[str]) -> str | None:
    """Return the line that shows that the last start succeeded, if there is one."""
    successes = [line for line in lines_of_last_start(messages) if _is_success(line)]
    return successes[-1] if successes else None


def _is_success(line: str) -> bool:
    """Return whether a line shows that the Memory Manager accepted its checkpoint."""
    return _STARTED in line or DRIFT_TOLERATED in line


def lines_of_last_start(messages: Sequence[str]) -> Sequence[str]:
    """Return the lines of the last kubelet process.

    Not every log shows PIDs, so the version line or a second fatal error also begins a start.
    """
    first_index = 0
    last_pid = None
    has_exited = False
    for index, line in enumerate(messages):
        pid = _PID.search(line)
        is_fatal = _FATAL_ERROR.search(line) is not None
        has_new_pid = pid is not None and last_pid not in (None, pid[1])
        if has_new_pid or _VERSION.search(line) or (is_fatal and has_exited):
            first_index = index
            has_exited = False
        if is_fatal:
            has_exited = True
        if pid:
            last_pid = pid[1]
    return messages[first_index:]


def last_fatal_error(messages: Sequence[str]) -> FatalError | None:
    """Return the last error with which kubelet exited, if there is one."""
    match = last_match(_FATAL_ERROR, messages)
    if match is None:
        return None
    return FatalError(message=match[1] or match[2], line=match.string)


def last_match(pattern: re.Pattern[str], messages: Sequence[str]) -> re.Match[str] | None:
    """Search kubelet's lines from the end."""
    # A journal also has the lines of other programs. A log without prefixes is all kubelet's.
    kubelet_lines = list(filter(_JOURNAL_PREFIX.search, messages)) or messages
    for line in reversed(kubelet_lines):
        if match := pattern.search(line):
            return match
    return None
