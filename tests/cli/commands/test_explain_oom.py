"""Tests for ``memqos explain-oom``."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from memqos.triage.postmortem.report import explain_text
from tests.support.commands.frame import check_frame
from tests.support.commands.program import memqos
from tests.support.oom.logs import (
    ID,
    REAL_LOGS,
    TALOS_PREFIX,
    UID,
    cgroup_report,
    killed_pod,
    log_text,
    talos_kill_line,
)
from tests.support.oom.talos_actions import action


REPORTS = Path(__file__).parents[2] / "data/inputs/oom"


ROOT = Path(__file__).parents[3]


def write_pods(path: Path, *pods: dict[str, Any]) -> Path:
    items = [{"apiVersion": "v1", "kind": "Pod", **pod} for pod in pods]
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    return path


def test_json_lists_each_kill_of_a_real_log() -> None:
    first, second = memqos("explain-oom", REPORTS / "dmesg-pod-limit", "-o", "json").json["kills"]

    assert (first["when"], first["cause"], first["pod"]) == ("5.633240", "pod-limit", UID)
    assert [process["pid"] for process in first["processes"]] == [181, 180]
    assert first["processes"][0]["anon"] == 253184 * 1024
    assert (first["group"], second["group"]) == (True, False)


@pytest.mark.parametrize(
    ("lines", "code", "certain"),
    [
        (cgroup_report(), "process-memory", True),
        (cgroup_report()[-1:], "undetermined", False),
        (cgroup_report()[:2], "undetermined", False),
    ],
)
def test_event_is_an_error_even_if_its_cause_is_unproven(
    lines: list[str], code: str, certain: bool
) -> None:
    result = memqos("explain-oom", "-", "-o", "json", stdin=log_text(lines).encode())

    (finding,) = result.json["findings"]
    assert (result.code, result.json["status"]) == (1, "FAIL")
    assert (finding["code"], finding["severity"]) == (code, "error")
    assert finding["evidence"]["certain"] is certain


def test_library_returns_the_json_document_with_one_error_per_group() -> None:
    log = log_text([*cgroup_report(name="java"), *cgroup_report(name="java", pid=8)])

    document = explain_text(log).to_dict()

    assert document == memqos("explain-oom", "-", "-o", "json", stdin=log.encode()).json
    assert [
        (item["code"], item["severity"], item["evidence"]["count"])
        for item in document["findings"]
    ] == [("process-memory", "error", 2), ("jvm-heap", "warning", 2)]


def test_json_separates_events_without_a_victim() -> None:
    result = memqos("explain-oom", REAL_LOGS / "nothing-killable.log", "-o", "json")

    assert (result.code, result.json["kills"], len(result.json["withoutVictim"])) == (1, [], 1)


@pytest.mark.parametrize(
    "status",
    [
        {"containerID": f"containerd://{ID}", "state": {"running": {}}},
        {"containerID": f"containerd://{ID}", "state": {"terminated": {"reason": "OOMKilled"}}},
        {
            "containerID": "cri-o://0909",
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"containerID": f"cri-o://{ID}"}},
        },
        {"containerID": "cri-o://0909", "state": {"running": {}}},  # restarted more than once
    ],
)
def test_pod_list_names_the_container(status: dict[str, Any], tmp_path: Path) -> None:
    names = ["main", "log"] if ID in json.dumps(status) else ["main"]
    pod = {
        "metadata": {"name": "web-0", "namespace": "shop", "uid": UID},
        "spec": {"containers": [{"name": name} for name in names]},
        "status": {"phase": "Running", "containerStatuses": [{"name": "main", **status}]},
    }
    pods = write_pods(tmp_path / "pods.json", pod)

    result = memqos(
        "explain-oom", "-", "-f", pods, "-o", "json", stdin=log_text(cgroup_report()).encode()
    )

    (kill,) = result.json["kills"]
    assert (kill["pod"], kill["container"]) == ("shop/web-0", "main")
    assert "limits.memory of container main" in kill["diagnoses"][0]["advice"]["explanation"]


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("killer", "has_pods"), [("kernel", True), ("kernel", False), ("talos", True)]
)
def test_400_kills_of_three_workloads_take_no_more_lines_than_80(
    killer: str, has_pods: bool, tmp_path: Path
) -> None:
    log, pods = "", []
    for number, name in enumerate(["web"] * 300 + ["api"] * 90 + ["db"] * 10):
        uid = f"{number // 10:08}{UID[8:]}"
        lines = cgroup_report(name=name, pid=number) if killer == "kernel" else [talos_kill_line()]
        log += log_text(lines, f"[{number}.0] ").replace(UID, uid)
        owner = {"kind": "ReplicaSet", "name": f"{name}-5d8f7c9b6d", "controller": True}
        metadata = {"name": f"p{number}", "uid": uid, "ownerReferences": [owner]}
        pods.append({"metadata": metadata, "spec": {"containers": [{"name": name}]}})
    options = ("-f", write_pods(tmp_path / "pods.json", *pods[::10])) if has_pods else ()

    text = memqos("explain-oom", "-", *options, stdin=log.encode()).out

    assert re.findall(r"(\w+) +([0-9]+) +[A-Za-z ]+ +([0-9.]+) +([0-9.]+)\n", text) == [
        ("web", "300", "0.0", "299.0"),
        ("api", "90", "300.0", "389.0"),
        ("db", "10", "390.0", "399.0"),
    ]
    fewer = "".join(re.findall(r"(?m)^\[[0-9]*[89]\.0\] .*\n", log))
    shorter = memqos("explain-oom", "-", *options, stdin=fewer.encode()).out
    assert len(text.splitlines()) == len(shorter.splitlines())
    assert max(map(len, text.splitlines())) <= 80


def test_storm_shows_each_of_its_three_causes() -> None:
    names = ("own-limit", "tmpfs", "hugepages")
    log = "".join((REAL_LOGS / f"{name}.log").read_text() for name in names)
    log = re.sub(r"(?m)^\[ *[0-9.]+\] ", "", log)
    repeated = "".join(log_text(log.splitlines(), f"[{second}.0] ") for second in range(7))

    lines = memqos("explain-oom", "-", stdin=repeated.encode()).out.splitlines()

    for code in ("process-memory", "tmpfs", "hugepages"):
        assert any(f": error[{code}]" in line for line in lines)


def test_repeated_node_ooms_show_the_memory_breakdown() -> None:
    log = re.sub(r"(?m)^\[ *[0-9.]+\] ", "", (REAL_LOGS / "bystander.log").read_text())
    repeated = "".join(log_text(log.splitlines(), f"[{second}.0] ") for second in range(10))

    text = memqos("explain-oom", "-", stdin=repeated.encode()).out

    assert "Largest processes by RSS: backup-agent" in text
    assert "oom_score_adj of 998" in " ".join(text.split())


@pytest.mark.sweep
@pytest.mark.parametrize("log", sorted(REAL_LOGS.glob("*.log")), ids=lambda path: path.stem)
def test_blank_line_precedes_each_finding(log: Path) -> None:
    result = memqos("explain-oom", "-", stdin=log.read_bytes())

    check_frame(result)
    assert set(re.findall(r"(?m)^(.*)\n.*(?:error|warning|info)\[", result.out)) == {""}


def test_wide_output_lists_each_kill() -> None:
    log = log_text([*cgroup_report(pid=7), *cgroup_report(pid=8)])

    text = memqos("explain-oom", "-", "-o", "wide", stdin=log.encode()).out

    assert re.findall(r"Killed: app \(PID (.)\)", text) == ["7", "8"]


def test_time_in_another_locale_is_shown() -> None:
    log = log_text(cgroup_report(), "[mer. déc. 17 11:32:14 2025] ")

    header, row = memqos("explain-oom", "-", stdin=log.encode()).out.splitlines()[2:4]

    assert "FIRST (déc. 17)" in header
    assert row.endswith("11:32:14")


def test_advice_for_a_talos_kill_leads_with_the_pressure() -> None:
    log = TALOS_PREFIX + talos_kill_line()

    result = memqos("explain-oom", "-", "-o", "json", stdin=log.encode()).json

    explanation = result["findings"][0]["advice"]["explanation"]
    assert explanation.startswith("Find what caused the memory pressure")
    assert "another pod" in explanation
    assert result["notes"] == []


def test_advice_for_a_talos_log_starts_with_a_step_that_needs_no_records() -> None:
    text = memqos("explain-oom", "-", stdin=(TALOS_PREFIX + talos_kill_line()).encode()).out

    assert text.index("--preset=memory | memqos select-victim -") < text.index("oomactions")


def test_pods_whose_uids_start_alike_get_different_names() -> None:
    uids = [UID, f"{UID[:-1]}3"]
    log = "\n".join(TALOS_PREFIX + talos_kill_line(f"/kubepods/pod{uid}") for uid in uids)

    result = memqos("explain-oom", "-", "-o", "json", stdin=log.encode()).json

    assert [group["workload"] for group in result["groups"]] == [f"pod {uid}" for uid in uids]


def test_group_of_processes_is_listed_with_its_largest_member() -> None:
    text = memqos("explain-oom", REAL_LOGS / "shared-mapping.log").out

    # Each of the eight has an RSS of 17244 pages.
    assert "database 67.4Mi (the largest of 8 like it)" in " ".join(text.split())


@pytest.mark.parametrize(
    ("text", "status", "skipped"),
    [
        ("[    0.000000] Linux version 6.12", "OK", []),
        ("[Mon Jan 12 20:27:31 2026] eth0: link up", "OK", []),
        ("Jan 12 20:27:31 node-a kernel: eth0: link up", "OK", []),
        ("Jan 12 20:27:31 node-a kubelet[7]: Started", "OK", ["kernel-kills"]),
        ('I0112 20:27:31.000001       7 server.go:1] "Started"', "OK", ["kernel-kills"]),
        ('{"involvedObject": {"name": "a"}, "reason": "Pulled"}', "OK", ["kernel-kills"]),
        ('{"apiVersion": "apps/v1", "kind": "Deployment"}', "UNKNOWN", []),
        ("Jan 12 20:27:31 node-a nginx[7]: started", "UNKNOWN", []),
        ("2026-01-12T20:27:31Z INFO listening on :8080", "UNKNOWN", []),
        ("Jan 12 20:27:31 node-a kubelet[7]: The node was low on resource", "UNKNOWN", []),
        ("-- No entries --", "UNKNOWN", []),
        ("", "UNKNOWN", []),
    ],
)
def test_input_without_kills_is_ok_only_if_it_could_show_one(
    text: str, status: str, skipped: list[str]
) -> None:
    result = memqos("explain-oom", "-", "-o", "json", stdin=f"{text}\n".encode())

    assert (result.json["status"], result.code) == (status, 0 if status == "OK" else 3)
    assert [item["check"] for item in result.json["skippedChecks"]] == skipped


def test_kubectl_describe_output_exits_3() -> None:
    text = b"Name:   a\nNamespace:   x\nMessage:  The node was low on resource: memory.\n"

    result = memqos("explain-oom", "-", stdin=text)

    assert (result.code, result.out) == (3, "")
    assert "kubectl get pods,events -A -o json" in result.err


def test_filtered_kernel_log_asks_for_the_full_log(tmp_path: Path) -> None:
    text = (REPORTS / "dmesg-pod-limit").read_text()
    lines = [line for line in text.splitlines() if "Killed process" in line]
    assert lines
    (tmp_path / "log").write_text("\n".join(lines))
    result = memqos("explain-oom", tmp_path / "log")
    assert result.code == 1
    assert "An unidentified cgroup reached its memory limit" in result.out
    assert "Collect the unfiltered kernel log" in result.out


@pytest.mark.parametrize(
    ("container_id", "files"),
    [(ID, ["-"]), ("ab" * 32, ["-", "pods.json"])],
    ids=["same", "other"],
)
def test_kill_in_a_status_is_added_unless_the_log_has_it(
    container_id: str, files: list[str], tmp_path: Path
) -> None:
    elsewhere = killed_pod("far", uid="1" * 32, node="other")
    pods = write_pods(tmp_path / "pods.json", killed_pod(container_id=container_id), elsewhere)

    log = log_text(cgroup_report()).encode()

    result = memqos("explain-oom", "-", "-f", pods, "-ojson", stdin=log)

    assert [kill["pod"] for kill in result.json["kills"]] == ["default/app"] * len(files)
    assert [Path(item["location"]["file"]).name for item in result.json["findings"]] == files


@pytest.mark.parametrize(
    ("prefix", "nodes", "kills"),
    [
        ("[    0.000000] ", ["a"], ["a"]),
        ("[    0.000000] ", ["a", "b"], ["a", "b"]),
        ("Jan 01 00:00:00 b kernel: ", ["a", "b.internal"], ["b.internal"]),
        ("Jan 01 00:00:00 b kernel: ", ["a"], ["a"]),
    ],
)
def test_statuses_are_left_out_only_if_the_log_identifies_another_node(
    prefix: str, nodes: list[str], kills: list[str], tmp_path: Path
) -> None:
    items = [killed_pod(node, uid=node[0] * 32, node=node) for node in nodes]
    pods = write_pods(tmp_path / "pods.json", *items)

    log = f"{prefix}Linux version 6.1\n".encode()

    result = memqos("explain-oom", "-", "-f", pods, "-ojson", stdin=log)

    assert [kill["node"] for kill in result.json["kills"]] == kills
    assert "node-name" not in [check["needs"] for check in result.json["skippedChecks"]]


def test_pod_list_as_both_inputs_counts_each_kill_once(tmp_path: Path) -> None:
    pods = write_pods(tmp_path / "pods.json", killed_pod())

    assert len(memqos("explain-oom", pods, "-f", pods, "-ojson").json["kills"]) == 1


def test_talos_action_without_processes_is_not_described_as_a_kill() -> None:
    record = action(1, 0).replace('["agent"]', "[]")

    result = memqos("explain-oom", "-", stdin=record.encode())

    assert "Talos recorded 1 action with no victim" in result.out


def test_only_the_latest_burst_of_each_victim_is_shown_unless_the_output_is_wide() -> None:
    records = action(0, 0, program="db")
    records += "".join(action(number, number * 100) for number in range(1, 31))

    text = memqos("explain-oom", "-", stdin=records.encode()).out
    wide = memqos("explain-oom", "-", "-o", "wide", stdin=records.encode()).out

    bursts = re.findall(r"T(\S+)Z on \S+ Talos killed (\w+)", text)
    assert bursts == [("02:00:00", "db"), ("02:50:00", "agent")]
    assert "29 earlier events" in text
    assert wide.count("Memory, including page cache") == 31


def storm_screen(*later_mebibytes: int) -> str:
    """Explain a kill of db on a full node, followed by one kill of agent per second."""
    records = action(0, 0, program="db")
    for number, size in enumerate(later_mebibytes, start=1):
        records += action(number, number, qos_memory_current={"1": size << 20})
    return " ".join(memqos("explain-oom", "-", stdin=records.encode()).out.split())


def test_first_kill_of_a_storm_is_explained_before_a_more_frequent_bystander() -> None:
    assert re.findall(r"error\[talos-pressure\] (\w+)", storm_screen(300, 300)) == ["db", "agent"]


def test_burst_says_whose_figures_it_shows_if_its_records_differ() -> None:
    assert "first of these records" in storm_screen(300, 200)
    assert "first of these records" not in storm_screen(300, 300)


def test_only_five_victims_with_the_same_kind_of_cause_are_described() -> None:
    log = ""
    for pid in range(1, 8):  # Each pod has its own limit, and therefore its own fix.
        report = log_text(cgroup_report(name=f"app{pid}", pid=pid))
        log += report.replace(UID, f"{pid}{UID[1:]}").replace(
            "524288kB", f"{(512 + 16 * pid) << 10}kB"
        )

    result = memqos("explain-oom", "-", stdin=log.encode())

    assert result.out.count("Fix:") == 5
    assert "2 more victims" in result.out


def test_evictions_with_the_same_fix_show_each_threshold_once() -> None:
    message = "The node was low on resource: memory. Threshold quantity: {}, available: 50Mi."
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": "shop"},
            "spec": {"containers": [{"name": "app"}]},
            "status": {
                "phase": "Failed",
                "qosClass": "Burstable",
                "reason": "Evicted",
                "message": message.format(size),
            },
        }
        for name, size in {"api": "838860812", "db": "838861004", "web": "15Gi"}.items()
    ]

    result = memqos(
        "explain-oom",
        "-",
        stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}).encode(),
    )

    assert (result.out.count("800.0Mi"), result.out.count("15Gi")) == (1, 1)
