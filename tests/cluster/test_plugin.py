"""Tests for the kubectl plugin against a real API server, with simulated kubelets."""

import gzip
import json
import os
import pty
import re
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from threading import Event
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from memqos.adapters.cluster.kubectl import Kubectl
from memqos.adapters.cluster.proxy import open_proxy
from memqos.errors import HostIOError
from memqos_cli.plugin.main import run_plugin
from tests.support.cluster.control_plane import ControlPlane, wait_for
from tests.support.cluster.objects import (
    TIERED,
    bind_shipped_roles,
    create_pod,
    eviction_event,
    node_object,
    plugin,
    pod_object,
)
from tests.support.commands.cases import CASES
from tests.support.docs.examples import EXAMPLES
from tests.support.docs.screens import PAGES, check_screens
from tests.support.docs.snippets import run_shell
from tests.support.kubelet.header import KUBELET_HEADER


GIB = 1 << 30
READERS = "/api/v1/namespaces/memqos-reader/pods"
READ_NODE = "validate-checkpoint --node node-1 -n memqos-reader --image memqos"


@pytest.fixture(scope="module")
def cluster(control_plane: ControlPlane) -> ControlPlane:
    """Create the cluster that the documentation shows."""
    bind_shipped_roles(control_plane)
    nodes: list[tuple[str, str, dict[str, Any]]] = [
        ("v1.37.0", "web", TIERED),
        ("v1.37.0", "web", TIERED),
        ("v1.36.3", "batch", {"memoryThrottlingFactor": 0.9, "memoryManagerPolicy": "Static"}),
    ]
    reserved = {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "100Mi"}}]}
    for number, (version, pool, config) in enumerate(nodes, start=1):
        node = node_object(f"node-{number}", version, f"10.1.0.{number}")
        node["metadata"]["labels"] = {"pool": pool}
        control_plane.call("POST", "/api/v1/nodes", node)
        control_plane.kubelets.configs[f"10.1.0.{number}"] = config | reserved
    create_pod(control_plane, pod_object("shop/web-a", "node-1", "1Gi", "1Gi", "web"))
    create_pod(control_plane, pod_object("shop/web-b", "node-2", "1Gi", "1Gi", "web"))
    create_pod(control_plane, pod_object("batch/db", "node-1", "12Gi", "14Gi"))
    return control_plane


@pytest.fixture
def hanging(cluster: ControlPlane) -> Iterator[Event]:
    """Make the kubelet of node-3 hang. The event is set when it gets a request."""
    cluster.kubelets.hanging["10.1.0.3"] = Event()
    yield cluster.kubelets.hanging["10.1.0.3"]
    cluster.kubelets.hanging.clear()


@contextmanager
def restricted_to(plane: ControlPlane, verbs: str, resources: str) -> Iterator[None]:
    """Grant permissions to the user named "restricted"."""
    plane.kubectl("create", "clusterrole", "test", f"--verb={verbs}", f"--resource={resources}")
    plane.kubectl(
        "create", "clusterrolebinding", "test", "--clusterrole=test", "--user=restricted"
    )
    try:
        yield
    finally:
        plane.kubectl("delete", "clusterrole,clusterrolebinding", "test")


@contextmanager
def running(
    plane: ControlPlane, arguments: str, stderr: int = subprocess.PIPE, **variables: str
) -> Iterator[subprocess.Popen[str]]:
    """Start the plugin in its own process group, as a shell does."""
    with subprocess.Popen(
        ["kubectl", "memqos", *arguments.split(), "--context=node-reader"],
        env=plane.environment | variables,
        stdout=subprocess.DEVNULL,
        stderr=stderr,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield process
        finally:
            process.terminate()
    plane.call("DELETE", f"{READERS}?gracePeriodSeconds=0")  # no kubelet completes a deletion


def live_readers(plane: ControlPlane) -> list[Any]:
    pods = plane.call("GET", READERS)["items"]
    return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]


def test_screens_match_real_output_with_the_viewer_role(cluster: ControlPlane) -> None:
    def run(command: str) -> str | None:
        if not command.startswith("kubectl memqos "):
            return None
        result = plugin(cluster, command.removeprefix("kubectl memqos "))
        assert result.code == 0, result.out + result.err
        assert not re.search(r"forbidden|/memqos-\w+/", result.out + result.err)
        return result.out

    for page in PAGES:
        check_screens(page, run)


def test_status_diff_reads_usage_with_the_viewer_role(
    cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch
) -> None:
    uid = cluster.call("GET", "/api/v1/namespaces/batch/pods/db")["metadata"]["uid"]
    app = {"name": "app", "memory": {"usageBytes": 13 * GIB, "rssBytes": 13 * GIB}}
    summary = {"pods": [{"podRef": {"uid": uid}, "containers": [app]}]}
    monkeypatch.setitem(cluster.kubelets.summaries, "10.1.0.1", summary)
    patch = KUBELET_HEADER + "memoryThrottlingFactor: 0.25"  # 12.5Gi

    status = plugin(cluster, "status --diff - -o json", stdin=patch).json

    assert [node["status"] for node in status["nodes"]] == ["FAIL", "OK", "OK"]
    assert status["nodes"][0]["findings"]["would-stall"] == 1


def test_status_sums_all_namespaces_and_groups_by_workload(cluster: ControlPlane) -> None:
    status = plugin(cluster, "status -o json").json

    protection = status["nodes"][0]["protection"]
    assert (protection["minBytes"], protection["lowBytes"]) == (GIB, 12 * GIB)
    (group,) = [group for group in status["findings"] if group["code"] == "min-equals-max"]
    assert (group["workload"], group["nodes"]) == ("Deployment/shop/web", ["node-1", "node-2"])
    assert yaml.safe_load(plugin(cluster, "status -o yaml").out) == status


@pytest.mark.parametrize(
    "selector", ["-l pool=batch", "--node node/node-3", "--field-selector metadata.name=node-3"]
)
def test_status_selects_nodes(cluster: ControlPlane, selector: str) -> None:
    nodes = plugin(cluster, f"status {selector} -o json").json["nodes"]

    assert [node["name"] for node in nodes] == ["node-3"]


def test_status_diff_fails_nodes_whose_kubelet_would_not_start(cluster: ControlPlane) -> None:
    patch = KUBELET_HEADER + "featureGates: {MemoryQoS: false}"

    result = plugin(cluster, "status --diff - -o json", stdin=patch)

    assert result.code == 1, result.err
    assert [node["status"] for node in result.json["nodes"]] == ["FAIL", "FAIL", "OK"]


def test_status_shows_a_new_eviction_threshold(cluster: ControlPlane) -> None:
    patch = KUBELET_HEADER + "evictionHard: {memory.available: 1Gi}"
    command = "status --node node-1 --diff -"

    (node,) = plugin(cluster, f"{command} -o json", stdin=patch).json["nodes"]

    assert node["proposed"]["behavior"]["evictionThreshold"]["after"] == "1Gi"
    assert "threshold changes from 100Mi to 1Gi" in plugin(cluster, command, stdin=patch).out


def test_status_diff_removes_a_feature_gate_that_is_null(
    cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = {"featureGates": {"NodeSwap": True, "MemoryQoS": False}}
    monkeypatch.setitem(cluster.kubelets.configs, "10.1.0.3", config)
    command = "status --node node-3 --diff - --diff-version 1.37 -o json"
    patch = KUBELET_HEADER + "memoryThrottlingFactor: 0.8\n"

    result = plugin(
        cluster, command, stdin=patch + "featureGates: {NodeSwap: null, MemoryQoS: null}"
    )

    assert result.code == 0, result.err
    assert result.json["nodes"][0]["proposed"]["settings"]["memoryThrottlingFactor"] == 0.8


def test_status_diff_names_a_value_of_the_wrong_type(
    cluster: ControlPlane, tmp_path: Path
) -> None:
    file = tmp_path / "next.yaml"
    file.write_text(KUBELET_HEADER + "featureGates: {NodeSwap: maybe}")

    result = plugin(cluster, f"status --diff {file}")

    assert result.code == 3
    assert "line 3: $.featureGates.NodeSwap" in result.err


@pytest.mark.parametrize(("options", "code"), [("", 3), ("--fail-on warning", 1)])
def test_status_continues_after_an_unreachable_node(
    cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch, options: str, code: int
) -> None:
    monkeypatch.delitem(cluster.kubelets.configs, "10.1.0.1")

    result = plugin(cluster, f"status -o json {options}")

    assert result.code == code
    assert [node["settings"] is None for node in result.json["nodes"]] == [True, False, False]


@pytest.mark.usefixtures("hanging")
def test_status_times_out_on_a_hanging_kubelet(cluster: ControlPlane) -> None:
    (node,) = plugin(cluster, "status -l pool=batch --timeout 500ms -o json").json["nodes"]

    assert node["status"] == "UNKNOWN"
    assert [note["message"] for note in node["notes"]] == [
        "configz: the request timed out after 0.5s"
    ]


@pytest.mark.parametrize(
    ("granted", "missing"), [("nodes,pods", "nodes/proxy"), ("nodes,nodes/proxy", "pods")]
)
def test_status_names_a_missing_permission_once(
    cluster: ControlPlane, granted: str, missing: str
) -> None:
    with restricted_to(cluster, "get,list", granted):
        result = plugin(cluster, "status", user="restricted")

    assert result.code == 3
    rows = re.findall(r"^(node-.*?) +v1.* - +UNKNOWN$", result.out, re.MULTILINE)
    assert rows == ["node-1 (+1)", "node-3"]
    assert result.out.count(f'"{missing}"') == 1


def test_status_without_nodes_proxy_names_a_command_that_works(
    cluster: ControlPlane, tmp_path: Path
) -> None:
    with restricted_to(cluster, "get,list", "nodes,pods"):
        screen = plugin(cluster, "status", user="restricted").out
        (pipe,) = re.findall(r"(?m)^  kubectl (.*)", screen)
        command = f"kubectl --context=restricted {pipe} -o json"
        plan = json.loads(run_shell(command, tmp_path, cluster.environment))

    pods = {cgroup["pod"] for cgroup in plan["cgroups"]}
    assert pods == {None, "Pod/shop/web-a", "Pod/shop/web-b", "Pod/batch/db"}


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_interrupted_status_stops_its_proxy_without_waiting_for_kubelets(
    cluster: ControlPlane, hanging: Event, tmp_path_factory: pytest.TempPathFactory, number: int
) -> None:
    directory = tmp_path_factory.mktemp("tmp")
    with running(cluster, "status --timeout 1h", TMPDIR=str(directory)) as process:
        assert hanging.wait(300)
        (proxy,) = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        assert [path.stat().st_mode & 0o777 for path in directory.iterdir()] == [0o700]
        os.killpg(process.pid, number)

        assert process.communicate(timeout=120)[1] == ""
    assert process.returncode == 128 + number
    assert not Path("/proc", proxy).exists()
    assert list(directory.iterdir()) == []


def test_proxy_does_not_outlive_a_killed_plugin(
    cluster: ControlPlane, hanging: Event, tmp_path_factory: pytest.TempPathFactory
) -> None:
    directory = tmp_path_factory.mktemp("tmp")
    with running(cluster, "status --timeout 1h", TMPDIR=str(directory)) as process:
        assert hanging.wait(300)
        (proxy,) = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        process.kill()

    wait_for("the end of the proxy", lambda: not Path("/proc", proxy, "exe").exists())


def test_status_shows_progress_on_a_terminal(cluster: ControlPlane) -> None:
    screen, terminal = pty.openpty()
    with running(cluster, "status", stderr=terminal, TERM="xterm") as process:
        os.close(terminal)
        text = b""
        with os.fdopen(screen, "rb", buffering=0) as output, suppress(OSError):  # EIO at exit
            while chunk := output.read(4096):
                text += chunk
        process.wait(300)

    assert b"3/3" in text


def test_proxy_lists_every_page_and_no_other_resource(
    cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in cluster.environment.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr("memqos.adapters.cluster.api._PAGE_SIZE", 1)

    with open_proxy(Kubectl()) as api:
        assert [pod["metadata"]["name"] for pod in api.list("pods")] == ["db", "web-a", "web-b"]
        with pytest.raises(HostIOError, match="Forbidden"):
            list(api.list("secrets"))


@pytest.mark.parametrize(
    ("selection", "shown"),
    [
        ("--node node/node-1", {"Pod/shop/web-a", "Pod/batch/db"}),
        ("--node node-1 -n shop", {"Pod/shop/web-a"}),
        ("--node node-1 -A -l app=web", {"Pod/shop/web-a"}),
        ("--node node-1 --field-selector metadata.name=db", {"Pod/batch/db"}),
        ("-nbatch", {"Pod/batch/db"}),
    ],
)
def test_plan_shows_the_selection_but_sums_all_pods(
    cluster: ControlPlane, selection: str, shown: set[str]
) -> None:
    cgroups = plugin(cluster, f"plan-cgroups {selection} -ojson").json["cgroups"]

    assert cgroups[0]["files"]["memory.min"] == str(13 * GIB)
    assert {cgroup["pod"] for cgroup in cgroups} == {None, *shown}


def test_plan_without_all_pods_reports_unknown_totals(cluster: ControlPlane) -> None:
    with restricted_to(cluster, "get", "nodes,nodes/proxy"):
        result = plugin(cluster, "plan-cgroups -n shop --node node-1", user="restricted")

    assert (result.code, result.out) == (3, "")
    assert "cannot calculate node totals" in result.err


def test_plan_for_a_node_without_a_kubelet_is_unknown(
    cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delitem(cluster.kubelets.configs, "10.1.0.3")

    result = plugin(cluster, "plan-cgroups --node node-3 --fail-on warning")

    assert (result.code, result.out) == (3, "")


def test_plan_without_permission_for_configz_is_unknown(cluster: ControlPlane) -> None:
    with restricted_to(cluster, "get,list", "nodes,pods"):
        result = plugin(cluster, "plan-cgroups --node node-1 -o json", user="restricted")

    assert (result.code, result.json["status"]) == (3, "UNKNOWN")
    assert '"nodes/proxy"' in result.json["notes"][0]["message"]


def test_plan_adds_manifests_to_a_node_without_pods(cluster: ControlPlane) -> None:
    pod = {"apiVersion": "v1", "kind": "Pod"} | pod_object("shop/new", "node-3", "1Gi", "2Gi")

    plan = plugin(cluster, "plan-cgroups -f - --node node-3 -ojson", stdin=json.dumps(pod)).json

    assert plan["kubeletVersion"] == "1.36"
    assert {cgroup["pod"] for cgroup in plan["cgroups"]} == {None, "Pod/shop/new"}


def test_local_settings_do_not_override_the_real_node(cluster: ControlPlane) -> None:
    result = subprocess.run(
        ["kubectl", "memqos", "plan-cgroups", "--node=node-3"],
        env=cluster.environment | {"MEMQOS_KUBELET_VERSION": "1.37", "MEMQOS_OUTPUT": "json"},
        capture_output=True,
        check=True,
    )

    assert json.loads(result.stdout)["kubeletVersion"] == "1.36"


def test_plan_treats_the_old_default_factor_as_unset(cluster: ControlPlane) -> None:
    result = plugin(cluster, "plan-cgroups --node node-3 --diff-version 1.37 -o json")

    assert result.json["memoryThrottlingFactor"] is None
    assert "throttling-factor" in [note["needs"] for note in result.json["notes"]]


type Doctor = Callable[[str, str, Path], str]


@pytest.fixture
def doctor(
    cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Doctor:
    """Return a function that runs doctor as a user, for a node whose files are in a snapshot."""
    for name, value in cluster.environment.items():
        monkeypatch.setenv(name, value)
    reader = Mock(uid="reader")  # This cluster has no kubelet to run the pod.
    monkeypatch.setattr("memqos_cli.plugin.inputs.reader_pod", lambda *_: nullcontext(reader))

    def run(user: str, node: str, snapshot: Path) -> str:
        reader.read_snapshot.return_value = gzip.decompress(snapshot.read_bytes())
        run_plugin(f"doctor --node {node} -n memqos-reader --image x --context {user}".split())
        return " ".join("".join(capsys.readouterr()).split())

    return run


def test_doctor_reads_the_events_of_its_node_if_it_has_permission(
    cluster: ControlPlane, doctor: Doctor
) -> None:
    events = [
        eviction_event("shop/db-0", "node-1"),
        eviction_event("shop/db-1", "node-2"),
        eviction_event("shop/db-2", ""),
    ]
    cluster.create_all("/api/v1/namespaces/shop/events", events)

    permitted = doctor("viewer", "node-1", EXAMPLES / "memory-qos.tar.gz")
    with restricted_to(cluster, "get,list", "nodes,pods"):
        denied = doctor("restricted", "node-1", EXAMPLES / "memory-qos.tar.gz")

    assert set(re.findall(r"shop/db-\d", permitted)) == {"shop/db-0"}
    assert "list events" not in permitted
    assert "shop/db-0" not in denied
    assert denied.count("list events") == denied.count("permission to list events") == 1


def test_doctor_blames_a_full_node_if_it_may_list_its_events(
    cluster: ControlPlane, doctor: Doctor
) -> None:
    case = CASES / "doctor/node-wide-kill-of-a-job"
    items = json.loads((case / "cluster.json").read_text())["items"]
    for item in items:
        del item["metadata"]["uid"], item["metadata"]["resourceVersion"]
    (pod,) = (item for item in items if item["kind"] == "Pod")
    (event,) = (item for item in items if item.get("reason") == "SystemOOM")
    path = f"/api/v1/namespaces/shop/pods/{pod['metadata']['name']}"
    cluster.call("PUT", f"{path}/status", create_pod(cluster, pod) | {"status": pod["status"]})
    cluster.call("POST", "/api/v1/namespaces/default/events", event)

    try:
        permitted = doctor("viewer", "node-1", case / "node.tar.gz")
        with restricted_to(cluster, "get,list", "nodes,pods"):
            denied = doctor("restricted", "node-1", case / "node.tar.gz")
    finally:
        cluster.call("DELETE", f"{path}?gracePeriodSeconds=0")

    assert "error[overcommitted] shop/report-hdth7" in permitted
    assert "1 OOM kill" in permitted
    assert "1536Mi" not in permitted
    assert "error[process-memory] shop/report-hdth7" in denied
    assert denied.count("permission to list events") == 1


def test_list_killable_shows_nodes_and_a_total(cluster: ControlPlane) -> None:
    options = "--all-namespaces=true --as nobody --as-group system:masters"

    result = plugin(cluster, f"list-killable {options} -v", user="admin")

    assert re.search(r"shop/web-b +node-2 ", result.out)
    assert "0 of 3 pods on 2 nodes can be killed" in result.out
    assert result.err == "memqos: the kernel's OOM killer can still kill a pod that Talos spares\n"


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ("plan-cgroups -A", 2, "kubectl memqos status"),
        ("plan-cgroups -n typo", 3, "no pods found"),
        ("list-killable -A --node typo", 3, 'nodes "typo" not found'),
        ("status -l pool=typo", 3, "no nodes found"),
        ("status --server https://127.0.0.1:1", 3, "cannot connect to the cluster"),
        ("status --as nobody", 3, "cannot impersonate"),
    ],
)
def test_error_names_its_cause(
    cluster: ControlPlane, arguments: str, code: int, message: str
) -> None:
    result = plugin(cluster, arguments)

    assert (result.code, result.out) == (code, "")
    assert message in result.err


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT])
def test_reader_pod_is_deleted_on_a_signal(cluster: ControlPlane, number: int) -> None:
    for ignored in (signal.SIGHUP, signal.SIGQUIT):  # under nohup, or in a background job
        signal.signal(ignored, signal.SIG_DFL)
    with running(cluster, READ_NODE) as process:
        wait_for("the reader pod", lambda: live_readers(cluster))
        os.killpg(process.pid, number)

        assert process.wait(120) == 128 + number
        assert live_readers(cluster) == []


def test_concurrent_reader_pods_have_a_deadline_and_requests(cluster: ControlPlane) -> None:
    with running(cluster, READ_NODE), running(cluster, READ_NODE):
        (second,) = wait_for("two reader pods", lambda: live_readers(cluster)[1:])

    assert second["spec"]["activeDeadlineSeconds"] == 600
    assert not second["spec"].get("hostPID")
    assert second["spec"]["containers"][0]["resources"]["requests"].keys() == {"cpu", "memory"}


PULL_FAILURE = {"name": "memqos", "state": {"waiting": {"reason": "ErrImagePull", "message": "x"}}}


@pytest.mark.parametrize(
    ("status", "message"),
    [
        ({"containerStatuses": [PULL_FAILURE]}, "ErrImagePull: x"),
        ({"phase": "Failed", "reason": "OutOfpods", "message": "full"}, "OutOfpods: full"),
        ({"phase": "Running"}, "did not send a complete snapshot"),
    ],
)
def test_failed_reader_pod_is_explained_and_deleted(
    cluster: ControlPlane, status: object, message: str
) -> None:
    with running(cluster, READ_NODE) as process:
        (pod,) = wait_for("the reader pod", lambda: live_readers(cluster))
        cluster.call("PATCH", f"{READERS}/{pod['metadata']['name']}/status", {"status": status})

        assert message in process.communicate(timeout=120)[1]
        assert (process.returncode, live_readers(cluster)) == (3, [])


def test_reader_pod_without_a_status_blames_kubelet(cluster: ControlPlane) -> None:
    with running(cluster, f"{READ_NODE} --pod-running-timeout 1ms") as process:
        assert "no response from kubelet" in process.communicate(timeout=120)[1]
        assert live_readers(cluster) == []


def test_reader_pod_is_not_created_without_all_permissions(cluster: ControlPlane) -> None:
    with restricted_to(cluster, "get,create", "nodes,pods"):
        result = plugin(cluster, READ_NODE, user="restricted")

    assert "you cannot delete pods, create pods/attach" in result.err
    assert cluster.call("GET", READERS)["items"] == []
