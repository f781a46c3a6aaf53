"""Link the kills and evictions of a node-wide shortage to what filled the node."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from memqos.manifests.pods.owners import workload_name
from memqos.reporting.rules.postmortem import BYSTANDER, PROCESS_MEMORY
from memqos.triage.postmortem.causes.blame import blamed_process
from memqos.triage.postmortem.causes.eviction_rules import find_runaway
from memqos.triage.postmortem.causes.incident import is_certain
from memqos.triage.postmortem.events import recorded_bytes
from memqos.triage.postmortem.explanations import KillExplanation


# An eviction belongs to a shortage whose cause was recorded at most this much later.
_SAME_SHORTAGE_SECONDS = 300
# kubelet dates an eviction after it has stopped the pod, which is slow on a full node.
_EVICTION_DELAY_SECONDS = 60
# The values of oom_score_adj that no pod gets.
_SERVICE_SCORE_ADJS = {-1000, -999, *range(-996, 1)}


class Culprit(NamedTuple):
    """The container or the service that filled a node.

    Attributes:
        usage_bytes: What it used at the time.
        cgroup: Its cgroup at the time; empty if unknown.
        kill: Its own kill or eviction, if there was one.
        container: The container's name or short ID.
        later_limit_bytes: The limit at which its cgroup had its latest kill since then, if any.
    """

    usage_bytes: int
    cgroup: str
    kill: KillExplanation | None = None
    container: str | None = None
    later_limit_bytes: int | None = None

    @property
    def label(self) -> str:
        """The name of its workload, or else its cgroup, for a message."""
        if self.kill and self.kill.pod:
            workload = self.kill.owner or workload_name(self.kill.pod_name or self.kill.pod)
            return f"workload {workload}"
        return self.cgroup


class Culprits:
    """The culprit of each event that has a known one."""

    def __init__(self, pairs: Sequence[tuple[KillExplanation, Culprit]]) -> None:
        self._pairs = pairs
        # Events contain dictionaries, so they cannot be keys themselves.
        self._by_id = {id(kill): culprit for kill, culprit in pairs}

    def of(self, kill: KillExplanation) -> Culprit | None:
        """Return what filled the node at a kill or an eviction."""
        return self._by_id.get(id(kill))

    def own_kills(self) -> list[KillExplanation]:
        """Return the events whose victim was the culprit itself."""
        return [kill for kill, culprit in self._pairs if culprit.kill is kill]


def find_culprits(
    kills: Sequence[KillExplanation], age_of: Callable[[KillExplanation], float | None]
) -> Culprits:
    """Find what filled the node at each event. `age_of` returns the seconds since an event."""

    def age_of_shortage(kill: KillExplanation) -> float | None:
        age = age_of(kill)
        return age + _EVICTION_DELAY_SECONDS if kill.event.eviction and age is not None else age

    by_process = {(item.pid, item.name): kill for kill in kills for item in kill.event.processes}
    pairs = []
    later_limits: dict[str, int | None] = {}
    next_culprit, next_age = None, 0.0
    for kill in sorted(kills, key=lambda kill: age_of_shortage(kill) or 0):  # newest first
        age = age_of_shortage(kill)
        is_close = age is not None and age - next_age <= _SAME_SHORTAGE_SECONDS
        if age is not None and kill.event.limited_cgroup:
            later_limits.setdefault(kill.event.limited_cgroup, kill.event.limit_bytes)
        if culprit := _evicted_culprit(kill) or _logged_culprit(kill, by_process):
            culprit = culprit._replace(later_limit_bytes=later_limits.get(culprit.cgroup))
            pairs.append((kill, culprit))
            if age is not None:
                next_culprit, next_age = culprit, age
        elif next_culprit and is_close and kill.event.eviction and kill.is_node_shortage:
            pairs.append((kill, next_culprit))
    return Culprits(pairs)


def stands_out(culprit: Culprit, kill: KillExplanation) -> bool:
    """Return whether a culprit held most of the memory, or twice as much as any other process."""
    if is_certain(kill.diagnoses[0]) or kill.node.is_filled_by(culprit.usage_bytes):
        return True
    consumers = kill.memory.consumers
    return len(consumers) > 1 and culprit.usage_bytes >= 2 * consumers[1].size_bytes


def _evicted_culprit(kill: KillExplanation) -> Culprit | None:
    """Return the evicted container that was a runaway, or held most of the node."""
    eviction = kill.event.eviction
    if not (eviction and eviction.containers and kill.is_node_shortage):
        return None
    largest = max(eviction.containers, key=lambda item: recorded_bytes(item.usage))
    usage = recorded_bytes(largest.usage)
    if largest == find_runaway(eviction) or kill.node.is_filled_by(usage):
        return Culprit(usage, "", kill, largest.name)
    return None


def _logged_culprit(
    kill: KillExplanation, by_process: Mapping[tuple[int, str], KillExplanation]
) -> Culprit | None:
    """Locate the process that a kill is blamed on. The kernel logs only a victim's cgroup."""
    process = kill.diagnoses[0].rule in (PROCESS_MEMORY, BYSTANDER) and blamed_process(kill)
    if not process:
        return None
    usage = process.anon_bytes or 0
    is_victim = any(item.pid == process.pid for item in kill.event.processes)
    if own := kill if is_victim else by_process.get((process.pid, process.name)):
        return Culprit(usage, own.event.cgroup, own, own.container)
    if process.oom_score_adj in _SERVICE_SCORE_ADJS:  # A pod can run a program of the same name.
        return Culprit(usage, f"/system.slice/{process.name}.service")
    return None
