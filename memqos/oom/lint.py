"""What is valid and still unwise in an OOM configuration; each from a public report."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import chain, islice, product
from math import inf

from attrs import evolve, frozen

from memqos._util import StrEnum
from memqos.cel import EvaluationError
from memqos.oom.candidates import EXAMPLE_UID, LARGE_BYTES, PARENTS, TYPICAL_BYTES
from memqos.oom.config import OOMConfig
from memqos.oom.expression import CompiledExpression
from memqos.oom.layout import OOMClass
from memqos.oom.variables import NEVER_NS, Variables
from memqos.oom.victim import Candidate, score_candidate


_SHORTEST_NS = 100_000_000
_LONGEST_NS = 10_000_000_000
# The kernel works out its averages this often.
_AVERAGES_NS = 2_000_000_000
# An average over 10 s has decayed by then.
_DECAYED_NS = 10_000_000_000
_TIME = "time_since_trigger"
_MOST_BRANCHES = 32
_LINES = ("some", "full")
# Talos never stores the previous sample of these.
_ZERO_ON_TALOS = frozenset({"d_qos_memory_current", "d_qos_memory_peak", "d_qos_memory_max"})
# Every directory name in a Talos cgroup path, except for the pods' own.
_DIRECTORY_NAMES = (
    "sys fs cgroup kubepods besteffort burstable podruntime kubelet etcd "
    "system apid dashboard extensions trustd udevd"
)
_SERVICE_PATH = re.compile(r"(?:^|/)(?:system|podruntime)/|\.(?:slice|scope|service)|kubepods-")
_PATH_SEPARATOR_OR_REGEX = re.compile(r"\[[^]]*\]|\\.|\(\?\w*|[^\w-]")
_UID_FRAGMENT = re.compile(r"(?:pod|(?=.*[0-9]|.{8}|[_-]$))[0-9a-f_-]*")


class LintCode(StrEnum):
    """What kind."""

    NO_COOL_DOWN = "no-cool-down"
    SHORT_COOL_DOWN = "short-cool-down"
    NO_GROWTH_TERM = "no-growth-term"
    ROOT_PRESSURE = "root-pressure"
    TRUE_ON_ZERO = "true-on-zero"
    NEVER_FIRES = "never-fires"
    TRIGGER_CONSTANT = "trigger-constant"
    TRIGGER_FAILS = "trigger-fails"
    RANKING_CONSTANT = "ranking-constant"
    RANKING_FAILS = "ranking-fails"
    SCORE_INFINITE = "score-infinite"
    KILLS_NOTHING = "kills-nothing"
    KILLS_LIMITED = "kills-limited"
    KILLS_SYSTEM = "kills-system"
    PEAK_ONLY = "peak-only"
    INTERVAL_EXTREME = "interval-extreme"
    PATCH_RESETS = "patch-resets"
    DERIVATIVE_ALWAYS_ZERO = "derivative-always-zero"
    PATH_HAS_NO_NAMES = "path-has-no-names"
    KILLS_AT_RANDOM = "kills-at-random"


@frozen
class LintWarning:
    """One warning; `field` is the field of the document it is about."""

    code: LintCode
    field: str
    message: str


def lint_config(config: OOMConfig) -> Iterator[LintWarning]:
    """Yield what is unwise in a valid configuration."""
    for field in config.reset_fields:
        yield LintWarning(
            LintCode.PATCH_RESETS,
            field,
            f"a patch omits {field}, so Talos resets it to the default, which can turn a "
            "disabled handler back on; repeat the expression in the patch",
        )
    yield from lint_variables(config)
    for warning in chain(_lint_trigger(config), _lint_ranking(config)):
        is_default = warning.field in config.default_fields
        origin = (
            "in this Talos version's default, not in your configuration: " if is_default else ""
        )
        yield evolve(warning, message=origin + warning.message)
    if not _SHORTEST_NS <= config.interval_ns <= _LONGEST_NS:
        yield LintWarning(
            LintCode.INTERVAL_EXTREME,
            "sampleInterval",
            f"{config.interval_ns / 1e9:g} s is outside of 100 ms to 10 s",
        )


def lint_variables(config: OOMConfig) -> Iterator[LintWarning]:
    """Warn about variables that do not hold on Talos what the expressions expect."""
    for name in sorted(config.trigger.names & _ZERO_ON_TALOS):
        yield LintWarning(
            LintCode.DERIVATIVE_ALWAYS_ZERO,
            "triggerExpression",
            f"{name} is always 0 on Talos; only memqos computes the documented value. "
            "Use a pressure derivative such as d_qos_memory_full_total",
        )
    for literal in filter(_looks_like_name, config.ranking.path_literals):
        yield LintWarning(
            LintCode.PATH_HAS_NO_NAMES,
            "cgroupRankingExpression",
            f"{literal!r} cannot identify a pod: its cgroup path contains the pod UID, not the "
            "name or namespace. Test class or memory_max instead",
        )


def _looks_like_name(literal: str) -> bool:
    """Return whether a string or pattern has a word that occurs in no cgroup path."""
    if _SERVICE_PATH.search(literal):
        return False
    words = _PATH_SEPARATOR_OR_REGEX.split(literal)
    return not all(word in _DIRECTORY_NAMES or _UID_FRAGMENT.fullmatch(word) for word in words)


def _lint_trigger(config: OOMConfig) -> Iterator[LintWarning]:
    trigger, field = config.trigger, "triggerExpression"
    if trigger.constant is not None:
        effect = "fires at every sample" if trigger.constant else "never fires"
        yield LintWarning(LintCode.TRIGGER_CONSTANT, field, f"the trigger {effect}")
        return
    yield from _lint_extremes(config)
    ways = [way for way in _branches(trigger) if _can_hold(way)]
    for number, way in enumerate(ways, start=1):
        text = " ".join(way[0].text.split())
        where = f"branch {number}, {text[:60]}{'…' * (len(text) > 60)}: " if ways[1:] else ""
        for warning in _lint_branch(way):
            yield evolve(warning, message=f"{where}{warning.message}")


def _lint_extremes(config: OOMConfig) -> Iterator[LintWarning]:
    """Look at what it does on a calm node, and where everything waits."""
    trigger, field = config.trigger, "triggerExpression"
    where = "on a calm node"
    try:
        if trigger.evaluate(Variables(swap=config.swap)):
            yield LintWarning(
                LintCode.TRUE_ON_ZERO,
                field,
                "the trigger fires on a node without any pressure, and on one without PSI"
                + (", or without swap" if {"swap_total", "swap_free"} & trigger.names else ""),
            )
        where = "where everything waits for memory all the time"
        if not trigger.evaluate(_standstill(config)):
            message = f"the trigger does not fire even {where}"
            yield LintWarning(LintCode.NEVER_FIRES, field, message)
    except EvaluationError as error:
        yield LintWarning(LintCode.TRIGGER_FAILS, field, f"fails {where}: {error}")


def _standstill(config: OOMConfig) -> Variables:
    """Return the variables of a node where everything waits, and ever more so."""

    def files(share: int) -> dict[str, str]:
        spans = " ".join(f"{span}={share}" for span in ("avg10", "avg60", "avg300"))
        size = f"{share}{'0' * 12}"
        sizes = dict.fromkeys(("current", "peak", "max", "swap.current"), size)
        return {
            "memory.pressure": "".join(f"{line} {spans} total={size}\n" for line in _LINES),
            **{f"memory.{name}": text for name, text in sizes.items()},
        }

    # The sum of a class can exceed 100 %.
    classes = [each for each in OOMClass if each not in config.talos.ignored_classes]
    members = tuple((f"{each.label}{number}", each) for each in classes for number in range(10))
    paths = ("", *(path for path, _ in members))
    return Variables(
        tree=dict.fromkeys(paths, files(100)),
        previous=dict.fromkeys(paths, files(50)),
        members=members,
        interval_ns=config.interval_ns,
        swap=config.swap,
        meminfo="SwapTotal: 1000000 kB\nSwapFree: 0 kB\n",
    )


def _branches(trigger: CompiledExpression) -> tuple[tuple[CompiledExpression, ...], ...]:
    """Return the ways in which a trigger can fire: each is a list of clauses that all hold.

    Of a trigger with very many ways, the first are returned.
    """
    if trigger.joined == "":
        return ((trigger,),)
    parts = [_branches(clause) for clause in trigger.clauses]
    if trigger.joined == "||":
        return tuple(islice(chain.from_iterable(parts), _MOST_BRANCHES))
    ways = islice(product(*parts), _MOST_BRANCHES)
    return tuple(tuple(chain.from_iterable(way)) for way in ways)


def _can_hold(way: Sequence[CompiledExpression]) -> bool:
    return all(clause.constant is not False for clause in way)


def _lint_branch(way: Sequence[CompiledExpression]) -> Iterator[LintWarning]:
    """Look at one way in which a trigger fires: clauses that all hold."""
    names = frozenset[str]().union(*(clause.names for clause in way))
    wait = _cool_down(way)
    if wait == 0:
        yield LintWarning(
            LintCode.NO_COOL_DOWN,
            "triggerExpression",
            "nothing keeps it from killing at every sample; add "
            '&& time_since_trigger > duration("5s") (siderolabs/talos#13622)',
        )
    elif wait is not None and wait < _AVERAGES_NS:
        yield LintWarning(
            LintCode.SHORT_COOL_DOWN,
            "triggerExpression",
            f"after {wait / 1e9:g} s it can kill again, but the kernel works out its averages "
            "every 2 s: the second kill is for the pressure before the first",
        )
    if not any(name.startswith("d_") for name in names) and (wait or 0) < _DECAYED_NS:
        yield LintWarning(
            LintCode.NO_GROWTH_TERM,
            "triggerExpression",
            "without a d_… term it keeps killing while an average decays (siderolabs/talos#12077)",
        )
    pressure = {name for name in names if "_some_" in name or "_full_" in name}
    if pressure and not any("qos_" in name for name in pressure):
        yield LintWarning(
            LintCode.ROOT_PRESSURE,
            "triggerExpression",
            "the pressure of the whole node includes that of pods at their own limit, and other "
            "pods would be killed for them; test qos_… of System and Podruntime "
            "(siderolabs/talos#13746)",
        )


def _cool_down(way: Sequence[CompiledExpression]) -> int | None:
    """Return for how many nanoseconds after a trigger a branch cannot hold; None if unknown."""
    clauses = [clause for clause in way if clause.names == {_TIME}]
    if not clauses:
        return None if any(_TIME in clause.names for clause in way) else 0

    def holds(now: int) -> bool:
        try:
            return all(clause.evaluate({_TIME: now}) for clause in clauses)
        except EvaluationError:
            return False

    if holds(0):
        return 0
    low, high = 0, NEVER_NS
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (low, middle) if holds(middle) else (middle, high)
    return low


def _candidates() -> Iterator[Candidate]:
    """Yield cgroups of each class: as usual, at their peak, at a limit, and not readable."""
    for current, peak, limit in (
        (TYPICAL_BYTES, 2 * TYPICAL_BYTES, None),
        (LARGE_BYTES, LARGE_BYTES, None),
        (LARGE_BYTES, 2 * LARGE_BYTES, LARGE_BYTES),
        (None, None, None),
    ):
        for oom_class, parent in PARENTS.items():
            yield Candidate(f"{parent}/pod{EXAMPLE_UID}", oom_class, current, peak, limit, current)


_KILLS_AT_RANDOM = LintWarning(
    LintCode.KILLS_AT_RANDOM,
    "cgroupRankingExpression",
    "no cgroup scores above 0, and this Talos version then kills one anyway, possibly kubelet or "
    'etcd; to disable the handler, also set triggerExpression to "false"',
)


def _lint_ranking(config: OOMConfig) -> Iterator[LintWarning]:
    ranking, field = config.ranking, "cgroupRankingExpression"
    always_kills = config.kills_zero_scores and config.trigger.constant is not False
    if ranking.constant is not None:
        if always_kills and ranking.constant <= 0:
            yield _KILLS_AT_RANDOM
        yield LintWarning(
            LintCode.RANKING_CONSTANT,
            field,
            f"every cgroup scores {ranking.constant!r}"
            + ("" if ranking.constant > 0 or always_kills else ", so nothing is ever killed"),
        )
        return

    scores = []
    for candidate in _candidates():
        scores.append(score_candidate(candidate, config))
        if scores[-1].error is not None:  # the next one may take as long
            message = f"fails for class {candidate.oom_class.label}: {scores[-1].error}"
            yield LintWarning(LintCode.RANKING_FAILS, field, message)
            break
    infinite = [item.candidate for item in scores if item.score == inf]
    if infinite:
        how = (
            "at its peak"
            if infinite[0].memory_current == infinite[0].memory_peak
            else "of some sizes"
        )
        yield LintWarning(
            LintCode.SCORE_INFINITE,
            field,
            f"a cgroup {how} scores infinitely high, and dies before any larger one",
        )
    eligible = [item.candidate for item in scores if item.is_positive]
    if not eligible and scores[-1].error is None:
        message = "no cgroup scores above 0, so nothing is ever killed"
        if "path" in ranking.names:
            message = f"paths such as {scores[0].path} score 0, so perhaps nothing is ever killed"
        yield (
            _KILLS_AT_RANDOM
            if always_kills
            else LintWarning(LintCode.KILLS_NOTHING, field, message)
        )
    if any(
        each.memory_max is not None and each.oom_class < OOMClass.PODRUNTIME for each in eligible
    ):
        yield LintWarning(
            LintCode.KILLS_LIMITED,
            field,
            "pods with a memory limit can be killed, too; Talos' default spares them with "
            "memory_max.hasValue() ? 0.0 : …",
        )
    for oom_class in sorted({each.oom_class for each in eligible}):
        if oom_class >= OOMClass.PODRUNTIME:
            message = (
                f"class {oom_class.label} scores above 0: the node's own services can be killed"
            )
            yield LintWarning(LintCode.KILLS_SYSTEM, field, message)
    if "memory_peak" in ranking.names and "memory_current" not in ranking.names:
        yield LintWarning(
            LintCode.PEAK_ONLY,
            field,
            "Linux before 5.19 has no memory.peak, so no pod would be chosen there; write "
            "memory_peak.or(memory_current)",
        )
