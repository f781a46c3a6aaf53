"""Replay recorded cgroup samples through the OOM handler, and summarize the result."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos.base.arguments import require_type
from memqos.base.quantity import MAX_INT64
from memqos.base.wording import counted
from memqos.cgroup.paths import MOUNT, is_below
from memqos.cgroup.tree import TreeFiles
from memqos.cgroup.values import MGLRU, has_mglru
from memqos.core.expression import CompiledExpression, OOMClass
from memqos.core.trigger import ClauseValue, clause_values
from memqos.core.victim import Candidate, ScoredCandidate, Selection, select_victim
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.meminfo import meminfo_bytes
from memqos.oom.candidates import NO_GUARDS, Guards, guarded_candidates, peak_warnings
from memqos.oom.config import OOMConfig
from memqos.oom.handler import Cycle, CycleOutcome, initial_cycle, run_cycle
from memqos.oom.layout import Layout, class_sources, detect_layout, missing_cgroup_warnings
from memqos.oom.variables import needs_psi
from memqos.reporting.findings import Note, Report
from memqos.reporting.missing_inputs import MissingInput


# Larger than any real clock value.
_MAX_SECONDS = 1e12
# The year 5138, which date functions can still format.
_MAX_TIME = 1e11
# How many samples show the interval of a recording, and how much jitter it may have.
_SPACING_SAMPLES = 20
_SPACING_TOLERANCE = 0.1


@frozen
class Sample:
    """One line of a recording.

    Attributes:
        seconds: The monotonic time of the sample.
        tree: The cgroup files.
        proc: The contents of files in /proc and /sys, by path.
        acted: The monotonic time at which this cycle's action ended, if there was one.
        restarts: Whether this is the first sample of a watcher run or of a recording file. The
            ``d_*`` rates are reset to 0 at such a sample.
        last_trigger: The monotonic time of the previous trigger. Used only with `restarts`.
        time: Seconds since the epoch, if recorded.
    """

    seconds: float
    tree: TreeFiles
    proc: Mapping[str, str]
    acted: float | None = None
    restarts: bool = False
    last_trigger: float | None = None
    time: float | None = None


@frozen
class ReplayedSample:
    """The result of replaying one sample.

    Attributes:
        seconds: The monotonic time of the sample.
        time: Seconds since the epoch, if recorded.
        interval_ns: The configured interval.
        spacing_ns: The interval of the recording, used to compute derivatives.
        outcome: Whether the trigger fired, or which step failed.
        trigger: The evaluated trigger.
        selection: The victim selection, if the trigger fired.
        is_inhibited: Whether `Guards.available_bytes` prevents a kill.
        error: The error message, if the cycle failed.
        values: The trigger's variables. Copy them to a dict to release the sample's memory.
        available_bytes: MemAvailable, if recorded.
        total_bytes: MemTotal, if recorded.
        layout: The assignment of cgroups to classes.
        sources: The cgroups that were read for each class.
        warnings: Warnings about missing cgroups and files.
        is_psi_missing: Whether the trigger needs PSI, but no cgroup provides it.
        has_mglru: Whether the multi-generational LRU is enabled, if recorded.
    """

    seconds: float
    time: float | None
    interval_ns: int
    spacing_ns: int
    outcome: CycleOutcome
    trigger: CompiledExpression
    selection: Selection | None
    is_inhibited: bool
    error: str | None
    values: Mapping[str, Any]
    available_bytes: int | None
    total_bytes: int | None
    layout: Layout
    sources: Mapping[OOMClass, tuple[str, ...]]
    warnings: tuple[Note, ...]
    is_psi_missing: bool
    has_mglru: bool | None

    @property
    def fired(self) -> bool:
        """Whether the trigger fired."""
        return self.outcome is CycleOutcome.FIRE

    @property
    def victim(self) -> ScoredCandidate | None:
        """The candidate that would be killed in this step, if any."""
        return None if self.selection is None or self.is_inhibited else self.selection.victim

    @property
    def spared(self) -> Candidate | None:
        """The largest pod that the ranking expression exempts from being killed.

        The value is None if there is no such pod, or if the trigger did not fire.
        """
        scored = () if self.selection is None else self.selection.scored
        exempt = [
            item.candidate
            for item in scored
            if not item.eligible and item.candidate.oom_class < OOMClass.PODRUNTIME
        ]
        return max(exempt, key=lambda candidate: candidate.memory_current or 0, default=None)

    @property
    def clauses(self) -> tuple[ClauseValue, ...]:
        """The trigger's clauses with their values."""
        return clause_values(self.trigger, self.values)

    @property
    def true_clauses(self) -> tuple[str, ...]:
        """The text of each trigger clause that was true."""
        return tuple(clause.text for clause in self.clauses if clause.value)


def parse_sample(document: object) -> Sample:
    """Convert one decoded JSON line of a recording to a `Sample`.

    Raises:
        InputError: A field is missing, has the wrong type or is out of range.
    """
    body = fields.mapping(document, "$")
    seconds = _parse_seconds(body, "t")
    if body.get("tree") is None:
        raise InputError(
            "the field is missing; expected a map of cgroup paths to files", path="$.tree"
        )
    acted, last_trigger = (
        None if body.get(name) is None else _parse_seconds(body, name)
        for name in ("acted", "last_trigger")
    )
    proc = fields.string_map(body.get("proc"), "$.proc")
    return Sample(
        seconds=seconds,
        tree=_parse_tree(body["tree"]),
        proc=proc,
        acted=acted,
        # The recorder writes this key, even as null, only at a start or after a gap.
        restarts="last_trigger" in body,
        last_trigger=last_trigger,
        time=_parse_time(body),
    )


def _parse_tree(value: object) -> TreeFiles:
    """Validate a sample's cgroup files, and make their paths relative to the mount."""
    tree: Mapping[str, Any] = fields.mapping(value, "$.tree")
    # Check the types in bulk, and use the slow validation only to locate an error.
    if not (
        set(map(type, tree.values())) <= {dict}
        and set(map(type, chain.from_iterable(map(dict.values, tree.values())))) <= {str}
    ):
        tree = {
            path: fields.string_map(files, fields.member("$.tree", path))
            for path, files in tree.items()
        }
    # Recordings made by other tools may use absolute paths.
    return {path.rpartition(MOUNT)[2].strip("/"): files for path, files in tree.items()}


def _parse_seconds(body: Mapping[str, object], name: str) -> float:
    path = f"$.{name}"
    seconds = fields.number(body.get(name), path)
    if abs(seconds) > _MAX_SECONDS:
        raise InputError(f"{seconds:g} seconds is outside the range ±{_MAX_SECONDS:g}", path=path)
    return seconds


def _parse_time(body: Mapping[str, object]) -> float | None:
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
    layout: Callable[[TreeFiles], Layout] = detect_layout,
    guards: Guards = NO_GUARDS,
    since_trigger_ns: int | None = None,
    follow_kills: bool = False,
) -> Iterator[ReplayedSample]:
    """Run the OOM handler over recorded samples, and yield one step per sample.

    The ``d_*`` rates are per second at any ``sampleInterval``, so they are computed from the
    spacing of the first samples.

    Source: the Talos OOM controller; see `run_cycle`.

    Args:
        config: The OOM configuration.
        samples: The samples, oldest first. If a sample's time is earlier than that of the previous
            sample, the handler is assumed to have restarted. If this happens twice in a row, the
            samples are rejected as out of order.
        layout: A function that detects the cgroup layout. It is called again whenever the set of
            cgroups changes. If a repeated call raises InputError, the previous layout is kept.
        guards: The restrictions on victim selection.
        since_trigger_ns: ``time_since_trigger`` at the first sample. None means never triggered.
        follow_kills: Whether to remove each victim from later samples.

    Yields:
        The trigger's outcome and any victim selection for each sample.

    Raises:
        InputError: The first sample's layout is ambiguous, or the samples are out of order.
    """
    require_type(config, OOMConfig, "config")
    remaining = iter(samples)
    first = list(islice(remaining, _SPACING_SAMPLES))
    spacing_ns = _spacing_ns(first, config.interval_ns)
    as_recorded = evolve(config, interval_ns=spacing_ns)
    cycle = initial_cycle()
    killed: set[str] = set()
    last: int | None = None
    time_decreased = False
    detected: _DetectedLayout | None = None
    for sample in chain(first, remaining):
        now = round(sample.seconds * 1e9)
        if last is None and since_trigger_ns is not None:
            cycle = initial_cycle(now - since_trigger_ns)
        elif sample.restarts:
            fired = sample.last_trigger
            cycle = initial_cycle(None if fired is None else round(fired * 1e9))
        elif last is not None and now < last:
            if time_decreased:
                raise InputError(
                    f"samples are out of order at {sample.seconds:g}s; sort them oldest first"
                )
            cycle = initial_cycle()
        time_decreased = last is not None and now < last
        last = now
        if detected is None or detected.directories != sample.tree.keys():
            detected = _redetect_layout(sample.tree, layout, config, detected)
        tree = _remove_cgroups(sample.tree, killed) if killed else sample.tree
        cycle = run_cycle(as_recorded, tree, now, before=cycle, layout=detected.layout)
        if cycle.outcome is CycleOutcome.FIRE:
            candidates = guarded_candidates(tree, detected.layout, guards)
            cycle = evolve(cycle, selection=select_victim(candidates, as_recorded))
            if sample.acted is not None:
                cycle = cycle.acted(round(sample.acted * 1e9))
        step = _make_step(config, sample, cycle, detected, guards, spacing_ns=spacing_ns)
        if follow_kills and step.victim is not None:
            killed.add(step.victim.candidate.path.removeprefix(f"{MOUNT}/"))
        yield step


def _spacing_ns(samples: Sequence[Sample], interval_ns: int) -> int:
    """Return the median spacing of samples, or `interval_ns` if that is close to it."""
    gaps = sorted(
        min(gap, MAX_INT64)
        for earlier, later in zip(samples, samples[1:])
        if not later.restarts and (gap := round((later.seconds - earlier.seconds) * 1e9)) > 0
    )
    if not gaps:
        return interval_ns
    median = gaps[(len(gaps) - 1) // 2]  # The lower of two, because a stall lengthens a gap.
    return interval_ns if abs(interval_ns - median) <= median * _SPACING_TOLERANCE else median


class _DetectedLayout(NamedTuple):
    """The layout information that is cached until the set of cgroups changes."""

    directories: Collection[str]
    layout: Layout
    sources: Mapping[OOMClass, tuple[str, ...]]
    warnings: tuple[Note, ...]


def _redetect_layout(
    tree: TreeFiles,
    detect: Callable[[TreeFiles], Layout],
    config: OOMConfig,
    before: _DetectedLayout | None,
) -> _DetectedLayout:
    try:
        layout = detect(tree)
    except InputError:
        if before is None:
            raise
        layout = before.layout
    warnings = (
        *missing_cgroup_warnings(layout, tree, config.trigger.keys),
        *peak_warnings(config, guarded_candidates(tree, layout, NO_GUARDS)),
    )
    return _DetectedLayout(tree.keys(), layout, class_sources(layout, tree), warnings)


def _make_step(
    config: OOMConfig,
    sample: Sample,
    cycle: Cycle,
    detected: _DetectedLayout,
    guards: Guards,
    *,
    spacing_ns: int,
) -> ReplayedSample:
    meminfo = sample.proc.get("proc/meminfo", "")
    available = meminfo_bytes(meminfo, "MemAvailable")
    total = meminfo_bytes(meminfo, "MemTotal")
    return ReplayedSample(
        seconds=sample.seconds,
        time=sample.time,
        interval_ns=config.interval_ns,
        spacing_ns=spacing_ns,
        outcome=cycle.outcome,
        trigger=config.trigger,
        selection=cycle.selection,
        is_inhibited=guards.inhibits_kill(available),
        error=cycle.error,
        values=cycle.values,
        available_bytes=available,
        total_bytes=total,
        layout=detected.layout,
        sources=detected.sources,
        warnings=detected.warnings,
        is_psi_missing=cycle.is_psi_missing,
        has_mglru=has_mglru(sample.proc.get(MGLRU, "")),
    )


def _remove_cgroups(tree: TreeFiles, killed: set[str]) -> dict[str, Mapping[str, str]]:
    return {path: files for path, files in tree.items() if not is_below(path, killed)}


#: The warning for a kernel that has PSI disabled.
NO_PRESSURE = Note(
    "the trigger cannot fire because PSI is off (no cgroup has a memory.pressure file); "
    "boot the kernel with psi=1"
)
# MemAvailable as a share of MemTotal on a starved node, and on a recovered one.
_STARVED_SHARE = 0.02
_RECOVERED_SHARE = 0.1
# For this long after a kill, pressure may come from processes that read their files back.
_CACHE_REFILL_NS = 30_000_000_000


@frozen(kw_only=True)
class ReplaySummary:
    """The totals and warnings of a replay.

    Attributes:
        steps: The number of samples.
        outcomes: The number of steps for each outcome.
        fires: The monotonic times, in seconds, at which the trigger fired.
        victims: The victims' cgroup paths, in order.
        report: Notes about repeated kills, incomplete data, and memory shortages during which
            the trigger did not fire. It is UNKNOWN if no sample could be evaluated.
        layout: The name of the layout in the last step.
        sources: The cgroups that were read for each class in the last step.
    """

    steps: int
    outcomes: Mapping[str, int]
    fires: tuple[float, ...]
    victims: tuple[str, ...]
    report: Report
    layout: str
    sources: Mapping[OOMClass, tuple[str, ...]]


_UNDERREPORTS = (
    "the kernel can underreport memory stalls (the multi-generational LRU counts only refaults "
    "of active pages)"
)
# Why a trigger stays quiet on a starved node, by whether MGLRU is enabled (None if unknown).
_QUIET_REASONS = {
    True: f"and MGLRU is on, so {_UNDERREPORTS}",
    False: "because the memory pressure stayed below its thresholds",
    None: f"and if MGLRU is on, {_UNDERREPORTS}",
}


def summarize(steps: Iterable[ReplayedSample]) -> ReplaySummary:
    """Count the outcomes of a replay in one pass, and warn about suspicious results.

    Args:
        steps: The result of `replay`.

    Returns:
        The outcome counts, trigger times, victims and warnings.

    Raises:
        InputError: There are no steps.
    """
    fires: list[ReplayedSample] = []
    outcomes: Counter[str] = Counter()
    errors: Counter[str] = Counter()
    starved = 0
    lacks_psi = True
    step = None
    for step in steps:
        outcomes[str(step.outcome)] += 1
        if step.error is None:
            lacks_psi = lacks_psi and step.is_psi_missing
        else:
            errors[step.error] += 1
        if step.fired:
            fires.append(step)
        share = _share_available(step)
        if step.outcome is CycleOutcome.NO_FIRE and share is not None:
            starved += share < _STARVED_SHARE
    if step is None:
        raise InputError("the recording has no samples")
    notes = [*_repeated_fires(fires), *step.warnings, *_interval_warnings(step)]
    failures = [
        Note(f"skipped {counted(count, 'sample')}: {text}") for text, count in errors.items()
    ]
    if sum(errors.values()) == sum(outcomes.values()):
        report = Report(notes=notes, unchecked=failures)
    elif lacks_psi and not fires:
        report = Report(notes=[*failures, *notes], unchecked=[NO_PRESSURE])
    else:  # Talos also skips a sample that it cannot evaluate.
        if starved and not fires and not step.warnings:
            notes.append(_missed_shortage_note(starved, step))
        report = Report(notes=[*failures, *notes])
    return ReplaySummary(
        steps=sum(outcomes.values()),
        outcomes=dict(sorted(outcomes.items())),
        fires=tuple(step.seconds for step in fires),
        victims=tuple(step.victim.candidate.path for step in fires if step.victim is not None),
        report=report,
        layout=step.layout.name,
        sources=step.sources,
    )


def _missed_shortage_note(starved: int, step: ReplayedSample) -> Note:
    if step.trigger.constant is False:
        reason, needs = "because it is always false", None
    elif not needs_psi(step.trigger.names):
        reason, needs = "because its conditions were not met", MissingInput.TRIGGER_VALUES
    else:
        reason = _QUIET_REASONS[step.has_mglru]
        needs = MissingInput.TRIGGER_VALUES if step.has_mglru is False else None
    return Note(
        f"although almost no memory was available in {counted(starved, 'sample')}, the trigger "
        f"did not fire, {reason}",
        needs,
    )


def _interval_warnings(step: ReplayedSample) -> Iterator[Note]:
    if step.spacing_ns != step.interval_ns:
        yield Note(
            f"the recorded samples are {step.spacing_ns / 1e9:.3g}s apart, but sampleInterval is "
            f"{step.interval_ns / 1e9:.3g}s, so the times at which the trigger would fire are "
            "only as exact as the recording"
        )


def _share_available(step: ReplayedSample) -> float | None:
    if step.available_bytes is None or not step.total_bytes:
        return None
    return step.available_bytes / step.total_bytes


def _repeated_fires(fires: Sequence[ReplayedSample]) -> Iterator[Note]:
    """Note the fires that select a victim soon after an earlier kill, and so may be needless."""
    repeats: list[float] = []
    for previous, step in zip(fires, fires[1:]):
        if not 0 <= (step.seconds - previous.seconds) * 1e9 < _CACHE_REFILL_NS:
            continue
        if previous.victim is None or step.victim is None:
            continue  # nothing was killed
        path = step.victim.candidate.path
        if path == previous.victim.candidate.path:
            repeats.append(step.seconds)
            continue
        share = _share_available(step)
        free = (
            "" if share is None or share < _RECOVERED_SHARE else " although memory is free again"
        )
        yield Note(
            f"the trigger fired at {previous.seconds:.1f}s "
            f"and again at {step.seconds:.1f}s{free}; "
            "the pressure may come from caches that refill after the earlier kill, so killing "
            f"{path.rpartition('/')[2]} may be unnecessary"
        )
    if repeats:
        yield Note(
            f"starting at {repeats[0]:.1f}s, the trigger fired {counted(len(repeats), 'time')} "
            "and selected a pod that would already have been killed",
            MissingInput.SIMULATED_KILLS,
        )
