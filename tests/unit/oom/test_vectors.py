"""Run the test vectors in oom-trigger.json and oom-victim.json."""

import json
import math
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos.cel.errors import CompileError, EvaluationError
from memqos.cgroup.tree import TreeFiles
from memqos.core.expression import NEVER_NS, OOMClass, compile_ranking, compile_trigger
from memqos.core.policy import DEFAULT_RANKING, DEFAULT_TRIGGER
from memqos.core.victim import select_victim
from memqos.oom.candidates import find_candidates
from memqos.oom.config import OOMConfig, parse_oom_config
from memqos.oom.handler import CycleOutcome, HandlerState, initial_cycle, run_cycle
from memqos.oom.layout import detect_layout
from memqos.oom.variables import Variables


VECTORS = Path(__file__).parents[2] / "data" / "vectors"
TRIGGER = json.loads((VECTORS / "oom-trigger.json").read_text(encoding="utf-8"))
VICTIM = json.loads((VECTORS / "oom-victim.json").read_text(encoding="utf-8"))
TALOS = detect_layout((), "talos")
SPANS = ("avg10", "avg60", "avg300", "total")
CLASSES = {oom_class.label: oom_class for oom_class in OOMClass}
CLASS_CGROUPS = {
    "Besteffort": "kubepods/besteffort",
    "Burstable": "kubepods/burstable",
    "Guaranteed": "kubepods",
    "Podruntime": "podruntime",
    "System": "system",
}


def parameters(document: Mapping[str, Any], section: str) -> list[Any]:
    """Return one section's cases as pytest parameters."""
    return [pytest.param(case, id=case["id"]) for case in document[section]]


def nanoseconds(seconds: float | None) -> int:
    """Convert seconds to nanoseconds. None means that the trigger never fired."""
    return NEVER_NS if seconds is None else round(seconds * 1e9)


def assert_invalid(compiler: Callable[[str], object], text: str) -> None:
    """Assert that an expression is invalid, rather than valid or unsupported."""
    with pytest.raises(CompileError) as raised:
        compiler(text)
    assert raised.type is CompileError


def config(case: Mapping[str, Any]) -> OOMConfig:
    """Build a configuration from a vector's trigger and interval."""
    ranking = compile_ranking(DEFAULT_RANKING)
    return OOMConfig(
        trigger=compile_trigger(case["expression"]),
        ranking=ranking,
        interval_ns=round(case["sample_interval_s"] * 1e9),
    )


def test_default_expressions_match_talos() -> None:
    assert TRIGGER["default_expression"] == DEFAULT_TRIGGER
    assert VICTIM["default_expression"] == DEFAULT_RANKING


@pytest.mark.parametrize("case", parameters(TRIGGER, "cases"))
def test_trigger_outcome_matches_the_vector(case: Mapping[str, Any]) -> None:
    expected = case["expect"]
    if expected["outcome"] == "invalid-expression":
        assert_invalid(compile_trigger, case["expression"])
        return
    if "samples" in case:
        assert run_samples(case) == expected["outcome"]
        return
    values = dict(Variables(since_trigger_ns=nanoseconds(case["time_since_trigger_s"])))
    for name, value in case["context_overrides"].items():
        if isinstance(value, Mapping):
            values[name] |= {int(CLASSES[label]): item for label, item in value.items()}
        else:
            values[name] = value
    try:
        outcome = "fire" if compile_trigger(case["expression"]).evaluate(values) else "no-fire"
    except EvaluationError:
        outcome = "eval-error"
    assert outcome == expected["outcome"]


def files(values: Mapping[str, float]) -> dict[str, dict[str, str]]:
    """Build pressure files from keys such as ``system/memory_some_avg10``, defaulting to 0."""
    spans: dict[str, dict[str, float]] = {}
    for key, value in values.items():
        path, _, name = key.rpartition("/")
        spans.setdefault(path, {})[name.removeprefix("memory_")] = value
    return {
        path: {
            "memory.pressure": "".join(
                " ".join(
                    [line, *(f"{span}={pressure.get(f'{line}_{span}', 0)}" for span in SPANS)]
                )
                + "\n"
                for line in ("some", "full")
            )
        }
        for path, pressure in spans.items()
    }


def run_samples(case: Mapping[str, Any]) -> CycleOutcome:
    """Run the handler over a case's samples; compare the last one's metrics."""
    now, since = 10**12, case["time_since_trigger_s"]
    last = None if since is None else now - nanoseconds(since)
    previous: TreeFiles = files(case.get("previous_values", {}))
    for sample in case["samples"]:
        state = HandlerState(previous=previous, last_trigger_ns=last)
        before = evolve(initial_cycle(), state=state)
        cycle = run_cycle(config(case), sample, now, before=before, layout=TALOS)
        previous = cycle.state.previous
    for name, value in case["expect"].get("metrics", {}).items():
        actual = cycle.values[name]
        if isinstance(value, Mapping):
            actual = {OOMClass(key).label: item for key, item in actual.items()}
        assert actual == pytest.approx(value, rel=1e-12), name
    return cycle.outcome


@pytest.mark.parametrize("case", parameters(TRIGGER, "sequences"))
def test_consecutive_cycles_match_the_vector(case: Mapping[str, Any]) -> None:
    cycle = initial_cycle()
    outcomes = []
    for step in case["steps"]:
        cycle = run_cycle(
            config(case), step["tree"], round(step["t"] * 1e9), before=cycle, layout=TALOS
        )
        outcomes.append({"t": step["t"], "outcome": cycle.outcome})
    assert outcomes == case["expect"]


def tree_of(candidates: list[Mapping[str, Any]]) -> dict[str, dict[str, str]]:
    """Write candidates as cgroup files."""
    return {
        candidate["path"]: {
            name.replace("_", ".", 1): f"{candidate[name]}\n"
            for name in ("memory_current", "memory_peak", "memory_max")
            if candidate.get(name, "absent") != "absent"
        }
        for candidate in candidates
    }


@pytest.mark.parametrize("case", parameters(VICTIM, "cases"))
def test_scores_and_victim_match_the_vector(case: Mapping[str, Any]) -> None:
    expected = case["expect"]
    if expected["outcome"] == "invalid-expression":
        assert_invalid(compile_ranking, case["expression"])
        return
    policy = parse_oom_config(ranking=case["expression"], strict=case["strict"])
    candidates = []
    for candidate in case["candidates"]:
        # Use real cgroup files, so that parsing is also tested.
        path = f"{CLASS_CGROUPS[candidate['class']]}/x"
        (parsed,) = find_candidates({path: tree_of([candidate])[candidate["path"]]}, TALOS)
        assert parsed.oom_class is CLASSES[candidate["class"]]
        candidates.append(evolve(parsed, path=candidate["path"]))
    selection = select_victim(candidates, policy)
    victim = selection.victim
    assert (victim.candidate.path if victim else None) == expected["victim"]
    assert (vector_score(victim.score) if victim else None) == expected["score"]
    scores = {item.candidate.path: vector_score(item.score) for item in selection.scored}
    assert scores == expected["scores"]
    eligible = [item.candidate.path for item in selection.scored if item.eligible]
    assert sorted(eligible) == sorted(expected["eligible"])


def vector_score(score: float | None) -> float | str:
    """Convert a score to the notation of the vectors."""
    if score is None:
        return "error"
    if math.isfinite(score):
        return score
    return "NaN" if math.isnan(score) else "Infinity" if score > 0 else "-Infinity"


@pytest.mark.parametrize("case", parameters(VICTIM, "enumeration"))
def test_candidate_order_matches_the_vector(case: Mapping[str, Any]) -> None:
    actual = find_candidates(case["tree"], detect_layout((), case["layout"]))
    assert [
        [candidate.path.removeprefix("/sys/fs/cgroup/"), candidate.oom_class.label]
        for candidate in actual
    ] == case["expect_candidates"]


@pytest.mark.parametrize(
    "trigger",
    [
        "d_qos_memory_full_total[System] > 0.0",
        "d_qos_memory_full_total[System] == 0.0 && qos_memory_full_total[System] > 4.0",
        'time_since_trigger > duration("3s") && d_memory_full_total == 0.0',
    ],
)
def test_cached_cycle_matches_a_fresh_evaluation(trigger: str) -> None:
    trees = [
        {path: files({f"{path}/memory_full_total": total})[path] for path in ("", "system")}
        for total in (0, 0, 0, 5, 5, 5, 5, 0, 0, 0)
    ]
    cached = fresh = initial_cycle()
    outcomes = []
    for second, tree in enumerate(trees):
        checked = parse_oom_config(trigger=trigger)
        cycles = [
            run_cycle(checked, tree, second * 10**9, before=before, layout=TALOS)
            for before in (cached, fresh)
        ]
        outcomes.append([cycle.outcome for cycle in cycles])
        cached, fresh = cycles[0], evolve(cycles[1], trigger=None)
    assert all(first == second for first, second in outcomes)
    assert {first for first, _ in outcomes} == {CycleOutcome.FIRE, CycleOutcome.NO_FIRE}
