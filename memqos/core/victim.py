"""Select the cgroup that the Talos OOM handler kills.

Source: RankCgroups and SelectVictim in Talos' OOM controller.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from math import inf
from typing import Literal, NoReturn

from attrs import evolve, field, frozen

from memqos.base.arguments import plain_optional_int, plain_scalar, require_type, require_unsigned
from memqos.base.qos import QOSClass
from memqos.cel.errors import EvaluationError
from memqos.core.expression import OOMClass
from memqos.core.policy import OOMPolicy, policy_or_default
from memqos.errors import InputError


type _ClassName = Literal[
    "BestEffort", "Besteffort", "Burstable", "Guaranteed", "Podruntime", "System"
]
_CLASS_NAMES = {"BestEffort": OOMClass.BESTEFFORT, **{member.label: member for member in OOMClass}}


def to_oom_class(value: OOMClass | QOSClass | _ClassName) -> OOMClass:
    """Return the class with a name of Talos or Kubernetes. Raise InputError if there is none."""
    if isinstance(value, OOMClass):
        return value
    require_type(value, str, "oom_class")
    if value not in _CLASS_NAMES:
        raise InputError(f"unknown class {value!r}; expected one of {', '.join(_CLASS_NAMES)}")
    return _CLASS_NAMES[value]


@frozen
class Candidate:
    """A cgroup that could be killed. Sizes are bytes; None means unlimited or not reported.

    Attributes:
        path: The value of ``path`` in the ranking, such as ``/sys/fs/cgroup/kubepods/pod<UID>``.
        oom_class: ``BestEffort`` (or Talos' ``Besteffort``), ``Burstable``, ``Guaranteed``,
            ``Podruntime`` or ``System``, as a string, an `OOMClass` or a `QOSClass`.
        memory_current: memory.current.
        memory_peak: memory.peak.
        memory_max: memory.max.
        is_protected: Whether it must never be killed. Talos has no such setting.

    Raises:
        TypeError: An argument has the wrong type.
        InputError: The class is unknown, or a size is out of range.
    """

    path: str
    oom_class: OOMClass = field(converter=to_oom_class)
    memory_current: int | None = field(default=None, converter=plain_optional_int)
    memory_peak: int | None = field(default=None, converter=plain_optional_int)
    memory_max: int | None = field(default=None, converter=plain_optional_int)
    is_protected: bool = field(default=False, converter=plain_scalar, kw_only=True)

    def __attrs_post_init__(self) -> None:
        require_type(self.path, str, "path")
        for name in ("memory_current", "memory_peak", "memory_max"):
            if (size := getattr(self, name)) is not None:
                require_unsigned(size, name)
        require_type(self.is_protected, bool, "is_protected")


class Eligibility(StrEnum):
    """The reason why a candidate can or cannot be the victim.

    Attributes:
        ELIGIBLE: The candidate can be killed, and no lower QoS class must be killed first.
        LIMITED: The ranking spares the candidate because it has a memory limit.
        NOT_POSITIVE: The candidate's score is not above 0 for another reason.
        CLASS_IGNORED: This Talos release does not rank the candidate's class.
        ERROR: The ranking could not be evaluated for the candidate.
        NEVER: `Candidate.is_protected` is set.
        OTHER_CLASS: The candidate can be killed, but a lower QoS class is killed first.
    """

    ELIGIBLE = "eligible"
    LIMITED = "limited"
    NOT_POSITIVE = "score-not-positive"
    CLASS_IGNORED = "class-ignored"
    ERROR = "error"
    NEVER = "never"
    OTHER_CLASS = "a-less-important-class-goes-first"


@frozen
class ScoredCandidate:
    """A candidate with the result of the ranking expression.

    Attributes:
        candidate: The cgroup that was ranked.
        score: Its score, or None if the expression failed.
        error: The evaluation error, or None.
        eligibility: Why the candidate can or cannot be the victim.
    """

    candidate: Candidate
    score: float | None
    error: str | None
    eligibility: Eligibility

    @property
    def path(self) -> str:
        """The candidate's cgroup path."""
        return self.candidate.path

    @property
    def is_positive(self) -> bool:
        """Whether the score is above 0."""
        return self.score is not None and self.score > 0

    @property
    def eligible(self) -> bool:
        """Whether the candidate can be killed, even if other candidates come first."""
        return self.eligibility in (Eligibility.ELIGIBLE, Eligibility.OTHER_CLASS)


@frozen(kw_only=True)
class Selection:
    """The result of `select_victim`.

    Attributes:
        victim: The selected candidate, or None if no candidate is eligible.
        scored: Every candidate, in input order.
        tied: The candidates that tie with the victim. Talos chooses among them at random.
        strict: Whether the victim had to come from the least important eligible class.
    """

    victim: ScoredCandidate | None
    scored: tuple[ScoredCandidate, ...]
    tied: tuple[ScoredCandidate, ...] = ()
    strict: bool = True

    def __bool__(self) -> NoReturn:
        """Raise TypeError, because ``if select_victim(...)`` would be true without a victim."""
        raise TypeError("a Selection has no truth value; test 'selection.victim is not None'")

    @property
    def error(self) -> str | None:
        """The first error of the ranking expression, or None if it failed for no candidate."""
        return next((item.error for item in self.scored if item.error), None)


def select_victim(candidates: Iterable[Candidate], policy: OOMPolicy | None = None) -> Selection:
    """Rank the candidates and select the one that Talos would kill if its trigger fired.

    The trigger is not evaluated. Use `evaluate_trigger` to find out whether it fires.

    The victim is the candidate with the highest positive score. With
    ``strictCgroupClassOrdering``, a lower QoS class is killed first, so the victim comes from the
    lowest class that has a positive score. Talos breaks ties at random. memqos picks the less
    important class, then the larger memory.current, then the first path.

    Without strict ordering, older Talos releases also kill a cgroup that scores 0 or less.
    `OOMPolicy.kills_zero_scores` says whether that applies.

    Source: ``RankCgroups`` and ``SelectVictim`` in the Talos OOM controller.

    >>> large = Candidate("a", "Burstable", memory_current=900)
    >>> small = Candidate("b", "BestEffort", memory_current=1)
    >>> select_victim([large, small]).victim.path
    'b'

    Args:
        candidates: The cgroups to choose from.
        policy: An `OOMPolicy`, or the result of `memqos.parse_oom_config`. None selects the
            defaults of the newest Talos.

    Returns:
        The victim, if there is one, and the score and eligibility of every candidate. As in
        Talos, a candidate is skipped if the ranking fails for it; `Selection.error` says why.

    Raises:
        TypeError: An argument has the wrong type.
    """
    require_type(candidates, Iterable, "candidates")
    policy = policy_or_default(policy)
    scored = tuple(score_candidate(candidate, policy) for candidate in candidates)
    if policy.strict:
        scored = _keep_lowest_class(scored)
    eligible = [item for item in scored if item.eligibility is Eligibility.ELIGIBLE]
    if not eligible:
        return Selection(victim=None, scored=scored, strict=policy.strict)
    victim = min(eligible, key=_kill_order)
    tied = tuple(item for item in eligible if item.score == victim.score and item is not victim)
    return Selection(victim=victim, scored=scored, tied=tied, strict=policy.strict)


def score_candidate(candidate: Candidate, policy: OOMPolicy) -> ScoredCandidate:
    """Evaluate the ranking for one candidate, and decide whether it can be a victim."""
    require_type(candidate, Candidate, "candidate")
    if candidate.oom_class in policy.talos.ignored_classes:
        return ScoredCandidate(candidate, None, None, Eligibility.CLASS_IGNORED)
    variables = {
        "memory_max": candidate.memory_max,
        "memory_current": candidate.memory_current,
        "memory_peak": candidate.memory_peak,
        "path": candidate.path,
        "class": int(candidate.oom_class),
    }
    try:
        value = float(policy.ranking.evaluate(variables))
    except EvaluationError as error:
        return ScoredCandidate(candidate, None, str(error), Eligibility.ERROR)
    threshold = -inf if policy.kills_zero_scores else 0
    if candidate.is_protected:
        eligibility = Eligibility.NEVER
    elif value > threshold:
        eligibility = Eligibility.ELIGIBLE
    elif _is_spared_by_limit(candidate, policy):
        eligibility = Eligibility.LIMITED
    else:
        eligibility = Eligibility.NOT_POSITIVE
    return ScoredCandidate(candidate, value, None, eligibility)


def _is_spared_by_limit(candidate: Candidate, policy: OOMPolicy) -> bool:
    """Return whether a candidate that is not eligible owes that to its limit."""
    if candidate.memory_max is None or "memory_max" not in policy.ranking.names:
        return False
    if policy.has_default_ranking:  # That ranking gives 0 to every cgroup that has a limit.
        return True
    return score_candidate(evolve(candidate, memory_max=None), policy).is_positive


def _keep_lowest_class(scored: tuple[ScoredCandidate, ...]) -> tuple[ScoredCandidate, ...]:
    """Mark the eligible candidates above the lowest eligible class as `OTHER_CLASS`."""
    eligible = [item for item in scored if item.eligibility is Eligibility.ELIGIBLE]
    lowest = min((item.candidate.oom_class for item in eligible), default=None)
    return tuple(
        evolve(item, eligibility=Eligibility.OTHER_CLASS)
        if item.eligibility is Eligibility.ELIGIBLE and item.candidate.oom_class != lowest
        else item
        for item in scored
    )


def in_kill_order(selection: Selection) -> list[ScoredCandidate]:
    """Return the candidates in the order in which they would be killed, then the exempt ones."""
    eligible = sorted((item for item in selection.scored if item.eligible), key=_kill_order)
    if selection.strict:
        eligible.sort(key=lambda item: item.candidate.oom_class)
    return [*eligible, *(item for item in selection.scored if not item.eligible)]


def _kill_order(item: ScoredCandidate) -> tuple[float, int, int, str]:
    candidate = item.candidate
    return (
        -(item.score or 0.0),
        int(candidate.oom_class),
        -(candidate.memory_current or 0),
        candidate.path,
    )
