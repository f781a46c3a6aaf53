"""Test whom doctor blames for an eviction, and when the eviction is only a warning."""

import json
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive


pytestmark = pytest.mark.usefixtures("workstation")

# The requests of thumbs, api and orders were raised. search has no current pod.
CURED = CASES / "doctor/pod-at-its-request-is-blamed"
# cache was evicted with a request of 100Mi and no limit. Its replacement has 1210Mi and 1400Mi.
SIZED = CASES / "doctor/sized-pod-is-told-to-shrink"
GIB = 1 << 30


def evictions(node: Path, pods: Path) -> dict[str, Any]:
    findings = memqos("doctor", node, "-f", pods, "-o", "json").json["findings"]
    return {item["container"]: item for item in findings if item["code"] == "eviction"}


def errors(node: Path) -> set[str]:
    found = evictions(node, CURED / "pods.json")
    return {name for name, item in found.items() if item["severity"] == "error"}


def test_running_pods_far_above_their_requests_are_named_once() -> None:
    case = CASES / "doctor/eviction-names-only-its-victims"

    found = evictions(case / "node.tar.gz", case / "pods.json")

    assert [item["evidence"].get("pods") for item in found.values()] == [
        ["shop/search-79f4cf696f-74zvc", "shop/thumbs-6886d6c4c9-rdv5k"],
        None,
    ]


def test_only_a_workload_without_current_pods_remains_an_error() -> None:
    assert errors(CURED / "node.tar.gz") == {"search"}


def test_node_passes_once_every_eviction_is_cured(tmp_path: Path) -> None:
    pods = json.loads((CURED / "pods.json").read_text())
    pods["items"] = [pod for pod in pods["items"] if "search" not in pod["metadata"]["name"]]
    (tmp_path / "pods.json").write_text(json.dumps(pods))

    result = memqos("doctor", CURED / "node.tar.gz", "-f", tmp_path / "pods.json", "-o", "json")

    assert result.code == 0
    assert {area["status"] for area in result.json["areas"]} == {"OK"}


@pytest.mark.parametrize(
    ("cgroup", "growth"),
    [
        ("kubepods.slice/*/*-burstable-pod*.slice", 64 << 20),
        ("system.slice", GIB),
        ("kubepods.slice", GIB),
    ],
    ids=["pods", "daemons", "shortage"],
)
def test_applied_fix_remains_an_error_while_another_eviction_is_likely(
    tmp_path: Path, cgroup: str, growth: int
) -> None:
    extract_archive(CURED / "node.tar.gz", tmp_path)
    for path in tmp_path.glob(f"sys/fs/cgroup/{cgroup}/memory.current"):
        path.write_text(f"{int(path.read_text()) + growth}\n")

    assert errors(tmp_path) == {"search", "thumbs", "api", "orders"}


def test_unknown_reservation_does_not_show_a_cure(tmp_path: Path) -> None:
    extract_archive(CURED / "node.tar.gz", tmp_path)
    (tmp_path / "var/lib/kubelet/config.yaml").unlink()

    assert errors(tmp_path) == {"search", "thumbs", "api", "orders"}


def read_pods(case: Path) -> Any:
    return json.loads((case / "pods.json").read_text())


def find_pod(pods: Any, workload: str, phase: str) -> Any:
    replicas = (pod for pod in pods["items"] if pod["metadata"]["name"].startswith(workload))
    return next(pod for pod in replicas if pod["status"]["phase"] == phase)


def add_replica(pods: Any, workload: str, resources: dict[str, Any]) -> Any:
    """Add a replica on another node, so that only its spec can decide the result."""
    replica = deepcopy(find_pod(pods, workload, "Running"))
    replica["metadata"].update(name=replica["metadata"]["name"][:-5] + "b4b4b", uid="replica")
    replica["spec"]["nodeName"] = "another-node"
    replica["spec"]["containers"][0]["resources"] = resources
    replica["status"] = {"phase": "Running"}
    pods["items"].append(replica)
    return replica


def severities(case: Path, pods: Any, tmp_path: Path) -> dict[str, str]:
    (tmp_path / "pods.json").write_text(json.dumps(pods))
    found = evictions(case / "node.tar.gz", tmp_path / "pods.json")
    return {container: item["severity"] for container, item in found.items()}


@pytest.mark.parametrize(("is_terminating", "severity"), [(True, "warning"), (False, "error")])
def test_cured_eviction_stays_a_warning_while_an_old_replica_is_terminating(
    tmp_path: Path, is_terminating: bool, severity: str
) -> None:
    pods = read_pods(CURED)
    old = add_replica(pods, "thumbs", {"requests": {"memory": "16Mi"}})
    if is_terminating:
        old["metadata"]["deletionTimestamp"] = old["metadata"]["creationTimestamp"]

    assert severities(CURED, pods, tmp_path)["thumbs"] == severity


@pytest.mark.parametrize(
    ("requested", "limit", "severity"),
    [
        ("1210Mi", "1400Mi", "warning"),
        ("300Mi", "400Mi", "warning"),
        ("101Mi", None, "error"),
        ("100Mi", "1400Mi", "error"),
        ("1210Mi", "8Gi", "error"),
    ],
)
def test_fix_without_sizes_needs_a_higher_request_and_a_limit_that_fits_in_every_pod(
    tmp_path: Path, requested: str, limit: str | None, severity: str
) -> None:
    pods = read_pods(SIZED)
    limits = {"memory": limit} if limit else {}
    add_replica(pods, "cache", {"requests": {"memory": requested}, "limits": limits})

    assert severities(SIZED, pods, tmp_path) == {"app": severity}


@pytest.mark.parametrize(("requested", "severity"), [("1210Mi", "warning"), ("100Mi", "error")])
def test_higher_request_can_be_set_at_the_pod_level(
    tmp_path: Path, requested: str, severity: str
) -> None:
    pods = read_pods(SIZED)
    replica = add_replica(
        pods, "cache", {"requests": {"memory": "100Mi"}, "limits": {"memory": "1400Mi"}}
    )
    replica["spec"]["resources"] = {"requests": {"memory": requested}}

    assert severities(SIZED, pods, tmp_path) == {"app": severity}


def test_container_that_the_fix_does_not_name_needs_no_limit(tmp_path: Path) -> None:
    pods = read_pods(SIZED)
    evicted = find_pod(pods, "cache", "Failed")
    evicted["status"]["message"] += (
        "Container proxy was using 8Mi, request is 0, has larger consumption of memory. "
    )
    for pod in (evicted, find_pod(pods, "cache", "Running")):
        pod["spec"]["containers"].append({"name": "proxy"})

    assert list(severities(SIZED, pods, tmp_path).values()) == ["warning"]
