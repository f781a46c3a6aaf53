"""Tests with the captures of a healthy node that runs CRI-O and crun."""

import json
from pathlib import Path

import pytest

from tests.support.archives import extract_archive
from tests.support.cases import CASES
from tests.support.program import memqos


PODS = ("-f", "pods.json", "--kubelet-version", "1.34", "-o", "json")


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
