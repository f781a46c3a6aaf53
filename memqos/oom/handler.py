"""One cycle of the OOM handler, as a function from state to state."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

from attrs import Factory, evolve, frozen

from memqos._util import StrEnum
from memqos.cel import EvaluationError
from memqos.oom.candidates import find_candidates
from memqos.oom.config import OOMConfig
from memqos.oom.expression import CompiledExpression
from memqos.oom.layout import Layout, Members, Tree, children, detect_layout, expand_selectors
from memqos.oom.variables import NEVER_NS, CollectError, Variables, derivative_baseline, is_blind
from memqos.oom.victim import Candidate, Selection, select_victim


class CycleOutcome(StrEnum):
    """What a cycle comes to."""

    FIRE = "fire"
    NO_FIRE = "no-fire"
    EVAL_ERROR = "eval-error"
    COLLECT_ERROR = "collect-error"


@frozen
class HandlerState:
    """What is kept between cycles.

    Attributes:
        previous: what the derivatives start from: files by cgroup.
        last_trigger_ns: time of the last trigger, None before the first.
        members: the cgroups that the metrics are made of.
        found_in: the layout and the directories in which `members` were found.
    """

    previous: Tree = Factory(dict)
    last_trigger_ns: int | None = None
    members: Members = ()
    found_in: tuple[object, ...] = ()


@frozen
class ClauseValue:
    """One clause of the trigger: its text and value, None where it failed."""

    text: str
    value: bool | None


@frozen(kw_only=True)
class Cycle:
    """One cycle.

    Attributes:
        outcome: what it came to.
        values: the trigger's variables, empty after a collect error.
        clauses: the trigger's clauses with their values, for a logged action.
        selection: who is killed, None unless it fired.
        error: in words, None without one.
        is_blind: whether the trigger needs stalls, and no cgroup that was read has any.
        trigger: that was evaluated.
        state: for the next cycle.
    """

    outcome: CycleOutcome
    values: Mapping[str, Any]
    clauses: tuple[ClauseValue, ...] = ()
    selection: Selection | None = None
    error: str | None = None
    is_blind: bool = False
    trigger: CompiledExpression | None = None
    state: HandlerState = HandlerState()

    def acted(self, now_ns: int) -> Cycle:
        """Let the cool-down begin when the action ended: as in Talos, its time does not count."""
        return evolve(self, state=evolve(self.state, last_trigger_ns=now_ns))


def initial_cycle(last_trigger_ns: int | None = None) -> Cycle:
    """Return what stands for the cycle before the first one."""
    state = HandlerState(last_trigger_ns=last_trigger_ns)
    return Cycle(outcome=CycleOutcome.NO_FIRE, values={}, state=state)


_FIRST = initial_cycle()


def run_cycle(
    config: OOMConfig,
    tree: Tree,
    now_ns: int,
    *,
    before: Cycle = _FIRST,
    layout: Layout | None = None,
    meminfo: str = "",
    candidates: Callable[[], Iterable[Candidate]] | None = None,
) -> Cycle:
    """Collect, evaluate, and choose a victim if the trigger fires.

    Args:
        config: expressions, order, interval.
        tree: the cgroups' files.
        now_ns: monotonic time.
        before: the cycle before this one.
        layout: which cgroups make up which class; by default it is told by the tree.
        meminfo: text of /proc/meminfo, for the variables of swap.
        candidates: called when the trigger fires; the default finds them in `tree`.

    The timer restarts whenever the trigger fires, even when nothing is eligible.
    """
    layout, state = layout or detect_layout(tree), before.state
    if state.found_in != (layout, tree.keys()):
        ignored = config.talos.ignored_classes
        parts = tuple(part for part in layout.metrics if part.oom_class not in ignored)
        members = tuple(expand_selectors(parts, children(tree), tree))
        state = evolve(state, members=members, found_in=(layout, tree.keys()))
    since = NEVER_NS if state.last_trigger_ns is None else now_ns - state.last_trigger_ns
    values = Variables(
        tree=tree,
        previous=state.previous,
        members=state.members,
        interval_ns=config.interval_ns,
        since_trigger_ns=since,
        swap=config.swap,
        meminfo=meminfo,
    )
    is_quiet = before.outcome is CycleOutcome.NO_FIRE and before.trigger is config.trigger
    if is_quiet and before.values == values:
        return before  # a node at rest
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
        is_blind=is_blind(config.trigger.names, tree),
        trigger=config.trigger,
        state=state,
    )
    try:
        if not config.trigger.evaluate(_only(values, config.trigger.keys)):
            return cycle
    except EvaluationError as error:
        text = f"cannot evaluate OOM trigger expression: {error}"
        return evolve(cycle, outcome=CycleOutcome.EVAL_ERROR, error=text)
    cgroups = find_candidates(tree, layout) if candidates is None else candidates()
    return evolve(
        cycle,
        outcome=CycleOutcome.FIRE,
        selection=select_victim(cgroups, config),
        state=evolve(state, last_trigger_ns=now_ns),
    )


def _only(values: Variables, keys: Collection[int] | None) -> Variables:
    """Leave out the classes that a trigger does not look at, which may have most cgroups."""
    if keys is None:
        return values
    return evolve(values, members=tuple(each for each in values.members if each[1] in keys))


def clause_values(
    trigger: CompiledExpression, values: Mapping[str, Any]
) -> tuple[ClauseValue, ...]:
    """Return a trigger's clauses with their values, none without variables."""
    clauses = trigger.clauses if values else ()
    return tuple(ClauseValue(clause.text, _value(clause, values)) for clause in clauses)


def _value(clause: CompiledExpression, values: Mapping[str, Any]) -> bool | None:
    try:
        return bool(clause.evaluate(values))
    except EvaluationError:
        return None


def next_tick(tick_ns: int, interval_ns: int, now_ns: int) -> tuple[int, int]:
    """Return when the next cycle is due, and how many ticks were dropped before it.

    As with Go's time.Ticker, which Talos uses: one late tick is made up for at once, the others
    that a long cycle covered are dropped.

    Args:
        tick_ns: the tick whose cycle has just ended.
        interval_ns: time between two ticks, above 0.
        now_ns: the time now, on the same clock.
    """
    due = tick_ns + interval_ns
    dropped = max(0, (now_ns - due) // interval_ns)
    return due + dropped * interval_ns, dropped
