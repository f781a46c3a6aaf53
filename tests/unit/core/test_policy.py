"""Tests for building an OOM policy and passing it to the core functions."""

from typing import Any

import pytest
from attrs import asdict, evolve

from memqos import Candidate, OOMPolicy, evaluate_trigger, select_victim
from memqos.base.versions import DEFAULT_TALOS
from memqos.errors import InputError
from memqos.oom.config import parse_oom_config


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"trigger": "true &&\n  memory_ful_avg10 > 1.0"}, "^trigger:2:3: .*memory_full_avg10"),
        ({"trigger": "1.0"}, "^trigger:"),
        ({"trigger": ""}, "^trigger:"),
        ({"ranking": "true"}, "^ranking:"),
        ({"ranking": "memory_full_avg10"}, "^ranking:1:1: "),
    ],
)
def test_invalid_expression_is_refused_when_the_policy_is_built(
    arguments: dict[str, Any], message: str
) -> None:
    with pytest.raises(InputError, match=message):
        OOMPolicy(**arguments)


@pytest.mark.parametrize("document", ["kind: OOMConfig", "", {"triggerExpression": "true"}, {}])
def test_document_in_place_of_a_policy_leads_to_parse_config(document: Any) -> None:
    with pytest.raises(TypeError, match="parse_oom_config"):
        select_victim([], document)
    with pytest.raises(TypeError, match="parse_oom_config"):
        evaluate_trigger({}, document)


def test_parsed_configuration_decides_as_the_same_policy_does() -> None:
    candidates = [Candidate("a", "Burstable", 900), Candidate("b", "BestEffort", 1)]

    selection = select_victim(candidates, parse_oom_config({"strictCgroupClassOrdering": False}))

    assert selection == select_victim(candidates, OOMPolicy(strict=False))
    assert selection.victim is selection.scored[0]


def test_changed_copy_of_a_policy_keeps_its_compiled_expressions() -> None:
    policy = OOMPolicy(ranking="1.0")

    assert evolve(policy, strict=False).ranking is policy.ranking


def test_default_policy_follows_the_newest_talos() -> None:
    policy, release = OOMPolicy(), parse_oom_config(talos=DEFAULT_TALOS)

    assert (policy.trigger, policy.ranking) == (release.trigger, release.ranking)
    assert (policy.strict, policy.has_default_ranking) == (True, True)
    assert asdict(policy.talos) == {
        "version": None,
        "default_trigger": release.trigger.text,
        "has_qos_variables": True,
        "has_class_ordering": True,
        "spares_zero_scores": True,
        "needs_both_expressions": False,
        "ignored_classes": (),
        "ranks_own_workloads": True,
        "has_size_rates": True,
        "legacy_cel": False,
        "lax_loops": False,
        "warning": None,
    }


@pytest.mark.parametrize("name", ["trigger", "ranking", "strict", "talos"])
def test_policy_names_an_argument_that_it_cannot_use(name: str) -> None:
    arguments: dict[str, Any] = {name: 1}

    with pytest.raises(TypeError, match=rf"\b{name}\b"):
        OOMPolicy(**arguments)
