"""Render the result of explain-oom."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Hashable, Iterator, Sequence

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.quantity import format_bytes
from memqos.base.wording import counted, join_words
from memqos.core.expression import OOMClass
from memqos.reporting.advice import Advice, MissingInput
from memqos.reporting.findings import Finding
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.analysis import LISTED_CONSUMERS, OOMAnalysis
from memqos.triage.postmortem.bursts import find_bursts
from memqos.triage.postmortem.causes.accounting import Consumer, MemoryKind
from memqos.triage.postmortem.causes.incident import is_certain, uncertainty_label
from memqos.triage.postmortem.causes.remedies.evidence import COLLECT_LOG
from memqos.triage.postmortem.events import KillCause, KillOutcome, TalosAction
from memqos.triage.postmortem.exits import MONTHS
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.report import PRESSURE_WITHOUT_EVICTION
from memqos.triage.postmortem.summaries import describe_outcome, victim_name
from memqos_cli.output.advice import HINTS, advice_text, without_repeats
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.oom.labels import class_label
from memqos_cli.output.replicas import group_by
from memqos_cli.output.screen import file_location, finding_block, paragraph, sections, sentence
from memqos_cli.output.terminal import table


LOG_HINTS = HINTS | {
    MissingInput.NODE_NAME: "Pass only the pods of the node that wrote the log with -f.",
}
_LOGS = (MissingInput.KERNEL_LOG, MissingInput.KERNEL_REPORT)
_DETAILED_GROUPS = 5
_LISTED_NAMES = 3
_LISTED_BURSTS = 10
_MIN_SHOWN_SHARE = 0.01
_NODE_KINDS = (
    MemoryKind.ANON,
    MemoryKind.SLAB,
    MemoryKind.HUGEPAGES,
    MemoryKind.SHMEM,
    MemoryKind.PAGE_TABLES,
    MemoryKind.UNEXPLAINED,
)
_KIND_NAMES = {
    MemoryKind.DIRTY: "dirty pages",
    MemoryKind.SHMEM: "tmpfs and shared memory",
    MemoryKind.OTHER_KERNEL: "other kernel memory",
    MemoryKind.UNEXPLAINED: "unidentified memory",
}
_SERVICE_NAMES = {
    OOMClass.PODRUNTIME: "Podruntime services (such as kubelet)",
    OOMClass.SYSTEM: "Talos system services",
}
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
    rules.UNDETERMINED: "unknown",
}
# A measurement at the start of a word, such as "512Mi" or "93%", but not the 1 in "web-1".
_NUMBER = re.compile(r"(?<![^ (])[0-9][0-9.]*[A-Za-z%]*")
# The time in plain dmesg output, such as "70411.500000".
_UPTIME = re.compile(r"[0-9]{1,9}\.[0-9]+")
# A month and a day: "0311" in kubelet's log, or "03-11" in an ISO date.
_NUMERIC_DAY = re.compile(r"(0[1-9]|1[0-2])-?([0-9]{2})")
# "03-11T08:14:07" in an ISO date, "Mar 11 08:14:07" in the journal, or kubelet's "0311 08:00:00".
_DAY_AND_TIME = re.compile(r"([0-9]{2}-[0-9]{2}|[\w.]{3,5} +[0-9]{1,2}|[0-9]{4})[T ]([0-9:]{8})")


def analysis_screen(analysis: OOMAnalysis, log: str, output: Output, *, subject: str) -> Screen:
    """Build the text output. `log` is the input's file name, and `subject` describes it."""
    events, groups = analysis.events, analysis.groups
    if not events:
        return _screen_without_events(analysis, subject)
    if output.is_wide:
        details, further, bursts = [_event_text(item, log) for item in events], [], ""
    else:
        details = list(_cause_texts(groups, log, verbose=output.verbose))
        further = [finding for group in groups for finding in _further_causes(group)]
        bursts = _bursts_text(analysis)
    return Screen(
        headline=list(_headlines(analysis)),
        body=sections(_group_table(groups), *details),
        findings=(*further, *analysis.node_findings, *analysis.exits),
        always_shown={finding.code for finding in further},
        background=bursts,
        requested=_LOGS if all(map(_asks_for_log, groups)) else (),
    )


def _asks_for_log(group: KillGroup) -> bool:
    steps = group.example.diagnoses[0].advice.steps
    return any(step.description == COLLECT_LOG.description for step in steps)


def _screen_without_events(analysis: OOMAnalysis, subject: str) -> Screen:
    nothing = [
        f"memqos found no OOM kill or eviction in {subject}.",
        "memqos found no OOM kill or eviction.",
    ]
    if analysis.node_findings:
        return Screen(caveat=nothing[0])
    if PRESSURE_WITHOUT_EVICTION in analysis.report.unchecked:
        headline = "memqos cannot tell whether a pod was OOM-killed or evicted."
        return Screen(headline=headline, reason=PRESSURE_WITHOUT_EVICTION)
    if analysis.exits:
        exits = counted(len(analysis.exits), "container exit")
        return Screen(
            headline=f"memqos found {exits} with code 137, but no OOM kill.",
            body=_exit_table(analysis.exits),
            findings=(),
            requested=_LOGS if analysis.report.unchecked else (),
        )
    return Screen(headline=nothing)


def _headlines(analysis: OOMAnalysis) -> Iterator[str]:
    """Yield the possible headlines, from the most specific to the most general."""
    if len(analysis.groups) == 1:
        (group,) = analysis.groups
        if cause := _filled_clause(group.example):
            outcome = describe_outcome(group)
            yield sentence(f"{victim_name(group.example)} {outcome} when {cause}")
            yield f"{group.example.workload} {outcome} when {cause}."
        yield sentence(group.findings[0].summary)
    found = f"memqos found {analysis.count_events()}"
    victims = Counter(
        _victim_label(item)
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
    """Say which kind of memory filled the limit or the node, if the log proves it."""
    event, cause = item.event, item.diagnoses[0]
    if not (event.victim and cause.rule in _MEMORY_CAUSES and is_certain(cause)):
        return None
    if item.cause is KillCause.NODE:
        return f"{_MEMORY_CAUSES[cause.rule]} filled the node"
    if not (item.is_own_limit and event.limit_bytes):
        return None
    owner = "its pod's" if item.cause is KillCause.POD_LIMIT else "its"
    limit = format_bytes(event.combined_limit_bytes or event.limit_bytes)
    return f"{_MEMORY_CAUSES[cause.rule]} filled {owner} {limit} limit"


def _victim_label(item: KillExplanation) -> str:
    if item.event.action and item.event.outcome is KillOutcome.NO_VICTIM:
        return "no victim"
    return f"{item.workload} (likely)" if item.event.action and item.pod else item.workload


def _bursts_text(analysis: OOMAnalysis) -> str:
    """Describe each victim's latest burst of Talos actions, with the classes at its start."""
    bursts = find_bursts(analysis.events)
    last_event_ids = {id(group.events[-1]) for group in analysis.groups}
    latest = [burst for burst in bursts if any(id(item) in last_event_ids for item in burst)]
    shown = latest[-_LISTED_BURSTS:]
    texts = []
    if hidden := sum(map(len, bursts)) - sum(map(len, shown)):
        texts.append(f"Pass -o wide to see {counted(hidden, 'earlier event')}.")
    for burst in shown:
        first, last = burst[0].event, burst[-1].event
        heading = first.when or "Unknown time"
        if last.when != first.when:
            heading += f" to {last.when.rpartition('T')[2]}"
        if first.node:
            heading += f" on {first.node}"
        heading += f": Talos {_burst_outcome(burst)}"
        figures = _classes_text(first.action)
        if any(_classes_text(item.event.action) != figures for item in burst):
            heading += ". The first of these records shows:"
        texts.append(paragraph(heading, hanging=4) + figures)
    return sections(*texts)


def _burst_outcome(burst: Sequence[KillExplanation]) -> str:
    """Name the victims of a burst, and count the actions that did not record a kill."""
    kills = [item for item in burst if item.event.outcome is KillOutcome.KILLED]
    counts = Counter(map(_victim_label, kills))
    victims = [f"{name} ({count} times)" if count > 1 else name for name, count in counts.items()]
    parts = [f"killed {', '.join(victims)}"] if victims else []
    if others := len(burst) - len(kills):
        parts.append(f"recorded {counted(others, 'action')} with no victim")
    return ", and ".join(parts)


def _class_name(oom_class: OOMClass) -> str:
    return _SERVICE_NAMES.get(oom_class) or f"{class_label(oom_class)} pods"


def _classes_text(action: TalosAction | None) -> str:
    if action is None:
        return ""
    text = ""
    if stalls := action.stall_percent:
        stalled = sorted(filter(stalls.get, stalls), key=lambda key: -stalls[key])
        parts = [f"{_class_name(key)} {stalls[key]:.3g}%" for key in stalled]
        text += _paragraph(f"Time spent waiting for memory: {', '.join(parts) or 'none'}")
    if usage := action.usage_bytes:
        sizes = {
            key: format_bytes(usage[key]) for key in sorted(usage, key=lambda key: -usage[key])
        }
        if not usage[OOMClass.GUARANTEED]:
            sizes[OOMClass.GUARANTEED] = "0 or not measured"
        parts = [f"{_class_name(key)} {size}" for key, size in sizes.items()]
        text += _paragraph(f"Memory, including page cache: {', '.join(parts)}")
    return text


def _group_table(groups: Sequence[KillGroup]) -> str:
    rows = [
        (
            _victim_label(group.example),
            str(group.count),
            _cause_cell(group.example),
            _short_time(group.first_time),
            _short_time(group.events[-1].event.when),
        )
        for group in groups
    ]
    header = ("VICTIM", "COUNT", "CAUSE", "FIRST", "LAST")
    days = {time.rpartition(" ")[0] for row in rows for time in row[3:]}
    if len(days) == 1 and (day := days.pop()):  # Showing the day once leaves room for the names.
        header = (*header[:3], f"FIRST ({day})", "LAST")
        rows = [
            (victim, count, cause, first.split()[-1], last.split()[-1])
            for victim, count, cause, first, last in rows
        ]
    text = table(header, rows, align_right=(1,))
    if uptime := next(filter(_UPTIME.fullmatch, (row[-1] for row in rows)), None):
        text += f"Times such as {uptime} are in seconds since the node booted.\n"
    return text


def _exit_table(exits: Sequence[Finding]) -> str:
    rows = [
        (
            item.subject.removeprefix("Pod/"),
            item.evidence["node"] or "unknown",
            item.evidence["time"] or "unknown",
        )
        for item in exits
    ]
    return table(("CONTAINER", "NODE", "EXITED"), rows)


def _cause_cell(item: KillExplanation) -> str:
    main = item.diagnoses[0]
    cause = "node pressure" if item.event.is_rejection else _CAUSES[main.rule]
    return f"{cause} (uncertain)" if uncertainty_label(main, item.event) else cause


def _short_time(when: str) -> str:
    """Format a log's time as in ``Mar 11 08:14:07``. Leave a time without a date as it is."""
    match = _DAY_AND_TIME.search(when)
    if match is None:
        return when or "unknown"
    day, time = match.groups()
    if date := _NUMERIC_DAY.fullmatch(day):
        day = f"{MONTHS[parse_int(date[1]) - 1]} {date[2]}"
    return f"{day} {time}"


def _cause_texts(groups: Sequence[KillGroup], log: str, *, verbose: bool) -> Iterator[str]:
    """Describe each main cause and its fix once, with the largest group that has them.

    Without `verbose`, a cause of small groups is described only if its code has not been shown.
    """
    # Real victims and the first kill of a storm come first, because the others refer to their fix.
    ranked = sorted(groups, key=lambda group: (not _has_victim(group), group.example.is_aftermath))
    victim_by_advice: dict[Advice, str] = {}
    printed_advice_parts: set[object] = set()
    shown_codes = set()
    hidden_victims = 0
    for rank, (first, *others) in enumerate(group_by(ranked, id if verbose else _cause_key)):
        example, cause = first.example, first.example.diagnoses[0]
        if rank >= _DETAILED_GROUPS and cause.code in shown_codes and not verbose:
            hidden_victims += 1 + len(others)
            continue
        shown_codes.add(cause.code)
        text = _finding(example, _heading(first), log) + _memory_text(example, is_wide=False)
        text += _evidence_text(example, cause)
        if cause.advice in victim_by_advice:
            text += _paragraph(
                f"Fix: Follow the advice for {victim_by_advice[cause.advice]} above."
            )
        else:
            victim_by_advice[cause.advice] = (
                example.workload if _has_victim(first) else "the event"
            )
            text += advice_text(without_repeats(cause.advice, printed_advice_parts), 2)
        if others:
            text += _paragraph("The same problem affects:")
        for group in others[:_DETAILED_GROUPS]:
            text += _paragraph(_difference(group, cause), indent=4)
        hidden_victims += len(others[_DETAILED_GROUPS:])
        yield text
    if hidden_victims:
        yield f"Pass -o wide to see the details of {counted(hidden_victims, 'more victim')}.\n"


def _cause_key(group: KillGroup) -> Hashable:
    cause = group.example.diagnoses[0]
    return cause.code, cause.advice, uncertainty_label(cause, group.example.event)


def _difference(group: KillGroup, shown: Finding) -> str:
    """Name a group, with the sentences of its cause that differ in more than a measurement."""
    known = _NUMBER.sub("", shown.message).lower()
    # A sentence ends at a period before a capital letter, so not within "1.5Gi".
    sentences = re.split(r"(?<=\.) (?=[A-Z])", group.example.diagnoses[0].message)
    own = " ".join(text for text in sentences if _NUMBER.sub("", text).lower() not in known)
    return f"{_heading(group)}: {own}" if own else _heading(group)


def _further_causes(group: KillGroup) -> Iterator[Finding]:
    """Yield the causes of a group other than the main one, with the group as their subject."""
    subject = _heading(group) if _has_victim(group) else None
    for finding, cause in zip(group.findings[1:], group.example.diagnoses[1:]):
        message = _labeled_message(group.example, cause)
        yield evolve(finding, pod=subject, container=None, path=None, message=message)


def _has_victim(group: KillGroup) -> bool:
    return group.example.event.outcome is KillOutcome.KILLED


def _heading(group: KillGroup) -> str:
    heading = group.example.workload
    pods, nodes = group.pods, group.nodes
    if len(pods) > 1:
        heading += f" ({len(pods)} pods)"
    elif pods and "/" in pods[0]:
        heading = pods[0]
    elif pods:
        heading = f"{heading} in pod {pods[0]}" if group.example.event.victim else f"pod {pods[0]}"
    if len(nodes) > _LISTED_NAMES:
        heading += f" on {len(nodes)} nodes"
    elif nodes:
        heading += f" on {', '.join(nodes)}"
    return heading


def _location(item: KillExplanation, log: str) -> str:
    return file_location(item.event.source or log, item.event.line)


def _finding(item: KillExplanation, subject: str, log: str) -> str:
    diagnosis = item.diagnoses[0]
    location = _location(item, log)
    return finding_block(
        diagnosis.severity, diagnosis.code, subject, item.message, location=location
    )


def _event_text(item: KillExplanation, log: str) -> str:
    event = item.event
    heading = " ".join(filter(None, (event.when, event.node, item.pod or item.workload)))
    text = _finding(item, heading, log)
    if event.cgroup:
        text += _paragraph(f"Cgroup: {event.cgroup}")
    if event.processes:
        killed = ", ".join(f"{process.name} (PID {process.pid})" for process in event.processes)
        text += _paragraph(f"Killed: {killed}")
    text += _classes_text(event.action) + _memory_text(item, is_wide=True)
    for diagnosis in item.diagnoses:
        text += _evidence_text(item, diagnosis) + advice_text(diagnosis.advice, 2)
    return text


def _evidence_text(item: KillExplanation, diagnosis: Finding) -> str:
    if diagnosis is item.diagnoses[0]:  # its code is in the heading
        return _paragraph(_labeled_message(item, diagnosis, "Cause"))
    message = _labeled_message(item, diagnosis)
    return "\n" + finding_block(diagnosis.severity, diagnosis.code, "in the same event", message)


def _labeled_message(item: KillExplanation, diagnosis: Finding, default_label: str = "") -> str:
    label = uncertainty_label(diagnosis, item.event) or default_label
    return f"{label}: {diagnosis.message}" if label else diagnosis.message


def _memory_text(item: KillExplanation, *, is_wide: bool) -> str:
    memory = item.memory
    sizes = {
        kind: size
        for kind, size in memory.breakdown.items()
        if is_wide or memory.share(size) >= _MIN_SHOWN_SHARE
    }
    # The unexplained rest is calculated only if the kernel's report has all counters.
    has_all_counters = MemoryKind.UNEXPLAINED in memory.breakdown
    if item.cause is KillCause.NODE and has_all_counters:  # Show the main kinds even if small.
        sizes.update({kind: size for kind in _NODE_KINDS if (size := memory.size_of(kind))})
    text = ""
    if sizes:
        by_size = sorted(sizes, key=memory.size_of, reverse=True)
        parts = [
            f"{_KIND_NAMES.get(kind, kind.replace('-', ' '))} {_size_text(sizes[kind])}"
            for kind in by_size
        ]
        total = f" ({format_bytes(memory.total_bytes)} in total)" if memory.total_bytes else ""
        title = "Memory and swap" if MemoryKind.SWAP in memory.breakdown else "Memory"
        text += _paragraph(f"{title}{total}: {', '.join(parts)}")
    if len(item.event.tasks) > 1 and memory.consumers:
        consumers = memory.consumers[: LISTED_CONSUMERS if is_wide else _LISTED_NAMES]
        text += _paragraph(
            f"Largest processes by RSS: {', '.join(map(_consumer_text, consumers))}"
        )
    return text


def _size_text(size_bytes: int) -> str:
    return counted(size_bytes, "byte") if 0 < size_bytes < 1024 else format_bytes(size_bytes)


def _consumer_text(consumer: Consumer) -> str:
    text = f"{consumer.name} {format_bytes(consumer.rss_bytes)}"
    if consumer.swap_bytes:
        text += f" plus {format_bytes(consumer.swap_bytes)} in swap"
    return f"{text} (the largest of {consumer.count} like it)" if consumer.count > 1 else text


def _paragraph(text: str, indent: int = 2) -> str:
    return paragraph(text, indent, hanging=2)
