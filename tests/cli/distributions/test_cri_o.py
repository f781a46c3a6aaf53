"""Tests with the captures of a node that runs CRI-O and crun."""

import json
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive


PODS = ("-f", "pods.json", "--kubelet-version", "1.34", "-o", "json")
STALLED = CASES / "doctor/crun-stall-counts-twice/node.tar.gz"


@pytest.fixture(autouse=True)
def in_capture_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(CASES.parent / "inputs/real-cri-o")


def test_plan_matches_the_cgroups_in_which_the_processes_run(tmp_path: Path) -> None:
    extract_archive("node.tar.gz", tmp_path)
    plan = memqos("plan-cgroups", "--root", "node.tar.gz", *PODS).json
    ids = {
        status["name"]: status["containerID"].removeprefix("cri-o://")
        for pod in json.loads(Path("pods.json").read_bytes())["items"]
        for key in ("initContainerStatuses", "containerStatuses")
        for status in pod["status"].get(key, ())
        if "running" in status["state"]
    }

    planned, actual = {}, {}
    for cgroup in plan["cgroups"]:
        directory = tmp_path / "sys/fs/cgroup" / cgroup["path"].lstrip("/")
        if name := cgroup["container"]:
            if name not in ids:
                continue  # An init container has finished, and has no cgroup.
            directory = directory.with_name(f"crio-{ids[name]}.scope")
        if (directory / "container").exists():
            directory /= "container"
        for file, value in cgroup["files"].items():
            is_size = value != "max" and file != "memory.oom.group"
            planned[directory / file] = str(int(value) // 4096 * 4096) if is_size else value
            actual[directory / file] = (directory / file).read_text().strip()

    assert actual == planned
    assert len({path.parent for path in actual if path.parent.name == "container"}) == 7


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups"])
def test_only_the_pods_whose_request_equals_a_limit_get_a_warning(command: str) -> None:
    result = memqos(command, "node.tar.gz", *PODS)

    assert result.code == 0
    assert [
        (item["code"], item["pod"])
        for item in result.json["findings"]
        if item["severity"] != "info" and item["code"] != "stays-down"  # for any Static policy
    ] == [
        ("min-equals-max", "Pod/shop/shared-5cdb657bb6-97lxl"),
        ("min-equals-max", "Pod/shop/db-54848d66d9-b6hl5"),
    ]


def test_each_kill_gets_its_limit_and_cause() -> None:
    report = memqos("explain-oom", "dmesg.txt", "-o", "json").json

    assert [kill["cause"] for kill in report["kills"]] == ["pod-limit", "pod-limit", "pods-limit"]
    errors = [item["code"] for item in report["findings"] if item["severity"] == "error"]
    assert errors == ["process-memory", "protected-page-cache", "process-memory"]


def test_pid_in_the_child_selects_the_whole_container(tmp_path: Path) -> None:
    extract_archive(STALLED, tmp_path)
    mount = tmp_path / "sys/fs/cgroup"
    (child,) = mount.rglob("crio-0da85a76*.scope/container")
    (tmp_path / "proc/77").mkdir()
    (tmp_path / "proc/77/cgroup").write_text(f"0::/{child.relative_to(mount)}\n")

    result = memqos("audit-cgroups", str(tmp_path), "--pid", "77", "-o", "json")

    assert (result.code, result.json["findings"][0]["code"]) == (1, "livelock-suspected")


def test_path_of_the_child_measures_the_whole_container(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(CASES / "audit-cgroups/crun-keeps-old-values")
    options = ("--before", "scopes-cleared.tar.gz", "--after", "stalled.tar.gz", "-o", "json")
    scope = memqos("measure-events", *options).json["findings"][0]["path"]

    report = memqos("measure-events", f"{scope}/container", *options).json

    assert [item["throttles"] for item in report["containers"]] == [7884]


def test_sample_counts_the_throttling_of_both_cgroups_once() -> None:
    report = memqos("measure-events", "node.tar.gz", str(STALLED), "-o", "json").json

    # memory.events.local has 8024 in the scope and 8026 in the child.
    assert [item["throttles"] for item in report["containers"] if item["throttles"]] == [8026]


@pytest.mark.parametrize(("limit", "code"), [("max", 0), ("100663296", 1)])
def test_oom_group_of_a_scope_covers_a_child_without_a_limit(
    tmp_path: Path, limit: str, code: int
) -> None:
    extract_archive("node.tar.gz", tmp_path)
    (runc_scope,) = tmp_path.rglob("crio-c0f8628c*.scope")
    (runc_scope / "container").mkdir()
    files = {"min": "0", "low": "0", "high": "max", "max": limit, "oom.group": "0"}
    for name, value in files.items():
        (runc_scope / f"container/memory.{name}").write_text(f"{value}\n")

    assert memqos("audit-cgroups", str(tmp_path), *PODS).code == code
