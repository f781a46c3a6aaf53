"""Tests for ``memqos doctor``, using snapshots of nodes with a real kubelet."""

import json
import os
import re
import shutil
import socket
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters import doctor
from memqos.adapters.fs.host import Host
from memqos.adapters.node import audit, kernel_log
from memqos.adapters.node.checkpoint.reader import read_node_inputs
from memqos.cgroup.tree import CgroupTree
from tests.support.commands.cases import CASES
from tests.support.commands.permissions import unreadable
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.inputs.archives import extract_archive
from tests.support.memory_manager.nodes import HEAD
from tests.support.oom.logs import cgroup_report, killed_pod, log_text


DATA = Path(__file__).parents[2] / "data"
CAPTURES = DATA / "inputs/real-kubelet"
PINNED = DATA / "reports/audit-cgroups/checkpoint-differs-from-cpuset/pinned.tar.gz"
KILL_LOG = CAPTURES / "numa-kill.log"
KILLED_POD = "sys/fs/cgroup/kubepods/pod6ad75ba4a4f445575c711817348326b9"
CHECKPOINT = "var/lib/kubelet/memory_manager_state"


def run(*arguments: str | Path) -> CommandResult:
    return memqos("doctor", *arguments, "-o", "json")


def statuses(result: CommandResult) -> list[str]:
    return [area["status"] for area in result.json["areas"]]


def problems(result: CommandResult) -> list[tuple[str, str]]:
    findings = [item for item in result.json["findings"] if not item["duplicateOf"]]
    return [(item["code"], item["severity"]) for item in findings if item["severity"] != "info"]


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """A healthy node with the Static policy."""
    with tarfile.open(PINNED) as archive:
        for member in archive:
            path = tmp_path / "node" / member.name
            content = archive.extractfile(member)
            (path.parent if content else path).mkdir(parents=True, exist_ok=True)
            if content:
                path.write_bytes(content.read())
    return tmp_path / "node"


@pytest.fixture
def kmsg(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], None]]:
    """Replace /dev/kmsg with a socket that also returns one record per read."""
    reader, writer = socket.socketpair(type=socket.SOCK_SEQPACKET)
    reader.setblocking(False)
    real_open = os.open

    def fake_open(path: Any, *arguments: Any, **options: Any) -> int:
        is_log = str(path).endswith("dev/kmsg")
        return os.dup(reader.fileno()) if is_log else real_open(path, *arguments, **options)

    def log(text: str) -> None:
        writer.send(f"3,1,1000000,-;{text}\n SUBSYSTEM=memory\n".encode())

    monkeypatch.setattr(os, "open", fake_open)
    for module in (doctor, kernel_log):
        monkeypatch.setattr(module, "has_kernel_log", lambda _: True)
    with reader, writer:
        yield log


@pytest.mark.parametrize(
    ("avg10", "avg60", "severity"), [(11, 11, "error"), (30, 10, "warning"), (10, 30, "warning")]
)
def test_thrashing_is_an_error_only_if_both_averages_exceed_ten_percent(
    avg10: int, avg60: int, severity: str, tmp_path: Path
) -> None:
    extract_archive(CASES / "doctor/thrashing-is-not-ok/node.tar.gz", tmp_path)
    for file in tmp_path.rglob("memory.pressure"):
        averages = f"avg10={avg10}.00 avg60={avg60}.00"
        file.write_text(re.sub(r"avg10=2\d\S+ avg60=\S+", averages, file.read_text()))

    findings = run(tmp_path).json["findings"]

    assert [item["severity"] for item in findings if item["container"] == "db"] == [severity]


def test_limit_that_the_node_cannot_hold_is_not_advised(tmp_path: Path) -> None:
    case, log = CASES / "doctor/crash-loop-fix-has-a-size", tmp_path / "dmesg.txt"
    text = (case / "loop-dmesg.txt").read_text().replace("98304kB", "1048576kB")
    log.write_text(re.sub(r"\] anon \d+", f"] anon {1023 << 20}", text))

    finding = run(case / "loop.tar.gz", "--kernel-log", log).json["findings"][0]

    assert (finding["code"], finding["advice"]["fields"]) == ("process-memory", None)
    assert "larger node" in finding["advice"]["explanation"]


@pytest.mark.parametrize(
    ("uid", "counts"),
    [
        ("9854def9-3315-4a0f-837d-9d98d39ddceb", [5]),
        ("abe6a510-ff0f-484e-98db-906bd3718644", [4, 1]),
    ],
    ids=["last-pod", "first-pod"],
)
def test_series_is_one_error_with_its_last_pod(
    uid: str, counts: list[int], tmp_path: Path
) -> None:
    case, file = CASES / "doctor/kills-recur-in-deleted-pods", tmp_path / "pods.json"
    pods = json.loads((case / "cron-pods.json").read_text())
    job = killed_pod("backup", uid=uid, node=pods["items"][0]["spec"]["nodeName"])
    pods["items"].append({**job, "status": {"phase": "Failed"}})
    file.write_text(json.dumps(pods))
    arguments = case / "cron.tar.gz", "--kernel-log", case / "cron-dmesg.txt", "-f", file

    errors = [item for item in run(*arguments).json["findings"] if item["severity"] == "error"]

    assert [item["evidence"]["count"] for item in errors] == counts
    assert "default/backup" in memqos("doctor", *arguments).out


def test_summary_of_deleted_pods_can_still_fail_the_command() -> None:
    case = CASES / "doctor/gone-pods-take-one-line"
    arguments = case / "fixed.tar.gz", "--kernel-log", case / "fixed-dmesg.txt"

    assert memqos("doctor", *arguments, "--fail-on", "process-memory").code == 1


def test_risk_at_the_next_reboot_is_only_a_warning() -> None:
    result = run(PINNED)

    assert (result.code, statuses(result)) == (0, ["OK", "OK", "OK", "SKIPPED"])
    assert problems(result) == [("stays-down", "warning")]
    assert run(PINNED, "--fail-on", "warning").code == 1


#: The nodes on which nothing is wrong. Each has a pods.json next to it.
HEALTHY = [
    *(EXAMPLES / f"worker-1/{name}.tar.gz" for name in ("before", "rolled-back")),
    *(EXAMPLES / f"worker-1/baseline-{name}.tar.gz" for name in ("before", "after")),
    PINNED,
    *(CAPTURES / f"1.38/{policy}/node.tar.gz" for policy in ("hard", "soft")),
    CASES / "audit-cgroups/capacity-contradicts-node/node",
    CASES / "audit-cgroups/config-is-not-the-running-one/node",
    CASES / "audit-cgroups/first-minute-after-kubelet-restart/node.tar.gz",
    CASES / "audit-cgroups/page-size/node",
    CASES / "audit-cgroups/pod-list-out-of-date/node",
    CASES / "audit-cgroups/runtime-drops-values/node",
    CASES / "audit-cgroups/systemd-driver-rollback/healthy.tar.gz",
    CASES / "audit-cgroups/systemd-driver-rollback/rolled-back.tar.gz",
    CASES / "doctor/command-name-forges-oom-kill/node.tar.gz",
    CASES / "doctor/exit-137-fails-healthy-node/node.tar.gz",
    CASES / "doctor/healthy-pods-just-ended/node.tar.gz",
    CASES / "doctor/old-kill-after-soft-fix/node.tar.gz",
    CASES / "doctor/older-pod-is-no-failure/node.tar.gz",
    CASES / "doctor/systemd-resets-oom-group/node.tar.gz",
    CASES / "doctor/terminating-pod-is-no-failure/node.tar.gz",
]


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("root", HEALTHY, ids=lambda root: f"{root.parent.name}/{root.name}")
def test_healthy_node_passes_with_and_without_its_pod_list(root: Path) -> None:
    assert run(root).code == 0
    assert run(root, "-f", root.with_name("pods.json")).code == 0


def findings_by_command(root: Path, pods: Path) -> list[set[tuple[str, str]]]:
    """Return the problems that doctor and audit-cgroups report."""
    commands = ("doctor", "audit-cgroups")
    return [set(problems(memqos(name, root, "-f", pods, "-o", "json"))) for name in commands]


def test_difference_is_a_warning_in_doctor_and_an_error_in_the_audit() -> None:
    case = CASES / "doctor/healthy-pods-just-ended"

    diagnosed, audited = findings_by_command(case / "node.tar.gz", case / "pods.json")

    assert ("value-differs", "warning") in diagnosed
    assert "cgroup-missing" not in dict(diagnosed)
    assert {("value-differs", "error"), ("cgroup-missing", "warning")} <= audited


def test_pod_that_is_being_deleted_needs_no_cgroup() -> None:
    case = CASES / "doctor/terminating-pod-is-no-failure"

    for found in findings_by_command(case / "node.tar.gz", case / "pods.json"):
        assert "cgroup-missing" not in dict(found)
        assert "error" not in dict(found).values()


@pytest.mark.parametrize(("names", "severity"), [(["kubelet"], "warning"), ([], None)])
def test_missing_kubepods_is_an_error_only_in_the_audit(
    node: Path, names: list[str], severity: str | None
) -> None:
    add_processes(node, *names)
    shutil.rmtree(node / "sys/fs/cgroup/kubepods")

    diagnosed, audited = findings_by_command(node, PINNED.with_name("pods.json"))

    assert dict(diagnosed).get("cgroup-missing") == severity
    assert ("cgroup-missing", "error") in audited


def test_cgroup_driver_mismatch_is_an_error_in_both_commands(node: Path) -> None:
    stray = node / f"sys/fs/cgroup/kubepods-burstable-poda.slice:cri-containerd:{'a' * 64}"
    stray.mkdir()
    (stray / "memory.current").write_text("4096\n")

    for found in findings_by_command(node, PINNED.with_name("pods.json")):
        assert ("cgroup-missing", "error") in found


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups"])
@pytest.mark.parametrize("is_named", [True, False])
def test_pod_list_of_another_node_is_refused(node: Path, command: str, is_named: bool) -> None:
    (node / "memqos/node-name").write_text("node\n" if is_named else "")
    running = json.loads((CASES / "doctor/older-pod-is-no-failure/pods.json").read_text())["items"]
    for pod in running:
        pod["spec"]["nodeName"] = "other"
    pods = write_pods(node, *running, killed_pod("far", uid="1" * 32, node="other"))

    result = memqos(command, node, "-f", pods, "-o", "json")

    assert (result.code, kills(result)) == (3, [])


def warns_about_reboot(root: Path) -> bool:
    """Return whether doctor warns, and check that validate-checkpoint says the same."""
    warns = ("stays-down", "warning") in problems(run(root))
    text = " ".join(memqos("validate-checkpoint", "--root", root).out.split())
    assert ("if the node deletes the checkpoint at boot" in text) == warns
    for screen in (text, memqos("doctor", root).out):
        assert ("--print-unit" in screen) == warns
    return warns


@pytest.mark.parametrize(
    "name", ["kubelet.service.wants/memqos-rebaseline.service", "kubelet.service.d/own.conf"]
)
def test_rebaseline_unit_is_detected_on_the_node_and_in_its_snapshot(
    node: Path, tmp_path: Path, name: str
) -> None:
    text = (EXAMPLES / "systemd/kubelet.service.d/10-memqos.conf").read_text()
    path, saved = node / "etc/systemd/system" / name, tmp_path / "saved"
    path.parent.mkdir(parents=True)
    if path.suffix == ".service":
        path.symlink_to(f"../{path.name}")
    path.write_text(f"{text}Environment=PASSWORD=hunter2\n")
    assert memqos("snapshot", saved, "--root", node).code == 0

    assert not warns_about_reboot(node)
    assert not warns_about_reboot(saved)
    screen = " ".join(memqos("doctor", saved).out.split())
    assert "will update the Memory Manager checkpoint" in screen
    assert "can still fail to start if pinned pods fill a NUMA node" in screen
    assert not any(b"hunter2" in file.read_bytes() for file in saved.rglob("*") if file.is_file())


def test_drop_in_without_the_rebaseline_command_leaves_the_risk(node: Path) -> None:
    path = node / "etc/systemd/system/kubelet.service.d/10-memqos.conf"
    path.parent.mkdir(parents=True)
    path.write_text("[Service]\nExecStartPre=-/usr/local/bin/memqos validate-checkpoint\n")

    assert warns_about_reboot(node)


def test_drift_tolerance_removes_the_risk_at_the_next_reboot() -> None:
    assert not warns_about_reboot(EXAMPLES / "kep-6232")
    assert "has a drift tolerance" in run(EXAMPLES / "kep-6232").json["areas"][1]["summary"]


def test_boot_history_in_an_old_snapshot_is_ignored(node: Path) -> None:
    expected = run(node).json
    (node / "var/lib/memqos").mkdir(exist_ok=True)
    (node / "var/lib/memqos/boots.jsonl").write_text('{"bootID": "4f95')

    assert run(node).json == expected


def test_stalled_container_comes_first_and_the_default_policy_has_no_reboot_risk() -> None:
    result = run(CAPTURES / "stalled.tar.gz")

    assert (result.code, statuses(result)) == (1, ["OK", "NOT_APPLICABLE", "FAIL", "SKIPPED"])
    assert problems(result)[0] == ("livelock-suspected", "error")
    assert "oom-kill" not in dict(problems(result))  # only pods that are gone had kills


def test_switch_to_static_without_a_drain_leaves_a_container_unpinned() -> None:
    findings = run(CAPTURES / "unpinned.tar.gz").json["findings"]

    assert [item["evidence"] for item in findings if item["code"] == "numa-pinning"] == [
        {"file": "cpuset.mems", "expected": "0", "actual": ""}
    ]


def test_rejected_checkpoint_is_reported_once_even_without_cgroups() -> None:
    result = run(EXAMPLES / "worker-1/rebooted")

    assert (result.code, statuses(result)) == (1, ["FAIL", "SKIPPED", "UNKNOWN", "SKIPPED"])
    assert problems(result) == [("total-differs", "error")]


def test_rejected_setting_is_reported_once(node: Path) -> None:
    path = node / "var/lib/kubelet/config.yaml"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"memoryThrottlingFactor": 7}))

    assert problems(run(node)) == [("factor-range", "error")]


def test_older_snapshot_skips_the_pinning_check(node: Path) -> None:
    for path in node.rglob("cpuset.mems"):
        path.unlink()

    result = run(node)

    assert result.code == 0
    assert {"check": "numa-pinning", "needs": "cpusets"} in result.json["skippedChecks"]


def test_snapshot_keeps_cpusets(tmp_path: Path) -> None:
    memqos("snapshot", tmp_path / "copy.tar", "--root", CAPTURES / "unpinned.tar.gz")

    assert ("numa-pinning", "error") in problems(run(tmp_path / "copy.tar"))


def test_forbidden_checkpoint_says_that_root_is_needed(
    node: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)

    with unreadable(node / CHECKPOINT):
        result = run(node)

    assert (result.code, statuses(result)) == (3, ["UNKNOWN", "UNKNOWN", "UNKNOWN", "SKIPPED"])
    assert {note["needs"] for note in result.json["notes"] if note["unchecked"]} == {"root-access"}
    assert result.json["memory"]["availableBytes"]


def test_unusable_log_does_not_stop_the_other_areas(tmp_path: Path) -> None:
    result = run(PINNED, "--kernel-log", tmp_path / "missing.log")

    assert (result.code, statuses(result)) == (3, ["OK", "OK", "OK", "UNKNOWN"])


@pytest.mark.parametrize(("age", "code"), [(60, 1), (3590, 1), (3610, 0), (None, 3)])
def test_only_a_kill_within_the_last_hour_fails(node: Path, age: int | None, code: int) -> None:
    killed_at = float(re.findall(r"(\d+\.\d+)\].*Killed process", KILL_LOG.read_text())[0])
    if age is not None:
        (node / "proc/uptime").write_text(f"{killed_at + age:.2f} 1.00\n")

    result = run(node, "--kernel-log", KILL_LOG)

    assert result.code == code
    assert ("numa-exhausted", "error" if code == 1 else "warning") in problems(result)


@pytest.mark.parametrize(
    ("captured_at", "code"),
    [
        (1_767_225_700, 1),
        (1_767_235_700, 0),
        (1_767_225_600 + 3600, 1),
        (1_767_225_600 + 3601, 0),
        # A log can be saved after the snapshot, but a much later kill has an unknown age.
        (1_767_225_600 - 3600, 1),
        (1_767_225_600 - 3601, 3),
    ],
)
def test_calendar_time_is_compared_with_the_time_of_the_snapshot(
    node: Path, captured_at: int, code: int
) -> None:
    log = node.parent / "dmesg.txt"
    log.write_text(re.sub(r"\[ *\d+\.\d{6}\]", "[2026-01-01T00:00:00Z]", KILL_LOG.read_text()))
    (node / "memqos/captured-at").write_text(f"{captured_at}\n")

    assert run(node, "--kernel-log", log).code == code


@pytest.mark.parametrize(("hours", "code"), [(-14, 3), (0, 3), (13, 3), (14, 0)])
def test_kill_without_a_time_zone_is_open_unless_it_is_old_in_every_zone(
    node: Path, hours: int, code: int
) -> None:
    log = node.parent / "dmesg.txt"
    text = re.sub(r"\[ *\d+\.\d{6}\]", "[Thu Jan  1 00:00:00 2026]", KILL_LOG.read_text())
    log.write_text(text)
    (node / "memqos/captured-at").write_text(f"{1_767_225_600 + hours * 3600}\n")

    assert run(node, "--kernel-log", log).code == code


def test_kills_without_a_time_zone_in_three_deleted_pods_may_be_recurring(tmp_path: Path) -> None:
    case, log = CASES / "doctor/kills-recur-in-deleted-pods", tmp_path / "dmesg.txt"
    text = (case / "cron-dmesg.txt").read_text()
    log.write_text(re.sub(r"\[ *\d+\.\d{6}\]", "[Thu Jan  1 00:00:00 2099]", text))

    result = run(case / "cron.tar.gz", "--kernel-log", log)

    assert result.code == 3
    assert result.json["findings"][0]["evidence"]["change"] == "pod-gone"


TALOS_EXIT = CASES / "doctor/exit-137-on-talos"
CHILD_KILL = CASES / "explain-oom/oomkilled-with-exit-143"


@pytest.mark.parametrize(
    ("case", "pods", "line", "code"),
    [
        (TALOS_EXIT, "pods.json", "10.0.0.9: kern: info: [2026-12-28T01:00:00.1Z]: up", 0),
        (TALOS_EXIT, "pods.json", "10.0.0.9: kern: info: [2026-12-28T01:55:00.1Z]: up", 3),
        (CHILD_KILL, "now.json", "2026-12-28T00:00:00+0000 node-1 kernel: up", 0),
        (CHILD_KILL, "now.json", "2026-12-28T01:30:00+0000 node-1 kernel: up", 3),
    ],
)
def test_quiet_log_settles_a_possible_kill_if_it_starts_early_enough(
    case: Path, pods: str, line: str, code: int, tmp_path: Path
) -> None:
    log = tmp_path / "dmesg.txt"
    log.write_text(f"{line}\n")

    assert run(case / "node.tar.gz", "-f", case / pods, "--kernel-log", log).code == code


def test_live_log_without_a_kill_settles_an_exit_on_talos(
    kmsg: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    kmsg("eth0: link up")
    monkeypatch.setattr(doctor.time, "monotonic", lambda: 9000.0)

    assert run(TALOS_EXIT / "node.tar.gz", "-f", TALOS_EXIT / "pods.json").code == 0


@pytest.mark.parametrize(
    ("case", "pods", "key", "when", "code"),
    [
        (TALOS_EXIT, "pods.json", "finishedAt", "2026-12-28T00:00:00Z", 0),
        (CHILD_KILL, "now.json", "finishedAt", "2026-12-28T00:00:00Z", 0),
        (CHILD_KILL, "now.json", "startedAt", "2026-12-28T01:50:00Z", 1),
    ],
)
def test_times_of_a_container_can_show_whether_its_kill_is_recent(
    case: Path, pods: str, key: str, when: str, code: int, tmp_path: Path
) -> None:
    text = re.sub(f'"{key}": "[^"]+"', f'"{key}": "{when}"', (case / pods).read_text())
    (tmp_path / pods).write_text(text)

    assert run(case / "node.tar.gz", "-f", tmp_path / pods).code == code


@pytest.mark.parametrize(
    ("host", "when", "status"),
    [("node-1", "01:50", "UNKNOWN"), ("node-1", "00:50", "SKIPPED"), ("", "01:50", "SKIPPED")],
)
def test_unread_event_about_a_recent_kill_on_this_node_leaves_the_result_open(
    host: str, when: str, status: str, tmp_path: Path
) -> None:
    event = {
        "apiVersion": "v1",
        "kind": "Event",
        "involvedObject": {"kind": "Pod", "namespace": "data", "name": "etl"},
        "reason": "PodOOMKilling",
        "source": {"host": host},
        "lastTimestamp": f"2026-12-28T{when}:00Z",
    }
    (tmp_path / "events.json").write_text(json.dumps(event))
    pods = (CHILD_KILL / "now.json").read_text().replace("OOMKilled", "Error")
    (tmp_path / "pods.json").write_text(pods)

    result = run(CHILD_KILL / "node.tar.gz", "-f", tmp_path)

    assert statuses(result)[-1] == status


def test_counter_of_a_pod_is_reported_only_if_no_log_explains_its_kills(node: Path) -> None:
    (node / KILLED_POD / "memory.events").write_text("oom_kill 37\n")

    assert ("oom-kill", "warning") in problems(run(node))
    assert ("oom-kill", "warning") not in problems(run(node, "--kernel-log", KILL_LOG))


def test_group_kill_that_the_kernel_counts_twice_is_reported_once(
    node: Path, tmp_path: Path
) -> None:
    (node / KILLED_POD / "memory.events").write_text("oom_kill 2\n")
    text = KILL_LOG.read_text()
    victim = next(line for line in text.splitlines() if "Killed process" in line)
    cgroup = KILLED_POD.removeprefix("sys/fs/cgroup")
    group = f"Tasks in {cgroup} are going to be killed due to memory.oom.group set"
    (tmp_path / "log").write_text(text.replace(victim, f"{victim}\n{group}\n{victim}"))

    result = run(node, "--kernel-log", tmp_path / "log")

    assert ("oom-kill", "warning") not in problems(result)


def test_old_storm_of_kills_is_a_warning() -> None:
    result = run(PINNED, "--kernel-log", DATA / "reports/explain-oom/talos-kill-storm/log.txt")

    assert result.code == 0
    assert len(problems(result)) > 1


def test_live_node_reads_the_kernel_log(
    node: Path, kmsg: Callable[[str], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    kill = "Out of memory: Killed process 7 (app) total-vm:9kB, anon-rss:8kB, file-rss:0kB"
    monkeypatch.setattr("time.monotonic", lambda: 100.0)

    kmsg("Linux version 6.12.0")
    assert statuses(run(node))[-1] == "OK"
    kmsg(kill)
    assert statuses(run(node))[-1] == "FAIL"
    kmsg(kill)
    assert len(memqos("explain-oom", "-o", "json").json["kills"]) == 1


@pytest.mark.usefixtures("kmsg")
def test_forbidden_kernel_log_is_unknown(node: Path) -> None:
    with unreadable(node / "dev/kmsg"):
        result = run(node)

    assert (result.code, statuses(result)[-1]) == (3, "UNKNOWN")
    assert result.json["notes"][0]["needs"] == "root-access"


def test_other_file_is_not_mistaken_for_the_kernel_log(tmp_path: Path) -> None:
    (tmp_path / "dev").mkdir()
    os.mkfifo(tmp_path / "dev/kmsg")

    assert not kernel_log.has_kernel_log(Host(tmp_path))


def test_log_without_kernel_messages_does_not_rule_out_kills() -> None:
    result = run(PINNED, "--kernel-log", EXAMPLES / "worker-1/kubelet.log")

    assert (result.code, statuses(result)[-1]) == (3, "UNKNOWN")


def test_suggested_repair_reads_the_same_node() -> None:
    root = EXAMPLES / "nodes/drifted"
    pods = PINNED.with_name("pods.json")

    result = run(root, "--kubelet-version", "1.36", "--kernel-log", KILL_LOG, "-f", pods)

    steps = [step for item in result.json["findings"] for step in item["advice"]["steps"]]
    (argv,) = [step["argv"] for step in steps if "--write" in (step["argv"] or ())]
    assert argv[2:] == ["--root", str(root), "--kubelet-version", "1.36", "--write"]


@pytest.mark.usefixtures("workstation", "kmsg")
def test_cgroups_of_a_workstation_are_not_judged(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "read_cgroups", lambda *_, **__: CgroupTree(cgroups=(), version=1))

    result = run()

    assert (result.code, statuses(result)[:3], problems(result)) == (3, ["UNKNOWN"] * 3, [])


@pytest.mark.parametrize("name", ["memory.current", "memory.high"])
def test_stall_without_its_files_skips_the_throttling_check(node: Path, name: str) -> None:
    stall = "avg10=90.00 avg60=90.00 avg300=90.00 total=9"
    for path in (node / KILLED_POD).glob(f"*/{name}"):
        path.unlink()
        path.with_name("memory.pressure").write_text(f"some {stall}\nfull {stall}\n")

    assert {"check": "throttled", "needs": "cgroup-files"} in run(node).json["skippedChecks"]


@pytest.mark.parametrize("name", ["memory.max", "memory.current", "memory.stat"])
def test_kubepods_without_a_file_skips_the_eviction_check(node: Path, name: str) -> None:
    (node / "sys/fs/cgroup/kubepods" / name).unlink()

    skipped = run(node).json["skippedChecks"]

    assert {"check": "eviction-headroom", "needs": "cgroup-files"} in skipped


def test_measurement_without_counters_skips_their_checks(node: Path) -> None:
    (node / KILLED_POD / "memory.events").unlink()

    result = memqos("measure-events", "--before", PINNED, "--after", node, "-o", "json")

    assert {"check": "oom-kill", "needs": "cgroup-files"} in result.json["skippedChecks"]


STALLED = EXAMPLES / "worker-1/after.tar.gz"


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups"])
def test_finding_names_its_container_without_a_pod_list(command: str) -> None:
    findings = memqos(command, STALLED, "-o", "json").json["findings"]

    subjects = {
        (item["pod"], item["container"]) for item in findings if item["code"] == "throttled"
    }
    assert subjects == {("Pod/shop/web-worker-1", "web")}


def test_ignore_rules_apply_unless_isolated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rule = {"code": "min-equals-max", "object": "shop/db-*", "reason": "reads no files"}
    (tmp_path / ".memqos.yaml").write_text(json.dumps({"ignore": [rule], "fail-on": "warning"}))
    monkeypatch.chdir(tmp_path)
    root = EXAMPLES / "worker-1/before.tar.gz"

    result = run(root)

    assert (result.code, problems(result)) == (0, [("stays-down", "warning")])
    assert result.json["suppressed"]
    assert ("min-equals-max", "warning") in problems(run(root, "--isolated"))


@pytest.mark.parametrize(
    "settings",
    [
        "ignore: [",
        "ignore: [{code: livelock-suspected}]",
        "ignore: [{code: kubelet-not-running, reason: planted}]",
        "charts: [{path: deleted}]",
    ],
)
def test_unusable_settings_do_not_prevent_a_diagnosis(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: str
) -> None:
    (tmp_path / ".memqos.yaml").write_text(settings)
    monkeypatch.chdir(tmp_path)

    result = run(CAPTURES / "stalled.tar.gz")

    assert (result.code, problems(result)[0]) == (1, ("livelock-suspected", "error"))
    assert ".memqos.yaml" in result.err


def test_ignored_risk_is_still_the_cause_of_a_kill(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / ".memqos.yaml").write_text("ignore: [{code: min-equals-max, reason: accepted}]")
    monkeypatch.chdir(tmp_path)
    case = CASES / "doctor/oom-from-memory-min"

    result = run(case / "node.tar.gz", "--kernel-log", case / "dmesg.txt")

    assert "protected-page-cache" in dict(problems(result))


def test_baseline_without_names_still_matches(tmp_path: Path) -> None:
    document = memqos("audit-cgroups", STALLED, "-o", "json").json
    for finding in document["findings"]:
        finding.update(pod=None, container=None)
    (tmp_path / "baseline.json").write_text(json.dumps(document))

    result = memqos(
        "audit-cgroups", STALLED, "--baseline", tmp_path / "baseline.json", "-o", "json"
    )

    assert (document["status"], result.json["findings"]) == ("FAIL", [])


def test_advice_for_talos_needs_no_shell(node: Path) -> None:
    (node / "proc/sys/kernel/osrelease").write_text("6.12.57-talos\n")
    (node / KILLED_POD / "memory.high").write_text("4096\n")
    (node / KILLED_POD / "memory.events").write_text("oom_kill 1\n")

    steps = {item["code"]: item["advice"]["steps"] for item in run(node).json["findings"]}
    (stale,) = memqos("audit-cgroups", node, "--rollback", "-o", "json").json["findings"]

    start, reset = stale["advice"]["steps"]
    assert "privileged container" in start["description"]
    assert reset["command"] is None
    assert f"/{KILLED_POD}/memory.high" in reset["description"]
    assert [step["command"] for step in steps["oom-kill"]] == [
        "talosctl dmesg | memqos explain-oom -"
    ]


@pytest.mark.parametrize("has_pod", [True, False])
def test_cause_is_labeled_as_uncertain_unless_the_tree_confirms_it(has_pod: bool) -> None:
    case = DATA / "reports/doctor/oom-from-memory-min"

    result = run(case / "node.tar.gz" if has_pod else PINNED, "--kernel-log", case / "dmesg.txt")

    findings = {item["code"]: item for item in result.json["findings"]}
    kill = findings["protected-page-cache"]
    assert kill["evidence"]["certain"] is has_pod
    assert ("Likely cause" in kill["message"]) is not has_pod
    assert not has_pod or kill["advice"] == findings["min-equals-max"]["advice"]


def test_soft_policy_is_offered_without_a_pod_list(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(HEAD + "memoryReservationPolicy: TieredReservation")

    result = run(STALLED, "--kubelet-config", config, "--kubelet-version", "1.38")

    (finding,) = [item for item in result.json["findings"] if item["code"] == "min-equals-max"]
    assert finding["advice"]["fields"]["memoryReservationPolicy"] == "Soft"


def test_unusable_configuration_does_not_hide_a_stall(tmp_path: Path) -> None:
    (tmp_path / "kubelet.yaml").write_text("{{{")

    result = run(STALLED, "--kubelet-config", tmp_path / "kubelet.yaml")

    assert statuses(result)[:3] == ["UNKNOWN", "UNKNOWN", "FAIL"]
    assert problems(result)[0] == ("livelock-suspected", "error")
    assert sum(note["unchecked"] for note in result.json["notes"]) == 1


def test_kill_on_talos_gets_talosctl_commands_even_if_the_log_does_not_name_it(node: Path) -> None:
    (node / "proc/sys/kernel/osrelease").write_text("6.12.57-talos\n")

    findings = run(node, "--kernel-log", KILL_LOG).json["findings"]

    commands = {item["code"]: item["advice"]["command"] for item in findings}
    assert commands["numa-exhausted"] == "talosctl read /proc/zoneinfo"


def add_processes(node: Path, *names: str) -> None:
    for pid, name in enumerate(("systemd", *names), start=1):
        files = {"comm": name, "cmdline": name, "cgroup": "0::/", "status": "Uid: 0\nNSpid: 1"}
        (node / f"proc/{pid}").mkdir(exist_ok=True)
        for file, text in files.items():
            (node / f"proc/{pid}/{file}").write_text(text)


def snapshot_of(node: Path) -> Path:
    memqos("snapshot", node.with_name("copy"), "--root", node)
    return node.with_name("copy")


@pytest.mark.parametrize(("names", "code"), [(["kubelet"], 0), (["containerd"], 1)])
def test_snapshot_records_whether_kubelet_runs(node: Path, names: list[str], code: int) -> None:
    add_processes(node, *names)

    copy = snapshot_of(node)

    for result in (run(node), run(copy)):
        assert result.code == code
        assert (("kubelet-not-running", "error") in problems(result)) == bool(code)
        assert "other causes" not in result.json["areas"][0]["summary"]
    assert not list(copy.rglob("cmdline"))
    assert memqos("validate-checkpoint", "--root", node).code == 0


@pytest.mark.parametrize(("age", "is_young"), [(0, True), (59, True), (60, False), (-5, False)])
def test_summary_says_if_kubelet_is_younger_than_a_minute(
    node: Path, age: int, is_young: bool
) -> None:
    add_processes(node, "kubelet")
    # The start time is field 22, in hundredths of a second.
    (node / "proc/2/stat").write_text(f"2 (a) b) S {'0 ' * 18}100000 5 5\n")
    (node / "proc/uptime").write_text(f"{1000 + age}.50 1.00\n")

    for root in (node, snapshot_of(node)):
        result = memqos("doctor", root)
        assert result.code == 0
        assert ("crash loop" in " ".join(result.out.split())) is is_young


def test_kubelet_that_crashes_during_the_checks_is_still_young(
    node: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_processes(node, "kubelet")
    (node / "proc/2/stat").write_text(f"2 (kubelet) S {'0 ' * 18}100000 5 5\n")
    (node / "proc/uptime").write_text("1000.50 1.00\n")

    def crash_and_read(*arguments: Any) -> Any:
        shutil.rmtree(node / "proc/2")
        return read_node_inputs(*arguments)

    monkeypatch.setattr(doctor, "read_node_inputs", crash_and_read)

    assert "crash loop" in run(node).json["areas"][0]["summary"]


def test_unknown_process_list_does_not_rule_out_other_causes() -> None:
    assert "other causes" in run(PINNED).json["areas"][0]["summary"]


def test_machine_without_the_root_directory_has_no_stopped_kubelet(node: Path) -> None:
    add_processes(node)
    shutil.rmtree(node / "var/lib/kubelet")

    assert "kubelet-not-running" not in dict(problems(run(node)))


@pytest.mark.parametrize("names", [["kubelet"], []])
def test_running_kubelet_fails_only_at_its_next_start(node: Path, names: list[str]) -> None:
    add_processes(node, *names)
    (node / CHECKPOINT).write_text("{")

    assert problems(run(node)) == [("checkpoint-invalid-json", "error")]
    assert ("it restarts" in memqos("doctor", node).out.splitlines()[0]) == bool(names)


def write_pods(node: Path, *pods: dict[str, Any]) -> Path:
    path = node.with_name("pods.json")
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
    return path


def kills(result: CommandResult) -> list[tuple[str, str]]:
    findings = [item for item in result.json["findings"] if "workload" in item["evidence"]]
    return [(item["pod"], item["severity"]) for item in findings if not item["duplicateOf"]]


@pytest.mark.parametrize("has_log", [False, True])
@pytest.mark.parametrize(("age", "severity"), [(3590, "error"), (3610, "warning")])
def test_kill_in_a_status_of_this_node_counts_once_and_ages(
    node: Path, age: int, severity: str, has_log: bool
) -> None:
    (node / "memqos/node-name").write_text("node\n")
    (node / "memqos/captured-at").write_text(f"{1_767_225_600 + age}\n")
    pods = write_pods(node, killed_pod(), killed_pod("far", uid="1" * 32, node="other"))
    log = node.with_name("dmesg.txt")
    log.write_text(log_text(cgroup_report()))  # without the uptime, its time is unknown

    result = run(node, "-f", pods, *(["--kernel-log", str(log)] if has_log else []))

    assert kills(result) == [("Pod/default/app", severity)]
    assert " 1 OOM kill." in result.json["areas"][-1]["summary"]


def test_recent_eviction_is_an_error_even_if_the_log_is_unusable() -> None:
    case = CASES / "doctor/doctor-misses-eviction"

    result = run(case / "node.tar.gz", "-f", case / "pods.json", "--kernel-log", case / "missing")

    assert (result.code, problems(result)) == (1, [("eviction", "error")])


@pytest.mark.parametrize("needs", ["pods", "node-name"])
def test_evictions_are_not_ruled_out_without_the_pods_of_the_node(node: Path, needs: str) -> None:
    (node / "memqos/node-name").write_text("node\n")
    pods = write_pods(node, killed_pod(node="other"))

    result = run(node, *([] if needs == "pods" else ["-f", str(pods)]))

    assert {"check": "evictions", "needs": needs} in result.json["skippedChecks"]
    assert "pod list" not in result.json["areas"][-1]["summary"]


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        ("The node was low on resource: memory. ", "available memory fell"),
        ('Usage of EmptyDir volume "cache" exceeds the limit "1Gi". ', "EmptyDir"),
    ],
)
def test_eviction_of_a_pod_with_a_long_name_keeps_its_name_and_cause(
    node: Path, message: str, cause: str
) -> None:
    pod = killed_pod("checkout-api-with-a-long-name-7d9c8b6f5d-x2k4p")
    pod["status"] = {"phase": "Failed", "reason": "Evicted", "message": message}

    text = memqos("doctor", node, "-f", write_pods(node, pod)).out

    assert "evicted" in text.splitlines()[0]
    assert all(part in " ".join(text.split()) for part in ("x2k4p", cause, "2 warnings"))


def test_warning_next_to_an_error_keeps_its_cause(node: Path) -> None:
    pod = killed_pod("checkout-api-7d9c8b6f5d-x2k4p")
    message = "The node was low on resource: memory. "
    pod["status"] = {"phase": "Failed", "reason": "Evicted", "message": message}
    (node / CHECKPOINT).write_text("{}")

    result = memqos("doctor", node, "-f", write_pods(node, pod))

    assert result.code == 1
    warning = " ".join(result.out.partition("warning[eviction]")[2].split())
    assert all(part in warning for part in ("x2k4p", "eviction threshold"))
    assert "Fix:" not in warning


def test_warnings_with_the_same_fix_show_it_once() -> None:
    case = DATA / "reports/doctor/node-wide-fix-without-pods"
    options = ("--kernel-log", case / "dmesg.txt", "--fail-on=warning")

    text = memqos("doctor", case / "before.tar.gz", *options).out

    assert text.count("warning[min-equals-max]") == text.count("The same problem affects") == 1
    screen = " ".join(text.split())
    assert screen.count("request below its limit") == screen.count("make it Burstable") == 1


@pytest.mark.parametrize("populated", [0, 1])
def test_pod_without_processes_needs_no_assignment(node: Path, populated: int) -> None:
    pod = shutil.copytree(node / KILLED_POD, (node / KILLED_POD).with_name(f"pod{'a' * 32}"))
    for events in pod.rglob("cgroup.events"):
        events.write_text(f"populated {populated}\nfrozen 0\n")

    assert (("numa-pinning", "warning") in problems(run(node))) == bool(populated)


def test_kills_with_the_same_pod_and_cause_are_one_problem(tmp_path: Path) -> None:
    reports = [*cgroup_report(name="a"), *cgroup_report(name="b", pid=8)]
    (tmp_path / "log").write_text(log_text(reports))

    assert len(kills(run(PINNED, "--kernel-log", tmp_path / "log"))) == 1


def test_logged_kill_at_an_enforced_limit_keeps_that_cause(tmp_path: Path) -> None:
    root = CASES / "doctor/daemons-at-enforced-limit/node"
    (tmp_path / "log").write_text(log_text(cgroup_report("/system.slice")))

    result = run(root, "--kernel-log", tmp_path / "log")

    (problem,) = [item for item in result.json["findings"] if not item["duplicateOf"]]
    assert "enforceNodeAllocatable" in problem["advice"]["explanation"]


def test_reload_of_systemd_is_one_warning_for_the_node() -> None:
    case = CASES / "doctor/systemd-resets-oom-group"

    result = run(case / "node.tar.gz", "-f", case / "pods.json", "--kubelet-version", "1.34")

    (finding,) = [item for item in result.json["findings"] if item["code"] == "value-missing"]
    assert (finding["severity"], len(finding["evidence"]["paths"])) == ("warning", 2)


def test_screen_starts_with_the_cause_and_leaves_the_fixes_of_warnings_to_verbose() -> None:
    snapshot = EXAMPLES / "worker-1/after.tar.gz"

    brief, verbose = memqos("doctor", snapshot), memqos("doctor", snapshot, "-v").out

    lines = (brief.out + brief.err).splitlines()
    assert (brief.out.count("  Fix: "), brief.out.count("warning[")) == (0, 2)
    assert verbose.count("audit-cgroups --rollback -v") == 1
    assert all(word in lines[0] for word in ("shop/web", "memory.high"))
    assert verbose.count("--print-unit") == 1


def test_stall_comes_before_a_mere_risk(node: Path) -> None:
    stall = "avg10=40.00 avg60=0.00 avg300=0.00 total=9"
    (node / KILLED_POD / "memory.pressure").write_text(f"some {stall}\nfull {stall}\n")
    limit = (node / KILLED_POD / "memory.max").read_text()
    for cgroup in (node / KILLED_POD).rglob("memory.min"):
        cgroup.write_text(limit)
    (node / "var/lib/kubelet/config.yaml").unlink()

    codes = [code for code, severity in problems(run(node)) if severity == "warning"]

    assert codes.index("pressure") == 0 < codes.index("min-equals-max")


def test_exit_code_137_is_information() -> None:
    case = DATA / "reports/doctor/exit-137-fails-healthy-node"

    result = run(case / "node.tar.gz", "-f", case / "pods.json")

    exits = [item["severity"] for item in result.json["findings"] if item["code"] == "exit-137"]
    assert (result.code, exits) == (0, ["info"] * 3)


@pytest.mark.parametrize(("policy", "lowers_request"), [("Soft", False), ("Hard", True)])
def test_kill_of_a_deleted_pod_gets_advice_for_the_current_policy(
    policy: str, lowers_request: bool, tmp_path: Path
) -> None:
    case = DATA / "reports/doctor/old-kill-after-soft-fix"
    extract_archive(case / "node.tar.gz", tmp_path)
    config = tmp_path / "var/lib/kubelet/config.yaml"
    config.write_text(config.read_text().replace("Soft", policy))

    result = run(tmp_path, "-f", case / "pods.json", "--kernel-log", case / "dmesg.txt")

    (kill,) = (item for item in result.json["findings"] if item["code"] == "protected-page-cache")
    assert ("lower the request" in kill["advice"]["explanation"]) is lowers_request
    assert "pods" not in [item["needs"] for item in result.json["skippedChecks"]]


@pytest.mark.parametrize("case", ["kill-then-limit-raised", "killed-pod-is-gone"])
def test_snapshot_does_not_clear_a_later_kill(tmp_path: Path, case: str) -> None:
    directory, log = CASES / "doctor" / case, tmp_path / "dmesg.txt"
    log.write_text(re.sub(r"(?m)^\[ *\d+\.", "[ 2500.", (directory / log.name).read_text()))

    result = run(directory / "after.tar.gz", "--kernel-log", log)

    assert (result.code, statuses(result)[-1]) == (1, "FAIL")


def test_kill_at_the_new_limit_fails_in_logs_that_are_joined_newest_first(tmp_path: Path) -> None:
    directory, log = CASES / "doctor/kill-then-limit-raised", tmp_path / "dmesg.txt"
    first = (directory / log.name).read_text()
    second = first.replace("[ 1590.", "[ 1700.").replace("131072kB", "262144kB")
    log.write_text(second.replace("904", "950") + first)

    result = run(directory / "after.tar.gz", "--kernel-log", log)

    assert (result.code, statuses(result)[-1]) == (1, "FAIL")


def test_crash_loop_fails_while_each_restart_sets_memory_min(tmp_path: Path) -> None:
    directory = CASES / "doctor/cause-kept-after-rollback"
    extract_archive(directory / "before.tar.gz", tmp_path)
    (pod,) = tmp_path.glob("sys/fs/cgroup/kubepods/pod0b62f628*")
    (pod / "memory.min").write_text("0\n")  # The pod is older than the configuration.
    for container in filter(Path.is_dir, list(pod.iterdir())):
        shutil.rmtree(container)

    result = run(tmp_path, "--kernel-log", directory / "dmesg.txt")

    assert ("protected-page-cache", "error") in problems(result)


def test_running_pod_without_memory_min_is_a_warning_while_others_have_it(tmp_path: Path) -> None:
    directory = CASES / "doctor/cause-kept-after-rollback"
    extract_archive(directory / "before.tar.gz", tmp_path)
    for file in tmp_path.glob("sys/fs/cgroup/kubepods/pod0b62f628*/**/memory.min"):
        file.write_text("0\n")

    result = run(tmp_path, "--kernel-log", directory / "dmesg.txt")

    (kill,) = (item for item in result.json["findings"] if item["code"] == "protected-page-cache")
    assert (kill["severity"], kill["evidence"].get("change")) == ("warning", "no-memory-min")


def test_stall_gets_no_size_if_another_factor_set_memory_high(tmp_path: Path) -> None:
    extract_archive(CASES / "doctor/stall-gets-a-limit/node.tar.gz", tmp_path)
    config = tmp_path / "var/lib/kubelet/config.yaml"
    config.write_text(config.read_text().replace("0.7", "0.8"))

    findings = run(tmp_path).json["findings"]

    (stall,) = (item for item in findings if item["code"] == "livelock-suspected")
    assert "Mi" not in stall["advice"]["explanation"]


NOTHING_KILLED = [*cgroup_report()[:-2], "Out of memory and no killable processes..."]


@pytest.mark.parametrize(
    ("lines", "counts", "victims"),
    [
        (NOTHING_KILLED * 2, "2 OOM events without a victim", 0),
        (NOTHING_KILLED + cgroup_report(), "1 OOM kill and 1 OOM event without a victim", 1),
        (cgroup_report() + cgroup_report(pid=8, anon=9, file=500, shmem=500), "2 OOM kills", 1),
    ],
)
def test_summary_of_deleted_pods_counts_only_kills_and_names_each_victim_once(
    lines: list[str], counts: str, victims: int
) -> None:
    node = CASES / "doctor/gone-pods-take-one-line/fixed.tar.gz"

    result = memqos("doctor", node, "--kernel-log", "-", stdin=log_text(lines).encode())

    text = " ".join(result.out.split())
    assert f"no longer on this node had {counts}." in text
    assert text.count("at its 512Mi limit") == victims


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups"])
def test_directory_of_pods_gives_the_same_findings_as_its_file(
    command: str, tmp_path: Path
) -> None:
    case = CASES / "audit-cgroups/finished-pods-fail-the-audit"
    file = shutil.copy(case / "pods.json", tmp_path)
    arguments = command, "--root", case / "wrong.tar.gz", "-o", "json", "-f"

    findings = memqos(*arguments, tmp_path).json["findings"]

    assert "value-differs" in {item["code"] for item in findings}
    assert findings == memqos(*arguments, file).json["findings"]


def test_kernel_log_that_also_has_pods_is_not_taken_for_a_pod_list() -> None:
    text = log_text(cgroup_report()) + json.dumps(killed_pod())

    result = memqos("doctor", PINNED, "--kernel-log", "-", "-o", "json", stdin=text.encode())

    assert (result.code, statuses(result)) == (3, ["OK", "OK", "OK", "UNKNOWN"])
