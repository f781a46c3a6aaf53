"""Tests for what the baseline and the ignore rules of ``memqos plan-cgroups`` cover."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.memory_qos.plans import pod, resources
from tests.support.repository.gitops import helm_release, limit, to_yaml
from tests.support.repository.repositories import deployment, write_files


pytestmark = pytest.mark.usefixtures("in_tmp_path")


def plan(workload: Any, *options: str) -> CommandResult:
    """Check a result of `pod`, with JSON output."""
    manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}} | workload
    Path("pod.json").write_text(json.dumps(manifest, indent=2))
    return memqos("plan-cgroups", "pod.json", "-o", "json", *options)


@pytest.mark.parametrize(
    ("listed", "added", "field"),
    [
        ({"requets": {"memory": "1Gi"}}, {"limts": {"memory": "1Gi"}}, "limts"),
        (resources("1GB"), resources(limit="2GB"), "limits.memory"),
        (resources(limit="2GB"), resources("1GB"), "requests.memory"),
        (resources("1GB"), {"limits": {"memroy": "1Gi"}}, "limits.memroy"),
        ({"requests": {"cpu": "1core"}}, {"limits": {"cpu": "2cores"}}, "limits.cpu"),
    ],
)
def test_baseline_accepts_only_the_listed_field_after_containers_are_reordered(
    listed: Any, added: Any, field: str
) -> None:
    Path("baseline.json").write_text(plan(pod(listed, {})).out)
    changed = pod(listed | added, {})
    changed["spec"]["containers"].reverse()

    result = plan(changed, "--baseline", "baseline.json")

    fields = [item["evidence"]["field"] for item in result.json["findings"]]
    assert fields == [f"spec.containers[1].resources.{field}"]
    assert (result.code, result.json["suppressed"]) == (1, 1)


def test_listed_mistake_does_not_hide_a_new_one_in_a_later_container() -> None:
    listed, new = resources("1GB"), {"requests": {"cpu": "2"}, "limits": {"cpu": "1"}}
    Path("baseline.json").write_text(json.dumps(plan(pod(listed)).json))

    result = plan(pod(listed, new), "--baseline=baseline.json")

    [finding] = result.json["findings"]
    line = Path("pod.json").read_text().splitlines()[finding["location"]["line"] - 1]
    assert (result.code, finding["container"], line.strip()) == (1, "c1", '"cpu": "2"')


@pytest.mark.parametrize(
    ("code", "option"),
    [
        ("request-above-allocatable", "--capacity=16Gi"),
        ("besteffort-throttled", "--capacity=16Gi"),
        ("kernel-livelock", "--kernel=6.1.0"),
        ("stale-protection", "--diff=kubelet.yaml"),
        ("unknown-kubelet-field", "--kubelet-config=kubelet.yaml"),
    ],
)
def test_suppression_is_reported_as_unused_only_if_its_check_ran(code: str, option: str) -> None:
    Path(".memqos.yaml").write_text(f"ignore: [{{code: {code}, reason: accepted}}]")
    Path("baseline.json").write_text(json.dumps({"status": "OK", "findings": [{"code": code}]}))
    Path("kubelet.yaml").write_text(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration"
    )
    metadata = {"name": "web", "annotations": {"memqos/ignore": f"{code}: accepted"}}
    workload = pod(resources("1Gi")) | {"metadata": metadata}

    def count_notes(*options: str) -> int:
        result = plan(
            workload, "--baseline=baseline.json", "--memory-throttling-factor=0.9", *options
        )
        return sum(code in note["message"] for note in result.json["notes"])

    assert count_notes() == 0
    assert count_notes(option) == 3  # the ignore rule, the annotation and the baseline entry


def test_ignore_rule_that_needs_a_pod_is_not_reported_as_unused_without_pods() -> None:
    rules = [
        {"code": code, "reason": "accepted"}
        for code in ("request-above-allocatable", "limit-too-small")
    ]
    Path(".memqos.yaml").write_text(json.dumps({"ignore": rules}))
    Path("values.yaml").write_text("resources: {requests: {memory: 40Gi}}")

    notes = str(memqos("plan-cgroups", ".", "--capacity=16Gi", "-o", "json").json["notes"])

    assert "limit-too-small" in notes
    assert "request-above-allocatable" not in notes


REMOTE_CHART = {"spec": {"chart": "db", "sourceRef": {"kind": "HelmRepository", "name": "charts"}}}
MISSING_PODS = {
    "remote chart": {"db.yaml": to_yaml(helm_release(chart=REMOTE_CHART, values=limit("1Gi")))},
    "template": {"db.yaml.j2": deployment("{{ size }}", "db")},
    "invalid workload": {"db.yaml": deployment("1GB", "db")},
}


def is_called_unused(code: str, pattern: str, path: str = ".") -> bool:
    rule = {"code": code, "object": pattern, "reason": "accepted"}
    write_files({".memqos.yaml": json.dumps({"ignore": [rule]})})
    options = ("--memory-reservation-policy=TieredReservation", "-o", "json")
    notes = memqos("plan-cgroups", path, *options).json["notes"]
    return any(f"rule for {code}" in note["message"] for note in notes)


@pytest.mark.parametrize("missing", MISSING_PODS)
@pytest.mark.parametrize("code", ["min-equals-max", "empty-shared-pool", "limit-too-small"])
def test_ignore_rule_is_called_unused_only_if_its_pod_was_planned(code: str, missing: str) -> None:
    write_files({"web.yaml": deployment()})
    assert is_called_unused(code, "*/db")

    write_files(MISSING_PODS[missing])

    assert not is_called_unused(code, "*/db")
    assert not is_called_unused(code, "Deployment/default/*")
    assert is_called_unused(code, "Deployment/default/web")
    assert is_called_unused(code, "Deployment/default/web/app")


def test_run_on_one_folder_does_not_call_the_rule_for_another_unused() -> None:
    write_files({f"{name}/app.yaml": deployment("8Mi", name) for name in ("db", "web")})

    assert not is_called_unused("limit-too-small", "Deployment/default/db", "web")
    assert is_called_unused("empty-shared-pool", "Deployment/default/web", "web")
