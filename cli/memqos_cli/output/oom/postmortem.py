"""Lay out the screen of explain-oom, and write its summary: the headline and the table.

A log can have hundreds of OOM events, so the table has one row for each *group*: the events with
the same workload and cause. A group's *example* is the event with the most complete diagnosis,
and an event's first diagnosis is its *main cause*.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.base.quantity import format_bytes
from memqos.base.subjects import Subject
from memqos.base.wording import counted, join_words, sentence
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.causes.incident import is_certain, uncertainty_label
from memqos.triage.postmortem.causes.remedies.evidence import COLLECT_LOG
from memqos.triage.postmortem.events import KillCause, KillOutcome
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.parsing.log_times import MONTHS
from memqos.triage.postmortem.report import PRESSURE_WITHOUT_EVICTION
from memqos.triage.postmortem.summaries import describe_outcome, victim_name
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.oom.postmortem_causes import cause_texts, event_text, further_causes
from memqos_cli.output.oom.postmortem_talos import bursts_text, victim_label
from memqos_cli.output.screen import sections
from memqos_cli.output.terminal import table


_KERNEL_LOGS = (MissingInput.KERNEL_LOG, MissingInput.KERNEL_REPORT)
# The causes that are a kind of memory. A headline can say that they filled a limit or the node.
_MEMORY_CAUSES = {
    rules.KERNEL_MEMORY: "kernel memory",
    rules.HUGEPAGES: "hugepages",
    rules.TMPFS: "shared memory",
    rules.DIRTY_PAGES: "dirty pages",
    rules.PROTECTED_PAGE_CACHE: "page cache",
}
# The words for each rule that can be the main cause of an event.
_CAUSES = _MEMORY_CAUSES | {
    rules.PROCESS_MEMORY: "process memory",
    rules.LIMIT_BELOW_RUNTIME: "limit too low",
    rules.BYSTANDER: "another process",
    rules.OVERCOMMITTED: "overcommitted node",
    rules.UNACCOUNTED: "unidentified memory",
    rules.NUMA_EXHAUSTED: "full NUMA node",
    rules.TALOS_SERVICE: "built-in limit",
    rules.TALOS_PRESSURE: "Talos OOM handler",
    rules.TALOS_EMPTY_VICTIM: "Talos OOM handler",
    rules.NOTHING_KILLABLE: "nothing to kill",
    rules.SYSRQ: "manual SysRq",
    rules.OOM_HANDLER: "OOM handler",
    rules.EVICTION: "eviction",
    rules.ALLOCATABLE_REJECTION: "request did not fit",
    rules.UNDETERMINED: "unknown",
}
# The time in plain dmesg output, such as "70411.500000".
_UPTIME = re.compile(r"[0-9]{1,9}\.[0-9]+")
# A month and a day: "0311" in kubelet's log, or "03-11" in an ISO date.
_NUMERIC_DAY = re.compile(r"(0[1-9]|1[0-2])-?([0-9]{2})")
# "03-11T08:14:07" in an ISO date, "Mar 11 08:14:07" in the journal, or kubelet's "0311 08:00:00".
_DAY_AND_TIME = re.compile(r"([0-9]{2}-[0-9]{2}|[\w.]{3,5} +[0-9]{1,2}|[0-9]{4})[T ]([0-9:]{8})")


class _ShortTime(NamedTuple):
    day: str  # such as "Mar 11", or empty if the log has no date
    time: str  # such as "08:14:07", or the seconds since the node booted

    def text(self, *, with_day: bool) -> str:
        return f"{self.day} {self.time}" if with_day and self.day else self.time


def analysis_screen(
    analysis: OOMAnalysis, log_name: str, output: Output, *, subject: str
) -> Screen:
    """Build the text output. `log_name` is the input's file name, and `subject` describes it."""
    if not analysis.events:
        return _screen_without_events(analysis, subject)
    groups = analysis.groups
    if output.is_wide:
        # The text of an event includes all of its causes, and the figures that Talos recorded.
        details = [event_text(item, log_name) for item in analysis.events]
        other_causes = []
        bursts = ""
    else:
        details = cause_texts(groups, log_name, verbose=output.verbose)
        other_causes = [finding for group in groups for finding in further_causes(group)]
        bursts = bursts_text(analysis)
    # If every fix already asks for the kernel log, the skipped checks need not ask again.
    fixes_ask_for_log = all(_fix_asks_for_log(group) for group in groups)
    return Screen(
        headline=list(_headlines(analysis)),
        body=sections(_group_table(groups), *details),
        findings=(*other_causes, *analysis.node_findings, *analysis.exits),
        always_shown={finding.code for finding in other_causes},
        background=bursts,
        requested=_KERNEL_LOGS if fixes_ask_for_log else (),
    )


def _fix_asks_for_log(group: KillGroup) -> bool:
    main_cause = group.example.diagnoses[0]
    return any(step.description == COLLECT_LOG.description for step in main_cause.advice.steps)


def _screen_without_events(analysis: OOMAnalysis, subject: str) -> Screen:
    nothing_found = f"memqos found no OOM kill or eviction in {subject}."
    if analysis.node_findings:  # By default, the most severe of these becomes the headline.
        return Screen(caveat=nothing_found)
    unchecked = analysis.report.unchecked
    if PRESSURE_WITHOUT_EVICTION in unchecked:
        headline = "memqos cannot tell whether a pod was OOM-killed or evicted."
        return Screen(headline=headline, reason=PRESSURE_WITHOUT_EVICTION)
    if analysis.exits:
        exits = counted(len(analysis.exits), "container exit")
        codes = " or ".join(sorted({item.evidence["actual"] for item in analysis.exits}))
        # Code 137 can be any SIGKILL. If that leaves the result open, a note asks for the log.
        note_asks_for_log = bool(unchecked)
        return Screen(
            headline=f"memqos found {exits} with code {codes}, but no OOM kill.",
            body=_exit_table(analysis.exits),
            findings=(),  # The table already lists them.
            requested=_KERNEL_LOGS if note_asks_for_log else (),
        )
    if unchecked:
        return Screen(headline="memqos could not read all of the input.", reason=unchecked[0])
    return Screen(headline=[nothing_found, "memqos found no OOM kill or eviction."])


def _exit_table(exits: Sequence[Finding]) -> str:
    rows = [
        (
            Subject.parse(item.subject).label,
            item.evidence["node"] or "unknown",
            item.evidence["time"] or "unknown",
        )
        for item in exits
    ]
    return table(("CONTAINER", "NODE", "EXITED"), rows)


def _headlines(analysis: OOMAnalysis) -> Iterator[str]:
    """Yield headlines from specific to general. The screen uses the first that fits its line."""
    if len(analysis.groups) == 1:
        (group,) = analysis.groups
        if cause := _filled_clause(group.example):
            outcome = describe_outcome(group)
            yield sentence(f"{victim_name(group.example)} {outcome} when {cause}")
            yield f"{group.example.workload} {outcome} when {cause}."
        yield sentence(group.findings[0].summary)
    found = f"memqos found {analysis.count_events()}"
    victims = Counter(
        victim_label(item)
        for item in analysis.events
        if item.event.outcome is KillOutcome.KILLED and not item.event.is_rejection
    )
    if names := [name for name, _ in victims.most_common()]:
        yield f"{found}, affecting {join_words(names)}."
        if len(names) > 1:
            yield f"{found}, and the victims include {names[0]}."
    yield f"{found}."
    yield "memqos found OOM events or evictions."


def _filled_clause(item: KillExplanation) -> str | None:
    """Return a clause such as "page cache filled its 512Mi limit", if the log proves one."""
    event, main_cause = item.event, item.diagnoses[0]
    if not event.victim or main_cause.rule not in _MEMORY_CAUSES or not is_certain(main_cause):
        return None
    memory_kind = _MEMORY_CAUSES[main_cause.rule]
    if item.cause is KillCause.NODE:
        return f"{memory_kind} filled the node"
    if item.is_own_limit and event.limit_bytes:
        owner = "its pod's" if item.cause is KillCause.POD_LIMIT else "its"
        limit = format_bytes(event.combined_limit_bytes or event.limit_bytes)
        return f"{memory_kind} filled {owner} {limit} limit"
    return None


def _group_table(groups: Sequence[KillGroup]) -> str:
    """List each group's victim and cause, with the times of its first and last event."""
    first_times = [_short_time(group.first_time) for group in groups]
    last_times = [_short_time(group.events[-1].event.when) for group in groups]
    # A day that all times share moves to the header, which leaves room for the names.
    days = {time.day for time in first_times + last_times}
    shared_day = days.pop() if len(days) == 1 else ""

    first_title = f"FIRST ({shared_day})" if shared_day else "FIRST"
    rows = [
        (
            victim_label(group.example),
            str(group.count) if group.count.number else "not counted",
            _cause_cell(group.example),
            first.text(with_day=not shared_day),
            last.text(with_day=not shared_day),
        )
        for group, first, last in zip(groups, first_times, last_times, strict=True)
    ]
    text = table(("VICTIM", "COUNT", "CAUSE", first_title, "LAST"), rows, align_right=(1,))
    if uptimes := [last.time for last in last_times if _UPTIME.fullmatch(last.time)]:
        text += f"Times such as {uptimes[0]} are in seconds since the node booted.\n"
    return text


def _cause_cell(item: KillExplanation) -> str:
    main_cause = item.diagnoses[0]
    words = _CAUSES[main_cause.rule]
    if item.event.eviction and item.event.eviction.rejected_for:
        words = "node pressure"  # kubelet refused to admit the pod, so it was not evicted.
    return f"{words} (uncertain)" if uncertainty_label(main_cause, item.event) else words


def _short_time(timestamp: str) -> _ShortTime:
    """Split a timestamp in a log's own format, and drop its year, fraction and time zone."""
    if not timestamp:
        return _ShortTime(day="", time="unknown")
    if match := _DAY_AND_TIME.search(timestamp):
        day, time = match.groups()
        return _ShortTime(_with_month_name(day), time)
    # Other formats stay as they are, such as an uptime, or "Mar11 08:14" from dmesg -H.
    day, _, time = timestamp.rpartition(" ")
    return _ShortTime(day, time)


def _with_month_name(day: str) -> str:
    if match := _NUMERIC_DAY.fullmatch(day):
        month, day_of_month = match.groups()
        return f"{MONTHS[parse_int(month) - 1]} {day_of_month}"
    return day
