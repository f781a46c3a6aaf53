"""The policy that `evaluate_trigger` and `select_victim` apply, and its defaults.

Source: the ``OOMConfig`` document of the Talos machine configuration.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from attrs import field, frozen

from memqos.base.arguments import plain_scalar, require_type
from memqos.cel.errors import CompileError
from memqos.core.expression import CompiledExpression, OOMClass, compile_ranking, compile_trigger
from memqos.errors import InputError


# This repeats the newest trigger in `memqos.oom.talos_versions`, which has those of all releases.
DEFAULT_TRIGGER = """\
multiply_qos_vectors(d_qos_memory_full_total, {System: 8.0, Podruntime: 4.0}) > 3000.0 &&
multiply_qos_vectors(qos_memory_full_avg10, {System: 1.0, Podruntime: 1.0}) > 5.0 &&
time_since_trigger > duration("5s")"""

DEFAULT_RANKING = """\
memory_max.hasValue() ? 0.0 :
{Besteffort: 1.0, Burstable: 0.5, Guaranteed: 0.0, Podruntime: 0.0, System: 0.0}[class] *
double(memory_current.orValue(0u))"""


@frozen(kw_only=True)
class TalosRules:
    """The behavior of one Talos version. The defaults describe the newest known version.

    Attributes:
        version: The version as it was written, or None if the newest is assumed.
        default_trigger: The trigger used when the configuration sets none.
        has_qos_variables: Whether the trigger can read the ``qos_*`` variables.
        has_class_ordering: Whether ``strictCgroupClassOrdering`` exists.
        spares_zero_scores: Whether a cgroup that scores 0 or less is never killed, even when
            ``strictCgroupClassOrdering`` is false.
        needs_both_expressions: Whether an expression only works if the other one is set, too.
        ignored_classes: Classes whose cgroups are neither measured nor killed.
        ranks_own_workloads: Whether Talos' own containers and virtual machines can be killed.
        has_size_rates: Whether ``d_qos_memory_current``, ``d_qos_memory_peak`` and
            ``d_qos_memory_max`` can differ from 0.
        legacy_cel: Whether cel-go is older than 0.30, in which case comparing NaN with an operator
            such as ``<`` is an error.
        lax_loops: Whether an operator such as ``<`` accepts two types of numbers in or after a
            loop such as ``exists()``.
        warning: Set if the version is newer than any known one.
    """

    version: str | None = None
    default_trigger: str = DEFAULT_TRIGGER
    has_qos_variables: bool = True
    has_class_ordering: bool = True
    spares_zero_scores: bool = True
    needs_both_expressions: bool = False
    ignored_classes: tuple[OOMClass, ...] = ()
    ranks_own_workloads: bool = True
    has_size_rates: bool = True
    legacy_cel: bool = False
    lax_loops: bool = False
    warning: str | None = None


def _to_trigger(value: str | CompiledExpression | None) -> CompiledExpression:
    return _compile(DEFAULT_TRIGGER if value is None else value, "trigger", compile_trigger)


def _to_ranking(value: str | CompiledExpression | None) -> CompiledExpression:
    return _compile(DEFAULT_RANKING if value is None else value, "ranking", compile_ranking)


def _compile(
    value: str | CompiledExpression, name: str, compiler: Callable[[str], CompiledExpression]
) -> CompiledExpression:
    if isinstance(value, CompiledExpression):  # attrs.evolve passes the compiled value.
        return value
    require_type(value, str, name)
    try:
        return compiler(value)
    except CompileError as error:
        line, column = error.position(value)
        hint = f"; {error.hint}" if error.hint else ""
        raise InputError(f"{name}:{line}:{column}: {error}{hint}") from None


@frozen(kw_only=True)
class OOMPolicy:
    """When the Talos OOM handler acts, and which cgroup it kills.

    Pass the CEL expressions as strings. They are compiled once, when the policy is built. An
    argument that you omit gets the default of the newest Talos. To read an OOMConfig document, or
    to follow an older Talos version, build the policy with `memqos.parse_oom_config` instead.

    >>> OOMPolicy(trigger="memory_full_avg10 > 20.0").trigger.names
    frozenset({'memory_full_avg10'})

    Attributes:
        trigger: ``triggerExpression``, which is true when the handler must act.
        ranking: ``cgroupRankingExpression``, which gives each cgroup a score of type double.
        strict: ``strictCgroupClassOrdering``. If it is true, a less important class is killed
            first, even if a more important class has a higher score.
        talos: The behavior of the Talos version. It is not an argument.

    Raises:
        TypeError: An argument has the wrong type.
        InputError: Talos rejects an expression, or memqos cannot evaluate it.
    """

    trigger: CompiledExpression = field(default=None, converter=_to_trigger)
    ranking: CompiledExpression = field(default=None, converter=_to_ranking)
    strict: bool = field(default=True, converter=plain_scalar)
    talos: TalosRules = field(factory=TalosRules, init=False)

    def __attrs_post_init__(self) -> None:
        require_type(self.strict, bool, "strict")

    @property
    def has_default_ranking(self) -> bool:
        """Whether the policy uses the default ranking of Talos."""
        return self.ranking.text == DEFAULT_RANKING

    @property
    def kills_zero_scores(self) -> bool:
        """Whether a cgroup that scores 0 or less can be the victim."""
        return not (self.strict or self.talos.spares_zero_scores)


_default_policy = cache(OOMPolicy)


def policy_or_default(policy: object) -> OOMPolicy:
    """Return a ``policy`` argument, or the default for None. Raise TypeError for other types."""
    if policy is None:
        return _default_policy()
    if not isinstance(policy, OOMPolicy):
        raise TypeError(
            f"policy is of type {type(policy).__name__}; expected OOMPolicy. "
            "To read an OOMConfig document, call memqos.parse_oom_config first."
        )
    return policy
