"""Tests for the screen of a preview whose Node contradicts the current configuration."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.objects import node_object, pod_object
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_HEADER


def test_doubt_about_the_room_is_settled_by_the_missing_reservation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    node: dict[str, Any] = {"apiVersion": "v1", "kind": "Node"} | node_object("a")
    node["status"]["allocatable"] = {"memory": "13724Mi"}
    pod = {"apiVersion": "v1", "kind": "Pod"} | pod_object("shop/db", "a", "12Gi", "12Gi")
    Path("cluster.json").write_text(json.dumps({"kind": "List", "items": [node, pod]}))

    def preview(other_fields: str) -> str:
        for name, size in (("now.yaml", "1Gi"), ("next.yaml", "3Gi")):
            fields = f"systemReserved: {{memory: {size}}}\n{other_fields}"
            Path(name).write_text(KUBELET_HEADER + fields)
        options = ("--kubelet-config", "now.yaml", "--diff", "next.yaml")
        return memqos("plan-cgroups", "cluster.json", *options).out

    assert preview("").startswith("UNKNOWN: memqos cannot tell whether the running pods")
    assert "error[running-pods-do-not-fit]" in preview("kubeReserved: {memory: 1536Mi}")
