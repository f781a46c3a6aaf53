"""Identify the process that a kill is blamed on."""

from __future__ import annotations

from collections.abc import Hashable, Iterator

from attrs import evolve

from memqos.triage.postmortem.causes.accounting import Consumer
from memqos.triage.postmortem.causes.estimates import find_suspect, private_bytes
from memqos.triage.postmortem.causes.incident import Incident, is_certain
from memqos.triage.postmortem.causes.process_rules import (
    diagnose_bystander,
    diagnose_bystander_by_next_kill,
    diagnose_other_filled_node,
    diagnose_victim_filled_node,
    largest_next_victim,
)
from memqos.triage.postmortem.events import KillCause, KilledProcess


def blamed_process(incident: Incident) -> KilledProcess | None:
    """Return the process that filled the node or kubepods, whether or not it was the victim."""
    event, suspect = incident.event, find_suspect(incident)
    if not incident.is_shared:
        return None
    if suspect and (diagnose_bystander(incident) or diagnose_other_filled_node(incident)):
        key = suspect.name, suspect.oom_score_adj
        tasks = (task for task in event.tasks if (task.name, task.oom_score_adj) == key)
        task = max(tasks, key=lambda task: task.rss_pages)
        size = private_bytes(incident, suspect) - suspect.swap_bytes
        return KilledProcess(task.pid, task.name, size, oom_score_adj=task.oom_score_adj)
    if event.victim and (finding := diagnose_victim_filled_node(incident)):
        is_one_of_many = incident.cause is KillCause.PODS_LIMIT and not is_certain(finding)
        return None if is_one_of_many else evolve(event.victim, anon_bytes=incident.victim_bytes)
    return largest_next_victim(incident) if diagnose_bystander_by_next_kill(incident) else None


def blamed_programs(incident: Incident) -> Iterator[Hashable]:
    """Identify the programs that a kill's advice limits, with the keys of `victim_program`."""
    if incident.cause not in (KillCause.NODE, KillCause.OTHER_LIMIT):
        return
    if diagnose_victim_filled_node(incident):
        yield from victim_program(incident)
    if (suspect := find_suspect(incident)) and (
        diagnose_bystander(incident) or diagnose_other_filled_node(incident)
    ):
        yield _program_key(incident, suspect)


def victim_program(incident: Incident) -> Iterator[Hashable]:
    """Yield the keys that identify a victim across restarts: its cgroup and its process."""
    if incident.event.cgroup:
        yield incident.event.node, incident.event.cgroup
    if incident.memory.victim:
        yield _program_key(incident, incident.memory.victim)


def _program_key(incident: Incident, process: Consumer) -> Hashable:
    # oom_score_adj tells a daemon from a pod that runs a program of the same name.
    return incident.event.node, process.name, process.oom_score_adj or 0
