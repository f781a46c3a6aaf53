"""Decide whether a log without a kill proves that its node had none at some time.

The log must be that node's, and must be known to start before that time. The seconds since boot
do not show that, because the node can have rebooted since. A healthy kernel is silent, so only a
log that includes kubelet's also shows when it was saved.
"""

from __future__ import annotations

from attrs import evolve

from memqos.formats.timestamps import parse_timestamp
from memqos.triage.postmortem.parsing.log_period import UPTIME
from memqos.triage.postmortem.parsing.log_times import latest_wall_time
from memqos.triage.postmortem.parsing.parser import ParsedLog


def covers(log: ParsedLog, node: str, when: str) -> bool:
    """Return whether a node's kernel log starts before `when`, and may have been saved after it.

    `when` is a timestamp of the API server.
    """
    host, moment = host_of(log, node), parse_timestamp(when)
    if host is None or moment is None:
        return False
    start = latest_wall_time(log.kernel_starts[host], near=when)
    ends = [latest_wall_time(end, near=when) for end in log.kubelet_ends.get(host, ())]
    return start is not None and start <= moment <= max(filter(None, ends), default=moment)


def host_of(log: ParsedLog, node: str) -> str | None:
    """Return the host of a node's kernel messages, which can be "", or None if there are none."""
    # The lines with a host name come first, because those without one can be from any of them.
    for host in sorted(log.kernel_starts, reverse=True):
        if node in log.nodes.get(host, ()):
            return host
    return None


def with_boot_time(log: ParsedLog, boot_time: float) -> ParsedLog:
    """Date the start of a log that has only seconds since boot, by the node's own boot time."""
    starts = {
        host: f"{boot_time + float(start):.6f}" if UPTIME.fullmatch(start) else start
        for host, start in log.kernel_starts.items()
    }
    return evolve(log, kernel_starts=starts)
