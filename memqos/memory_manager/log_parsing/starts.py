"""Find where kubelet's starts begin and end in its log.

A *start* is the output of one kubelet process. A log can hold many, from several boots, and a
failure matters only if no later start succeeded.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.errors import InputError
from memqos.memory_manager.log_parsing.patterns import LAUNCHERS
from memqos.memory_manager.log_parsing.unrelated_lines import forward_steps


# kubelet logs this only after the Memory Manager has started.
_STARTED = "Starting Kubelet Plugin Manager"
# With KEP-6232, this follows a logged difference that does not stop the Memory Manager.
DRIFT_TOLERATED = "Tolerating a small NUMA node memory drift"

_TIME = re.compile(r"(?<=[IWEF])\d{4} \d\d:\d\d:\d\d\.\d+(?= )")
_PID = re.compile(r"\d\.\d+ +(\d+) \w+\.go:\d+\] ")
_VERSION = re.compile(r'kubeletVersion="?v1\.\d')
# OpenShift's kubelet is started by kubenswrapper or hyperkube; old syslogs have no PID.
_HOST = re.compile(
    r"(?<!\S)(\S+) (?:[\w.-]{0,20}kubel\w+|kubenswrapper|hyperkube|k3s|rke2"
    rf"|{'|'.join(LAUNCHERS)})"
    r"(?:\[\d*\]: |: (?=[IWEF]\d{4} ))"
)
FATAL_ERROR = re.compile(
    r'(?:command failed|ailed to run kubelet|start ContainerManager)" err="(.{1,2000})"\s*$'
    # k3s and RKE2; kubelet before 1.20
    r"|(?:kubelet exited:|failed to run Kubelet:|parse kubelet flag:|start ContainerManager) "
    r'(.{1,2000}?)"*$'
)


def last_failures(
    lines: Sequence[tuple[int, str]], skipped_steps: int
) -> tuple[list[str], str | None]:
    """Return the messages since the last successful start, and the node name.

    Raises:
        InputError: The log covers several nodes.
    """
    messages = [line for _, line in lines]
    times = [time[0] for line in messages if (time := _TIME.search(line))]
    if forward_steps(times) + skipped_steps < 0:  # the newest first, as with journalctl -r
        messages.reverse()
    hosts = sorted({host[1] for line in messages if (host := _HOST.search(line))})
    if len(hosts) > 1:
        raise InputError(
            f"the file contains logs from {len(hosts)} kubelets ({', '.join(hosts[:4])}); pass "
            "the log of only one"
        )
    started = max(
        (number for number, line in enumerate(messages, 1) if is_success(line)), default=0
    )
    return messages[started:], hosts[0] if hosts else None


def is_success(line: str) -> bool:
    """Return whether a line shows that the Memory Manager accepted its checkpoint."""
    return _STARTED in line or DRIFT_TOLERATED in line


def lines_of_last_start(messages: Sequence[str]) -> Sequence[str]:
    """Return the lines of the last kubelet process."""
    first = 0
    last_pid = None
    has_exited = False
    for index, line in enumerate(messages):
        pid = _PID.search(line)
        is_fatal = FATAL_ERROR.search(line) is not None
        is_new_process = pid is not None and last_pid not in (None, pid[1])
        if is_new_process or _VERSION.search(line) or (is_fatal and has_exited):
            first = index
            has_exited = False
        has_exited = has_exited or is_fatal
        last_pid = pid[1] if pid else last_pid
    return messages[first:]


def last_match(pattern: re.Pattern[str], messages: Sequence[str]) -> re.Match[str] | None:
    """Search kubelet's lines from the end. A journal has the lines of other programs, too."""
    kubelet_lines = [*filter(_HOST.search, messages)] or messages
    return next(filter(None, map(pattern.search, reversed(kubelet_lines))), None)
