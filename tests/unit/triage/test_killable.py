"""Tests for `list_killable` and `check_oom_config`, which have the results of their commands."""

from pathlib import Path
from typing import Any

import pytest

from memqos import check_oom_config, list_killable, parse_manifests, plan_cgroups
from memqos.errors import InputError
from tests.support.commands.program import memqos


HEADER = "apiVersion: v1alpha1\nkind: OOMConfig\n"
CONFIGS = {
    "valid": f"{HEADER}sampleInterval: 1s\n",
    "rejected": f"{HEADER}triggerExpression: memory_full_avg10 > 8\n",
    "always fires": f"{HEADER}triggerExpression: memory_full_avg10 >= 0.0\n",
    "unsupported": f"{HEADER}cgroupRankingExpression: 'type(class) == int ? 1.0 : 0.0'\n",
}
PODS = """\
apiVersion: v1
kind: Pod
metadata: {name: db, namespace: shop}
spec: {containers: [{name: db, resources: {limits: {memory: 1Gi}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: job}
spec: {containers: [{name: job}]}
"""


def without_locations(document: dict[str, Any]) -> dict[str, Any]:
    findings = [{**finding, "location": None} for finding in document["findings"]]
    return {**document, "findings": findings}


@pytest.mark.parametrize("name", CONFIGS)
def test_check_has_the_document_of_the_command(name: str) -> None:
    printed = memqos("check-oom-config", "-", "-o", "json", stdin=CONFIGS[name].encode()).json
    assert without_locations(check_oom_config(CONFIGS[name]).to_dict()) == without_locations(
        printed
    )


@pytest.mark.parametrize(
    ("name", "pattern", "status"),
    [
        ("valid", "shop/db", "OK"),
        ("valid", "default/job", "FAIL"),
        ("valid", "shop/*", "UNKNOWN"),  # The job has no namespace, and can be deployed to shop.
        ("valid", "shop/absent", "UNKNOWN"),
        ("rejected", "shop/db", "FAIL"),
        ("unsupported", "shop/db", "UNKNOWN"),
    ],
)
def test_list_has_the_document_of_the_command(
    tmp_path: Path, name: str, pattern: str, status: str
) -> None:
    config = tmp_path / "oom.yaml"
    config.write_text(CONFIGS[name])
    options = ("--config", config, "--protect", pattern, "-o", "json")
    printed = memqos("list-killable", "-", *options, stdin=PODS.encode()).json
    result = list_killable(PODS, CONFIGS[name], protect=[pattern])
    assert result.report.status() == status
    assert without_locations(result.to_dict()) == without_locations(printed)


def test_parsed_pods_give_the_same_answer() -> None:
    expected = [("Pod/shop/db", False), ("Pod/default/job", True)]
    for pods in (PODS, parse_manifests(PODS), plan_cgroups(None, pods=PODS).pods):
        assert {(pod.pod, pod.eligible) for pod in list_killable(pods).pods} == set(expected)


def test_unusable_arguments_are_refused() -> None:
    with pytest.raises(InputError, match="no active pods"):
        list_killable([])
    with pytest.raises(InputError, match="NAMESPACE/NAME"):
        list_killable(PODS, protect=["db"])
    with pytest.raises(TypeError, match="protect"):
        list_killable(PODS, protect="shop/db")
