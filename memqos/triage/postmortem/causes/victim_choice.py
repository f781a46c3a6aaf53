"""Explain why the kernel killed a process that did not use most of the memory.

The kernel kills the process with the highest score. The score is approximately
``RSS + swap + page tables + total memory * oom_score_adj / 1000`` (oom_badness in mm/oom_kill.c).
"""

from __future__ import annotations

from memqos.triage.postmortem.causes.accounting import Consumer
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.process_rules import (
    assign_blame,
    largest_next_victim,
    was_spared_by_score,
)
from memqos.triage.postmortem.causes.shares import POSSIBLE_SHARE


def explain_victim_choice(incident: Incident) -> str | None:
    """Return a sentence about the kernel's choice, or None if the choice is not surprising."""
    victim = incident.memory.victim
    if victim is None or not _is_surprising(incident, victim):
        return None
    qualifier = "probably " if incident.memory.total_bytes is None else ""
    return (
        f"That process {qualifier}did not use most of the memory, but the kernel chose it "
        f"because {_reason_for_choice(incident, victim)}."
    )


def _is_surprising(incident: Incident, victim: Consumer) -> bool:
    """Return whether the victim was small beside another process, or beside the whole node."""
    memory, blame = incident.memory, assign_blame(incident)
    if blame.bystander or blame.bystander_by_next_kill:
        return True
    if blame.overcommitted and victim == memory.consumers[0]:
        return False  # All processes were small, and the kernel chose the largest.
    # A victim that is a small part of the node can still have filled a NUMA node.
    if not incident.is_shared or incident.event.numa_nodes is not None or not memory.total_bytes:
        return False
    # The victim may be one of many workers, so assume that they share no pages.
    max_bytes = max(victim.count * victim.size_bytes, memory.group_bytes)
    return memory.share(max_bytes) <= POSSIBLE_SHARE


def _reason_for_choice(incident: Incident, victim: Consumer) -> str:
    consumers = incident.memory.consumers
    largest = consumers[0] if consumers else largest_next_victim(incident)
    if largest == victim:
        return "no other process was larger"
    if largest is None or not was_spared_by_score(largest, victim):
        return "it had the highest OOM score"
    if (victim.oom_score_adj or 0) > 0:
        return f"its oom_score_adj of {victim.oom_score_adj} gave it the highest OOM score"
    return f"an oom_score_adj of {largest.oom_score_adj} protected process {largest.name}"
