"""``memqos doctor`` compares a kill with the node's boot and with its cgroups' counters."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive
from tests.support.memory_manager.nodes import write_files
from tests.support.oom.logs import cgroup_report, log_text


HEALTHY = CASES / "audit-cgroups/checkpoint-differs-from-cpuset/pinned.tar.gz"
BYSTANDER = CASES / "doctor/bystander-gets-a-higher-limit"
KUBEPODS = "sys/fs/cgroup/kubepods"
PODS_LIMIT = 2182230016  # its memory.max in that case
OWN_POD = "/kubepods/pod6ad75ba4a4f445575c711817348326b9"
OTHER_POD = "/kubepods/pod5f0c9a1e-0001-4b6d-9c3a-0d2e6f7a0001"
BOOT_TIME = 1_767_225_600
KILLED_AT = 1000
SAME_BOOT = f"btime {BOOT_TIME}\n"
OTHER_BOOT = f"btime {BOOT_TIME - 86400}\n"
CLOCK = f"[    0.192000] audit: type=2000 audit({BOOT_TIME}.192:1): state=initialized\n"


def diagnose(*arguments: str | Path) -> Any:
    return memqos("doctor", *arguments, "-o", "json").json


def write_node(root: Path, uptime: int) -> Path:
    extract_archive(HEALTHY, root)
    times = {"proc/uptime": f"{uptime}.00 1.00\n", "memqos/captured-at": f"{BOOT_TIME + uptime}\n"}
    write_files(root, times)
    return root


@pytest.mark.parametrize("age", [60, 90000])
@pytest.mark.parametrize(
    ("pod", "line", "counter", "is_dated"),
    [
        (OTHER_POD, "", None, False),
        (OTHER_POD, "", OWN_POD, False),
        (OTHER_POD, OTHER_BOOT, None, False),
        (OWN_POD, OTHER_BOOT, None, False),
        (OTHER_POD, SAME_BOOT, None, True),
        (OTHER_POD, CLOCK, None, True),
        (OTHER_POD, "", "/kubepods", True),
        (OWN_POD, "", None, True),
        (OWN_POD, OTHER_BOOT, OWN_POD, True),
    ],
    ids=[
        "other machine",
        "other kill here",
        "other boot time",
        "earlier boot",
        "boot time",
        "clock",
        "deleted pod",
        "known pod",
        "wrong clock",
    ],
)
def test_uptime_dates_only_a_log_of_the_current_boot(
    age: int, pod: str, line: str, counter: str | None, is_dated: bool, tmp_path: Path
) -> None:
    root, log = write_node(tmp_path / "node", KILLED_AT + age), tmp_path / "dmesg.txt"
    for path in {"/kubepods", counter} if counter else ():
        (root / f"sys/fs/cgroup{path}/memory.events").write_text("oom_kill 1\n")
    log.write_text(line + log_text(cgroup_report(pod), f"[ {KILLED_AT}.000000] "))

    report = diagnose(root, "--kernel-log", log)

    (kill,) = (item for item in report["findings"] if "ageSeconds" in item["evidence"])
    assert kill["evidence"]["ageSeconds"] == (age if is_dated else None)
    assert (report["status"] == "UNKNOWN") is not is_dated


@pytest.mark.parametrize(("age", "is_dated"), [(60, True), (90000, False)])
def test_counter_of_deleted_pods_outweighs_the_boot_time_only_for_a_recent_kill(
    age: int, is_dated: bool, tmp_path: Path
) -> None:
    root, log = write_node(tmp_path / "node", KILLED_AT + age), tmp_path / "dmesg.txt"
    (root / KUBEPODS / "memory.events").write_text("oom_kill 1\n")
    log.write_text(OTHER_BOOT + log_text(cgroup_report(OTHER_POD), f"[ {KILLED_AT}.000000] "))

    report = diagnose(root, "--kernel-log", log)

    (kill,) = (item for item in report["findings"] if "ageSeconds" in item["evidence"])
    assert kill["evidence"]["ageSeconds"] == (age if is_dated else None)


def test_kill_of_a_new_pod_shortly_after_the_snapshot_fails(tmp_path: Path) -> None:
    root, log = write_node(tmp_path / "node", KILLED_AT - 60), tmp_path / "dmesg.txt"
    log.write_text(log_text(cgroup_report(OTHER_POD), f"[ {KILLED_AT}.000000] "))

    assert diagnose(root, "--kernel-log", log)["status"] == "FAIL"


def test_step_for_the_log_of_another_machine_settles_the_result(tmp_path: Path) -> None:
    root, log = write_node(tmp_path / "node", 90000), tmp_path / "log.txt"
    lines = cgroup_report("/system.slice/agent.service")
    log.write_text(log_text(lines, f"[ {KILLED_AT}.000000] "))
    report = diagnose(root, "--kernel-log", log)
    assert report["status"] == "UNKNOWN"
    assert "short-iso" in report["findings"][0]["message"]

    log.write_text(log_text(lines, "2026-01-01T00:16:40+0000 node-1 kernel: "))

    assert diagnose(root, "--kernel-log", log)["status"] == "OK"


def reached_limits(report: Any) -> set[int | None]:
    kills = (item for item in report["findings"] if item["code"] == "oom-kill")
    return {item["evidence"].get("limitBytes") for item in kills} - {None}


@pytest.mark.parametrize(
    ("local_events", "limits"),
    [("oom 2\n", {PODS_LIMIT}), (None, {PODS_LIMIT}), ("oom 0\n", set())],
)
def test_limit_of_kubepods_is_named_if_it_counts_an_oom(
    local_events: str | None, limits: set[int], tmp_path: Path
) -> None:
    extract_archive(BYSTANDER / "node.tar.gz", tmp_path)
    file = tmp_path / KUBEPODS / "memory.events.local"
    file.unlink()
    if local_events:
        file.write_text(local_events)

    status = diagnose(tmp_path, "-f", BYSTANDER / "pods.json")["findings"][0]

    assert reached_limits(diagnose(tmp_path)) == limits
    assert (status["code"], "kubepods" in status["message"]) == ("undetermined", bool(limits))
