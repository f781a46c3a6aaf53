"""Tests that dropping the quiet pods of a large list changes no result."""

import json

import pytest

from memqos.errors import InputError
from memqos.triage.postmortem.parsing.long_pod_lists import without_quiet_pods
from memqos.triage.postmortem.report import explain_text
from tests.benchmarks._large_inputs import KILLED, make_pod_list


PODS = json.loads("".join(make_pod_list(300)))["items"]


def reduce(text: str) -> str:
    size = 100_000
    pieces = (text[start : start + size] for start in range(0, len(text), size))
    return "".join(without_quiet_pods(pieces))


def as_kubectl(items: list[object]) -> str:
    return json.dumps({"apiVersion": "v1", "items": items, "kind": "List"}, indent=4)


def as_api_server(items: list[object]) -> str:
    head = {"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}}
    return json.dumps(head | {"items": items})


@pytest.mark.parametrize("encode", [as_kubectl, as_api_server])
@pytest.mark.parametrize("has_kills", [True, False])
def test_reduced_list_gives_the_same_analysis(encode, has_kills: bool) -> None:
    text = encode([pod for pod in PODS[::-1] if has_kills or "OOMKilled" not in json.dumps(pod)])

    reduced = reduce(text)

    assert len(json.loads(reduced)["items"]) < len(PODS) * 0.7
    assert explain_text(reduced) == explain_text(text)
    assert bool(explain_text(reduced).events) is has_kills


def test_replicas_before_and_after_a_victim_are_kept() -> None:
    replicas = [json.loads(json.dumps(PODS[-1])) for _ in range(20)]
    replicas[10]["status"]["containerStatuses"][0]["lastState"] = json.loads(KILLED)

    assert json.loads(reduce(as_kubectl(replicas)))["items"] == replicas


def test_text_after_the_list_is_kept() -> None:
    rest = "\n[ 1.000000] up" * 100_000

    assert reduce(as_kubectl(PODS[:20]) + rest).endswith('"List"\n}' + rest)


def test_truncated_list_is_refused() -> None:
    with pytest.raises(InputError, match="truncated"):
        reduce(as_kubectl(PODS[:20])[:-1000])
