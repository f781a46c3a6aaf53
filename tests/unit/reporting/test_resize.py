"""The cautions and the lines to paste follow from the changes that a fix declares."""

import pytest
from attrs import evolve

from memqos.reporting.advice import begin_with, fix, with_changes, workaround
from memqos.reporting.cautions import (
    FEWER_PODS_FIT,
    LIMIT_BECOMES_REQUEST,
    LIMIT_KILLS,
    MEMORY_MAX_KILLS,
    REQUEST_FOLLOWS_LIMIT,
    REQUEST_MAY_RISE,
)
from memqos.reporting.resize import (
    ADD_LIMIT,
    RAISE_LIMIT,
    RAISE_LIMIT_ALONE,
    RAISE_REQUEST,
    REMOVE_MEMORY_MAX,
    SET_MEMORY_MAX,
    SET_MEMORY_MIN,
    ContainerRef,
    Move,
    ResizeChange,
    UnitChange,
    new_sizes,
)


APP = ContainerRef("containers", "app")


@pytest.mark.parametrize(
    ("request_move", "limit_move", "cautions"),
    [
        (Move.KEEP, Move.KEEP, []),
        (Move.KEEP, Move.ADD, [LIMIT_KILLS, LIMIT_BECOMES_REQUEST]),
        (Move.KEEP, Move.RAISE, [REQUEST_FOLLOWS_LIMIT]),
        (Move.KEEP, Move.LOWER, [LIMIT_KILLS]),
        (Move.ADD, Move.KEEP, [FEWER_PODS_FIT]),
        (Move.ADD, Move.ADD, [LIMIT_KILLS, FEWER_PODS_FIT]),
        (Move.ADD, Move.RAISE, [FEWER_PODS_FIT]),
        (Move.ADD, Move.LOWER, [LIMIT_KILLS, FEWER_PODS_FIT]),
        (Move.RAISE, Move.KEEP, [FEWER_PODS_FIT]),
        (Move.RAISE, Move.ADD, [LIMIT_KILLS, FEWER_PODS_FIT]),
        (Move.RAISE, Move.RAISE, [FEWER_PODS_FIT]),
        (Move.RAISE, Move.LOWER, [LIMIT_KILLS, FEWER_PODS_FIT]),
        (Move.LOWER, Move.KEEP, []),
        (Move.LOWER, Move.ADD, [LIMIT_KILLS]),
        (Move.LOWER, Move.RAISE, []),
        (Move.LOWER, Move.LOWER, [LIMIT_KILLS]),
        (Move.CORRECT, Move.CORRECT, []),
    ],
)
def test_each_pair_of_moves_has_its_cautions(
    request_move: Move, limit_move: Move, cautions: list[str]
) -> None:
    assert list(ResizeChange(request=request_move, limit=limit_move).cautions()) == cautions


@pytest.mark.parametrize(
    ("change", "cautions"),
    [
        (RAISE_LIMIT_ALONE, []),
        (evolve(RAISE_LIMIT, new_request="1Gi", new_limit="2Gi"), []),
        (evolve(ADD_LIMIT, reclaims_cache=True), [LIMIT_BECOMES_REQUEST]),
    ],
)
def test_caution_that_cannot_apply_is_omitted(change: ResizeChange, cautions: list[str]) -> None:
    assert list(change.cautions()) == cautions


@pytest.mark.parametrize(
    ("change", "assignment", "can_kill"),
    [
        (SET_MEMORY_MAX, "MemoryMax=SIZE", True),
        (REMOVE_MEMORY_MAX, "MemoryMax=infinity", False),
        (SET_MEMORY_MIN, "MemoryMin=SIZE", False),
    ],
)
def test_change_of_a_unit_names_the_command_that_avoids_a_reload(
    change: UnitChange, assignment: str, can_kill: bool
) -> None:
    cautions = list(change.cautions())

    assert f"systemctl set-property UNIT {assignment}" in cautions[-1]
    assert (MEMORY_MAX_KILLS in cautions) is can_kill


def test_copy_of_a_fix_cannot_drop_a_caution() -> None:
    advice = evolve(fix("", changes=[RAISE_REQUEST]), side_effects=("Another.",))

    assert advice.side_effects == ("Another.", FEWER_PODS_FIT)
    assert with_changes(advice, RAISE_REQUEST).side_effects == advice.side_effects


def test_joined_advice_has_the_changes_of_both_parts() -> None:
    joined = begin_with(fix("A.", changes=[RAISE_REQUEST]), workaround("B."))

    assert joined.raises_request
    assert evolve(joined, side_effects=()).side_effects == (FEWER_PODS_FIT,)


def test_pinned_request_is_listed_after_the_sizes_that_change() -> None:
    pinned = evolve(RAISE_LIMIT, container=APP, new_request="100M", new_limit=(512 << 20) + 1)

    sizes = new_sizes([pinned, SET_MEMORY_MIN, evolve(RAISE_LIMIT, new_limit=1 << 30)])

    assert [(field.path, size) for field, size in sizes.items()] == [
        ("containers[app].resources.limits.memory", "512Mi"),
        ("resources.limits.memory", "1Gi"),
        ("containers[app].resources.requests.memory", "100M"),
    ]


def test_two_changes_warn_once_that_the_pod_can_stay_pending() -> None:
    advice = with_changes(fix("", changes=[RAISE_LIMIT]), RAISE_REQUEST)

    assert evolve(advice).side_effects == (REQUEST_MAY_RISE, FEWER_PODS_FIT)
