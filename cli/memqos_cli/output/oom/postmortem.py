"""Render the result of explain-oom."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos._util import counted
from memqos.advice import Advice, MissingInput
from memqos.core._expression import OOMClass
from memqos.findings import Finding
from memqos.postmortem.accounting import Consumer, MemoryKind
from memqos.postmortem.events import KillCause, KillOutcome, TalosAction
from memqos.postmortem.incident import is_certain, uncertainty_label
from memqos.postmortem.report import (
    LISTED_CONSUMERS,
    PRESSURE_WITHOUT_EVICTION,
    KillExplanation,
    KillGroup,
    OOMAnalysis,
    find_bursts,
)
from memqos.quantity import format_bytes
from memqos_cli.output.advice import (
    HINTS,
    advice_text,
)
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import class_label, victims_text
from memqos_cli.output.screen import (
    file_location,
    finding_block,
    finding_line,
    paragraph,
    sections,
)
from memqos_cli.output.terminal import table


LOG_HINTS = HINTS | {
    MissingInput.PODS: "Pass the output of 'kubectl get pods -A -o json' with -f.",
    MissingInput.NODE_NAME: "Pass only the pods of the log's node with -f.",
}
_DETAILED_GROUPS = 5
# From this many events in several groups, the default output is condensed to one screen.
_STORM_EVENTS = 20
_LISTED_NAMES = 3
_LISTED_BURSTS = 10
_MIN_SHOWN_SHARE = 0.01
_NODE_KINDS = (
    MemoryKind.SLAB,
    MemoryKind.HUGEPAGES,
    MemoryKind.SHMEM,
    MemoryKind.PAGE_TABLES,
    MemoryKind.UNEXPLAINED,
)
_DAY_AND_TIME = re.compile(r"([0-9]{2}-[0-9]{2}|[\w.]{3,5} +[0-9]{1,2}|[0-9]{4})[T ]([0-9:]{8})")


def analysis_screen(analysis: OOMAnalysis, log: str, *, subject: str, is_wide: bool) -> Screen:
    """Build the text output. `log` is the input's file name, and `subject` describes it."""
    events, groups = analysis.events, analysis.groups
    if not events and analysis.node_findings:
        return Screen(
            headline=f"found no OOM kill in {subject}, but the Talos OOM handler is not working."
        )
    if not events and PRESSURE_WITHOUT_EVICTION in analysis.report.unchecked:
        return Screen(headline=f"found memory pressure, but no OOM kill or eviction in {subject}.")
    if not events and analysis.exits:
        exits = counted(len(analysis.exits), "exit")
        return Screen(
            headline=f"found no OOM kill or eviction in {subject}, but {exits} with code 137.",
            body=_exit_table(analysis.exits),
            findings=(),
        )
    if not events:
        return Screen(headline=f"found no OOM kill or eviction in {subject}.")
    if is_wide:
        details = [_event_text(item, log) for item in events]
    elif len(groups) > 1 and len(events) >= _STORM_EVENTS:
        details = ["".join(_storm_texts(groups, log))]
    else:
        details = list(_group_texts(groups, log))
    bursts = [] if is_wide else find_bursts(events)
    has_only_bursts = sum(map(len, bursts)) == len(events) and len(bursts) <= _LISTED_BURSTS
    return Screen(
        headline=_headline(analysis),
        body=sections(
            "" if has_only_bursts else _group_table(groups), _bursts_text(bursts), *details
        ),
        findings=(*analysis.node_findings, *analysis.exits),
        scope=counted(sum(group.count for group in groups), "event"),
    )


def _headline(analysis: OOMAnalysis) -> str:
    events = analysis.count_events()
    if len(analysis.groups) == 1:
        example = analysis.groups[0].example
        cause = example.diagnoses[0]
        doubt = "" if is_certain(cause) else " (uncertain)"
        return f"found {events}. {_victim_label(example)}: {cause.summary}{doubt}."
    victims = victims_text(
        _victim_label(item)
        for item in analysis.events
        if item.event.outcome is KillOutcome.KILLED and not item.event.is_rejection
    )
    if all(is_certain(group.example.diagnoses[0]) for group in analysis.groups):
        return f"found {events}.{victims}"
    return f"found {events}; at least one cause is uncertain.{victims}"


def _victim_label(item: KillExplanation) -> str:
    if item.event.action and item.event.outcome is KillOutcome.NO_VICTIM:
        return "no victim"
    return f"{item.workload} (likely)" if item.event.action and item.pod else item.workload


def _bursts_text(bursts: Sequence[Sequence[KillExplanation]]) -> str:
    """Describe the latest bursts of Talos actions, each with the classes at its first action."""
    text = ""
    if earlier := bursts[:-_LISTED_BURSTS]:
        text = f"Use -o wide to see {counted(sum(map(len, earlier)), 'earlier event')}.\n"
    for burst in bursts[-_LISTED_BURSTS:]:
        first, last = burst[0].event, burst[-1].event
        heading = first.when or "Unknown time"
        if last.when != first.when:
            heading += f" to {last.when.rpartition('T')[2]}"
        if first.node:
            heading += f" on {first.node}"
        counts = Counter(map(_victim_label, burst))
        victims = (f"{name} x{count}" if count > 1 else name for name, count in counts.items())
        text += paragraph(f"{heading}: {', '.join(victims)}", hanging=4) + _classes_text(
            first.action
        )
    return text


def _classes_text(action: TalosAction | None) -> str:
    if action is None:
        return ""
    text = ""
    if stalls := action.stall_percent:
        stalled = sorted(filter(stalls.get, stalls), key=lambda key: -stalls[key])
        parts = [f"{class_label(key)} {stalls[key]:.3g}%" for key in stalled]
        text += _paragraph(f"Stalled: {', '.join(parts) or 'no class'}")
    if usage := action.usage_bytes:
        sizes = {
            key: format_bytes(usage[key]) for key in sorted(usage, key=lambda key: -usage[key])
        }
        if not usage[OOMClass.GUARANTEED]:
            sizes[OOMClass.GUARANTEED] = "0 or not measured"
        parts = [f"{class_label(key)} {size}" for key, size in sizes.items()]
        text += _paragraph(f"Memory: {', '.join(parts)}")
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
    header = ("WORKLOAD", "COUNT", "CAUSE", "FIRST", "LAST")
    days = {time.rpartition(" ")[0] for row in rows for time in row[3:]}
    if len(days) == 1 and (day := days.pop()):  # Showing the day once leaves room for the names.
        header = (*header[:3], f"FIRST ({day})", "LAST")
        rows = [(*row[:3], row[3].split()[-1], row[4].split()[-1]) for row in rows]
    return table(header, rows, align_right=(1,))


def _exit_table(exits: Sequence[Finding]) -> str:
    rows = [
        (
            item.subject.removeprefix("Pod/"),
            item.evidence["node"] or "-",
            item.evidence["time"] or "-",
        )
        for item in exits
    ]
    return table(("CONTAINER", "NODE", "EXITED"), rows)


def _cause_cell(item: KillExplanation) -> str:
    main = item.diagnoses[0]
    return f"{main.code}?" if uncertainty_label(main, item.event) else main.code


def _short_time(when: str) -> str:
    match = _DAY_AND_TIME.search(when)
    return " ".join(match.groups()) if match else when or "-"


def _storm_texts(groups: Sequence[KillGroup], log: str) -> Iterator[str]:
    """Describe each cause of OOM events once.

    Under each cause, show the evidence for the workloads that were affected most.
    """
    causes: dict[tuple[str, Advice], dict[tuple[str, str], list[KillExplanation]]] = {}
    for rank, group in enumerate(groups):
        example = group.example
        # Each limit needs its own size, so only the largest groups can get one.
        has_size = rank < _LISTED_NAMES and example.is_own_limit
        for diagnosis, general in zip(example.diagnoses, example.general_advice()):
            advice = diagnosis.advice if has_size else general
            evidence = causes.setdefault((diagnosis.code, advice), {})
            label = uncertainty_label(diagnosis, example.event)
            text = f"{diagnosis.message} ({label}.)" if label else diagnosis.message
            evidence.setdefault((diagnosis.severity, text), []).append(example)
    for (code, advice), evidence in causes.items():
        for (severity, text), examples in list(evidence.items())[:_LISTED_NAMES]:
            names = ", ".join(item.workload for item in examples[:_LISTED_NAMES])
            if len(examples) > _LISTED_NAMES:
                names += f" and {len(examples) - _LISTED_NAMES} more"
            location = _location(examples[0], log)
            yield finding_line(severity, code, f"{names}: {text}", location=location)
        yield advice_text(advice if len(causes) == 1 else evolve(advice, steps=()), 2)
    node_ooms = [group.example for group in groups if group.example.cause is KillCause.NODE]
    if node_ooms and len(causes) < _LISTED_NAMES:  # More causes already fill the screen.
        yield _paragraph(node_ooms[0].message, 0) + _memory_text(node_ooms[0], is_wide=False)
    yield "Use -o wide to see every event with its memory breakdown and full advice.\n"


def _group_texts(groups: Sequence[KillGroup], log: str) -> Iterator[str]:
    """Describe the largest groups of OOM events.

    A smaller group is described only if it has a cause that has not been shown yet. Groups with
    the same causes and advice share them.
    """
    by_causes: dict[tuple[tuple[str, Advice], ...], list[KillGroup]] = {}
    shown_codes: set[str] = set()
    hidden = 0
    for rank, group in enumerate(groups):
        example = group.example
        codes = {diagnosis.code for diagnosis in example.diagnoses}
        if rank >= _DETAILED_GROUPS and codes <= shown_codes:
            hidden += 1
            continue
        shown_codes |= codes
        causes = tuple((_evidence_text(example, item), item.advice) for item in example.diagnoses)
        by_causes.setdefault(causes, []).append(group)
    shown_advice: dict[Advice, str] = {}
    for causes, similar in by_causes.items():
        text = ""
        for group in similar:
            text += _finding(group.example, _heading(group), log)
            text += _memory_text(group.example, is_wide=False)
        for evidence, advice in causes:
            text += evidence
            if advice in shown_advice:
                text += _paragraph(f"See the advice for {shown_advice[advice]}.")
            else:
                shown_advice[advice] = similar[0].example.workload
                text += advice_text(advice, 2)
        yield text
    if hidden:
        yield f"Details of {counted(hidden, 'more group')} are shown with -o wide.\n"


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
        killed = ", ".join(f"{process.name} ({process.pid})" for process in event.processes)
        text += _paragraph(f"Killed: {killed}")
    text += _classes_text(event.action) + _memory_text(item, is_wide=True)
    for diagnosis in item.diagnoses:
        text += _evidence_text(item, diagnosis) + advice_text(diagnosis.advice, 2)
    return text


def _evidence_text(item: KillExplanation, diagnosis: Finding) -> str:
    label = uncertainty_label(diagnosis, item.event)
    if diagnosis is item.diagnoses[0]:  # its code is in the heading
        return _paragraph(f"{label or 'Cause'}: {diagnosis.message}")
    message = f"{label}: {diagnosis.message}" if label else diagnosis.message
    return finding_line(diagnosis.severity, diagnosis.code, message, indent=2)


def _memory_text(item: KillExplanation, *, is_wide: bool) -> str:
    memory = item.memory
    sizes = {
        kind: size
        for kind, size in memory.breakdown.items()
        if is_wide or memory.share(size) >= _MIN_SHOWN_SHARE
    }
    if item.cause is KillCause.NODE and MemoryKind.UNEXPLAINED in memory.breakdown:
        sizes.update({kind: memory.size_of(kind) for kind in _NODE_KINDS})
    text = ""
    if sizes:
        by_size = sorted(sizes, key=memory.size_of, reverse=True)
        parts = [f"{kind.replace('-', ' ')} {format_bytes(sizes[kind])}" for kind in by_size]
        total = f" ({format_bytes(memory.total_bytes)})" if memory.total_bytes else ""
        title = "Memory and swap" if MemoryKind.SWAP in memory.breakdown else "Memory"
        text += _paragraph(f"{title}{total}: {', '.join(parts)}")
    if len(item.event.tasks) > 1 and memory.consumers:
        consumers = memory.consumers[: LISTED_CONSUMERS if is_wide else _LISTED_NAMES]
        text += _paragraph(f"Largest by RSS: {', '.join(map(_consumer_text, consumers))}")
    return text


def _consumer_text(consumer: Consumer) -> str:
    count = f" x{consumer.count} up to" if consumer.count > 1 else ""
    swap = f" (plus {format_bytes(consumer.swap_bytes)} in swap)" if consumer.swap_bytes else ""
    return f"{consumer.name}{count} {format_bytes(consumer.rss_bytes)}{swap}"


def _paragraph(text: str, indent: int = 2) -> str:
    return paragraph(text, indent, hanging=2)
