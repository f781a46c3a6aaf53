"""Describe why OOM events happened and what to do, below the table of explain-oom.

One shortage can kill many workloads, each of which has its own group of events. Groups with the
same main cause and the same fix are one *problem*, which is described only once. With -o wide,
every event is described instead.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base._util import group_by
from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding
from memqos.triage.postmortem.analysis import LISTED_CONSUMERS
from memqos.triage.postmortem.causes.accounting import Consumer, MemoryKind
from memqos.triage.postmortem.causes.incident import uncertainty_label
from memqos.triage.postmortem.events import KillCause, KillOutcome, recorded_bytes
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos_cli.output.advice import advice_text, without_repeats
from memqos_cli.output.oom.labels import detail_text
from memqos_cli.output.oom.postmortem_talos import class_figures_text
from memqos_cli.output.screen import file_location, finding_block


_ALWAYS_SHOWN_PROBLEMS = 5
_LISTED_OTHER_GROUPS = 5
_LISTED_NAMES = 3
_MIN_SHOWN_SHARE = 0.01
# If the whole node was full, these kinds of memory are shown even if they are small.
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
# A measurement at the start of a word, such as "512Mi" or "93%", but not the 1 in "web-1".
_MEASUREMENT = re.compile(r"(?<![^ (])[0-9][0-9.]*[A-Za-z%]*")
# The space in "It used 1.5Gi. The limit", between a period and a capital letter.
_SENTENCE_BREAK = re.compile(r"(?<=\.) (?=[A-Z])")


class _Problem(NamedTuple):
    group: KillGroup  # described in full
    other_groups: Sequence[KillGroup] = ()  # only listed


def cause_texts(groups: Sequence[KillGroup], log_name: str, *, verbose: bool) -> list[str]:
    """Describe the main problems, or with `verbose`, each group. The largest must be first."""
    # A fix is printed once, and later problems refer to it, so real kills come first. The
    # aftermath is what Talos goes on to do after its kills have freed most of the memory.
    ranked = sorted(groups, key=lambda group: (not _has_victim(group), group.example.is_aftermath))
    problems = [_Problem(group) for group in ranked] if verbose else _main_problems(ranked)
    texts = [
        _problem_text(problem, fix_text, log_name)
        for problem, fix_text in zip(problems, _fix_texts(problems), strict=True)
    ]
    shown_groups = sum(1 + len(problem.other_groups) for problem in problems)
    if hidden := len(groups) - shown_groups:
        texts.append(f"Pass -o wide to see the details of {counted(hidden, 'more victim')}.\n")
    return texts


def _main_problems(ranked: Sequence[KillGroup]) -> list[_Problem]:
    """Select the first few problems, and any later one whose code is not yet among them."""
    problems: list[_Problem] = []
    shown_codes = set()
    for alike in group_by(ranked, _problem_key):
        # Only the first shows its victim's size, so a small victim must not hide a large one.
        first, *others = sorted(alike, key=lambda group: -group.example.shortage_rss_bytes)
        code = _main_cause(first).code
        if len(problems) < _ALWAYS_SHOWN_PROBLEMS or code not in shown_codes:
            problems.append(_Problem(first, others[:_LISTED_OTHER_GROUPS]))
            shown_codes.add(code)
    return problems


def _problem_key(group: KillGroup) -> Hashable:
    cause, event = _main_cause(group), group.example.event
    # Only the first group shows its sizes, which would hide an unusual threshold on another node.
    # It is rounded, because a percentage gives slightly different sizes on similar nodes.
    threshold = None
    if event.eviction and event.eviction.threshold:
        threshold = format_bytes(recorded_bytes(event.eviction.threshold))
    return cause.code, cause.advice, uncertainty_label(cause, event), threshold


def _fix_texts(problems: Sequence[_Problem]) -> Iterator[str]:
    """Yield the fix of each problem, without repeating what an earlier fix has said."""
    victim_by_advice: dict[Advice, str] = {}
    printed_parts: set[object] = set()  # `without_repeats` adds to this set.
    for problem in problems:
        group = problem.group
        advice = _main_cause(group).advice
        if advice in victim_by_advice:
            yield detail_text(f"Fix: Follow the advice for {victim_by_advice[advice]} above.")
        else:
            victim = group.example.workload if _has_victim(group) else "the event"
            victim_by_advice[advice] = victim
            yield advice_text(without_repeats(advice, printed_parts), 2)


def _problem_text(problem: _Problem, fix_text: str, log_name: str) -> str:
    example, cause = problem.group.example, _main_cause(problem.group)
    text = _event_block(example, _group_name(problem.group), log_name)
    text += _memory_text(example, is_wide=False)
    text += detail_text(_labeled_message(example, cause, "Cause")) + fix_text
    if problem.other_groups:
        text += detail_text("The same problem affects:")
    for group in problem.other_groups:
        line = _group_name(group)
        if difference := _new_sentences(_main_cause(group).message, shown=cause.message):
            line += f": {difference}"
        text += detail_text(line, indent=4)
    return text


def _new_sentences(message: str, *, shown: str) -> str:
    """Return the sentences of `message` that differ from `shown` in more than a measurement."""
    known = _MEASUREMENT.sub("", shown).lower()
    sentences = _SENTENCE_BREAK.split(message)
    return " ".join(text for text in sentences if _MEASUREMENT.sub("", text).lower() not in known)


def further_causes(group: KillGroup) -> Iterator[Finding]:
    """Yield the causes of a group other than the main one, with the group as their subject."""
    subject = _group_name(group) if _has_victim(group) else None
    for finding, cause in zip(group.findings[1:], group.example.diagnoses[1:], strict=True):
        message = _labeled_message(group.example, cause)
        yield evolve(
            finding, display_name=subject, pod=None, container=None, path=None, message=message
        )


def _main_cause(group: KillGroup) -> Finding:
    return group.example.diagnoses[0]


def _has_victim(group: KillGroup) -> bool:
    return group.example.event.outcome is KillOutcome.KILLED


def _group_name(group: KillGroup) -> str:
    """Name a group's victims and their nodes, as in "shop/web (3 pods) on node-a"."""
    workload, pods, nodes = group.example.workload, group.pods, group.nodes
    if not pods:
        name = workload
    elif len(pods) > 1:
        name = f"{workload} ({len(pods)} pods)"
    elif "/" in pods[0]:  # The pod is known by its namespace and name, and not only by its UID.
        name = pods[0]
    elif group.example.event.victim:  # The killed process stands in for the unknown workload.
        name = f"{workload} in pod {pods[0]}"
    else:
        name = f"pod {pods[0]}"
    if len(nodes) > _LISTED_NAMES:
        return f"{name} on {len(nodes)} nodes"
    return f"{name} on {', '.join(nodes)}" if nodes else name


def event_text(item: KillExplanation, log_name: str) -> str:
    """Describe one event in full, with each of its causes and their fixes."""
    event = item.event
    heading = " ".join(filter(None, (event.when, event.node, item.pod or item.workload)))
    text = _event_block(item, heading, log_name)
    if event.cgroup:
        text += detail_text(f"Cgroup: {event.cgroup}")
    if event.processes:
        killed = ", ".join(f"{process.name} (PID {process.pid})" for process in event.processes)
        text += detail_text(f"Killed: {killed}")
    text += class_figures_text(event.action) + _memory_text(item, is_wide=True)

    main_cause, *other_causes = item.diagnoses
    text += detail_text(_labeled_message(item, main_cause, "Cause"))
    text += advice_text(main_cause.advice, 2)
    for cause in other_causes:
        message = _labeled_message(item, cause)
        text += "\n" + finding_block(cause.severity, cause.code, "in the same event", message)
        text += advice_text(cause.advice, 2)
    return text


def _event_block(item: KillExplanation, subject: str, log_name: str) -> str:
    """Say what happened, under a heading with the main cause's code and the line of the log."""
    cause = item.diagnoses[0]
    location = file_location(item.event.source or log_name, item.event.line)
    return finding_block(cause.severity, cause.code, subject, item.message, location=location)


def _labeled_message(item: KillExplanation, diagnosis: Finding, default_label: str = "") -> str:
    label = uncertainty_label(diagnosis, item.event) or default_label
    return f"{label}: {diagnosis.message}" if label else diagnosis.message


def _memory_text(item: KillExplanation, *, is_wide: bool) -> str:
    """Say which kinds of memory and which processes were the largest at the time of an event."""
    memory = item.memory
    text = ""
    if sizes := _shown_sizes(item, is_wide=is_wide):
        by_size = sorted(sizes, key=memory.size_of, reverse=True)
        parts = [
            f"{_KIND_NAMES.get(kind, kind.replace('-', ' '))} {_size_text(sizes[kind])}"
            for kind in by_size
        ]
        total = f" ({format_bytes(memory.total_bytes)} in total)" if memory.total_bytes else ""
        title = "Memory and swap" if MemoryKind.SWAP in memory.breakdown else "Memory"
        text += detail_text(f"{title}{total}: {', '.join(parts)}")
    if len(item.event.tasks) > 1 and memory.consumers:
        consumers = memory.consumers[: LISTED_CONSUMERS if is_wide else _LISTED_NAMES]
        text += detail_text(
            f"Largest processes by RSS: {', '.join(map(_consumer_text, consumers))}"
        )
    return text


def _shown_sizes(item: KillExplanation, *, is_wide: bool) -> dict[MemoryKind, int]:
    memory = item.memory
    sizes = {
        kind: size
        for kind, size in memory.breakdown.items()
        if is_wide or memory.share(size) >= _MIN_SHOWN_SHARE
    }
    # The unexplained rest is calculated only if the kernel's report has all counters.
    has_all_counters = MemoryKind.UNEXPLAINED in memory.breakdown
    if item.cause is KillCause.NODE and has_all_counters:
        sizes.update({kind: size for kind in _NODE_KINDS if (size := memory.size_of(kind))})
    return sizes


def _size_text(size_bytes: int) -> str:
    return counted(size_bytes, "byte") if 0 < size_bytes < 1024 else format_bytes(size_bytes)


def _consumer_text(consumer: Consumer) -> str:
    text = f"{consumer.name} {format_bytes(consumer.rss_bytes)}"
    if consumer.swap_bytes:
        text += f" plus {format_bytes(consumer.swap_bytes)} in swap"
    return f"{text} (the largest of {consumer.count} like it)" if consumer.count > 1 else text
