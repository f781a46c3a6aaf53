"""Tests for the configuration and the node that ``memqos plan-cgroups`` plans for.

The anonymized inputs are in tests/data/inputs/memory-qos. Expected values were calculated by hand.
"""

from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import CommandResult, memqos


REPORTS = Path(__file__).parents[3] / "data" / "inputs" / "memory-qos"
BURSTABLE = Path(__file__).parents[3] / "data" / "manifests" / "burstable.yaml"
MIB = 1 << 20


def plan(manifests: Path | str, *options: str, config: str | None = None) -> CommandResult:
    """Run plan-cgroups, resolving file names against `REPORTS`."""
    paths = [str(REPORTS / item) if (REPORTS / item).is_file() else item for item in options]
    extra = [] if config is None else ["--kubelet-config", str(REPORTS / config)]
    return memqos("plan-cgroups", "-f", REPORTS / manifests, "-o", "json", *extra, *paths)


def planned(result: CommandResult) -> dict[str, Any]:
    """Return the planned files by cgroup role."""
    return {item["role"]: item["files"] for item in result.json["cgroups"]}


@pytest.mark.parametrize(
    ("config", "code"),
    [
        ("kubelet-refused.yaml", "reserved-service"),
        ("kubelet-reserves-too-much.yaml", "reservation-exceeds-capacity"),
        ("kubelet-unknown-gate.yaml", "gate-invalid"),
    ],
)
def test_rejected_config_exits_1_without_a_plan(config: str, code: str) -> None:
    result = plan(BURSTABLE, "--capacity", "memory=16Gi", config=config)

    assert (result.code, planned(result)) == (1, {})
    assert {item["code"] for item in result.json["findings"]} == {code}
    if code == "gate-invalid":
        assert result.json["findings"][0]["message"].endswith("MemoryQOS. Did you mean MemoryQoS?")


def test_nested_cgroup_root_is_reported_as_unprotected() -> None:
    result = plan(BURSTABLE, "--capacity", "memory=16Gi", config="kubelet-nested-root.yaml")

    messages = {item["code"]: item["message"] for item in result.json["findings"]}
    assert "below kubelet.slice" in messages["cgroup-root-unprotected"]


@pytest.mark.parametrize(
    ("node", "options", "version"),
    [
        ("node-a.yaml", [], "1.36"),
        ("node-1.36.yaml", [], "1.36"),
        ("node-1.36.yaml", ["--kubelet-version", "1.37"], "1.37"),
    ],
)
def test_kubelet_version_defaults_to_that_of_the_node(
    node: str, options: list[str], version: str
) -> None:
    assert plan(BURSTABLE, "--node-file", node, *options).json["kubeletVersion"] == version


def test_unparsable_kubelet_version_is_noted(tmp_path: Path) -> None:
    """Nodes simulated by kwok report the version of the simulator."""
    file = tmp_path / "node.yaml"
    file.write_text((REPORTS / "node-1.36.yaml").read_text().replace("v1.36", "kwok-v0.6"))
    result = plan("pods-of-two-nodes.json", "--node-file", str(file), "--allow-empty")
    assert "cannot parse the node's kubelet version kwok-v0.6.2" in result.err


def test_node_that_runs_the_pods_is_selected(tmp_path: Path) -> None:
    pod = "{kind: Pod, metadata: {name: p}, spec: {nodeName: b, containers: [{name: c}]}}"
    nodes = [
        f"{{apiVersion: v1, kind: Node, metadata: {{name: {name}}}, status: {{capacity: {size}}}}}"
        for name, size in (("a", "{memory: 8Gi}"), ("b", "{memory: 16Gi}"))
    ]
    (tmp_path / "all.yaml").write_text("\n---\n".join([*nodes, f"{{apiVersion: v1, {pod[1:]}"]))
    result = memqos("plan-cgroups", "-f", tmp_path / "all.yaml", "-o", "json")
    assert result.json["nodeAllocatableBytes"] == 16 << 30
    assert {item["pod"] for item in result.json["cgroups"]} == {None, "Pod/default/p"}


def test_totals_exclude_other_nodes_and_deferred_resizes() -> None:
    result = plan(
        "pods-of-two-nodes.json",
        *("--node-file", "node-a.yaml", "--kubelet-version", "1.37"),
        config="kubelet-nested-root.yaml",
    )

    files = planned(result)
    assert files["kubepods"]["memory.min"] == str((256 + 1024) * MIB)
    assert files["pod:Pod/default/deferred"]["memory.max"] == str(512 * MIB)
    assert not any("/default/x" in role for role in files)
    assert "skipped 3 objects" in result.err


@pytest.mark.parametrize("name", ["pod-request-above-limit.yaml", "pod-unknown-resource.yaml"])
def test_pod_rejected_by_the_api_server_is_a_finding(name: str) -> None:
    result = plan(name)

    (finding,) = result.json["findings"]
    assert (result.code, finding["code"]) == (1, "invalid-workload")
    assert finding["location"]["file"].endswith(name)
