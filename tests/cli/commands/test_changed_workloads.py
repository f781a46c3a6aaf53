"""Test the advice for a victim whose workload has changed since, by each route of the pod list."""

import copy
import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.memory_qos.inputs import pods_to_audit
from memqos.triage.postmortem.causes.incident import KnownNode
from memqos.triage.postmortem.report import explain_text
from tests.support.commands.cases import CASES
from tests.support.commands.fixes import kind_of_size_advice
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive


# A healthy node that was captured at 10:00 and runs BYSTANDER. Its log has a kill at 256Mi.
NODE = CASES / "doctor" / "raised-size-is-lowered-again"
KILLED, BYSTANDER = json.loads((NODE / "pods.json").read_text())["items"]
EVICTED = json.loads((NODE / "evicted.json").read_text())["items"][0]  # It used 1Gi.
DAY = KILLED["metadata"]["creationTimestamp"][:10]
CRASH_LOOP = [{"name": "app", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]
type Object = dict[str, Any]


def sizes(limit: str | None, request: str | None = "64Mi", **cpu: str) -> Object:
    sections = {"limits": limit, "requests": request}
    return {name: {"memory": size, **cpu} for name, size in sections.items() if size}


def app(limit: str | None, request: str | None = "64Mi", **cpu: str) -> Object:
    return {"containers": [{"name": "app", "resources": sizes(limit, request, **cpu)}]}


def pod(
    spec: Object,
    minute: int | None = 50,
    phase: str = "Running",
    *,
    deleted: bool = False,
    owner: str = "ReplicaSet/web-7c9b6d5f84",
    namespace: str = "shop",
    **status: object,
) -> Object:
    """Return a pod on another node. `write` gives it a name."""
    kind, name = owner.split("/")
    metadata = {
        "namespace": namespace,
        "ownerReferences": [{"kind": kind, "name": name, "controller": True}],
        "creationTimestamp": minute and f"{DAY}T09:{minute}:00Z",
        "deletionTimestamp": f"{DAY}T09:59:00Z" if deleted else None,
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": {"nodeName": "worker-2", **spec},
        "status": {"phase": phase, **status},
    }


OLD, NEW = app("256Mi"), app("2Gi")


def victim(
    spec: Object = OLD, minute: int | None = 30, phase: str = "Failed", **facts: Any
) -> Object:
    statuses = "initContainerStatuses" if "initContainers" in spec else "containerStatuses"
    facts = {
        "owner": "ReplicaSet/web-5d8f7c6b9d",
        statuses: KILLED["status"]["containerStatuses"],
        **facts,
    }
    result = pod({**spec, "nodeName": "worker-1"}, minute, phase, **facts)
    result["metadata"]["uid"] = KILLED["metadata"]["uid"]
    return result


def eviction_event(name: str) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {},
        "involvedObject": {"kind": "Pod", "namespace": "shop", "name": name},
        "reason": "Evicted",
        "message": EVICTED["status"]["message"],
    }


def write(directory: Path, objects: list[Object], name: str = "pods.json") -> Path:
    items = copy.deepcopy(objects)
    for index, item in enumerate(items):
        item["metadata"].setdefault("name", f"pod{index}")
        item["metadata"].setdefault("uid", f"uid{index}")
    (directory / name).write_text(json.dumps({"apiVersion": "v1", "items": items, "kind": "List"}))
    return directory / name


def advice_of(*arguments: str | Path, code: str = "process-memory") -> Any:
    findings = memqos(*arguments, "-o", "json").json["findings"]
    (advice,) = [item["advice"] for item in findings if item["code"] == code]
    return advice


def init(limit: str, main_limit: str = "1Gi") -> Object:
    main = {"name": "main", "resources": sizes(main_limit)}
    return {"initContainers": app(limit)["containers"], "containers": [main]}


def pod_level(limit: str, container_limit: str | None = None) -> Object:
    return {**app(container_limit), "resources": sizes(limit)}


def run(spec: Object, minute: int, phase: str, **facts: Any) -> Object:
    return pod(spec, minute, phase, owner=f"Job/web-299770{minute}", **facts)


def ended_by_kubelet(message: str) -> Object:
    """Return a pod with the new size whose containers exited with 0 when kubelet stopped them."""
    condition = {"status": "True", "reason": "TerminationByKubelet", "message": message}
    return pod(NEW, 50, "Succeeded", conditions=[{"type": "DisruptionTarget", **condition}])


def killed_in(container: str) -> list[Object]:
    last_state = KILLED["status"]["containerStatuses"][0]["state"]
    return [{"name": container, "state": {"running": {}}, "lastState": last_state}]


def resizing_from(limit: str, **status: object) -> Object:
    return {
        "conditions": [{"type": "PodResizePending", "status": "True", "reason": "Deferred"}],
        "containerStatuses": [{"name": "app", "resources": sizes(limit), **status}],
    }


RESIZING = victim(
    NEW, phase="Running", **resizing_from("256Mi", **KILLED["status"]["containerStatuses"][0])
)
ENDED, RUNNING = victim(), victim(phase="Running")
DELETED = victim(phase="Running", deleted=True)
FAILED_RUN = victim(owner="Job/web-29977030")
GUARANTEED = victim(app("256Mi", "256Mi", cpu="1"))
KILLS = {
    "finished": ([ENDED, pod(NEW)], "applied"),
    "victim-is-deleted": ([DELETED, pod(NEW)], "applied"),
    "exactly-as-advised": ([ENDED, pod(app("512Mi"))], "applied"),
    "less-than-advised": ([ENDED, pod(app("511Mi"))], "edit"),
    "limit-removed": ([ENDED, pod(app(None))], "applied"),
    "only-the-request-raised": ([ENDED, pod(app("256Mi", "200Mi"))], "edit"),
    "container-renamed": ([ENDED, pod({"containers": [{"name": "other"}]})], "edit"),
    "one-of-two-runs": ([ENDED, pod(NEW), pod(NEW, 51, "Pending")], "applied"),
    "pending": ([ENDED, pod(NEW, 50, "Pending")], "not-running"),
    "failed": ([ENDED, pod(NEW, 50, "Failed")], "not-running"),
    "only-the-victim": ([ENDED], "in-words"),
    "only-the-deleted-victim": ([DELETED], "in-words"),
    "unchanged-replica-is-pending": ([ENDED, pod(OLD, 50, "Pending")], "edit"),
    "replica-is-resizing": ([ENDED, pod(NEW, **resizing_from("256Mi"))], "resizing"),
    "only-the-victim-is-resizing": ([pod(OLD), RESIZING], "resizing"),
    "resize-keeps-the-memory": ([ENDED, pod(NEW, **resizing_from("2Gi"))], "applied"),
    "evicted-as-succeeded": (
        [ENDED, ended_by_kubelet("The node was low on resource: ephemeral-storage. ")],
        "not-running",
    ),
    "shut-down-as-succeeded": (
        [ENDED, ended_by_kubelet("Pod was terminated in response to imminent node shutdown.")],
        "applied",
    ),
    "unknown-phase": ([ENDED, pod(NEW, 50, "Unknown")], "not-running"),
    "crash-loop": ([ENDED, pod(NEW, containerStatuses=CRASH_LOOP)], "not-running"),
    "victim-still-runs": ([RUNNING, pod(NEW)], "partly"),
    "old-replica-runs": ([ENDED, pod(NEW), pod(OLD, 31)], "partly"),
    "old-replica-is-pending": ([ENDED, pod(NEW), pod(OLD, 31, "Pending")], "partly"),
    "old-replica-is-deleted": ([ENDED, pod(NEW), pod(OLD, 31, deleted=True)], "applied"),
    "old-replica-is-newest": ([ENDED, pod(NEW), pod(OLD, 51, "Failed")], "partly"),
    "rolled-back": ([RUNNING, pod(NEW, deleted=True)], "edit"),
    "lowered": ([RUNNING, pod(NEW, 20)], "lowered"),
    "lowered-and-ended": ([ENDED, pod(NEW, 20)], "lowered"),
    "lowering-rolled-back": ([DELETED, pod(NEW, 20)], "applied"),
    "lowered-and-raised": ([RUNNING, pod(NEW), pod(NEW, 20)], "partly"),
    "lowered-to-other-sizes": ([ENDED, pod(NEW, 20), pod(app("300Mi"))], "partly"),
    "victim-was-recreated": ([RUNNING, pod(NEW, 20), pod(OLD, 10, "Failed")], "partly"),
    "same-second": ([ENDED, pod(NEW, 30)], "partly"),
    "undated-victim": ([victim(OLD, None, "Running"), pod(NEW, 20)], "partly"),
    "undated-larger-pod": ([RUNNING, pod(NEW, None)], "partly"),
    "undated-old-replica": ([RUNNING, pod(NEW, 20), pod(OLD, None)], "partly"),
    "undated-and-finished": ([victim(OLD, None), pod(NEW, None)], "applied"),
    "other-namespace": ([ENDED, pod(NEW, namespace="test")], "in-words"),
    "other-kind": ([ENDED, pod(NEW, owner="DaemonSet/web")], "in-words"),
    "next-run-succeeded": ([FAILED_RUN, run(NEW, 50, "Succeeded")], "applied"),
    "earlier-run-succeeded": ([FAILED_RUN, run(NEW, 20, "Succeeded")], "in-words"),
    "run-lowered-again": (
        [FAILED_RUN, run(NEW, 40, "Succeeded"), run(OLD, 50, "Running")],
        "edit",
    ),
    "only-an-earlier-run-remains": (
        [victim(owner="Job/web-29977030", deleted=True), run(NEW, 20, "Succeeded")],
        "in-words",
    ),
    "guaranteed": ([GUARANTEED, pod(app("2Gi", "2Gi", cpu="1"))], "applied"),
    "no-longer-guaranteed": ([GUARANTEED, pod(app("2Gi", "256Mi", cpu="1"))], "applied"),
    "init-container": ([victim(init("256Mi")), pod(init("2Gi"))], "applied"),
    "other-container": ([victim(init("256Mi")), pod(init("256Mi", "4Gi"))], "edit"),
    "pod-level": ([victim(pod_level("256Mi")), pod(pod_level("2Gi"))], "applied"),
    "moved-to-pod-level": ([ENDED, pod(pod_level("256Mi"))], "edit"),
    "both-levels": (
        [victim(pod_level("256Mi", "256Mi")), pod(pod_level("2Gi", "2Gi"))],
        "applied",
    ),
    **{
        kind: ([victim(owner=f"{kind}/web"), pod(NEW, owner=f"{kind}/web")], "applied")
        for kind in ("ReplicaSet", "StatefulSet", "DaemonSet", "Job")
    },
    **{
        kind: ([victim(owner=f"{kind}/web"), pod(NEW, owner=f"{kind}/web")], "in-words")
        for kind in ("Workflow", "SparkApplication")
    },
}


@pytest.mark.parametrize(("pods", "expected"), KILLS.values(), ids=KILLS)
def test_advice_for_a_kill_follows_the_current_pods(
    tmp_path: Path, pods: list[Object], expected: str
) -> None:
    advice = advice_of("explain-oom", write(tmp_path, pods))

    assert kind_of_size_advice(advice) == expected
    assert ("shop/pod1" in advice["explanation"]) is (
        expected not in ("applied", "edit", "in-words")
    )


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize(("pods", "expected"), KILLS.values(), ids=KILLS)
def test_other_routes_agree_and_doctor_passes_only_an_applied_fix(
    tmp_path: Path, pods: list[Object], expected: str
) -> None:
    file, log = write(tmp_path, [*reversed(pods), BYSTANDER]), NODE / "dmesg.txt"
    doctor = ("doctor", NODE / "node.tar.gz", "-f", file)

    assert kind_of_size_advice(advice_of("explain-oom", log, "-f", file)) == expected
    assert (
        memqos(*doctor).code
        == memqos(*doctor, "--kernel-log", log).code
        == int(expected != "applied")
    )


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("killed", [ENDED, victim(NEW, phase="Running")], ids=["ended", "resized"])
@pytest.mark.parametrize(
    ("spec", "minute", "container", "counts"),
    [
        (NEW, 40, "app", True),
        (app("2Gi", "32Mi"), 40, "app", True),
        (app("4Gi"), 40, "app", True),
        (app("1Gi"), 40, "app", False),
        (NEW, 20, "app", False),
        (NEW, 40, "sidecar", False),
    ],
)
def test_limit_is_no_cure_if_a_newer_pod_was_killed_with_it_in_the_same_container(
    tmp_path: Path, killed: Object, spec: Object, minute: int, container: str, counts: bool
) -> None:
    other = pod(spec, minute, containerStatuses=killed_in(container))
    file = write(tmp_path, [killed, other, pod(NEW)])

    advice = advice_of("explain-oom", NODE / "dmesg.txt", "-f", file)

    assert (kind_of_size_advice(advice) == "killed-too") is counts


@pytest.mark.parametrize(("container", "exit_code"), [("app", 1), ("sidecar", 0)])
def test_raised_limit_in_the_cgroup_is_no_cure_if_a_newer_pod_was_killed_elsewhere(
    tmp_path: Path, container: str, exit_code: int
) -> None:
    case, node = CASES / "doctor" / "pending-resize-is-undone", tmp_path / "node"
    extract_archive(case / "node.tar.gz", node)
    for limit in node.glob("**/memory.max"):
        limit.write_text(limit.read_text().replace(str(256 << 20), str(2 << 30)))
    bystander, resized = json.loads((case / "pods.json").read_text())["items"]
    del resized["status"]["conditions"]
    newer = pod(NEW, containerStatuses=killed_in(container))
    newer["metadata"]["creationTimestamp"] = "2026-12-30T09:55:00Z"
    file = write(tmp_path, [bystander, resized, newer])
    (root,) = (path.parent for path in node.glob("**/proc"))

    assert memqos("doctor", root, "--kernel-log", case / "dmesg.txt", "-f", file).code == exit_code


@pytest.mark.parametrize(
    ("killed_phase", "larger_phase", "exit_code"),
    [("Running", "Pending", 1), ("Running", "Running", 1), ("Failed", "Running", 0)],
)
def test_second_raise_is_a_cure_only_after_its_rollout(
    tmp_path: Path, killed_phase: str, larger_phase: str, exit_code: int
) -> None:
    killed = pod(app("512Mi"), 40, killed_phase, containerStatuses=killed_in("app"))
    file = write(tmp_path, [ENDED, killed, pod(NEW, 50, larger_phase), BYSTANDER])

    assert memqos("doctor", NODE / "node.tar.gz", "-f", file).code == exit_code


def test_pending_resize_of_a_pod_without_an_owner_gets_no_edit(tmp_path: Path) -> None:
    bare = copy.deepcopy(RESIZING)
    del bare["metadata"]["ownerReferences"]

    assert kind_of_size_advice(advice_of("explain-oom", write(tmp_path, [bare]))) == "resizing"


def test_raised_pod_level_limit_leaves_only_the_container_to_edit(tmp_path: Path) -> None:
    pods = [victim(pod_level("256Mi", "256Mi")), pod(pod_level("2Gi", "256Mi"))]

    advice = advice_of("explain-oom", write(tmp_path, pods))

    assert advice["fields"] == {"containers[app].resources.limits.memory": "512Mi"}


@pytest.mark.parametrize("log", [[], [NODE / "dmesg.txt", "-f"]], ids=["pods", "log"])
@pytest.mark.parametrize(
    ("others", "limit"),
    [
        ([pod(NEW, 20)], "2Gi"),
        ([pod(app("300Mi"), 20)], "300Mi"),
        ([pod(app("500M"), 20)], "477Mi"),
        ([pod(app("1Gi"), 20), pod(NEW, 10)], "1Gi"),
        ([pod(app("200Mi"), 20)], "512Mi"),
        ([pod(app(None), 20)], "512Mi"),
        ([pod(app("300Mi"), 20, "Pending")], "512Mi"),
        (
            [pod(app("300Mi"), 20), pod(app("300Mi"), 10, containerStatuses=killed_in("app"))],
            "512Mi",
        ),
    ],
)
def test_lowered_limit_goes_back_to_one_that_an_older_pod_runs_with(
    tmp_path: Path, others: list[Object], limit: str, log: list[str | Path]
) -> None:
    report = memqos("explain-oom", *log, write(tmp_path, [RUNNING, *others]), "-o", "json").json

    (advice,) = [
        kill["diagnoses"][0]["advice"] for kill in report["kills"] if kill["pod"] == "shop/pod0"
    ]
    assert advice["fields"] == {"containers[app].resources.limits.memory": limit}
    assert "512Mi" in advice["explanation"]  # The doubled size stays as the second choice.


def test_unquoted_timestamps_in_yaml_show_that_a_limit_was_lowered(tmp_path: Path) -> None:
    file = write(tmp_path, [RUNNING, pod(NEW, 20)])
    file.write_text(yaml.safe_dump(json.loads(file.read_text())).replace("'", ""))

    assert (
        kind_of_size_advice(advice_of("explain-oom", NODE / "dmesg.txt", "-f", file)) == "lowered"
    )


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ([pod(app("3Gi", "1Gi"))], "applied"),
        ([pod(app("3Gi", "1023Mi"))], "edit"),
        ([pod(app("6Gi", "768Mi"))], "edit"),
        ([pod(app("900Mi", "900Mi"))], "applied"),
        ([pod({**app(None), "resources": sizes("3Gi", "2Gi")})], "applied"),
        ([pod(app("3Gi", "2Gi"), deleted=True)], "in-words"),
        ([pod(app("3Gi", "2Gi"), 50, "Pending")], "not-running"),
        ([pod(app("3Gi", "2Gi")), pod(app("3Gi", "768Mi"), 51)], "partly"),
    ],
)
def test_advice_for_an_eviction_follows_the_current_pods(
    tmp_path: Path, others: list[Object], expected: str
) -> None:
    file = write(tmp_path, [EVICTED, *others, BYSTANDER])

    for command in (("explain-oom",), ("doctor", NODE / "node.tar.gz", "-f")):
        assert kind_of_size_advice(advice_of(*command, file, code="eviction")) == expected


@pytest.mark.parametrize(
    ("name", "owner", "expected"),
    [
        ("web-5d8f7c6b9d-x2x7k", "ReplicaSet/web-7c9b6d5f84", "applied"),
        ("web-29977030-x2x7k", "Job/web-29977050", "applied"),
        ("web-x2x7k", "DaemonSet/web", "applied"),
        ("web-1", "StatefulSet/web", "applied"),
        ("pod0", "StatefulSet/web", "applied"),  # The successor has the victim's name.
        ("web", "ReplicaSet/web-7c9b6d5f84", "edit"),
        ("web-1", "ReplicaSet/web-7c9b6d5f84", "edit"),
        ("web-1", "Workflow/web", "edit"),
    ],
)
def test_deleted_victim_belongs_to_the_workload_that_could_have_named_it(
    tmp_path: Path, name: str, owner: str, expected: str
) -> None:
    events = write(tmp_path, [eviction_event(name)], "events.json")
    pods = write(tmp_path, [pod(app("3Gi", "2Gi"), owner=owner)])

    assert (
        kind_of_size_advice(advice_of("explain-oom", events, "-f", pods, code="eviction"))
        == expected
    )


@pytest.mark.parametrize(
    ("replica", "fields", "exit_code"),
    [
        (app("256Mi", "230Mi", cpu="1"), None, 0),
        (
            app("1000Mi", "1000Mi", cpu="1"),
            {"containers[app].resources.requests.memory": "900Mi"},
            1,
        ),
    ],
)
def test_request_for_protected_cache_follows_the_current_limit(
    tmp_path: Path, replica: Object, fields: Object | None, exit_code: int
) -> None:
    text = (NODE / "dmesg.txt").read_text().replace("/burstable", "")
    text = text.replace("/" + "01ab" * 16, "", 2)  # The pod's cgroup was full.
    text = text.replace("] anon 267821056", "] anon 0").replace("] file 0", "] file 267821056")
    log = tmp_path / "dmesg.txt"
    log.write_text(text.replace("inactive_file 0", "inactive_file 267821056"))
    file = write(tmp_path, [GUARANTEED, pod(replica), BYSTANDER])

    assert (
        advice_of("explain-oom", log, "-f", file, code="protected-page-cache")["fields"] == fields
    )
    assert (
        memqos("doctor", NODE / "node.tar.gz", "--kernel-log", log, "-f", file).code == exit_code
    )


STALLS = [
    ("request-fix-targets-the-template", "scan", "pressure"),
    ("stalled-leak-only-gets-more", "feed", "livelock-suspected"),
]


def stalled_pod(case: str, container: str) -> Any:
    pods = json.loads((CASES / "doctor" / case / "pods.json").read_text())["items"]
    return next(item for item in pods if item["metadata"]["name"].startswith(container))


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups"])
@pytest.mark.parametrize(("case", "container", "code"), STALLS)
def test_stall_gets_no_size_below_that_of_a_replica_on_another_node(
    tmp_path: Path, command: str, case: str, container: str, code: str
) -> None:
    spec = {"containers": [{"name": container, "resources": sizes("2Gi")}]}
    larger = pod(spec, None, owner=f"ReplicaSet/{container}-7c9b6d5f84", namespace="default")
    file = write(tmp_path, [stalled_pod(case, container), larger])

    advice = advice_of(
        command, "--root", CASES / "doctor" / case / "node.tar.gz", "-f", file, code=code
    )

    assert kind_of_size_advice(advice) == "partly"


@pytest.mark.parametrize(("case", "container", "code"), STALLS)
def test_stalled_pod_of_a_statefulset_may_have_to_be_deleted(
    tmp_path: Path, case: str, container: str, code: str
) -> None:
    stalled = stalled_pod(case, container)
    stalled["metadata"]["ownerReferences"][0]["kind"] = "StatefulSet"
    file = write(tmp_path, [stalled])

    advice = advice_of("doctor", CASES / "doctor" / case / "node.tar.gz", "-f", file, code=code)

    assert any("StatefulSet" in caution for caution in advice["sideEffects"])


@pytest.mark.parametrize(
    ("facts", "replica", "count"),
    [
        ({"phase": "Running"}, OLD, 1),
        ({"phase": "Running"}, NEW, 1),
        ({"phase": "Running", "deleted": True}, OLD, 0),
        ({"phase": "Failed"}, OLD, 0),
    ],
)
def test_only_a_killed_pod_that_its_statefulset_keeps_is_to_be_deleted(
    tmp_path: Path, facts: Object, replica: Object, count: int
) -> None:
    pods = [victim(owner="StatefulSet/db", **facts), pod(replica, owner="StatefulSet/db")]

    assert str(advice_of("explain-oom", write(tmp_path, pods))).count("delete") == count


@pytest.mark.parametrize(("raised", "exit_code"), [(1, 0), (0, 1)], ids=["killed", "other"])
def test_only_the_killed_one_of_two_containers_with_equal_limits_needs_the_fix(
    tmp_path: Path, raised: int, exit_code: int
) -> None:
    case = CASES / "doctor" / "statefulset-keeps-its-broken-pod"
    (killed,) = json.loads((case / "daemonset.json").read_text())["items"]
    killed["metadata"]["deletionTimestamp"] = killed["metadata"]["creationTimestamp"]
    containers = copy.deepcopy(killed["spec"]["containers"])
    containers[raised]["resources"] = sizes("2Gi")
    larger = pod({"containers": containers}, None, owner="DaemonSet/db", namespace="data")
    file = write(tmp_path, [killed, larger])

    result = memqos("doctor", case / "node.tar.gz", "--kernel-log", case / "dmesg.txt", "-f", file)

    assert result.code == exit_code


@pytest.mark.parametrize(("minute", "exit_code"), [(20, 1), (50, 0)], ids=["earlier", "later"])
def test_only_a_later_run_cures_the_kills_of_a_cronjobs_deleted_pods(
    tmp_path: Path, minute: int, exit_code: int
) -> None:
    case = CASES / "doctor" / "kills-recur-in-deleted-pods"
    log = case / "cron-dmesg.txt"
    extract_archive(case / "cron.tar.gz", tmp_path / "node")
    (pod_logs,) = tmp_path.glob("**/var/log/pods")
    last_uid = re.findall(r"pod([0-9a-f_-]{36})", log.read_text())[-1].replace("_", "-")
    (pod_logs / f"shop_web-29977030-x2x7k_{last_uid}" / "app").mkdir(parents=True)
    larger = run(NEW, minute, "Succeeded")
    larger["metadata"]["name"] = f"web-299770{minute}-q4mdl"
    file = write(tmp_path, [*json.loads((case / "cron-pods.json").read_text())["items"], larger])

    result = memqos("doctor", pod_logs.parents[2], "--kernel-log", log, "-f", file)

    assert result.code == exit_code


@pytest.mark.parametrize(
    ("size", "minute", "expected"),
    [("768Mi", 50, "lowered"), ("768Mi", 10, "partly"), ("800Mi", 50, "partly")],
)
def test_replica_with_the_request_of_a_deleted_victim_can_show_that_it_was_lowered(
    tmp_path: Path, size: str, minute: int, expected: str
) -> None:
    pods = [pod(app("3Gi", "2Gi"), 20), pod(app("3Gi", size), minute)]
    file = write(tmp_path, [eviction_event("web-5d8f7c6b9d-x2x7k"), *pods])

    assert kind_of_size_advice(advice_of("explain-oom", file, code="eviction")) == expected


@pytest.mark.parametrize(("minute", "state"), [(50, "lowered"), (10, "partly-applied")])
def test_replica_with_the_limit_of_a_deleted_victim_can_show_that_it_was_lowered(
    tmp_path: Path, minute: int, state: str
) -> None:
    file = write(tmp_path, [pod(NEW, 20), pod(OLD, minute)])
    pods = pods_to_audit(json.loads(file.read_text())["items"])
    node = KnownNode(pod_names={KILLED["metadata"]["uid"]: "shop/web-5d8f7c6b9d-x2x7k"})

    (kill,) = explain_text((NODE / "dmesg.txt").read_text(), pods, node=node).events

    assert kill.diagnoses[0].advice.fix_state == state


@pytest.mark.parametrize("order", [1, -1], ids=["log-first", "pods-first"])
def test_yaml_pods_in_a_log_of_kills_are_refused(tmp_path: Path, order: int) -> None:
    pods = yaml.safe_dump(json.loads((NODE / "pods.json").read_text()))
    file = tmp_path / "notes.txt"
    file.write_text("".join([(NODE / "dmesg.txt").read_text(), pods][::order]))

    assert memqos("explain-oom", file).code == 3
    assert memqos("doctor", NODE / "node.tar.gz", "--kernel-log", file).code == 3


@pytest.mark.parametrize(("kind", "is_leak"), [("DaemonSet", True), ("Workflow", False)])
def test_kills_at_two_limits_are_a_leak_only_in_replicas(
    tmp_path: Path, kind: str, is_leak: bool
) -> None:
    statuses = json.loads(json.dumps(KILLED["status"]["containerStatuses"]).replace("T09", "T10"))
    later = pod(NEW, 50, "Failed", owner=f"{kind}/web", containerStatuses=statuses)
    file = write(tmp_path, [victim(owner=f"{kind}/web"), later])

    findings = memqos("explain-oom", file, "-o", "json").json["findings"]

    assert any("earlierLimitBytes" in item["evidence"] for item in findings) is is_leak
