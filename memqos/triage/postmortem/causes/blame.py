"""Identify what a kernel OOM kill is blamed on, so that other events can be linked to it.

That need not be the victim. A *process* is identified by its PID. A *program* is the same across
restarts, and is identified by its cgroup or by its name.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from attrs import evolve

from memqos.triage.postmortem.causes.accounting import Consumer
from memqos.triage.postmortem.causes.estimates import find_suspect, private_bytes
from memqos.triage.postmortem.causes.incident import Incident, is_certain
from memqos.triage.postmortem.causes.process_rules import assign_blame, largest_next_victim
from memqos.triage.postmortem.events import KillCause, KilledProcess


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
