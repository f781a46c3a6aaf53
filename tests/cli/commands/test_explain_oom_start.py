"""Tests for the advice after the runtime was OOM-killed during a rollout."""

import copy
import json
from typing import Any

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


PODS = CASES / "explain-oom/lowered-limit-stops-the-runtime/pods.json"


def advice_for(*pods: Any) -> Any:
    listing = json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}).encode()
    (finding,) = memqos("explain-oom", "-", "-o", "json", stdin=listing).json["findings"]
    assert finding["code"] == "limit-below-runtime"
    return finding["advice"]


def with_sizes(pod: Any, request: str, limit: str) -> Any:
    pod = copy.deepcopy(pod)
    resources = {"requests": {"memory": request}, "limits": {"memory": limit}}
    pod["spec"]["containers"][0]["resources"] = resources
    return pod


@pytest.mark.parametrize(
    ("old", "new", "fields"),
    [
        (("128Mi", "128Mi"), ("128m", "128m"), {"limits": "128Mi", "requests": "128Mi"}),
        (("64Mi", "300Mi"), ("3Mi", "3Mi"), {"limits": "300Mi", "requests": "64Mi"}),
        (("1Mi", "24Mi"), ("1Mi", "2Mi"), {"limits": "24Mi"}),
    ],
)
def test_lowered_sizes_are_restored(
    old: tuple[str, str], new: tuple[str, str], fields: dict[str, str]
) -> None:
    older, victim = json.loads(PODS.read_text())["items"]

    advice = advice_for(with_sizes(older, *old), with_sizes(victim, *new))

    assert advice["fields"] == {
        f"containers[gate].resources.{name}.memory": size for name, size in fields.items()
    }


def test_older_pod_that_does_not_run_proves_no_size() -> None:
    older, victim = json.loads(PODS.read_text())["items"]
    older["status"] = {"phase": "Pending"}

    assert not advice_for(older, victim).get("fields")


def test_newer_pod_with_a_higher_limit_is_not_undone() -> None:
    older, victim = json.loads(PODS.read_text())["items"]
    newer = with_sizes(older, "512Mi", "512Mi")
    newer["metadata"] |= {"name": "gate-5d6f7b8c94-n", "creationTimestamp": "2026-11-09T15:00:00Z"}

    advice = advice_for(older, victim, newer)

    assert not advice.get("fields")
    assert "512Mi" in str(advice)
