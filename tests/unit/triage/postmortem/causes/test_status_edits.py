"""Tests for the edits that follow from a kill in a pod's status."""

import json
from typing import Any

import pytest

from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import killed_pod


@pytest.mark.parametrize(
    ("pod_limit", "paths"),
    [
        (None, ["containers/0/resources/limits", "containers/0/resources/requests"]),
        ("512Mi", ["resources/limits", "resources/requests", "containers/0/resources/limits"]),
        ("600Mi", []),
        ("2Gi", ["containers/0/resources/limits"]),
    ],
)
def test_edit_from_a_status_keeps_the_pod_valid_and_guaranteed(
    pod_limit: str | None, paths: list[str]
) -> None:
    def guaranteed(memory: str) -> dict[str, Any]:
        return {key: {"cpu": "1", "memory": memory} for key in ("requests", "limits")}

    pod = killed_pod()
    pod["spec"]["containers"][0]["resources"] = guaranteed("512Mi")
    if pod_limit:
        pod["spec"]["resources"] = guaranteed(pod_limit)

    (finding,) = explain_text(json.dumps(pod)).report.findings

    patch = [operation for edit in finding.advice.edits for operation in edit.json_patch(pod)]
    expected = [{"op": "add", "path": f"/spec/{path}/memory", "value": "1Gi"} for path in paths]
    if pod_limit and paths:  # The container's request does not decide the class, so it stays.
        request = "/spec/containers/0/resources/requests/memory"
        expected.append({"op": "add", "path": request, "value": "512Mi"})
    assert patch == expected
