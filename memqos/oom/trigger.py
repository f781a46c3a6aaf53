"""Evaluate the trigger of the Talos OOM handler on plain values."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from attrs import frozen

from memqos._util import nearest
from memqos.core._expression import NEVER_NS, SINCE_TRIGGER, TRIGGER_NAMES, OOMClass
from memqos.errors import InputError, require_type
from memqos.findings import Note, Report
from memqos.formats import fields
from memqos.oom.config import OOMConfig, parse_config
from memqos.oom.config_loader import TRIGGER_FIELD
from memqos.oom.handler import ClauseValue, CycleOutcome, explain_trigger
from memqos.oom.lint_variables import lint_variables
from memqos.oom.victim import to_oom_class


@frozen(kw_only=True)
class TriggerResult:
    """The result of `evaluate_trigger`.

    Attributes:
        fires: Whether Talos would select a victim. It does not if the expression fails.
        clauses: The operands of the outermost ``&&`` or ``||``, or else the whole expression.
        report: Notes about the configuration, and a warning for each variable that is always 0 on
            Talos. It is UNKNOWN if the expression failed.
    """

    fires: bool
    clauses: tuple[ClauseValue, ...]
    report: Report


def evaluate_trigger(
    variables: Mapping[str, Any], config: OOMConfig | Mapping[str, Any] | str | None = None
) -> TriggerResult:
    """Decide whether the Talos OOM handler would act on one sample.

    Source: ``EvaluateTrigger`` in the Talos OOM controller.

    >>> rates = {"d_qos_memory_full_total": {"System": 500.0}}
    >>> evaluate_trigger({**rates, "qos_memory_full_avg10": {"System": 6.0}}).fires
    True

    Args:
        variables: Numbers by Talos' variable names. Averages are percentages, totals are
            microseconds, sizes are bytes, and ``d_*`` rates are per second. A ``qos_*`` or
            ``d_qos_*`` variable maps classes, named as for `Candidate`, to numbers; a class that
            is left out is 0. ``time_since_trigger`` is a ``timedelta``, and defaults to never
            triggered.
        config: An `OOMConfig`, or its document as text or a mapping. None means the defaults of
            the newest Talos.

    Returns:
        Whether the trigger fires, and the value of each clause.

    Raises:
        TypeError: An argument or a variable has the wrong type.
        InputError: A name is unknown, a value is out of range, a variable that the expression
            reads is missing, or the configuration is invalid or unsupported.
    """
    require_type(variables, Mapping, "variables")
    if config is None or isinstance(config, (str, Mapping)):
        config = parse_config(config)
    require_type(config, OOMConfig, "config")
    values = {name: _convert(name, value, config) for name, value in variables.items()}
    values.setdefault(SINCE_TRIGGER, NEVER_NS)
    if missing := sorted(config.trigger.names - values.keys()):
        raise InputError(f"the trigger reads variables that are missing: {', '.join(missing)}")
    cycle = explain_trigger(config.trigger, values)
    errors = [Note(f"the trigger expression failed: {cycle.error}")] if cycle.error else []
    findings = [item for item in lint_variables(config) if item.setting == TRIGGER_FIELD]
    return TriggerResult(
        fires=cycle.outcome is CycleOutcome.FIRE,
        clauses=cycle.clauses,
        report=Report(findings=findings, notes=config.notes, unchecked=errors),
    )


def _convert(name: str, value: Any, config: OOMConfig) -> float | dict[int, float]:
    """Validate a variable, and return it in the form that the handler computes."""
    if name not in TRIGGER_NAMES:
        suggestion = nearest(str(name), TRIGGER_NAMES)
        hint = f"; did you mean {suggestion}?" if suggestion else ""
        raise InputError(f"unknown variable {name!r}{hint}")
    if name == SINCE_TRIGGER:
        require_type(value, timedelta, name)
        microseconds: int = value // timedelta(microseconds=1)
        if microseconds < 0:
            raise InputError(f"{name} must not be negative")
        return min(microseconds * 1000, NEVER_NS)
    if TRIGGER_NAMES[name].type.kind != "map":
        return _number(value, name)
    require_type(value, Mapping, name)
    given = {to_oom_class(key): _number(item, f"{name}[{key}]") for key, item in value.items()}
    if len(given) < len(value):
        raise InputError(f"{name} names a class twice")
    given.update(dict.fromkeys(config.talos.ignored_classes, 0.0))
    return {int(oom_class): given.get(oom_class, 0.0) for oom_class in OOMClass}


def _number(value: object, name: str) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise TypeError(f"{name} is of type {type(value).__name__}; expected int or float")
    return fields.number(value, name)
