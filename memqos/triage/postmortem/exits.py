"""Report the signs of a kill that prove none: an exit code, or another component's Event."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator

from attrs import evolve

from memqos.base.distributions import TALOS
from memqos.base.wording import format_names
from memqos.placement.logs import missing_log
from memqos.placement.site import Site
from memqos.reporting.findings import Finding, Location, Note
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.status_rules import describe_termination
from memqos.triage.postmortem.coverage import covers, host_of
from memqos.triage.postmortem.events import OOMEvent, Termination
from memqos.triage.postmortem.parsing.parser import ParsedLog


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


def unchecked_exits(exits: Iterable[OOMEvent], log: ParsedLog, site: Site) -> Iterator[Note]:
    """Name the next source for each node with exits that an OOM kill could still explain."""
    pods: dict[tuple[int | None, str], set[str]] = defaultdict(set)
    for event in exits:
        if covers(log, event.node, event.when):
            continue
        request = missing_log(
            evolve(site, node=event.node), has_kernel_log=bool(log.kernel_starts)
        )
        if _has_only_other_hosts(log, event.node) and site.distribution != TALOS:
            request += (
                ". If the log that you passed is from that node under another host name, pass "
                "the output of 'dmesg; grep btime /proc/stat' instead, with only that node's pods"
            )
        pods[(event.termination or Termination()).exit_code, request].add(event.pod or "")
    for (code, request), names in pods.items():
        yield Note(
            f"memqos cannot tell why {format_names(names, 3)} exited with code {code}. {request}"
        )


def _has_only_other_hosts(log: ParsedLog, node: str) -> bool:
    hosts = log.kernel_starts
    return bool(hosts) and "" not in hosts and host_of(log, node) is None


def unread_kills_note(events: Collection[OOMEvent], log: ParsedLog) -> Note:
    """Say what to do about the Events and statuses that mention a kill in an unknown form."""
    is_status = all(event.container for event in events)
    source, noun = ("the status of", "pod list") if is_status else ("an Event about", "Event")
    subjects = format_names({event.pod or "" for event in events}, 3)
    step = "Pass the kernel log of the node where that happened"
    if all(covers(log, event.node, event.when) for event in events):
        step = (
            f"The kernel log lacks that kill. If the log is older than the {noun}, save it again. "
            f"Otherwise, read the {noun}, and leave it out of the input if it reports no kill"
        )
    return Note(f"{source} {subjects} mentions an OOM kill, but memqos cannot read it. {step}")
