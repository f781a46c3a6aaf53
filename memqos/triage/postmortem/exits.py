"""List the containers whose exit code may be from a kill, and check if a log could show why."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from attrs import evolve

from memqos.base.distributions import TALOS
from memqos.base.wording import format_names
from memqos.formats.timestamps import parse_timestamp
from memqos.placement.logs import missing_log
from memqos.placement.site import Site
from memqos.reporting.findings import Finding, Location, Note
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.status_rules import describe_termination
from memqos.triage.postmortem.events import OOMEvent, Termination
from memqos.triage.postmortem.parsing.log_times import wall_time
from memqos.triage.postmortem.parsing.parser import ParsedLog
from memqos.triage.postmortem.parsing.pod_statuses import is_host_of


# dmesg's time in the first second after a boot: "0.000000"
_BOOT = re.compile(r"0\.[0-9]+")
_MAX_SECONDS_BEHIND_UTC = 12 * 3600


def describe_exit(event: OOMEvent, source: str) -> Finding:
    """Report an exit without a cause. `source` is the name of the log."""
    termination = event.termination or Termination()
    return Finding(
        rule=rules.EXIT_137,
        message=describe_termination(f"container {event.container}", termination, event.when),
        summary=f"a container exited with code {termination.exit_code}, but memqos found no OOM "
        "kill for it",
        pod=f"Pod/{event.pod}",
        container=event.container,
        location=Location(event.source or source),
        evidence={"node": event.node, "time": event.when, "actual": str(termination.exit_code)},
    )


def unchecked_exits(log: ParsedLog, site: Site) -> Iterator[Note]:
    """Name the next source for each node with exits that an OOM kill could still explain."""
    pods: dict[tuple[int | None, str], set[str]] = defaultdict(set)
    for event in log.exits:
        if request := missing_log(
            evolve(site, node=event.node),
            is_covered=_is_covered(event, log),
            has_kernel_log=bool(log.kernel_starts),
        ):
            if _has_only_other_hosts(log, event.node) and site.distribution != TALOS:
                request += (
                    ". If the log that you passed is from that node under another host name, pass "
                    "the output of dmesg instead, with only that node's pods"
                )
            pods[(event.termination or Termination()).exit_code, request].add(event.pod or "")
    for (code, request), names in pods.items():
        yield Note(
            f"memqos cannot tell why {format_names(names, 3)} exited with code {code}. {request}"
        )


def _has_only_other_hosts(log: ParsedLog, node: str) -> bool:
    hosts = log.kernel_starts
    return bool(hosts) and all(host and not is_host_of(host, node) for host in hosts)


def _is_covered(event: OOMEvent, log: ParsedLog) -> bool:
    """Return whether the node's kernel log starts before an exit, and may have been saved after.

    A log that starts at a boot of unknown time counts. A healthy kernel is silent, so only a log
    that includes kubelet's shows when it was saved.
    """
    host = next((host for host in log.kernel_starts if is_host_of(host, event.node)), "")
    if not host and log.may_be_of_other_node:
        return False
    start = log.kernel_starts.get(host, "")
    if _BOOT.fullmatch(start):
        return True
    moment = parse_timestamp(event.when)
    if moment is None:
        return False
    first = wall_time(start, near=event.when)
    ends = [
        last + (0 if parse_timestamp(end) else _MAX_SECONDS_BEHIND_UTC)
        for end in log.kubelet_ends.get(host, ())
        if (last := wall_time(end, near=event.when)) is not None
    ]
    return first is not None and first <= moment <= max(ends, default=moment)
