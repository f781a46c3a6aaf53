"""Evaluate the OOM handler's trigger for one sample, and carry its state to the next cycle.

If the trigger fires, the caller selects the victim. A live handler reads the candidates only then.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from enum import StrEnum
from typing import Any

from attrs import Factory, evolve, frozen

from memqos.cgroup.tree import TreeFiles
from memqos.cgroup.values import has_mglru
from memqos.core.expression import NEVER_NS, CompiledExpression
from memqos.core.trigger import ClauseValue, clause_values, trigger_fires
from memqos.core.victim import Selection
from memqos.oom.config import OOMConfig
from memqos.oom.layout import Layout, Members, children, detect_layout, expand_selectors
from memqos.oom.talos_versions import is_default_without_root_pressure
from memqos.oom.variables import CollectError, Variables, derivative_baseline, is_psi_missing
from memqos.reporting.findings import Note
from memqos.reporting.report import Status


class CycleOutcome(StrEnum):
    """The result of evaluating the trigger for one sample."""

    FIRE = "fire"
    NO_FIRE = "no-fire"
    EVAL_ERROR = "eval-error"
    COLLECT_ERROR = "collect-error"


@frozen
class HandlerState:
    """The state carried from one cycle to the next.

    Attributes:
        previous: The previous sample's files, used to compute derivatives.
        last_trigger_ns: When the trigger last fired, or None if it never has.
        members: The cgroups that contribute to the trigger's variables.
        members_key: The layout and directories for which `members` is valid.
    """

    previous: TreeFiles = Factory(dict)
    last_trigger_ns: int | None = None
    members: Members = ()
    members_key: tuple[object, ...] = ()


@frozen(kw_only=True)
class Cycle:
    """The result of `run_cycle`.

    Attributes:
        outcome: Whether the trigger fired, or which step failed.
        values: The trigger's variables. Empty after a collection error.
        clauses: The value of each clause. Set only by `explain_trigger`.
        selection: The victim selection, which the caller adds if the trigger fired.
        error: The error message, if the cycle failed.
        is_psi_missing: Whether the trigger needs PSI, but no cgroup provides it.
        trigger: The evaluated trigger.
        state: The state for the next cycle.
    """

    outcome: CycleOutcome
    values: Mapping[str, Any]
    clauses: tuple[ClauseValue, ...] = ()
    selection: Selection | None = None
    error: str | None = None
    is_psi_missing: bool = False
    trigger: CompiledExpression | None = None
    state: HandlerState = HandlerState()

    def acted(self, now_ns: int) -> Cycle:
        """Return a copy of this cycle with the time of the last trigger set to `now_ns`.

        Talos measures ``time_since_trigger`` from the end of the kill, not from the moment the
        trigger fires.
        """
        return evolve(self, state=evolve(self.state, last_trigger_ns=now_ns))


def initial_cycle(last_trigger_ns: int | None = None) -> Cycle:
    """Return the initial state to pass to the first call of `run_cycle`."""
    state = HandlerState(last_trigger_ns=last_trigger_ns)
    return Cycle(outcome=CycleOutcome.NO_FIRE, values={}, state=state)


_FIRST = initial_cycle()


def run_cycle(
    config: OOMConfig,
    tree: TreeFiles,
    now_ns: int,
    *,
    before: Cycle = _FIRST,
    layout: Layout | None = None,
) -> Cycle:
    """Evaluate the trigger for one sample.

    As in Talos, ``time_since_trigger`` restarts when the trigger fires, even without a victim.

    Source: the Talos OOM controller.

    Args:
        config: The OOM configuration.
        tree: The cgroup files.
        now_ns: The monotonic time in nanoseconds.
        before: The previous cycle.
        layout: The assignment of cgroups to classes. Detected from `tree` by default.

    Returns:
        The trigger's outcome, and the state for the next cycle.
    """
    layout = layout or detect_layout(tree)
    state = before.state
    # Select the cgroups to measure again only if the layout or the set of cgroups has changed.
    if state.members_key != (layout, tree.keys()):
        ignored = config.talos.ignored_classes
        selectors = tuple(
            selector for selector in layout.metrics if selector.oom_class not in ignored
        )
        members = tuple(expand_selectors(selectors, children(tree), tree))
        state = evolve(state, members=members, members_key=(layout, tree.keys()))
    since = NEVER_NS if state.last_trigger_ns is None else now_ns - state.last_trigger_ns
    values = Variables(
        tree=tree,
        previous=state.previous,
        members=state.members,
        interval_ns=config.interval_ns,
        since_trigger_ns=since,
    )
    is_quiet = before.outcome is CycleOutcome.NO_FIRE and before.trigger is config.trigger
    if is_quiet and before.values == values:
        return before  # The same inputs produce the same result.
    try:
        state = evolve(state, previous=derivative_baseline(values))
    except CollectError as error:
        return Cycle(
            outcome=CycleOutcome.COLLECT_ERROR,
            values={},
            error=error.message,
            state=evolve(state, previous=error.previous),
        )
    cycle = Cycle(
        outcome=CycleOutcome.NO_FIRE,
        values=values,
        is_psi_missing=is_psi_missing(config.trigger.names, tree),
        trigger=config.trigger,
        state=state,
    )
    outcome, failure = _evaluate(config.trigger, _restrict_to_classes(values, config.trigger.keys))
    if outcome is CycleOutcome.NO_FIRE:
        return cycle
    if outcome is CycleOutcome.EVAL_ERROR:
        text = f"cannot evaluate OOM trigger expression: {failure}"
        return evolve(cycle, outcome=outcome, error=text)
    return evolve(cycle, outcome=CycleOutcome.FIRE, state=evolve(state, last_trigger_ns=now_ns))


def _evaluate(
    trigger: CompiledExpression, values: Mapping[str, Any]
) -> tuple[CycleOutcome, str | None]:
    fires, error = trigger_fires(trigger, values)
    if error is not None:
        return CycleOutcome.EVAL_ERROR, error
    return CycleOutcome.FIRE if fires else CycleOutcome.NO_FIRE, None


def explain_trigger(trigger: CompiledExpression, values: Mapping[str, Any]) -> Cycle:
    """Evaluate a trigger and its clauses on known values.

    The outcome is ``eval-error`` if the result depends on a variable that is not in `values`.
    """
    outcome, error = _evaluate(trigger, values)
    return Cycle(
        outcome=outcome,
        values={name: value for name, value in values.items() if name in trigger.names},
        clauses=clause_values(trigger, values),
        error=error,
    )


def _restrict_to_classes(values: Variables, keys: Collection[int] | None) -> Variables:
    """Limit the variables to the OOM classes that the trigger reads.

    This avoids adding up pressure and memory values that would not be used.
    """
    if keys is None:
        return values
    return evolve(values, members=tuple(member for member in values.members if member[1] in keys))


def trigger_status(outcomes: Mapping[str, int], cycles: int) -> Status:
    """Return FAIL if the trigger fired, and OK only if it was false in all `cycles` cycles.

    Args:
        outcomes: The number of cycles for each `CycleOutcome`.
        cycles: The number of cycles that should have run.
    """
    if outcomes.get(CycleOutcome.FIRE):
        return Status.FAIL
    is_evaluated = outcomes.get(CycleOutcome.NO_FIRE, 0) >= cycles
    return Status.OK if is_evaluated else Status.UNKNOWN


def next_tick(tick_ns: int, interval_ns: int, now_ns: int) -> tuple[int, int]:
    """Return the time of the next cycle, and the number of dropped ticks.

    Follows Go's time.Ticker, which Talos uses: after a slow cycle, one missed tick runs
    immediately and the others are dropped.

    Args:
        tick_ns: The scheduled time of the cycle that just ended.
        interval_ns: The positive interval between ticks.
        now_ns: The current time on the same clock.
    """
    due = tick_ns + interval_ns
    dropped = max(0, (now_ns - due) // interval_ns)
    return due + dropped * interval_ns, dropped


def mglru_warnings(config: OOMConfig, lru_gen: str) -> Iterator[Note]:
    """Warn if the multi-generational LRU could keep the trigger from firing."""
    if is_default_without_root_pressure(config.trigger.text) and has_mglru(lru_gen):
        yield Note(
            "the multi-generational LRU is on and can hide stalls in system services, "
            "so the default trigger may never fire"
        )
