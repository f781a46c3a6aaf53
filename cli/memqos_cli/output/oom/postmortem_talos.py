"""Show what Talos' OOM handler recorded, for explain-oom.

Talos keeps killing while the memory pressure lasts, so one shortage leaves a *burst* of action
records. Each record has figures for the OOM *classes*: the QoS classes and Talos' own services.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.core.expression import OOMClass
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.bursts import find_bursts
from memqos.triage.postmortem.events import KillOutcome, TalosAction
from memqos.triage.postmortem.explanations import KillExplanation
from memqos_cli.output.oom.labels import class_label, detail_text
from memqos_cli.output.screen import paragraph, sections


_LISTED_BURSTS = 10
_SERVICE_NAMES = {
    OOMClass.PODRUNTIME: "Podruntime services (such as kubelet)",
    OOMClass.SYSTEM: "Talos system services",
}


def bursts_text(analysis: OOMAnalysis) -> str:
    """Describe each victim's latest burst, and count the events of the other bursts."""
    bursts = find_bursts(analysis.events)
    last_event_ids = {id(group.events[-1]) for group in analysis.groups}
    latest = [burst for burst in bursts if any(id(item) in last_event_ids for item in burst)]
    shown = latest[-_LISTED_BURSTS:]
    texts = [_burst_text(burst) for burst in shown]
    if hidden_events := sum(map(len, bursts)) - sum(map(len, shown)):
        texts.insert(0, f"Pass -o wide to see {counted(hidden_events, 'earlier event')}.")
    return sections(*texts)


def _burst_text(burst: Sequence[KillExplanation]) -> str:
    """Say when and what Talos killed, with the figures at the start of the burst."""
    first, last = burst[0].event, burst[-1].event
    heading = first.when or "Unknown time"
    if last.when != first.when:
        _, _, end_time = last.when.rpartition("T")  # as in 2026-03-11T08:14:07Z
        heading += f" to {end_time}"
    if first.node:
        heading += f" on {first.node}"
    heading += f": Talos {_burst_outcome(burst)}"
    figures = class_figures_text(first.action)
    if any(class_figures_text(item.event.action) != figures for item in burst):
        heading += ". The first of these records shows:"
    return paragraph(heading, hanging=4) + figures


def _burst_outcome(burst: Sequence[KillExplanation]) -> str:
    """Name the victims of a burst, and count the actions that did not record a kill."""
    kills = [item for item in burst if item.event.outcome is KillOutcome.KILLED]
    counts = Counter(map(victim_label, kills))
    victims = [f"{name} ({count} times)" if count > 1 else name for name, count in counts.items()]
    parts = [f"killed {', '.join(victims)}"] if victims else []
    if others := len(burst) - len(kills):
        parts.append(f"recorded {counted(others, 'action')} with no victim")
    return ", and ".join(parts)


def victim_label(item: KillExplanation) -> str:
    """Name the workload of any event. A Talos record names no pod, so its pod is only likely."""
    if item.event.action is None:
        return item.workload
    if item.event.outcome is KillOutcome.NO_VICTIM:
        return "no victim"
    return f"{item.workload} (likely)" if item.pod else item.workload


def class_figures_text(action: TalosAction | None) -> str:
    """List how long each class waited for memory and how much it used, largest first."""
    if action is None:
        return ""
    text = ""
    if action.stall_percent:
        text += detail_text(f"Time spent waiting for memory: {_list_stalls(action.stall_percent)}")
    if action.usage_bytes:
        text += detail_text(f"Memory, including page cache: {_list_usage(action.usage_bytes)}")
    return text


def _list_stalls(stall_percent: Mapping[OOMClass, float]) -> str:
    stalled = [oom_class for oom_class, percent in stall_percent.items() if percent]
    stalled.sort(key=lambda key: -stall_percent[key])
    parts = [f"{_class_name(oom_class)} {stall_percent[oom_class]:.3g}%" for oom_class in stalled]
    return ", ".join(parts) or "none"


def _list_usage(usage_bytes: Mapping[OOMClass, int]) -> str:
    parts = []
    for oom_class in sorted(usage_bytes, key=lambda key: -usage_bytes[key]):
        if oom_class is OOMClass.GUARANTEED and not usage_bytes[oom_class]:
            size = "0 or not measured"  # Older versions of Talos log 0 for this class.
        else:
            size = format_bytes(usage_bytes[oom_class])
        parts.append(f"{_class_name(oom_class)} {size}")
    return ", ".join(parts)


def _class_name(oom_class: OOMClass) -> str:
    return _SERVICE_NAMES.get(oom_class) or f"{class_label(oom_class)} pods"
