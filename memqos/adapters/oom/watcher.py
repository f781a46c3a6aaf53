"""Run the OOM handler on a live node: read metrics, evaluate the policy, and kill the victim."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from attrs import define, evolve, field

from memqos.adapters.fs.files import read_file
from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroup.mount import CGROUP_MOUNT
from memqos.adapters.node.cgroup.tree import OOM_FILES, check_v2, read_tree, require_cgroups
from memqos.adapters.oom.kill import (
    CgroupGoneError,
    KillReport,
    contains_self,
    find_kill_obstacle,
    kill_cgroup,
    open_target,
)
from memqos.adapters.oom.reader import list_layout_cgroups, read_layout
from memqos.cgroup.paths import MOUNT
from memqos.cgroup.tree import TreeFiles
from memqos.cgroup.values import MGLRU
from memqos.core.victim import Candidate, ScoredCandidate, Selection, select_victim
from memqos.errors import HostIOError, InputError
from memqos.formats.meminfo import meminfo_bytes
from memqos.oom.action_log import ActionOutcome, ActionRecord, trigger_context
from memqos.oom.candidates import (
    Guards,
    find_candidates,
    guarded_candidates,
    peak_warnings,
    skipped_before_victim,
    unknown_uid_warnings,
)
from memqos.oom.config import OOMConfig
from memqos.oom.handler import (
    Cycle,
    CycleOutcome,
    initial_cycle,
    mglru_warnings,
    next_tick,
    run_cycle,
)
from memqos.oom.layout import CgroupSelector, Layout, missing_cgroup_warnings
from memqos.oom.variables import trigger_inputs
from memqos.reporting.findings import Note


_MEMINFO = "proc/meminfo"
#: The /proc and /sys files in a recording, keyed by their path relative to the root.
PATHS: Final = {name: f"/{name}" for name in (_MEMINFO, MGLRU)}
# How many victims to try in one cycle if they disappear or cannot be killed.
_MAX_ATTEMPTS = 10
_NOT_KILLED = (ActionOutcome.GONE, ActionOutcome.REFUSED, ActionOutcome.FAILED)


class Observation(NamedTuple):
    """The inputs and results of one cycle.

    Attributes:
        time_ns: The monotonic start time.
        time: The start time, in seconds since the epoch.
        tree: The cgroup files that were read. The files of the kill candidates are included
            only when recording.
        proc: The /proc and /sys files that were read, by path.
        cycle: The policy's decision.
        action: The action taken, or None if the trigger did not fire.
        acted_ns: When the action finished and the cooldown began, or None.
        restarts: True if there is no previous sample. All rates of change are then 0.
        last_trigger_ns: When the trigger previously fired, or None.
    """

    time_ns: int
    time: float
    tree: TreeFiles
    proc: dict[str, str]
    cycle: Cycle
    action: ActionRecord | None = None
    acted_ns: int | None = None
    restarts: bool = False
    last_trigger_ns: int | None = None

    @property
    def fired(self) -> bool:
        """Whether the trigger fired."""
        return self.cycle.outcome is CycleOutcome.FIRE


@define(kw_only=True)
class Watcher:
    """An OOM handler that keeps its state between cycles.

    Attributes:
        mount: The cgroup2 mount point.
        detect: Returns the layout for a list of cgroup paths. It is called every cycle until
            kubelet creates the pod cgroups. If it raises InputError, the previous layout is kept.
        config: The OOM policy. Change it with `replace_config`.
        guards: Rules that exempt cgroups or inhibit kills.
        kill: Whether to kill victims. False is a dry run.
        record: Whether each cycle reads every file that is needed to replay it.
        paths: The local path of each file in `PATHS`.
        clock: Returns the monotonic time, in nanoseconds.
        wall_clock: Returns the time in seconds since the epoch.
    """

    mount: str
    detect: Callable[[Collection[str]], Layout]
    config: OOMConfig
    guards: Guards = field(factory=Guards)
    kill: bool = False
    record: bool = False
    paths: Mapping[str, str] = PATHS
    clock: Callable[[], int] = time.monotonic_ns
    wall_clock: Callable[[], float] = time.time
    layout: Layout = field(init=False)
    _last: Cycle = field(factory=initial_cycle, init=False)
    _actions: int = field(default=0, init=False)
    # The inode of each candidate's directory at the latest `_read_candidates`. `_kill` checks it,
    # so that a new cgroup that has taken the victim's path is not killed.
    _inodes: dict[str, int] = field(factory=dict, init=False)
    # The files of that same reading, from which the latest victim was selected.
    _candidate_files: TreeFiles = field(factory=dict, init=False)

    def __attrs_post_init__(self) -> None:
        """Detect the layout, and raise InputError if it is ambiguous."""
        try:
            self.layout = self.detect(list_layout_cgroups(self.mount))
        except InputError as error:
            raise error.locate(source=self.mount) from None

    def startup_warnings(self) -> Iterator[Note]:
        """Yield warnings about OOM handler settings that will not work on this node.

        This covers the expressions and the rules in `guards`.
        """
        # The check needs only the paths, but takes a cgroup without files for a missing one. So
        # each gets a placeholder file.
        tree = {path: {"": ""} for path in list_layout_cgroups(self.mount)}
        yield from missing_cgroup_warnings(self.layout, tree, self.config.trigger.keys)
        yield from mglru_warnings(self.config, self._read_proc(MGLRU).get(MGLRU, ""))
        candidates = find_candidates(self._read_candidates(self.layout.candidates), self.layout)
        yield from peak_warnings(self.config, candidates)
        if self.guards.available_bytes is not None and self._available_bytes() is None:
            yield Note("cannot read MemAvailable, so available memory will not prevent a kill")
        yield from unknown_uid_warnings(self.guards, candidates)

    def replace_config(self, config: OOMConfig) -> None:
        """Apply a new policy from the next cycle on.

        All rates of change are 0 in the next cycle, because the new trigger expression may use
        metrics that have no previous sample.
        """
        self.config = config
        self._last = initial_cycle(self._last.state.last_trigger_ns)

    def observe(self) -> Observation:
        """Read the metrics and evaluate the policy. Pass the result to `act`."""
        now = self.clock()
        wall_time = self.wall_clock()
        if not self.layout.has_pods:
            self._detect_layout()
        tree = self._read_metrics()
        proc = self._read_proc(*PATHS) if self.record else {}
        cycle = run_cycle(self.config, tree, now, before=self._last, layout=self.layout)
        if cycle.outcome is CycleOutcome.FIRE:
            # Select from the recorded values, so that a replay selects the same victim.
            candidates = self._candidates(tree if self.record else None)
            cycle = evolve(cycle, selection=select_victim(candidates, self.config))
        # The state changes last, so that a failed selection does not start the cooldown.
        previous_state = self._last.state
        self._last = cycle
        return Observation(
            time_ns=now,
            time=wall_time,
            tree=tree,
            proc=proc,
            cycle=cycle,
            restarts=not previous_state.previous,
            last_trigger_ns=previous_state.last_trigger_ns,
        )

    def act(self, observation: Observation) -> Observation:
        """Kill the selected victim, unless this is a dry run.

        If the kill cannot be sent, try the next candidate. At most one cgroup is killed.

        Return `observation`, updated with a record of the action that was taken.
        """
        if observation.cycle.selection is None:
            return observation
        action = self._act(observation.cycle, observation.cycle.selection)
        acted = self.clock()
        self._last = self._last.acted(acted)
        return observation._replace(action=action, acted_ns=acted)

    def next_tick(self, tick_ns: int, now_ns: int) -> tuple[int, int]:
        """Return when the next cycle is due, and how many were missed; see `handler.next_tick`."""
        return next_tick(tick_ns, self.config.interval_ns, now_ns)

    def _detect_layout(self) -> None:
        with suppress(InputError, HostIOError):
            self.layout = self.detect(list_layout_cgroups(self.mount))

    def _read_metrics(self) -> TreeFiles:
        """Read the files that the trigger needs. When recording, read all metrics instead."""
        if self.record:
            parts = (*self.layout.metrics, *self.layout.candidates)
            return self._read_candidates(parts)
        trigger = self.config.trigger
        inputs = trigger_inputs(trigger.names, trigger.keys, self.layout.metrics)
        return read_layout(self.mount, inputs.parts, inputs.files, root=inputs.root)

    def _read_candidates(self, parts: tuple[CgroupSelector, ...]) -> TreeFiles:
        self._inodes.clear()
        self._candidate_files = read_layout(self.mount, parts, OOM_FILES, self._inodes)
        return self._candidate_files

    def _candidates(self, tree: TreeFiles | None = None) -> Iterator[Candidate]:
        if tree is None:
            tree = self._read_candidates(self.layout.candidates)
        return guarded_candidates(tree, self.layout, self.guards)

    def _act(self, cycle: Cycle, selection: Selection) -> ActionRecord:
        record = ActionRecord(
            id=self._actions,
            time=self.wall_clock(),
            outcome=ActionOutcome.NONE,
            trigger_context=trigger_context(cycle.values, self.config.trigger),
        )
        self._actions += 1
        failures: dict[str, str] = {}  # the error for each cgroup that could not be killed
        for _ in range(_MAX_ATTEMPTS):
            victim = selection.victim
            if victim is None:
                break
            path = victim.candidate.path
            relative = path.removeprefix(f"{MOUNT}/")
            if contains_self(self.mount, relative):
                # memqos itself runs in the victim. Exempt that cgroup from now on.
                self.guards = evolve(self.guards, own=self.guards.own | {relative})
            else:
                report = self._act_on(victim.candidate)
                record = _with_attempt(record, victim, report, failures)
                if report.is_signaled or report.outcome not in _NOT_KILLED:
                    break
                if report.outcome is not ActionOutcome.GONE:
                    failures[path] = str(report.error)
            # Nothing was killed. Read the tree again, and choose without the cgroups that failed.
            remaining = (item for item in self._candidates() if item.path not in failures)
            selection = select_victim(remaining, self.config)
        # This ranks the guarded cgroups, so it comes last, where it cannot delay the kill.
        skipped = skipped_before_victim(
            selection, self._candidate_files, self.layout, self.guards, self.config
        )
        return evolve(record, skipped=tuple(skipped.items()))

    def _act_on(self, victim: Candidate) -> KillReport:
        if self.guards.inhibits_kill(self._available_bytes()):
            return KillReport(outcome=ActionOutcome.INHIBITED)
        if not self.kill:
            return KillReport(outcome=ActionOutcome.DRY_RUN)
        return self._kill(victim)

    def _kill(self, victim: Candidate) -> KillReport:
        relative = victim.path.removeprefix(f"{MOUNT}/")
        inode = self._inodes.get(relative)
        try:
            with open_target(self.mount, relative, self.layout.protected, inode) as target:
                target.require_limit(victim.memory_max)
                return kill_cgroup(target)
        except CgroupGoneError as error:
            return KillReport(outcome=ActionOutcome.GONE, error=str(error))
        except HostIOError as error:
            return KillReport(outcome=ActionOutcome.REFUSED, error=str(error))

    def _available_bytes(self) -> int | None:
        return meminfo_bytes(self._read_proc(_MEMINFO).get(_MEMINFO, ""), "MemAvailable")

    def _read_proc(self, *names: str) -> dict[str, str]:
        """Read the named files in `paths`, skipping unreadable ones."""
        contents = {}
        for name in names:
            with suppress(HostIOError):
                contents[name] = read_file(self.paths[name]).decode("ascii", "replace")
        return contents


def _with_attempt(
    record: ActionRecord, victim: ScoredCandidate, report: KillReport, failures: Mapping[str, str]
) -> ActionRecord:
    """Update a record with the latest attempt. Its error also names the earlier failures."""
    errors = [report.error] if report.error else []
    errors += [f"skipped {path}: {error}" for path, error in failures.items()]
    return evolve(
        record,
        score=victim.score or 0.0,
        path=victim.candidate.path,
        oom_class=victim.candidate.oom_class,
        outcome=str(report.outcome),
        processes=tuple(name for _, name in report.processes),
        error="; ".join(errors) or None,
    )


def find_mount(host: Host, root: str | None, *, kill: bool) -> str:
    """Return the directory of the cgroup tree to watch: `root`, or else the node's.

    Raises:
        HostIOError: It has no cgroup v2 tree, or `kill` is set and kills would fail.
    """
    mount = host.resolve(CGROUP_MOUNT) if root is None else root
    check_v2(host, root=root)
    if kill and (problem := find_kill_obstacle(mount)) is not None:
        raise HostIOError(mount, f"cannot kill processes: {problem}")
    require_cgroups(read_tree(host, OOM_FILES, root=mount, unreadable=lambda *_: None), mount)
    return mount
