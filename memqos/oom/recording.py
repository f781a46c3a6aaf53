"""Replaying a recording: when the trigger would have fired, and whom it would have killed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from attrs import frozen

from memqos._util import counted
from memqos.cgroup import MGLRU, MOUNT, has_mglru, meminfo_bytes
from memqos.errors import InputError, require_type
from memqos.formats import fields
from memqos.oom.candidates import NO_GUARDS, Guards, guarded_candidates
from memqos.oom.config import OOMConfig
from memqos.oom.expression import CompiledExpression
from memqos.oom.handler import (
    ClauseValue,
    Cycle,
    CycleOutcome,
    clause_values,
    initial_cycle,
    run_cycle,
)
from memqos.oom.layout import (
    Layout,
    OOMClass,
    Tree,
    class_sources,
    detect_layout,
    missing_cgroup_warnings,
)
from memqos.oom.notices import Notice
from memqos.oom.victim import Candidate, ScoredCandidate, Selection


# Either way of 0: beyond any clock, and exact in nanoseconds as an integer.
_MAX_SECONDS = 1e12
# In the year 5138, and in reach of every calendar.
_MAX_TIME = 1e11


@frozen
class Sample:
    """One line of a recording.

    Attributes:
        seconds: when it was taken.
        tree: the cgroups' files.
        proc: files of /proc and /sys, by path.
        acted: when the action of this cycle ended, in seconds; None without one.
        restarts: whether rates begin at 0 here, as at the start of a watch or of a file.
        last_trigger: when the trigger last fired before, in seconds; counts where it restarts.
        time: the date, in seconds since the epoch; None in older recordings.
    """

    seconds: float
    tree: Tree
    proc: Mapping[str, str]
    acted: float | None = None
    restarts: bool = False
    last_trigger: float | None = None
    time: float | None = None


@frozen
class Step:
    """One cycle of a replay.

    Attributes:
        seconds: when its sample was taken.
        time: the same as a date, in seconds since the epoch; None where it was not recorded.
        interval_ns: the configured interval, for which rates are worked out.
        outcome: what the cycle came to.
        trigger: that was evaluated.
        selection: who is killed, None unless the trigger fired.
        is_held_back: whether enough memory was available for `Guards.available_bytes`.
        error: in words, None without one.
        values: the trigger's variables; they hold the whole sample, a `dict` of them does not.
        available_bytes: MemAvailable, None where it was not recorded.
        total_bytes: MemTotal, None where it was not recorded.
        layout: which cgroups were taken for which class.
        sources: where each class' figures came from, see `class_sources`.
        gaps: what the node seems not to have, see `missing_cgroup_warnings`.
        is_blind: whether the trigger needs stalls, and no cgroup has a ``memory.pressure``.
        has_mglru: whether the multi-generational LRU is on, None where it was not recorded.
    """

    seconds: float
    time: float | None
    interval_ns: int
    outcome: CycleOutcome
    trigger: CompiledExpression
    selection: Selection | None
    is_held_back: bool
    error: str | None
    values: Mapping[str, Any]
    available_bytes: int | None
    total_bytes: int | None
    layout: Layout
    sources: Mapping[OOMClass, tuple[str, ...]]
    gaps: tuple[str, ...]
    is_blind: bool
    has_mglru: bool | None

    @property
    def fired(self) -> bool:
        """Whether the trigger fired."""
        return self.outcome is CycleOutcome.FIRE

    @property
    def victim(self) -> ScoredCandidate | None:
        """Who dies; None if the trigger did not fire, was held back, or found nobody."""
        return None if self.selection is None or self.is_held_back else self.selection.victim

    @property
    def spared(self) -> Candidate | None:
        """The largest pod that the ranking exempts; None if the trigger did not fire."""
        scored = self.selection.scored if self.selection else ()
        exempt = [
            item.candidate
            for item in scored
            if not item.eligible and item.candidate.oom_class < OOMClass.PODRUNTIME
        ]
        return max(exempt, key=lambda each: each.memory_current or 0, default=None)

    @property
    def clauses(self) -> tuple[ClauseValue, ...]:
        """The trigger's clauses with their values."""
        return clause_values(self.trigger, self.values)

    @property
    def true_clauses(self) -> tuple[str, ...]:
        """The clauses of the trigger that held."""
        return tuple(clause.text for clause in self.clauses if clause.value)


def parse_sample(document: object) -> Sample:
    """Read one line of a recording from plain data.

    Raises:
        InputError: a field is missing, has another type or is out of range.
    """
    body = fields.mapping(document, "$")
    seconds = _seconds(body, "t")
    if body.get("tree") is None:
        raise InputError("missing; expected a map of cgroup paths to files", path="$.tree")
    acted, last_trigger = (
        None if body.get(name) is None else _seconds(body, name)
        for name in ("acted", "last_trigger")
    )
    proc = fields.string_map(body.get("proc"), "$.proc")
    return Sample(
        seconds=seconds,
        tree=_tree(body["tree"]),
        proc=proc,
        acted=acted,
        restarts="last_trigger" in body,
        last_trigger=last_trigger,
        time=_time(body),
    )


def _tree(value: object) -> Tree:
    """Take the cgroups' files. A fault's place is looked for only if there is one."""
    tree: Mapping[str, Any] = fields.mapping(value, "$.tree")
    if not (
        set(map(type, tree.values())) <= {dict}
        and set(map(type, chain.from_iterable(map(dict.values, tree.values())))) <= {str}
    ):
        tree = {
            path: fields.string_map(files, fields.member("$.tree", path))
            for path, files in tree.items()
        }
    # Others than memqos may write the mount, too.
    return {path.rpartition(MOUNT)[2].strip("/"): files for path, files in tree.items()}


def _seconds(body: Mapping[str, object], name: str) -> float:
    path = f"$.{name}"
    seconds = fields.number(body.get(name), path)
    if abs(seconds) > _MAX_SECONDS:
        raise InputError(f"{seconds:g} seconds is outside the range ±{_MAX_SECONDS:g}", path=path)
    return seconds


def _time(body: Mapping[str, object]) -> float | None:
    if body.get("time") is None:
        return None
    time = fields.number(body["time"], "$.time")
    if not 0 <= time <= _MAX_TIME:
        raise InputError(f"{time:g} is not a valid Unix time in seconds", path="$.time")
    return time


def replay(
    config: OOMConfig,
    samples: Iterable[Sample],
    *,
    layout: Callable[[Tree], Layout] = detect_layout,
    guards: Guards = NO_GUARDS,
    since_trigger_ns: int | None = None,
    follow_kills: bool = False,
) -> Iterator[Step]:
    """Run the handler over samples: when would the trigger fire, and on whom?

    Args:
        config: expressions, order, interval.
        samples: in order of time; where it goes back once, another watcher began.
        layout: tells which cgroups are whose. It is asked again when others are there, as kubelet
            may make its own only later; where it then raises InputError, the last layout stays.
        guards: what is held back or preferred.
        since_trigger_ns: time since the last trigger at the first sample; None: never triggered.
        follow_kills: drop a victim from later samples.

    Raises:
        InputError: the layout of the first sample cannot be told, or samples are not in order.
    """
    require_type(config, OOMConfig, "config")
    cycle = initial_cycle()
    killed: set[str] = set()
    last: int | None = None
    went_back = False
    places: _Places | None = None
    for sample in samples:
        now = round(sample.seconds * 1e9)
        if last is None and since_trigger_ns is not None:
            cycle = initial_cycle(now - since_trigger_ns)
        elif sample.restarts:
            fired = sample.last_trigger
            cycle = initial_cycle(None if fired is None else round(fired * 1e9))
        elif last is not None and now < last:
            if went_back:
                raise InputError(
                    f"samples are out of order at {sample.seconds:g}s; sort them oldest first"
                )
            cycle = initial_cycle()
        went_back = last is not None and now < last
        last = now
        if places is None or places.directories != sample.tree.keys():
            places = _find_places(sample.tree, layout, config, places)
        tree = _without(sample.tree, killed) if killed else sample.tree
        cycle = run_cycle(
            config,
            tree,
            now,
            before=cycle,
            layout=places.layout,
            meminfo=sample.proc.get("proc/meminfo", ""),
            candidates=partial(guarded_candidates, tree, places.layout, guards),
        )
        if cycle.outcome is CycleOutcome.FIRE and sample.acted is not None:
            cycle = cycle.acted(round(sample.acted * 1e9))
        step = _make_step(config, sample, cycle, places, guards.available_bytes)
        if follow_kills and step.victim is not None:
            killed.add(step.victim.candidate.path.removeprefix(f"{MOUNT}/"))
        yield step


class _Places(NamedTuple):
    """What is told from the directories of a sample."""

    directories: Collection[str]
    layout: Layout
    sources: Mapping[OOMClass, tuple[str, ...]]
    gaps: tuple[str, ...]


def _find_places(
    tree: Tree, detect: Callable[[Tree], Layout], config: OOMConfig, before: _Places | None
) -> _Places:
    try:
        layout = detect(tree)
    except InputError:
        if before is None:
            raise
        layout = before.layout
    gaps = tuple(missing_cgroup_warnings(layout, tree, config.trigger.keys))
    return _Places(tree.keys(), layout, class_sources(layout, tree), gaps)


def _make_step(
    config: OOMConfig, sample: Sample, cycle: Cycle, places: _Places, floor: int | None
) -> Step:
    meminfo = sample.proc.get("proc/meminfo", "")
    available, total = (meminfo_bytes(meminfo, f"Mem{name}") for name in ("Available", "Total"))
    return Step(
        seconds=sample.seconds,
        time=sample.time,
        interval_ns=config.interval_ns,
        outcome=cycle.outcome,
        trigger=config.trigger,
        selection=cycle.selection,
        is_held_back=None not in (floor, available) and (available or 0) >= (floor or 0),
        error=cycle.error,
        values=cycle.values,
        available_bytes=available,
        total_bytes=total,
        layout=places.layout,
        sources=places.sources,
        gaps=places.gaps,
        is_blind=cycle.is_blind,
        has_mglru=has_mglru(sample.proc.get(MGLRU, "")),
    )


def _without(tree: Tree, killed: set[str]) -> dict[str, Mapping[str, str]]:
    return {
        path: files
        for path, files in tree.items()
        if not any(path == gone or path.startswith(f"{gone}/") for gone in killed)
    }


#: Without any pressure file; the kernel's config or command line has PSI off.
NO_PRESSURE = (
    "the trigger cannot fire because PSI is off (no cgroup has a memory.pressure file); "
    "boot the kernel with psi=1"
)
# Of MemTotal, in MemAvailable: a node that thrashes, and one that has room again.
_STARVED_SHARE = 0.02
_PLENTY_SHARE = 0.1
_CACHE_REFILL_NS = 30_000_000_000


@frozen(kw_only=True)
class ReplaySummary:
    """What a replay teaches.

    Attributes:
        steps: number of samples.
        outcomes: outcome to number of steps.
        fires: seconds of each fire.
        victims: paths, in order.
        notes: what the fires, or their absence, suggest.
        layout: how the node names its cgroups, as of the last step.
        sources: where each class' figures come from, as of the last step.
    """

    steps: int
    outcomes: Mapping[str, int]
    fires: tuple[float, ...]
    victims: tuple[str, ...]
    notes: tuple[str, ...]
    layout: str
    sources: Mapping[OOMClass, tuple[str, ...]]


# Why a trigger stays quiet on a starved node, by whether MGLRU is enabled (None if unknown).
_SILENT = {
    True: "MGLRU is on, so only refaults of active pages count as stalls",
    False: Notice.PRESSURE_TOO_LOW.value,
    None: "if MGLRU is on, only refaults of active pages count as stalls",
}


def summarize(steps: Iterable[Step]) -> ReplaySummary:
    """Sum up a replay; of its steps, only those that fired are kept meanwhile.

    Raises:
        InputError: there are no steps.
    """
    fires: list[Step] = []
    outcomes: Counter[str] = Counter()
    starved = 0
    last = 0.0
    sees_nothing = True
    step = None
    gaps: list[float] = []
    for step in steps:
        gaps.append(step.seconds - last)
        last = step.seconds
        outcomes[str(step.outcome)] += 1
        sees_nothing = sees_nothing and step.is_blind
        if step.fired:
            fires.append(step)
        share = _share_available(step)
        if step.outcome is CycleOutcome.NO_FIRE and share is not None:
            starved += share < _STARVED_SHARE
    if step is None:
        raise InputError("the recording has no samples")
    notes = [*_repeated_fires(fires), *step.gaps, *_other_interval(step, gaps[1:])]
    if sees_nothing:
        notes.append(NO_PRESSURE)
    elif starved and not fires and not step.gaps:
        notes.append(
            f"almost no memory is available in {counted(starved, 'sample')}, but the trigger "
            "never fires: " + _SILENT[step.has_mglru]
        )
    return ReplaySummary(
        steps=sum(outcomes.values()),
        outcomes=dict(sorted(outcomes.items())),
        fires=tuple(step.seconds for step in fires),
        victims=tuple(step.victim.candidate.path for step in fires if step.victim is not None),
        notes=tuple(notes),
        layout=step.layout.name,
        sources=step.sources,
    )


def _other_interval(step: Step, gaps: Sequence[float]) -> Iterator[str]:
    """Tell when samples are not as far apart as the handler would take them."""
    if not gaps or not any(name.startswith("d_") for name in step.trigger.names):
        return
    usual, configured = sorted(gaps)[len(gaps) // 2], step.interval_ns / 1e9
    if usual > 0 and not 2 / 3 < usual / configured < 3 / 2:
        yield (
            f"samples are {usual:.3g}s apart but the configured interval is {configured:.3g}s, "
            f"so d_* rates are {usual / configured:.3g} times their real value; "
            "replay with the interval of the recording"
        )


def _share_available(step: Step) -> float | None:
    if step.available_bytes is None or not step.total_bytes:
        return None
    return step.available_bytes / step.total_bytes


def _repeated_fires(fires: Sequence[Step]) -> Iterator[str]:
    gone: list[float] = []
    for last, step in zip(fires, fires[1:]):
        if not 0 <= (step.seconds - last.seconds) * 1e9 < _CACHE_REFILL_NS:
            continue
        if last.victim is None or step.victim is None:
            continue  # nobody was killed
        path = step.victim.candidate.path
        if path == last.victim.candidate.path:
            gone.append(step.seconds)
            continue
        share = _share_available(step)
        free = "" if share is None or share < _PLENTY_SHARE else " although memory is free again"
        yield (
            f"the trigger fired at {last.seconds:.1f}s and again at {step.seconds:.1f}s{free}; "
            "refilling caches after a kill also causes pressure, so killing "
            f"{path.rpartition('/')[2]} may be unnecessary"
        )
    if gone:
        yield (
            f"starting at {gone[0]:.1f}s, {counted(len(gone), 'trigger')} {Notice.REPEATED_VICTIM}"
        )
