"""Group the actions of Talos' OOM handler into *bursts*: runs of kills with one probable cause.

Talos keeps killing while the memory pressure lasts, so one shortage can leave many records.
"""

from __future__ import annotations

from collections.abc import Iterable

from memqos.triage.postmortem.explanations import KillExplanation


def find_bursts(events: Iterable[KillExplanation]) -> list[list[KillExplanation]]:
    """Group the events from Talos action records, oldest first.

    A node's burst ends after a quiet minute, when another QoS class or group of services holds
    the most memory, or when earlier kills have freed most of the memory.
    """
    bursts: list[list[KillExplanation]] = []
    latest: dict[str, list[KillExplanation]] = {}
    for item in events:
        if item.event.action is None:
            continue
        burst = latest.get(item.event.node)
        if burst is None or not _is_same_burst(burst[-1], item):
            burst = latest[item.event.node] = []
            bursts.append(burst)
        burst.append(item)
    return bursts


def _is_same_burst(previous: KillExplanation, current: KillExplanation) -> bool:
    if previous.is_aftermath != current.is_aftermath:
        return False
    action, later = previous.event.action, current.event.action
    if action is None or later is None:
        return False
    return later.continues_series(action) and action.largest_class is later.largest_class
