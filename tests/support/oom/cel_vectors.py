"""Evaluate the CEL test vectors in tests/data/vectors."""

import json
import math
from typing import Any

from memqos.cel.errors import CompileError, EvaluationError, UnsupportedError
from memqos.cel.types import DOUBLE, DURATION
from memqos.core.expression import (
    CLASSES,
    TRIGGER_NAMES,
    compile_ranking,
    compile_trigger,
    expression_environment,
)
from memqos.oom.talos_versions import talos_rules
from tests.support.paths import DATA


VECTORS = DATA / "vectors"
#: The Talos version whose cel-go behaves like the one that the vectors were recorded with.
VECTORS_TALOS = "1.14"
UNSUPPORTED = {"outcome": "unsupported"}
NEVER_NS = 2**63 - 1
#: The environment of a trigger on the newest Talos.
TRIGGER = expression_environment(TRIGGER_NAMES, legacy_cel=False)


def cases(name: str) -> list[dict[str, Any]]:
    """Return the cases of one file."""
    items: list[dict[str, Any]] = json.loads((VECTORS / name).read_text(encoding="utf-8"))["cases"]
    return items


def ranking_values(candidate: dict[str, Any]) -> dict[str, Any]:
    """Return the ranking variables for a candidate."""
    return {
        **{name: candidate.get(name) for name in ("memory_max", "memory_current", "memory_peak")},
        "path": candidate["path"],
        "class": CLASSES[candidate["class"]],
    }


def trigger_values(case: dict[str, Any]) -> dict[str, Any]:
    """Return the trigger variables for a case. Unlisted variables are zero."""
    values: dict[str, Any] = {}
    for name, kind in TRIGGER.variables.items():
        supplied = case["variables"].get(name)
        if kind == DOUBLE:
            values[name] = float(supplied or 0)
        elif kind == DURATION:
            seconds = case["time_since_trigger_s"]
            values[name] = NEVER_NS if seconds is None else round(seconds * 10**9)
        else:
            values[name] = {
                number: float((supplied or {}).get(oom_class, 0))
                for oom_class, number in CLASSES.items()
            }
    return values


def to_json_value(value: object) -> object:
    """Convert a value to its JSON representation in the vectors."""
    if isinstance(value, float) and math.isnan(value):
        return "NaN"
    return {math.inf: "Infinity", -math.inf: "-Infinity"}.get(value, value)  # type: ignore[call-overload]  # any key may be looked up


def outcome(case: dict[str, Any], *, talos: str = VECTORS_TALOS) -> dict[str, Any]:
    """Return memqos' result for a case on a Talos version, in the format of the vectors."""
    rules = talos_rules(talos)
    ranks = case["kind"] == "rank"
    compiler = compile_ranking if ranks else compile_trigger
    try:
        checked = compiler(
            case["expression"], legacy_cel=rules.legacy_cel, lax_loops=rules.lax_loops
        )
    except CompileError as error:
        error.excerpt(case["expression"])  # must not raise
        return (
            UNSUPPORTED
            if isinstance(error, UnsupportedError)
            else {"outcome": "invalid-expression"}
        )
    values = ranking_values(case["candidate"]) if ranks else trigger_values(case)
    try:
        value = checked.evaluate(values)
    except EvaluationError:
        return {"outcome": "eval-error"}
    return {"outcome": "value", "value": to_json_value(value)}


def expression_query(case: dict[str, Any]) -> dict[str, Any]:
    """Convert a case to a request for tests/conformance/talos."""
    if case["kind"] == "rank":
        values = ranking_values(case["candidate"])
        return {
            "ranking": True,
            "expression": case["expression"],
            "sizes": {name: size for name, size in values.items() if name.startswith("memory_")},
            "path": values["path"],
            "class": values["class"],
        }
    values = trigger_values(case)
    return {
        "expression": case["expression"],
        "numbers": {name: value for name, value in values.items() if isinstance(value, float)},
        "classes": {name: value for name, value in values.items() if isinstance(value, dict)},
        "since": values["time_since_trigger"],
    }


def talos_outcome(answer: dict[str, Any]) -> dict[str, Any]:
    """Convert Talos' response to the format of the vectors."""
    if "refused" in answer:
        return {"outcome": "invalid-expression"}
    if "failed" in answer:
        return {"outcome": "eval-error"}
    value = answer["value"]
    return {
        "outcome": "value",
        "value": to_json_value(float(value) if isinstance(value, str) else value),
    }
