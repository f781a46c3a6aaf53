"""Explain why the kernel chose its victim."""

from __future__ import annotations

from memqos.triage.postmortem.causes.estimates import POSSIBLE_SHARE
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.process_rules import (
    diagnose_bystander,
    diagnose_bystander_by_next_kill,
    diagnose_overcommitted,
    largest_next_victim,
    was_spared_by_score,
)


def explain_victim_choice(incident: Incident) -> str | None:
    """If the kernel killed a small process instead of the largest one, explain why.

    The kernel kills the process with the highest score. The score is approximately
    ``RSS + swap + page tables + total memory * oom_score_adj / 1000`` (oom_badness in
    mm/oom_kill.c).
    """
    memory, own = incident.memory, incident.memory.victim
    if own is None or (diagnose_overcommitted(incident) and own == memory.consumers[0]):
        return None
    # The victim's group must be small even if its processes share nothing.
    size = max(own.count * own.size_bytes, memory.group_bytes)
    is_small = memory.total_bytes and memory.share(size) <= POSSIBLE_SHARE
    is_minor = incident.is_shared and is_small and incident.event.numa_nodes is None
    if not (is_minor or diagnose_bystander(incident) or diagnose_bystander_by_next_kill(incident)):
        return None
    rival = memory.consumers[0] if memory.consumers else largest_next_victim(incident)
    if rival == own:
        reason = "no other process was larger"
    elif rival is None or not was_spared_by_score(rival, own):
        reason = "it had the highest OOM score"
    elif (own.oom_score_adj or 0) > 0:
        reason = f"its oom_score_adj of {own.oom_score_adj} gave it the highest OOM score"
    else:
        reason = f"an oom_score_adj of {rival.oom_score_adj} protected process {rival.name}"
    qualifier = "probably " if memory.total_bytes is None else ""
    return (
        f"That process {qualifier}did not use most of the memory, but the kernel chose it "
        f"because {reason}."
    )
