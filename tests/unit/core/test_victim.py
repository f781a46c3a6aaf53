"""Tests for the victim selector."""

from __future__ import annotations

from typing import Any

import pytest

from memqos import OOMPolicy
from memqos.core.expression import OOMClass
from memqos.core.victim import (
    Candidate,
    Eligibility,
    ScoredCandidate,
    Selection,
    in_kill_order,
    score_candidate,
    select_victim,
)
from memqos.errors import InputError
from memqos.oom.config import parse_oom_config


LOW, HIGH = OOMClass.BESTEFFORT, OOMClass.GUARANTEED
PATH = "/sys/fs/cgroup/kubepods/besteffort/pod1"


def victim(selection: Selection) -> str | None:
    """Return the victim's path."""
    return None if selection.victim is None else selection.victim.candidate.path


@pytest.mark.parametrize(
    ("ranking", "sizes", "expected"),
    [
        ("double(memory_current.value())", {"memory_current": 7}, (7.0, None, "eligible")),
        ("double(memory_peak.value())", {"memory_peak": 7}, (7.0, None, "eligible")),
        (f'path == "{PATH}" ? 1.0 : 0.0', {}, (1.0, None, "eligible")),
        ("class == Burstable ? 1.0 : -1.0", {}, (-1.0, None, "score-not-positive")),
        # The reason mentions a limit only if the pod would score above 0 without it.
        ("memory_max.hasValue() ? 0.0 : 1.0", {"memory_max": 7}, (0.0, None, "limited")),
        ("memory_max.hasValue() ? 1.0 : 0.0", {}, (0.0, None, "score-not-positive")),
        (
            "class == Besteffort ? 0.0 : (memory_max.hasValue() ? 2.0 : 1.0)",
            {"memory_max": 7},
            (0.0, None, "score-not-positive"),
        ),
        ("0.0", {"memory_max": 7}, (0.0, None, "score-not-positive")),
        ("1.0", {"is_protected": True}, (1.0, None, "never")),
        ("0.001", {}, (0.001, None, "eligible")),
        ("double(memory_max.value())", {"memory_max": 0}, (0.0, None, "score-not-positive")),
        ("double(memory_max.value())", {"memory_max": 2**64 - 1}, (2.0**64, None, "eligible")),
        (
            "double(memory_current.value())",
            {"is_protected": True},
            (None, "optional.none() dereference", "error"),
        ),
    ],
)
def test_candidate_gets_the_expected_score_and_eligibility(
    ranking: str, sizes: dict[str, Any], expected: object
) -> None:
    candidate = Candidate(PATH, OOMClass.BESTEFFORT, **sizes)
    scored = score_candidate(candidate, OOMPolicy(ranking=ranking))
    assert (scored.score, scored.error, scored.eligibility) == expected
    assert scored.candidate is candidate


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (("b", LOW, None), ("a", HIGH, 9)),
        (("b", LOW, 2), ("a", LOW, 1)),
        (("b", LOW, 1), ("a", LOW, None)),
        (("a", LOW, None), ("b", LOW, None)),
    ],
)
def test_ties_break_by_class_then_usage_then_path(
    first: tuple[str, OOMClass, int | None], second: tuple[str, OOMClass, int | None]
) -> None:
    candidates = [Candidate(*each) for each in (second, first)]
    selection = select_victim(candidates, OOMPolicy(ranking="1.0", strict=False))
    assert victim(selection) == first[0]
    assert [item.path for item in selection.tied] == [second[0]]


def test_protected_candidate_does_not_hold_back_a_higher_class() -> None:
    selection = select_victim(
        [Candidate("a", LOW, 9, is_protected=True), Candidate("b", "Burstable", 1)]
    )
    assert victim(selection) == "b"
    assert [item.eligibility for item in selection.scored] == [
        Eligibility.NEVER,
        Eligibility.ELIGIBLE,
    ]


def test_protected_candidate_is_not_selected_as_a_last_resort() -> None:
    assert victim(select_victim([Candidate("a", LOW, 9, is_protected=True)])) is None


@pytest.mark.parametrize("spelling", ["BestEffort", "Besteffort"])
def test_select_victim_takes_plain_data(spelling: Any) -> None:
    candidates = [
        Candidate("a", "Burstable", memory_current=900),
        Candidate("b", spelling, memory_current=1),
    ]
    assert victim(select_victim(candidates)) == "b"
    assert victim(select_victim(candidates, policy=OOMPolicy(strict=False))) == "a"


@pytest.mark.parametrize(
    ("arguments", "error", "message"),
    [
        (("a", "Premium"), InputError, "unknown class 'Premium'"),
        (("a", "Burstable", "1Gi"), TypeError, "memory_current is of type str"),
        (("a", "Burstable", True), TypeError, "memory_current is of type bool"),
        (("a", "Burstable", 1, -1), InputError, "memory_peak must be between 0"),
        (("a", "Burstable", 1, 1, 2**64), InputError, "memory_max must be between 0"),
        (("a", 1), TypeError, "^oom_class is of type int"),
        ((1, "Burstable"), TypeError, "^path is of type int"),
    ],
)
def test_candidate_rejects_wrong_type_or_range(
    arguments: Any, error: type[Exception], message: str
) -> None:
    with pytest.raises(error, match=message):
        Candidate(*arguments)


@pytest.mark.parametrize(("peak", "expected"), [(None, None), (5, "b")])
def test_candidate_whose_ranking_fails_is_skipped(peak: int | None, expected: str | None) -> None:
    candidates = [Candidate("b", LOW, memory_peak=peak), Candidate("a", LOW)]

    selection = select_victim(candidates, OOMPolicy(ranking="double(memory_peak.value())"))

    assert (victim(selection), selection.error) == (expected, "optional.none() dereference")
    assert select_victim(candidates).error is None


@pytest.mark.parametrize(
    ("oom_class", "usage", "limit", "score", "eligibility"),
    [
        ("BestEffort", 10, None, 10, "eligible"),
        ("BestEffort", None, None, 0, "score-not-positive"),
        ("Burstable", 10, None, 5, "eligible"),
        ("Burstable", 10, 20, 0, "limited"),
        ("Guaranteed", 10, 20, 0, "limited"),
        ("Guaranteed", 10, None, 0, "score-not-positive"),
        ("Podruntime", 10, None, 0, "score-not-positive"),
        ("System", 10, None, 0, "score-not-positive"),
    ],
)
def test_default_ranking_weighs_the_usage_of_cgroups_without_a_limit(
    oom_class: Any, usage: int | None, limit: int | None, score: int, eligibility: str
) -> None:
    (scored,) = select_victim([Candidate("a", oom_class, usage, memory_max=limit)]).scored

    assert (scored.score, scored.eligibility) == (score, eligibility)


@pytest.mark.parametrize(
    ("strict", "order", "eligibility"),
    [(True, "dcbea", "a-less-important-class-goes-first"), (False, "bdeca", "eligible")],
)
def test_kill_order_follows_the_score_within_or_across_classes(
    strict: bool, order: str, eligibility: str
) -> None:
    candidates = [
        Candidate("a", "Burstable", 900, memory_max=1000),
        Candidate("b", "Burstable", 100),
        Candidate("c", "BestEffort", 10),
        Candidate("d", "BestEffort", 20),
        Candidate("e", "Burstable", 30),
    ]

    selection = select_victim(candidates, OOMPolicy(strict=strict))

    assert [item.path for item in in_kill_order(selection)] == list(order)
    assert (victim(selection), selection.tied, selection.strict) == (order[0], (), strict)
    assert [item.eligibility for item in selection.scored[:2]] == ["limited", eligibility]


@pytest.mark.parametrize("strict", [True, False])
def test_selection_without_candidates_is_empty(strict: bool) -> None:
    selection = select_victim([], OOMPolicy(strict=strict))

    assert selection == Selection(victim=None, scored=(), tied=(), strict=strict)


@pytest.mark.parametrize(
    ("talos", "order", "eligible"),
    [("1.13.3", "cba", [True, True, True]), ("1.13.4", "cab", [False, False, True])],
)
def test_only_an_old_talos_kills_a_cgroup_without_a_positive_score(
    talos: str, order: str, eligible: list[bool]
) -> None:
    policy = parse_oom_config(
        trigger="true", ranking="{'a': -1.0, 'b': 0.0, 'c': 0.5}[path]", talos=talos
    )

    selection = select_victim([Candidate(path, LOW) for path in "abc"], policy)

    assert [item.eligible for item in selection.scored] == eligible
    assert [item.path for item in in_kill_order(selection)] == list(order)


def test_guaranteed_pod_gets_no_score_before_talos_1_14() -> None:
    candidate = Candidate("a", "Guaranteed", 10)

    scored = score_candidate(candidate, parse_oom_config(talos="1.13.6"))

    assert scored == ScoredCandidate(candidate, None, None, Eligibility("class-ignored"))


def test_selection_is_strict_by_default() -> None:
    assert select_victim([]) == Selection(victim=None, scored=())
