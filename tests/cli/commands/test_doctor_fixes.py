"""Test the three rules that make the fixes in doctor's report agree."""

import json
import re
import shutil
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.capture_time import read_capture_time, read_uptime
from memqos.triage.doctor.fixes import ROLLOUT_NEEDS_ROOM
from tests.support.commands.cases import CASES, case_directories, load_case
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

# At an uptime of 1668s, a tmpfs puts the daemons 877Mi above their reservation.
HOST_TMPFS = CASES / "doctor/eviction-caused-outside-pods"
POD = "/kubepods/burstable/pod5f0c9a1e-0001-4b6d-9c3a-0d2e6f7a0001"
NODE_WIDE = "CONSTRAINT_NONE,nodemask=(null),cpuset=/,mems_allowed=0,global_oom"
AT_LIMIT = "CONSTRAINT_MEMCG,nodemask=(null),cpuset=/,mems_allowed=0,oom_memcg="
DOCTOR_CASES = [
    directory
    for directory in case_directories()
    if any(step.run[0] == "doctor" for step in load_case(directory).steps)
]


def read_boot_time(directory: Path) -> int:
    host = open_host(directory / "node.tar.gz")
    now, uptime = read_capture_time(host), read_uptime(host)
    assert now
    assert uptime
    return int(now - uptime)


def diagnose(directory: Path, *options: str | Path) -> list[Any]:
    arguments = (directory / "node.tar.gz", "-f", directory / "pods.json", *options)
    return list(memqos("doctor", *arguments, "-o", "json").json["findings"])


def advice_for(code: str, findings: list[Any]) -> Any:
    return next(item["advice"] for item in findings if item["code"] == code)


def test_eviction_frees_the_tmpfs_before_its_request_and_warns_of_the_rollout() -> None:
    advice = advice_for("eviction", diagnose(HOST_TMPFS))

    assert advice["explanation"].index("tmpfs") < advice["explanation"].index("requests.memory")
    assert advice["explanation"].count("/system.slice") == 1
    assert "at least 156Mi" in advice["explanation"]
    assert advice["steps"] == []  # The list has no running pod of the workload.
    assert ROLLOUT_NEEDS_ROOM in advice["sideEffects"]


def test_daemons_are_not_blamed_for_an_evicted_runaway(tmp_path: Path) -> None:
    shutil.copy(HOST_TMPFS / "node.tar.gz", tmp_path)
    pods = (HOST_TMPFS / "pods.json").read_text()
    unlimited = re.sub(r'"limits": *\{[^}]*\}', '"limits": {}', pods)
    (tmp_path / "pods.json").write_text(unlimited.replace("158796Ki", "1100Mi"))

    advice = advice_for("eviction", diagnose(tmp_path))

    assert "/system.slice" not in advice["explanation"]
    assert ROLLOUT_NEEDS_ROOM in advice["sideEffects"]


@pytest.mark.parametrize(
    ("when", "constraint", "cgroup", "mebibytes", "blames_tmpfs"),
    [
        ("1600.000000", NODE_WIDE, POD, 50, True),
        ("1600.000000", NODE_WIDE, POD, 900, False),
        ("1600.000000", NODE_WIDE, "/system.slice/agent.service", 900, True),
        ("1600.000000", NODE_WIDE, "/system.slice/agent.service", 1500, False),
        ("1600.000000", f"{AT_LIMIT}/kubepods", POD, 50, False),
        ("1600.000000", f"{AT_LIMIT}{POD}", POD, 50, False),
        ("2026-12-28T00:00:00Z", NODE_WIDE, POD, 50, False),
    ],
    ids=["small", "runaway", "daemon", "runaway-daemon", "kubepods", "own-limit", "old"],
)
def test_only_a_recent_victim_of_the_full_node_gets_the_fix_for_the_tmpfs(
    when: str, constraint: str, cgroup: str, mebibytes: int, blames_tmpfs: bool, tmp_path: Path
) -> None:
    start = "Out" if constraint == NODE_WIDE else "Memory cgroup out"
    log = tmp_path / "dmesg.txt"
    log.write_text(
        f"btime {read_boot_time(HOST_TMPFS)}\n"
        f"[{when}] oom-kill:constraint={constraint},task_memcg={cgroup},task=dd,pid=7,uid=0\n"
        f"[{when}] {start} of memory: Killed process 7 (dd) total-vm:2000000kB, "
        f"anon-rss:{mebibytes * 1024}kB, file-rss:0kB, shmem-rss:0kB\n"
    )

    (kill,) = (
        item for item in diagnose(HOST_TMPFS, "--kernel-log", log) if item["path"] == cgroup
    )

    assert ("tmpfs" in kill["advice"]["explanation"]) is blames_tmpfs


@pytest.mark.parametrize("pods", [("-f", "pods.json"), ()])
def test_overruled_finding_keeps_only_its_node_wide_alternative(
    pods: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(CASES / "doctor/one-request-two-values")

    report = memqos("doctor", "node.tar.gz", "--kernel-log", "dmesg.txt", *pods, "-o", "json").json

    cache = [item for item in report["findings"] if "/cache-" in str(item["pod"])]
    kept, overruled = advice_for("tmpfs", cache), advice_for("min-equals-max", cache)
    assert kept["fields"]["containers[cache].resources.requests.memory"] == "256Mi"
    assert ROLLOUT_NEEDS_ROOM not in kept["sideEffects"]
    assert (overruled["steps"], overruled["sideEffects"]) == ([], [])
    assert "--rollback" in overruled["alternative"]["argv"]


@pytest.mark.sweep(keep=8)
@pytest.mark.parametrize("directory", DOCTOR_CASES, ids=lambda path: path.name)
def test_each_field_of_a_workload_gets_one_value(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    for run in {tuple(step.run) for step in load_case(directory).steps if step.run[0] == "doctor"}:
        report = json.loads(memqos(*run, "-o", "json").out or "{}")

        values = defaultdict(set)
        for finding in report.get("findings", ()):
            for step in finding["advice"]["steps"]:
                if str(step["place"]).startswith("Pod/"):
                    workload = re.sub(r"(-\w{8,10})?-\w{5}$", "", step["place"])
                    for field, value in step["fields"].items():
                        values[workload, field].add(value)
        assert {key: sizes for key, sizes in values.items() if len(sizes) > 1} == {}
