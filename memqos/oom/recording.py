"""Replay recorded cgroup samples through the OOM handler."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice, pairwise
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos.base.arguments import require_type
from memqos.base.quantity import MAX_INT64
from memqos.cgroup.paths import MOUNT, is_below
from memqos.cgroup.tree import TreeFiles
from memqos.cgroup.values import MGLRU, has_mglru
from memqos.core.expression import CompiledExpression, OOMClass
from memqos.core.trigger import ClauseValue, clause_values
from memqos.core.victim import Candidate, ScoredCandidate, Selection, select_victim
from memqos.errors import InputError
from memqos.formats.meminfo import meminfo_bytes
from memqos.formats.timestamps import format_utc
from memqos.oom.candidates import NO_GUARDS, Guards, guarded_candidates, peak_warnings
from memqos.oom.config import OOMConfig
from memqos.oom.handler import Cycle, CycleOutcome, initial_cycle, run_cycle
from memqos.oom.layout import Layout, class_sources, detect_layout, missing_cgroup_warnings
from memqos.oom.samples import Sample
from memqos.reporting.findings import Note


# How many samples show the interval of a recording, and how much jitter it may have.
_SPACING_SAMPLES = 20
_SPACING_TOLERANCE = 0.1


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
    def when(self) -> str:
        """The time for display: in UTC if that was recorded, or else the monotonic seconds."""
        return f"{self.seconds:.2f}s" if self.time is None else format_utc(self.time)

    @property
    def victim(self) -> ScoredCandidate | None:
        """The candidate that would be killed in this step, if any."""
        return None if self.selection is None or self.is_inhibited else self.selection.victim

    @property
    def spared(self) -> Candidate | None:
        """The largest pod or Talos workload that the ranking exempts from being killed.

        The value is None if there is none, or if the trigger did not fire.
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
        for earlier, later in pairwise(samples)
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
        layout = detect(tree).for_talos(config.talos)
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
