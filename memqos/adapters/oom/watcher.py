"""One cycle of the OOM handler on a live node: read, decide, and kill if that was asked for."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from attrs import define, evolve, field

from memqos.adapters.fs.files import read_file
from memqos.adapters.node.cgroups import OOM_FILES, SWAP_FILES
from memqos.adapters.oom.kill import (
    CgroupGoneError,
    KillReport,
    contains_self,
    kill_cgroup,
    open_target,
)
from memqos.adapters.oom.reader import list_layout_cgroups, read_attributes, read_layout
from memqos.cgroup import MGLRU, MOUNT, has_mglru, meminfo_bytes
from memqos.errors import HostIOError, InputError
from memqos.oom.action_log import ActionOutcome, ActionRecord, trigger_context
from memqos.oom.candidates import Guards, guarded_candidates, unknown_uid_warnings
from memqos.oom.config import OOMConfig
from memqos.oom.handler import Cycle, CycleOutcome, initial_cycle, next_tick, run_cycle
from memqos.oom.layout import CgroupSelector, Layout, Tree, missing_cgroup_warnings
from memqos.oom.talos_versions import DEFAULT_TRIGGER
from memqos.oom.variables import trigger_inputs
from memqos.oom.victim import Candidate, ScoredCandidate, Selection, select_victim


_MEMINFO = "proc/meminfo"
#: Files of /proc and /sys that a replay reads, by path below the root.
PATHS: Final = {name: f"/{name}" for name in (_MEMINFO, MGLRU)}
_MGLRU_IS_ON = (
    "the multi-generational LRU is on: the kernel may not count the refaults of services as "
    "stalls, and the default trigger may never fire"
)
# A victim that is gone before the kill is chosen again, in one cycle at most so often.
_MOST_CHOICES = 10


class Observation(NamedTuple):
    """One cycle, and what was done.

    Attributes:
        time_ns: when it began.
        time: the same as a date, in seconds since the epoch.
        tree: what was read; with the candidates only when `Watcher.record` is set.
        proc: files of /proc that were read, by path.
        cycle: what the policy decided.
        action: what was done, None unless the trigger fired.
        acted_ns: when the action ended, None without one. The cool-down counts from here.
        restarts: whether rates began at 0 in it.
        last_trigger_ns: when the trigger last fired before it, None if never.
    """

    time_ns: int
    time: float
    tree: Tree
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
    """The handler's memory between cycles.

    Attributes:
        mount: the cgroup2 mount.
        detect: tells from `list_layout_cgroups` which are whose. It is asked until pods
            have cgroups, which kubelet may make only later; while it raises InputError, the last
            layout stays.
        config: expressions, order, interval; see `replace_config`.
        guards: what is held back; may be replaced between cycles.
        xattrs: whether extended attributes of cgroups count as preferences.
        kill: whether victims are really killed.
        record: whether each cycle reads everything that a replay needs, not only what the trigger
            reads.
        paths: where the files of /proc and /sys are that a recording has.
        clock: returns the monotonic time in nanoseconds.
        calendar: returns the date, in seconds since the epoch.
        before: called with a victim's path before it is killed.
        after: called with its path and outcome afterwards.
    """

    mount: str
    detect: Callable[[Collection[str]], Layout]
    config: OOMConfig
    guards: Guards = field(factory=Guards)
    xattrs: bool = False
    kill: bool = False
    record: bool = False
    paths: Mapping[str, str] = PATHS
    clock: Callable[[], int] = time.monotonic_ns
    calendar: Callable[[], float] = time.time
    before: Callable[[str], None] | None = None
    after: Callable[[str, str], None] | None = None
    layout: Layout = field(init=False)
    _last: Cycle = field(factory=initial_cycle, init=False)
    _actions: int = field(default=0, init=False)
    # Of each candidate's directory when its files were read.
    _inodes: dict[str, int] = field(factory=dict, init=False)

    def __attrs_post_init__(self) -> None:
        """Find the layout; raises InputError where it cannot be told."""
        self.layout = self.detect(list_layout_cgroups(self.mount))

    def notes(self) -> Iterator[str]:
        """Say what may keep it from acting, or from holding back."""
        tree = {path: {"": ""} for path in list_layout_cgroups(self.mount)}
        yield from missing_cgroup_warnings(self.layout, tree, self.config.trigger.keys)
        is_default = self.config.trigger.text == DEFAULT_TRIGGER
        if is_default and has_mglru(self._read_proc(MGLRU).get(MGLRU, "")):
            yield _MGLRU_IS_ON
        if self.guards.available_bytes is not None and self._available_bytes() is None:
            yield "MemAvailable cannot be read, so --unless-available holds nothing back"
        yield from self.absent()

    def absent(self) -> Iterator[str]:
        """Say which pods are to be spared or preferred, and are not there."""
        if self.guards.protected or self.guards.preferences:
            yield from unknown_uid_warnings(
                self.guards, (each.path for each in self._candidates())
            )

    def replace_config(self, config: OOMConfig) -> None:
        """Use other expressions from the next cycle on.

        Rates begin at 0 again: the new trigger may read what the old one did not.
        """
        self.config = config
        self._last = initial_cycle(self._last.state.last_trigger_ns)

    def observe(self) -> Observation:
        """Run one cycle now: read, and decide. `act` does what follows when the trigger fires."""
        now, date = self.clock(), self.calendar()
        if not self.layout.has_pods:
            self._detect_layout()
        tree = self._read_metrics()
        wanted = PATHS if self.record else (_MEMINFO,) if self.config.swap else ()
        proc = self._read_proc(*wanted)
        cycle = run_cycle(
            self.config,
            tree,
            now,
            before=self._last,
            layout=self.layout,
            meminfo=proc.get(_MEMINFO, ""),
            # A recording has the figures that the choice was made on.
            candidates=partial(self._candidates, tree if self.record else None),
        )
        before, self._last = self._last.state, cycle
        return Observation(
            time_ns=now,
            time=date,
            tree=tree,
            proc=proc,
            cycle=cycle,
            restarts=not before.previous,
            last_trigger_ns=before.last_trigger_ns,
        )

    def act(self, seen: Observation) -> Observation:
        """Kill the victim if that was asked for; return the cycle with what was done."""
        if seen.cycle.selection is None:
            return seen
        action = self._act(seen.cycle, seen.cycle.selection)
        acted = self.clock()
        self._last = self._last.acted(acted)
        return seen._replace(action=action, acted_ns=acted)

    def next_tick(self, tick_ns: int, now_ns: int) -> tuple[int, int]:
        """Return when the next cycle is due, and how many were missed; see `handler.next_tick`."""
        return next_tick(tick_ns, self.config.interval_ns, now_ns)

    def _detect_layout(self) -> None:
        with suppress(InputError, HostIOError):
            self.layout = self.detect(list_layout_cgroups(self.mount))

    def _read_metrics(self) -> Tree:
        """Read only what the trigger reads: a handful of files, whatever the number of pods."""
        if self.record:
            parts = (*self.layout.metrics, *self.layout.candidates)
            return self._read_candidates(parts)
        trigger = self.config.trigger
        wanted = trigger_inputs(trigger.names, trigger.keys, self.layout.metrics)
        return read_layout(self.mount, wanted.parts, wanted.files, root=wanted.root)

    def _read_candidates(self, parts: tuple[CgroupSelector, ...]) -> Tree:
        files = (*OOM_FILES, *SWAP_FILES) if self.config.swap else OOM_FILES
        self._inodes.clear()
        return read_layout(self.mount, parts, files, self._inodes)

    def _candidates(self, tree: Tree | None = None) -> Iterator[Candidate]:
        if tree is None:
            tree = self._read_candidates(self.layout.candidates)
        attributes = partial(read_attributes, self.mount) if self.xattrs else None
        return guarded_candidates(tree, self.layout, self.guards, attributes)

    def _act(self, cycle: Cycle, selection: Selection) -> ActionRecord:
        record = ActionRecord(
            id=self._actions,
            time=self.calendar(),
            outcome=ActionOutcome.NONE,
            trigger_context=trigger_context(cycle.values, self.config.trigger),
        )
        self._actions += 1
        for _ in range(_MOST_CHOICES):
            victim = selection.victim
            if victim is None:
                return record
            path = victim.candidate.path.removeprefix(f"{MOUNT}/")
            if contains_self(self.mount, path):
                self.guards = evolve(self.guards, own=self.guards.own | {path})
            else:
                record = self._act_on(victim, record)
                if record.outcome != ActionOutcome.GONE:
                    return record
            selection = select_victim(self._candidates(), self.config)
        return record

    def _act_on(self, victim: ScoredCandidate, record: ActionRecord) -> ActionRecord:
        record = evolve(
            record,
            score=victim.score or 0.0,
            path=victim.candidate.path,
            oom_class=victim.candidate.oom_class,
        )
        if self._is_held_back():
            return evolve(record, outcome=ActionOutcome.HELD_BACK)
        if not self.kill:
            return evolve(record, outcome=ActionOutcome.DRY_RUN)
        report = self._kill(victim.candidate)
        return evolve(
            record,
            outcome=str(report.outcome),
            processes=tuple(name for _, name in report.processes),
            error=report.error,
        )

    def _kill(self, victim: Candidate) -> KillReport:
        path = victim.path
        relative = path.removeprefix(f"{MOUNT}/")
        inode = self._inodes.get(relative)
        try:
            with open_target(self.mount, relative, self.layout.protected, inode) as target:
                if self.before is not None:
                    self.before(path)
                target.require_limit(victim.memory_max)
                report = kill_cgroup(target)
        except CgroupGoneError as error:
            return KillReport(outcome=ActionOutcome.GONE, error=str(error))
        except HostIOError as error:
            return KillReport(outcome=ActionOutcome.REFUSED, error=str(error))
        if self.after is not None:
            self.after(path, str(report.outcome))
        return report

    def _is_held_back(self) -> bool:
        floor = self.guards.available_bytes
        available = None if floor is None else self._available_bytes()
        return floor is not None and available is not None and available >= floor

    def _available_bytes(self) -> int | None:
        return meminfo_bytes(self._read_proc(_MEMINFO).get(_MEMINFO, ""), "MemAvailable")

    def _read_proc(self, *names: str) -> dict[str, str]:
        """Return what can be read of some of `paths`."""
        found = {}
        for name in names:
            with suppress(HostIOError):
                found[name] = read_file(self.paths[name]).decode("ascii", "replace")
        return found
