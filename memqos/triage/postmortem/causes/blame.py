"""Decide what a kernel OOM kill is blamed on, and explain why that need not be the victim.

`assign_blame` chooses among the results of `process_rules`. Other events are then linked to the
blamed *process*, which is identified by its PID, or to its *program*, which is the same across
restarts and is identified by its cgroup or by its name.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from attrs import evolve

from memqos.reporting.findings import Finding
from memqos.triage.postmortem.causes.accounting import Consumer
from memqos.triage.postmortem.causes.estimates import find_suspect, private_bytes
from memqos.triage.postmortem.causes.incident import Incident, is_certain
from memqos.triage.postmortem.causes.process_rules import (
    diagnose_bystander,
    diagnose_bystander_by_next_kill,
    diagnose_other_filled_node,
    diagnose_overcommitted,
    diagnose_victim_filled_node,
    largest_next_victim,
    was_spared_by_score,
)
from memqos.triage.postmortem.causes.shares import POSSIBLE_SHARE
from memqos.triage.postmortem.events import KillCause, KilledProcess


class Blame(NamedTuple):
    """The result of each rule about whose memory caused a kill. Several can apply."""

    bystander: Finding | None
    bystander_by_next_kill: Finding | None = None
    victim_filled_node: Finding | None = None
    other_filled_node: Finding | None = None
    overcommitted: Finding | None = None

    @property
    def is_on_other_process(self) -> bool:
        """Whether the suspect in the task table is blamed, and is not the victim."""
        return bool(self.bystander or self.other_filled_node)


def assign_blame(incident: Incident) -> Blame:
    """Compare the victim with the other processes. This decides which rule overrides which."""
    bystander = diagnose_bystander(incident)
    if not incident.is_shared:
        return Blame(bystander)

    by_next_kill = diagnose_bystander_by_next_kill(incident)
    victim_filled = None if by_next_kill else diagnose_victim_filled_node(incident)
    # Both of these rules blame the suspect, so one finding is enough.
    other_filled = None if bystander else diagnose_other_filled_node(incident)
    has_single_culprit = bystander or victim_filled or other_filled
    overcommitted = None if has_single_culprit else diagnose_overcommitted(incident)
    return Blame(bystander, by_next_kill, victim_filled, other_filled, overcommitted)


class Program(NamedTuple):
    """One way to recognize a program on a node. Either `cgroup` or `name` is set."""

    node: str
    cgroup: str | None = None
    name: str | None = None
    oom_score_adj: int = 0  # It tells a daemon from a pod that runs a program of the same name.


def blamed_process(incident: Incident) -> KilledProcess | None:
    """Return the process that filled the node or kubepods, even if it survived.

    Its ``anon_bytes`` is the memory that it is blamed for.
    """
    if not incident.is_shared:
        return None
    blame, victim = assign_blame(incident), incident.event.victim
    if blame.is_on_other_process and (suspect := find_suspect(incident)):
        return _largest_process_of(suspect, incident)
    if blame.victim_filled_node and victim:
        if incident.cause is KillCause.PODS_LIMIT and not is_certain(blame.victim_filled_node):
            return None  # The victim was only one of several large pods.
        return evolve(victim, anon_bytes=incident.victim_bytes)
    if blame.bystander_by_next_kill:
        return largest_next_victim(incident)
    return None


def _largest_process_of(consumer: Consumer, incident: Incident) -> KilledProcess:
    """Look up a PID in the task table. A consumer stands for all processes of the same name."""
    tasks = [
        task
        for task in incident.event.tasks
        if task.name == consumer.name and task.oom_score_adj == consumer.oom_score_adj
    ]
    task = max(tasks, key=lambda task: task.rss_pages)
    anon_bytes = private_bytes(incident, consumer) - consumer.swap_bytes
    return KilledProcess(task.pid, task.name, anon_bytes, oom_score_adj=task.oom_score_adj)


def blamed_programs(incident: Incident) -> Iterator[Program]:
    """Yield the programs that used up the memory of the node, or of a cgroup outside the pods."""
    if incident.cause not in (KillCause.NODE, KillCause.OTHER_LIMIT):
        return
    blame = assign_blame(incident)
    if blame.victim_filled_node:
        yield from victim_program(incident)
    if blame.is_on_other_process and (suspect := find_suspect(incident)):
        yield _program_by_name(incident, suspect)


def victim_program(incident: Incident) -> Iterator[Program]:
    """Yield each way in which the log identifies the victim's program."""
    if incident.event.cgroup:
        yield Program(incident.event.node, cgroup=incident.event.cgroup)
    if incident.memory.victim:
        yield _program_by_name(incident, incident.memory.victim)


def _program_by_name(incident: Incident, process: Consumer) -> Program:
    return Program(
        incident.event.node, name=process.name, oom_score_adj=process.oom_score_adj or 0
    )


def explain_victim_choice(incident: Incident) -> str | None:
    """Return a sentence about the kernel's choice, or None if the choice is not surprising.

    The kernel kills the process with the highest score (oom_badness in mm/oom_kill.c), which is
    approximately ``RSS + swap + page tables + total memory * oom_score_adj / 1000``.
    """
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
    largest = largest_next_victim(incident) or next(iter(consumers), None)
    if largest == victim:
        return "no other process was larger"
    if largest is None or not was_spared_by_score(largest, victim):
        return "it had the highest OOM score"
    if (victim.oom_score_adj or 0) > 0:
        return f"its oom_score_adj of {victim.oom_score_adj} gave it the highest OOM score"
    return f"an oom_score_adj of {largest.oom_score_adj} protected process {largest.name}"
