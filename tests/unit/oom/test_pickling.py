"""A policy can be sent to another process."""

import pickle
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import pytest

from memqos import Candidate, OOMPolicy, evaluate_trigger, select_victim
from memqos.oom.config import parse_oom_config


def round_trip(policy: OOMPolicy) -> OOMPolicy:
    copy: OOMPolicy = pickle.loads(pickle.dumps(policy))  # noqa: S301 - our own data
    assert copy == policy
    return copy


def test_copy_of_the_default_policy_evaluates_each_clause() -> None:
    variables = {"d_qos_memory_full_total": {"System": 500}, "qos_memory_full_avg10": {}}

    result = evaluate_trigger(variables, round_trip(OOMPolicy()))

    assert [clause.value for clause in result.clauses] == [True, False, True]


@pytest.mark.parametrize(("talos", "fails"), [("1.12.6", True), (None, False)])
def test_copy_compares_nan_as_its_talos_version_does(talos: str | None, fails: bool) -> None:
    config = parse_oom_config(trigger="memory_full_avg10 / 0.0 < 1.0", ranking="1.0", talos=talos)

    result = evaluate_trigger({"memory_full_avg10": 0}, round_trip(config))

    assert (result.error is not None) is fails


def test_long_expression_can_be_pickled() -> None:
    ranking = "".join(f'path == "{index}" ? {index}.0 : ' for index in range(45)) + "0.0"

    selection = select_victim(
        [Candidate("7", "Burstable")], round_trip(OOMPolicy(ranking=ranking))
    )

    assert selection.scored[0].score == 7


def test_policy_works_in_a_new_process() -> None:
    policy = OOMPolicy(ranking='path.matches("^b") ? 2.0 : 1.0')
    candidates = [Candidate("a", "Burstable"), Candidate("b", "Burstable")]

    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
        selection = pool.submit(select_victim, candidates, policy).result()

    assert [item.score for item in selection.scored] == [1, 2]
