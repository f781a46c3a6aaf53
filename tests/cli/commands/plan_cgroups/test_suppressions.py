"""Tests for what the baseline and the ignore rules of ``memqos plan-cgroups`` cover."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.plans import pod, resources
from tests.support.program import CommandResult, memqos


@pytest.fixture(autouse=True)
def _workspace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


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
