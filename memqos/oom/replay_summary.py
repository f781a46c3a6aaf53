"""Summarize a replay, and warn about the results that the reader should not trust."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

from attrs import frozen

from memqos.base.wording import counted
from memqos.core.expression import OOMClass
from memqos.errors import InputError
from memqos.oom.handler import CycleOutcome
from memqos.oom.recording import ReplayedSample
from memqos.oom.variables import needs_psi
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report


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


def summarize(
    steps: Iterable[ReplayedSample], name_victim: Callable[[str], str] = str
) -> ReplaySummary:
    """Count the outcomes of a replay in one pass, and warn about suspicious results.

    Args:
        steps: The result of `replay`.
        name_victim: Returns what the notes call a cgroup, given its path.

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
    notes = [*_repeated_fires(fires, name_victim), *step.warnings, *_interval_warnings(step)]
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


def _repeated_fires(
    fires: Sequence[ReplayedSample], name_victim: Callable[[str], str]
) -> Iterator[Note]:
    """Note the fires that select a victim soon after an earlier kill, and so may be needless."""
    repeats: list[str] = []
    for previous, step in pairwise(fires):
        if not 0 <= (step.seconds - previous.seconds) * 1e9 < _CACHE_REFILL_NS:
            continue
        if previous.victim is None or step.victim is None:
            continue  # nothing was killed
        path = step.victim.candidate.path
        if path == previous.victim.candidate.path:
            repeats.append(step.when)
            continue
        share = _share_available(step)
        free = (
            "" if share is None or share < _RECOVERED_SHARE else " although memory is free again"
        )
        yield Note(
            f"the trigger fired at {previous.when} and again at {step.when}{free}. The pressure "
            "may come from caches that refill after the earlier kill, so killing "
            f"{name_victim(path)} may be unnecessary"
        )
    if repeats:
        yield Note(
            f"starting at {repeats[0]}, the trigger fired {counted(len(repeats), 'time')} "
            "and selected a pod that would already have been killed",
            MissingInput.SIMULATED_KILLS,
        )
