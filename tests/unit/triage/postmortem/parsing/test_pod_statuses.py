"""Tests for joining a log with the Pods and Events of its node."""

import json
from typing import Any

import pytest

from memqos import explain_oom
from memqos.errors import InputError
from memqos.manifests.clients import as_documents
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.reader import Entry, ReadOptions, read_manifests
from memqos.reporting.missing_inputs import MissingInputError
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.events import Killer
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import (
    UID,
    cgroup_report,
    killed_line,
    killed_pod,
    log_text,
    node_report,
)


QUIET = log_text(["eth0: link is up"])
FULL_NODE = log_text(node_report(7000))  # The victim's PID is 8.
KUBELET = '"Eviction manager: pod is evicted successfully" pod="default/db-0"\n'
LOW_ON_MEMORY = "The node was low on resource: memory. "
HEALTHY = killed_pod("db-0") | {"status": {"phase": "Running"}}
EVICTED = HEALTHY | {"status": {"phase": "Failed", "reason": "Evicted", "message": LOW_ON_MEMORY}}


def event(
    reason: str, message: str, minute: int = 1, node: str = "node", **subject: str
) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "involvedObject": subject or {"name": node},
        "reason": reason,
        "message": message,
        "source": {"host": node},
        "lastTimestamp": f"2026-01-01T00:{minute:02}:00Z",
    }


EVICTIONS = [
    event("Evicted", LOW_ON_MEMORY, minute, name="db-0", uid=uid)
    for minute, uid in enumerate(["a", "b", UID])
]
SYSTEM_OOM = event("SystemOOM", "System OOM encountered, victim process: app, pid: 8")
WORKFLOW_KILL = event("WorkflowNodeFailed", "OOMKilled (exit code 137)", name="etl") | {
    "type": "Warning",
    "reportingComponent": "workflow-controller",
}


def journal(host: str) -> str:
    return f"Jan 01 00:00:00 {host} kernel: eth0: link is up\n"


def read(*files: list[Any]) -> ManifestSet:
    entries = (
        Entry(document, f"{number}.json")
        for number, items in enumerate(files)
        for document in as_documents(json.dumps(items), "pods")
    )
    return read_manifests(entries, ReadOptions(keep_pods=True))


def explain(log: str, *files: list[Any]) -> OOMAnalysis:
    manifests = read(*files)
    return explain_text(log, manifests.running(), pod_objects=manifests.pod_objects)


@pytest.mark.parametrize("log", [QUIET, KUBELET], ids=["quiet", "logged"])
@pytest.mark.parametrize(
    "files",
    [[[HEALTHY, *EVICTIONS]], [[HEALTHY], EVICTIONS, EVICTIONS], [EVICTIONS, [EVICTED]]],
    ids=["one-file", "repeated-file", "last-is-listed"],
)
def test_each_eviction_of_a_name_counts_once(log: str, files: list[list[Any]]) -> None:
    assert len(explain(log, *files).events) == 3


@pytest.mark.parametrize(
    ("item", "count"),
    [
        (SYSTEM_OOM, 1),
        (event("SystemOOM", "System OOM encountered"), 1),
        (event("SystemOOM", "System OOM encountered, victim process: app, pid: 9"), 2),
        (event("OOMKilling", killed_line(8)), 1),
        (event("OOMKilling", killed_line(9)), 2),
    ],
)
def test_event_of_a_node_adds_only_a_kill_that_the_log_lacks(item: Any, count: int) -> None:
    assert len(explain(QUIET, [HEALTHY, item]).events) == 1
    assert len(explain(FULL_NODE, [HEALTHY, item]).events) == count


@pytest.mark.parametrize(
    ("item", "status"),
    [
        (event("NodeHasInsufficientMemory", ""), "UNKNOWN"),
        (event("EvictionThresholdMet", "Attempting to reclaim memory"), "UNKNOWN"),
        (event("EvictionThresholdMet", "Attempting to reclaim ephemeral-storage"), "OK"),
        (event("NodeHasInsufficientMemory", "", node="other"), "OK"),
        (event("SystemOOM", "", node="other"), "OK"),
        (event("Evicted", LOW_ON_MEMORY, node="other", name="db-0"), "OK"),
        (event("Unhealthy", "container init was OOM-killed (memory limit too low?)"), "OK"),
    ],
)
def test_only_events_about_the_memory_of_this_node_count(item: Any, status: str) -> None:
    assert explain(journal("node"), [HEALTHY, item]).report.status() == status


def test_warning_of_another_component_about_a_kill_prevents_an_ok() -> None:
    (note,) = explain(json.dumps(WORKFLOW_KILL), [HEALTHY]).report.unchecked

    assert "default/etl" in note.message


@pytest.mark.parametrize(("node", "status"), [("node", "UNKNOWN"), ("other", "OK")])
def test_unread_event_about_a_kill_counts_only_for_its_node(node: str, status: str) -> None:
    item = event("PodOOMKilling", "pod was OOM killed", node=node)

    assert explain(journal("node"), [HEALTHY, item]).report.status() == status


@pytest.mark.parametrize(
    ("reporter", "reason", "message", "status"),
    [
        ("agent", "ContainerOOM", "", "UNKNOWN"),
        ("agent", "OutOfMemory", "", "UNKNOWN"),
        ("kubelet", "OOMKilled", "", "UNKNOWN"),
        ("agent", "KernelProblem", killed_line(8), "UNKNOWN"),
        ("operator", "ExecutorFailed", "the executor was oom-killed", "UNKNOWN"),
        ("kubelet", "OutOfmemory", "Node didn't have enough resource: memory", "OK"),
        ("kubelet", "Unhealthy", "Liveness probe failed: OOMKilled", "OK"),
        ("detector", "NoOOMKill", "Node condition OOMKill is now: False", "OK"),
        ("operator", "ROOMKilled", "the room killed its sessions", "OK"),
        ("policy", "PolicyViolation", "set a limit, or a neighbor can be OOMKilled", "OK"),
        ("replicaset", "FailedCreate", "denied: such a small pod would be OOMKilled", "OK"),
    ],
)
def test_event_is_a_sign_of_a_kill_only_if_it_reports_one(
    reporter: str, reason: str, message: str, status: str
) -> None:
    item = event(reason, message) | {"type": "Warning", "reportingComponent": reporter}

    assert explain(journal("node"), [HEALTHY, item]).report.status() == status


@pytest.mark.parametrize(("start", "asks_for_log"), [("00:00", False), ("00:30", True)])
def test_unread_event_asks_for_the_kernel_log_only_if_none_covers_it(
    start: str, asks_for_log: bool
) -> None:
    log = f"2026-01-01T{start}:00+0000 node kernel: eth0: link is up\n"

    (note,) = explain(log, [HEALTHY, event("PodOOMKilling", "")]).report.unchecked

    assert ("Pass" in note.message) is asks_for_log


@pytest.mark.parametrize("pod", [EVICTED, killed_pod("db-0")], ids=["evicted", "killed"])
def test_status_of_a_pod_without_its_uid_counts(pod: dict[str, Any]) -> None:
    redacted = pod | {"metadata": {"name": "api", "namespace": "shop"}}

    assert [kill.pod for kill in explain(QUIET, [HEALTHY, redacted]).events] == ["shop/api"]


@pytest.mark.parametrize("reason", ["OOMKilled", "Error"])
def test_record_of_another_node_in_the_log_hides_no_notice_of_a_kill(reason: str) -> None:
    pod = killed_pod("web", node="other")
    pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["reason"] = reason
    pods = json.dumps({"apiVersion": "v1", "kind": "List", "items": [HEALTHY, pod]})
    notice = 'Jan  1 00:00:09 node containerd[7]: msg="TaskOOM event container_id"\n'

    assert explain_text(journal("node") + pods).report.status() == "OK"
    assert explain_text(journal("node") + notice + pods).report.status() == "UNKNOWN"


def test_row_of_a_vendors_event_beside_a_quiet_log_is_refused() -> None:
    with pytest.raises(InputError):
        explain_text(
            journal("node") + "2m   Warning   PodOOMKilling   node/node   pod was killed\n"
        )


def test_kernel_log_that_lacks_a_kill_is_not_asked_for_again() -> None:
    report = explain(journal("node"), [killed_pod("web")]).report

    assert "memory-breakdown" not in [item.check for item in report.skipped]
    assert (report.status(), len(report.notes)) == ("FAIL", 1)


def test_warning_of_another_component_does_not_hide_a_kill_in_the_pod_list() -> None:
    analysis = explain(json.dumps(WORKFLOW_KILL), [killed_pod("etl")])

    assert [kill.pod for kill in analysis.events] == ["default/etl"]


def test_warning_of_another_component_does_not_hide_an_exit_with_code_137() -> None:
    pod = killed_pod("etl")
    pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["reason"] = "Error"

    report = explain(json.dumps(WORKFLOW_KILL), [pod]).report

    assert report.status() == "UNKNOWN"
    assert [finding.code for finding in report.findings] == ["exit-137"]


@pytest.mark.parametrize("change", [{"type": "Normal"}, {"reportingComponent": "kubelet"}])
def test_normal_event_or_output_of_a_probe_reports_no_kill(change: dict[str, str]) -> None:
    assert explain(json.dumps(WORKFLOW_KILL | change), [HEALTHY]).report.status() == "OK"


@pytest.mark.parametrize(
    ("hosts", "nodes"),
    [
        (["node"], ["node"]),
        (["localhost", "node"], ["node"]),
        (["ubuntu", "node"], ["node"]),
        (["node", "other"], ["node", "other"]),
        (["renamed"], ["node", "other", "third"]),
        (["node", "renamed"], ["node", "other", "third"]),
    ],
)
def test_records_are_left_out_only_if_each_host_is_a_known_node(
    hosts: list[str], nodes: list[str]
) -> None:
    pods = [killed_pod(name, uid=name, node=name) for name in ("node", "other", "third")]

    kills = explain("".join(map(journal, hosts)), pods).kills

    assert [kill.event.node for kill in kills] == nodes


def low_on_memory(available: str) -> str:
    return f"{LOW_ON_MEMORY}Threshold quantity: 100Mi, available: {available}. "


@pytest.mark.parametrize(
    ("rows", "statuses", "victims"),
    [
        (["1Ki"], {"a": "1Ki", "b": "2Ki"}, ["a/db-0", "b/db-0"]),
        (["2Ki"], {"a": "1Ki", "b": "2Ki"}, ["b/db-0", "a/db-0"]),
        (["1Ki", "2Ki"], {"a": "1Ki", "b": "2Ki"}, ["a/db-0", "b/db-0"]),
        (["1Ki"], {"b": "2Ki"}, ["db-0", "b/db-0"]),
        (["1Ki", "2Ki"], {"a": "2Ki"}, ["a/db-0", "a/db-0"]),
    ],
    ids=["first-namespace", "second-namespace", "two-tables", "deleted-pod", "evicted-twice"],
)
def test_row_without_a_namespace_joins_only_the_pod_that_has_its_message(
    rows: list[str], statuses: dict[str, str], victims: list[str]
) -> None:
    table = "".join(f"5m Warning Evicted pod/db-0 {low_on_memory(size)}\n" for size in rows)
    pods = [
        {
            **EVICTED,
            "metadata": {"name": "db-0", "namespace": namespace, "uid": namespace},
            "status": {"phase": "Failed", "reason": "Evicted", "message": low_on_memory(size)},
        }
        for namespace, size in statuses.items()
    ]

    assert [kill.pod for kill in explain(table, pods).kills] == victims


@pytest.mark.parametrize(
    "files", [[[HEALTHY, *EVICTIONS]], [[HEALTHY], EVICTIONS, EVICTIONS], [EVICTIONS, [EVICTED]]]
)
def test_rows_with_the_same_message_count_once_each(files: list[list[Any]]) -> None:
    table = 3 * f"5m Warning Evicted pod/db-0 {LOW_ON_MEMORY}\n"

    assert len(explain(table, *files).events) == 3


@pytest.mark.parametrize(
    ("rows", "sentence"),
    [(["2Ki", "1Ki"], "threshold on node was"), (["1Ki", "2Ki"], "threshold was")],
    ids=["last-is-listed", "first-is-listed"],
)
def test_threshold_of_a_row_names_only_the_node_that_reported_it(
    rows: list[str], sentence: str
) -> None:
    def message(available: str) -> str:
        return f"{low_on_memory(available)}Container app was using 2Mi, request is 1Mi. "

    table = "".join(f"5m Warning Evicted pod/db-0 {message(size)}\n" for size in rows)
    listed = EVICTED | {"status": {"phase": "Failed", "message": message("1Ki")}}

    (finding,) = explain(table, [listed]).report.findings

    assert f"{sentence} 100Mi, and {rows[-1]} was available" in finding.message


def test_threshold_from_a_status_names_its_node_and_not_the_host_of_the_log() -> None:
    name = "web-x2x7k"
    log = f"Jan 01 00:00:01 other kubelet[9]: {KUBELET.replace('db-0', name)}"
    listed = killed_pod(name) | {"status": {"phase": "Failed", "message": low_on_memory("1Ki")}}

    (finding,) = explain(log, [listed]).report.findings

    assert "threshold on node was 100Mi" in finding.message


def test_row_of_a_deleted_replica_stays_with_its_workload() -> None:
    names = ["api-7c9b65d8f-x2k4q", "api-7c9b65d8f-m9zt7", "web"]
    table = "".join(f"5m Warning Evicted pod/{name} {low_on_memory('1Ki')}\n" for name in names)
    listed = EVICTED | {
        "metadata": {"name": names[0], "namespace": "shop", "uid": UID},
        "status": {"phase": "Failed", "message": low_on_memory("1Ki")},
    }

    groups = explain(table, [listed]).groups

    assert [(item.example.workload, item.count.number) for item in groups] == [
        ("shop/api", 2),
        ("web", 1),
    ]


def test_row_about_a_killed_runtime_is_not_taken_for_the_eviction_of_its_pod() -> None:
    table = (
        "9m Warning Failed pod/db-0 container init was OOM-killed (memory limit too low?)\n"
        f"5m Warning Evicted pod/db-0 {LOW_ON_MEMORY}\n"
    )

    kills = explain(table, [EVICTED]).kills

    assert [kill.event.killer for kill in kills] == [Killer.KERNEL, Killer.KUBELET]


def test_unrelated_events_are_not_kept() -> None:
    unrelated = [event("Pulled", "Pulled image"), event("Failed", "Error: ErrImagePull")]

    assert read([*unrelated, SYSTEM_OOM]).pod_objects == {
        "0.json": [{"kind": "EventList", "items": []}, SYSTEM_OOM]
    }


@pytest.mark.parametrize(
    ("log", "item"),
    [
        (FULL_NODE, killed_pod()),
        (FULL_NODE, HEALTHY),
        (FULL_NODE, SYSTEM_OOM),
        (KUBELET, EVICTED),
        (KUBELET, EVICTIONS[0]),
    ],
    ids=["killed", "healthy", "system-oom", "evicted", "event"],
)
def test_logged_kills_and_objects_in_one_input_are_refused(log: str, item: Any) -> None:
    objects = json.dumps({"apiVersion": "v1", "items": [item], "kind": "List"}, indent=4) + "\n"

    for text in (log + objects, objects + log):
        with pytest.raises(MissingInputError) as caught:
            explain_text(text)
        assert caught.value.needs == "pods"


def test_pods_next_to_a_log_without_kills_are_read() -> None:
    assert len(explain_text(QUIET + json.dumps(killed_pod())).events) == 1


@pytest.mark.parametrize(("reason", "code"), [("Error", 128), ("OOMKilled", 137)])
@pytest.mark.parametrize("runtime_class", ["gvisor", "runsc-kvm"])
def test_logged_kill_of_a_sandbox_explains_the_end_of_its_container(
    runtime_class: str, reason: str, code: int
) -> None:
    pod = killed_pod("web", uid=UID)
    pod["spec"]["runtimeClassName"] = runtime_class
    state = pod["status"]["containerStatuses"][0]["lastState"]["terminated"]
    state.update(reason=reason, exitCode=code, containerID=f"containerd://{'ab' * 32}")

    analysis = explain_oom(log_text(cgroup_report()), [pod])

    assert ([kill.pod for kill in analysis.kills], analysis.exits) == (["default/web"], ())
