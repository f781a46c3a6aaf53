"""Declare the variables and functions of OOM expressions, and compile expressions.

Source: Talos' environments OOMTrigger and OOMCgroupScoring, in its package celenv.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple

from attrs import evolve, field, frozen

from memqos.cel.types import (
    BOOL,
    DOUBLE,
    DURATION,
    INT,
    STRING,
    UINT,
    Environment,
    Type,
    map_of,
    optional_of,
)


class OOMClass(IntEnum):
    """The classes of the Talos OOM handler, in kill order."""

    BESTEFFORT = 0
    BURSTABLE = 1
    GUARANTEED = 2
    PODRUNTIME = 3
    SYSTEM = 4

    @property
    def label(self) -> str:
        """The class name that is used in OOM expressions, such as ``Besteffort``."""
        return self.name.capitalize()


class Variable(NamedTuple):
    """The declaration of an expression variable: its type, unit and description."""

    type: Type
    unit: str
    help: str


#: The only variable that depends on what the handler did earlier.
SINCE_TRIGGER: Final = "time_since_trigger"
#: time_since_trigger before the first trigger: the largest Go duration.
NEVER_NS = 2**63 - 1
_BY_CLASS = map_of(INT, DOUBLE)
_PSI_FIELDS = {
    "avg10": ("%", "10s avg"),
    "avg60": ("%", "60s avg"),
    "avg300": ("%", "300s avg"),
    "total": ("µs", "total"),
}
#: The cgroup file behind each size variable.
SIZE_FILES = {
    "memory_current": "memory.current",
    "memory_peak": "memory.peak",
    "memory_max": "memory.max",
}


def _pressure_variables() -> Iterator[tuple[str, str, str]]:
    for line in ("some", "full"):
        for psi_field, (unit, description) in _PSI_FIELDS.items():
            yield f"memory_{line}_{psi_field}", unit, f"{line} PSI {description}"


def _trigger_names() -> Iterator[tuple[str, Variable]]:
    for name, unit, description in _pressure_variables():
        yield name, Variable(DOUBLE, unit, description)
        yield f"d_{name}", Variable(DOUBLE, f"{unit}/s", "rate of change")
    sizes = [(name, "bytes", file) for name, file in SIZE_FILES.items()]
    for name, unit, description in (*_pressure_variables(), *sizes):
        yield f"qos_{name}", Variable(_BY_CLASS, unit, description)
        yield f"d_qos_{name}", Variable(_BY_CLASS, f"{unit}/s", "rate of change")
    yield SINCE_TRIGGER, Variable(DURATION, "", "time since last trigger")


#: The variables of ``triggerExpression``.
TRIGGER_NAMES: Final = dict(_trigger_names())
#: The variables of ``cgroupRankingExpression``.
RANKING_NAMES: Final = {
    **{
        name: Variable(optional_of(UINT), "bytes", description)
        for name, description in SIZE_FILES.items()
    },
    "path": Variable(STRING, "", "cgroup path, with the pod UID"),
    "class": Variable(INT, "", "one of the CLASS constants"),
}
# Policies that were written for other OOM handlers often test swap.
_SWAP_NAMES = (
    "swap_total",
    "swap_free",
    "memory_swap_current",
    "qos_memory_swap_current",
    "d_qos_memory_swap_current",
)
#: The class constants, available in both expressions.
CLASSES: Final = {oom_class.label: int(oom_class) for oom_class in OOMClass}
#: The size constants, in bytes.
UNITS: Final = {
    **{f"{prefix}iB": 1024**power for power, prefix in enumerate("KMGTPE", start=1)},
    **{f"{prefix}B": 1000**power for power, prefix in enumerate("kMGTPE", start=1)},
}


def multiply_qos_vectors(values: dict[Any, float], weights: dict[Any, float]) -> float:
    """Multiply each class's value by its weight, and return the sum."""
    total = 0.0  # not sum(), which rounds differently from Go since Python 3.12
    for key in sorted(values.keys() & weights.keys()):
        total += values[key] * weights[key]
    return total


class Function(NamedTuple):
    """The implementation and description of a function that Talos adds to CEL."""

    run: Callable[..., Any]
    help: str


#: The functions that Talos adds for the trigger, by signature.
TRIGGER_FUNCTIONS: Final = {
    "multiply_qos_vectors(map(dyn, double), map(dyn, double)) -> double": Function(
        multiply_qos_vectors, "sum of each class's value times its weight"
    )
}


def expression_environment(
    names: Mapping[str, Variable], *, legacy_cel: bool, lax_loops: bool = False
) -> Environment:
    """Declare what an expression may use. `names` is `TRIGGER_NAMES` or `RANKING_NAMES`."""
    is_trigger = names is TRIGGER_NAMES
    other_names = RANKING_NAMES if is_trigger else TRIGGER_NAMES
    other_field = "cgroupRankingExpression" if is_trigger else "triggerExpression"
    functions = TRIGGER_FUNCTIONS if is_trigger else {}
    return Environment(
        variables={name: variable.type for name, variable in names.items()},
        constants={
            **{name: (INT, value) for name, value in CLASSES.items()},
            **{name: (UINT, value) for name, value in UNITS.items()},
        },
        functions={signature: function.run for signature, function in functions.items()},
        missing={
            **dict.fromkeys(other_names, f"this variable is available only in {other_field}"),
            **dict.fromkeys(_SWAP_NAMES, "Talos has no swap variables"),
        },
        legacy_cel=legacy_cel,
        lax_loops=lax_loops,
    )


@frozen(kw_only=True)
class CompiledExpression:
    """A valid, supported expression.

    Attributes:
        text: The source text.
        names: The variables it reads.
        keys: The classes it looks up in map variables, or None if it may read any.
        path_literals: The strings that it tests ``path`` against.
        clauses: The operands of the outermost ``&&`` or ``||``, or the expression itself.
        joined: The operator between the clauses, or an empty string if there is only one clause.
        constant: The result if it depends on no variable, otherwise None.
        evaluate: Takes variable values by name and returns the result. Prefer `evaluate_trigger`
            and `select_victim`, which report a failed evaluation instead of raising an exception.
    """

    text: str
    names: frozenset[str]
    keys: frozenset[int] | None
    path_literals: tuple[str, ...] = ()
    clauses: tuple[CompiledExpression, ...] = field(default=(), repr=False)
    joined: str = ""
    constant: Any
    evaluate: Callable[[Mapping[str, Any]], Any] = field(repr=False, eq=False)


def compile_trigger(
    text: str, *, legacy_cel: bool = False, lax_loops: bool = False
) -> CompiledExpression:
    """Compile a ``triggerExpression``. See `compile_expression` for the errors.

    Args:
        text: An expression of type bool.
        legacy_cel: Match the behavior of cel-go versions older than 0.30.
        lax_loops: Match how cel-go up to 0.31 checks types in and after a loop.
    """
    environment = expression_environment(TRIGGER_NAMES, legacy_cel=legacy_cel, lax_loops=lax_loops)
    return compile_expression(text, environment, BOOL)


def compile_ranking(
    text: str, *, legacy_cel: bool = False, lax_loops: bool = False
) -> CompiledExpression:
    """Compile a ``cgroupRankingExpression``, of type double. See `compile_trigger`."""
    environment = expression_environment(RANKING_NAMES, legacy_cel=legacy_cel, lax_loops=lax_loops)
    return compile_expression(text, environment, DOUBLE)


def compile_expression(
    text: str, environment: Environment, result: Type | None = None
) -> CompiledExpression:
    """Compile an expression and split it into clauses.

    The first call imports celpy, which reads its grammar file. This is an exception to the rule
    that the core does no I/O.

    Raises:
        UnsupportedError: memqos cannot guarantee the same result as Talos.
        CompileError: Talos rejects the expression.
    """
    from memqos.cel.program import Program, parse_and_check  # noqa: PLC0415 - celpy is slow to load
    from memqos.core._clauses import map_keys, path_literals, split  # noqa: PLC0415 - celpy

    parsed = parse_and_check(text, environment, result)

    def compile_node(node: Any) -> CompiledExpression:
        program = Program(node, environment)
        operator, operands = split(parsed, node)
        expression = CompiledExpression(
            text=text if node is parsed.tree else parsed.text_of(node),
            names=frozenset(program.variables),
            keys=map_keys(parsed, node, environment),
            path_literals=path_literals(parsed, node) if "path" in program.variables else (),
            joined=operator,
            constant=program.constant(),
            evaluate=program.evaluate,
        )
        return evolve(expression, clauses=tuple(map(compile_node, operands)) or (expression,))

    return compile_node(parsed.tree)
