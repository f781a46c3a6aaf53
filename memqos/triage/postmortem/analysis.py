"""The result of explaining a log, and its JSON document.

The JSON keys are part of the public interface. ``pick(item, "a_b c")`` copies the named attributes
to keys in camelCase.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from attrs import frozen

from memqos.base.wording import counted, join_words
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.serialize import document, pick
from memqos.triage.postmortem.causes.incident import is_certain
from memqos.triage.postmortem.counts import tally
from memqos.triage.postmortem.events import KillOutcome, OOMEvent, TalosAction
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup


#: How many of the largest processes are reported for an event.
LISTED_CONSUMERS = 10
#: The noun for each kind of event, in the order of the output.
_KINDS = ("OOM kill", "eviction", "rejected pod", "OOM event")


@frozen(kw_only=True)
class OOMAnalysis:
    """The result of `explain_oom`.

    Attributes:
        events: Every event, oldest first, including those that found no victim.
        groups: The events by workload and cause, most frequent first.
        node_findings: The problems of a node or its OOM handler that no single event shows.
        exits: The containers that may have been killed, but have no OOM event, as information.
        report: The causes by workload, and the problems of the nodes. A main cause is an error,
            so the status is OK only for a log without events.
    """

    events: tuple[KillExplanation, ...]
    groups: tuple[KillGroup, ...]
    node_findings: tuple[Finding, ...] = ()
    exits: tuple[Finding, ...] = ()
    report: Report

    @property
    def kills(self) -> tuple[KillExplanation, ...]:
        """Each kill and eviction, oldest first, as in ``to_dict()["kills"]``."""
        return tuple(
            item for item in self.events if item.event.outcome is not KillOutcome.NO_VICTIM
        )

    def count_events(self) -> str:
        """Count the events by kind, as in ``2 OOM kills, 1 eviction, and 5 rejected pods``.

        If there are several groups, the text also says how many evictions were for low memory.
        """
        events = [item.event for item in self.events]
        counts = {kind: tally([item for item in events if _kind(item) == kind]) for kind in _KINDS}
        for_memory = tally(
            [item for item in events if item.eviction and item.eviction.resource == "memory"]
        )

        phrases = {kind: counted(count.number, kind) for kind, count in counts.items()}
        phrases["OOM event"] += " without a victim"
        if for_memory.number and len(self.groups) > 1:
            if for_memory.number == counts["eviction"].number:
                phrases["eviction"] += " for low memory"
            else:
                phrases["eviction"] += f" ({for_memory} for low memory)"
        text = join_words([phrases[kind] for kind in _KINDS if counts[kind].number])
        return tally(events).qualify(text)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``OOMKills`` document. See `Report.failures` for `fail_on`."""
        without_victim = [
            item for item in self.events if item.event.outcome is KillOutcome.NO_VICTIM
        ]
        fields = {
            "groups": [_group_fields(group) for group in self.groups],
            "kills": [_event_fields(item) for item in self.kills],
            "withoutVictim": [_event_fields(item) for item in without_victim],
        }
        return document("OOMKills", self.report.to_dict(fail_on), fields)


def _kind(event: OOMEvent) -> str:
    if event.eviction:
        return "rejected pod" if event.is_rejection else "eviction"
    return "OOM kill" if event.outcome is KillOutcome.KILLED else "OOM event"


def _group_fields(group: KillGroup) -> dict[str, Any]:
    example = group.example
    return {
        **pick(example, "workload cause"),
        "diagnosis": example.diagnoses[0].code,
        "certain": is_certain(example.diagnoses[0]),
        "count": group.count.number,
        "countIsLowerBound": group.count.is_lower_bound,
        "first": group.first_time,
        "last": group.events[-1].event.when,
        **pick(group, "pods nodes"),
    }


def _event_fields(item: KillExplanation) -> dict[str, Any]:
    event = item.event
    return {
        **pick(event, "node when killer outcome count"),
        "countIsLowerBound": event.is_lower_bound,
        **({"period": pick(event.period, "start end")} if event.period else {}),
        **pick(item, "cause workload pod container"),
        **pick(event, "cgroup limited_cgroup"),
        "memoryUsage": event.usage_bytes,
        "memoryLimit": event.limit_bytes,
        "held": event.cgroup_stats,
        "memory": {
            **pick(item.memory, "total_bytes breakdown"),
            "largestProcesses": [
                pick(consumer, "name count rss_bytes swap_bytes oom_score_adj")
                for consumer in item.memory.consumers[:LISTED_CONSUMERS]
            ],
        },
        "processes": [
            {
                **pick(process, "pid name"),
                "anon": process.anon_bytes,
                "file": process.file_bytes,
                "shmem": process.shmem_bytes,
                "oomScoreAdj": process.oom_score_adj,
            }
            for process in event.processes
        ],
        **({"classes": _class_fields(event.action)} if event.action else {}),
        "group": event.is_group,
        "message": item.message,
        "diagnoses": [
            {
                **pick(diagnosis, "code severity"),
                "certain": is_certain(diagnosis),
                "evidence": diagnosis.message,
                "advice": diagnosis.advice.to_dict(),
            }
            for diagnosis in item.diagnoses
        ],
    }


def _class_fields(action: TalosAction) -> dict[str, Any]:
    """Return what Talos recorded about each QoS class and each group of its services."""
    return {
        "usageBytes": {key.label: size for key, size in action.usage_bytes.items()},
        "stallPercent": {key.label: percent for key, percent in action.stall_percent.items()},
    }
