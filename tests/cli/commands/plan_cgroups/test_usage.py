"""Tests for ``memqos plan-cgroups --root``, with captures from a real node."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.inputs.archives import extract_archive
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.kubelet.installations import config_text
from tests.support.memory_manager.nodes import HEAD
from tests.support.paths import ROOT


NODE, PODS = (ROOT / "tests/data/usage" / name for name in ("node.tar.gz", "pods.json"))


def preview(
    directory: Path, factor: float, *options: str | Path, pods: Path = PODS
) -> CommandResult:
    """Preview a factor on the node."""
    config = {"featureGates": {"MemoryQoS": True}, "memoryThrottlingFactor": factor}
    file = directory / "next.yaml"
    file.write_text(config_text(config))
    return memqos("plan-cgroups", pods, "--root", NODE, "--diff", file, *options)


def test_container_that_stalled_on_the_node_is_the_only_error() -> None:
    result = memqos("plan-cgroups", PODS, "--root", NODE, "-o", "json")

    errors = [item for item in result.json["findings"] if item["severity"] == "error"]
    assert result.code == 1
    assert [(item["code"], item["container"]) for item in errors] == [("would-stall", "f09-1g")]
    assert result.json["usage"]["suggestedFactor"] is None  # It uses 99% of its limit.


@pytest.mark.parametrize("root", [(), ("--root", NODE)], ids=["without usage", "with usage"])
def test_option_and_diff_say_the_same_about_usage(
    tmp_path: Path, root: tuple[str | Path, ...]
) -> None:
    config = {"featureGates": {"MemoryQoS": True}, "memoryThrottlingFactor": 0.2}
    (tmp_path / "next.yaml").write_text(config_text(config))
    codes = {"would-stall", "near-memory-high", "cache-above-high"}

    def about_usage(*options: str | Path) -> list[object]:
        report = memqos("plan-cgroups", PODS, *root, *options, "-o", "json").json
        skipped = [item for item in report["skippedChecks"] if item["check"] in codes]
        return [*skipped, *(item for item in report["findings"] if item["code"] in codes)]

    tried = about_usage("--memory-throttling-factor", "0.2")

    assert tried
    assert tried == about_usage("--diff", tmp_path / "next.yaml")


def test_page_cache_above_the_planned_high_is_harmless(tmp_path: Path) -> None:
    document = preview(tmp_path, 0.2, "-o", "json").json

    web = [
        (item["code"], item["severity"])
        for item in document["findings"]
        if item["container"] == "web"
    ]
    assert web == [("cache-above-high", "info")]


def test_plot_has_no_sandboxes_and_starts_with_the_closest_container(tmp_path: Path) -> None:
    preview(tmp_path, 0.2, "--plot", tmp_path / "usage.svg")

    usage = (tmp_path / "usage.svg").read_text()
    assert usage.index("default/f09-1g") < usage.index("default/web") < usage.index("default/db")
    assert "f3b35d9fb436" not in usage  # the sandbox of web


@pytest.mark.parametrize(
    ("pattern", "exit_code", "skipped"), [("memory.stat", 0, True), ("config.yaml", 3, False)]
)
def test_missing_node_file_is_reported(
    tmp_path: Path, pattern: str, exit_code: int, skipped: bool
) -> None:
    extract_archive(NODE, tmp_path)
    for file in tmp_path.rglob(pattern):
        file.unlink()

    result = memqos("plan-cgroups", PODS, "--root", tmp_path, "-o", "json")

    assert result.code == exit_code
    check = {"check": "would-stall", "needs": "container-usage"}
    assert (check in result.json["skippedChecks"]) == skipped


def test_assumed_version_is_not_compared() -> None:
    result = memqos("plan-cgroups", PODS, "--diff-version", "1.38", "-o", "json")

    assert (result.code, result.json.keys() & {"behavior", "changes"}) == (3, set())


@pytest.mark.parametrize(("factor", "stalls"), [(0.1, True), (0.95, False)])
def test_drain_is_not_advised_while_a_container_would_stall(
    tmp_path: Path, factor: float, stalls: bool
) -> None:
    pods = json.loads(PODS.read_text())
    if not stalls:  # No factor is high enough for this pod.
        pods["items"] = [pod for pod in pods["items"] if "f09" not in pod["metadata"]["name"]]
    (tmp_path / "pods.json").write_text(json.dumps(pods))

    findings = preview(tmp_path, factor, "-o", "json", pods=tmp_path / "pods.json").json[
        "findings"
    ]

    commands = {item["code"]: item["advice"]["command"] for item in findings}
    assert ("would-stall" in commands) == stalls
    assert ("kubectl drain" in (commands["stale-throttling"] or "")) != stalls


def test_audit_does_not_restart_a_container_into_a_stall(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(HEAD + "featureGates: {MemoryQoS: true}\nmemoryThrottlingFactor: 0.1")

    result = memqos("audit-cgroups", NODE, "-f", PODS, "--kubelet-config", config, "-o", "json")

    advice = {
        item["container"]: item["advice"]
        for item in result.json["findings"]
        if item["code"] == "value-differs" and item["evidence"]["file"] == "memory.high"
    }
    restart = "restart the container"
    assert restart not in advice["f09-1g"]["explanation"]
    assert "memoryThrottlingFactor" in advice["f09-1g"]["explanation"]
    assert restart in advice["web"]["explanation"]  # Only its page cache is above the value.


def test_invalid_manifests_are_not_reported_as_missing() -> None:
    container = {"name": "a", "resources": {"requests": {"memory": 2}, "limits": {"memory": 1}}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}
    manifest = json.dumps({**pod, "spec": {"containers": [container]}})

    result = memqos("plan-cgroups", "-", "-o", "json", stdin=manifest.encode())

    assert {"check": "pod-values", "needs": "valid-workloads"} in result.json["skippedChecks"]


@pytest.mark.parametrize(("factor", "is_noted"), [(0.9, True), (0.8, False)])
def test_default_factor_in_saved_configz_is_noted(factor: float, is_noted: bool) -> None:
    configz = json.dumps({"kubeletconfig": {"memoryThrottlingFactor": factor}}).encode()

    result = memqos("plan-cgroups", "--kubelet-config", "-", "-o", "json", stdin=configz)

    assert any("configz" in note["message"] for note in result.json["notes"]) == is_noted


def test_running_pods_in_a_directory_are_not_reported_as_checked(tmp_path: Path) -> None:
    shutil.copy(PODS, tmp_path)

    result = memqos("plan-cgroups", tmp_path, "--root", NODE, "-o", "json")

    unchecked = [note["needs"] for note in result.json["notes"] if note["unchecked"]]
    assert (result.code, unchecked) == (3, ["running-pods"])


def test_error_in_a_piped_configuration_does_not_point_to_the_proposed_one(tmp_path: Path) -> None:
    current = {**KUBELET_TYPE, "memoryThrottlingFactor": 1.9}
    proposed = tmp_path / "next.json"
    proposed.write_text(json.dumps({**KUBELET_TYPE, "memoryManagerPolicy": "x"}))
    options = ("--kubelet-config", "-", "--diff", proposed, "-o", "json")

    result = memqos("plan-cgroups", *options, stdin=json.dumps(current).encode())

    (error,) = (item for item in result.json["findings"] if item["code"] == "factor-range")
    assert error["location"] is None
