"""Test that a pod which kubelet rejected is named, and never taken for an OOM kill."""

import json
import re
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

RECORDS = Path(__file__).parents[2] / "data/inputs/real-rejections"
OBJECTS = ("pods.json", "events.json")
MIXES = [
    (log, *others)
    for log in ("kubelet.log", "events.txt", *OBJECTS)
    for size in range(3)
    for others in combinations(OBJECTS, size)
]
NO_ROOM = "Node didn't have enough resource: memory, requested: 4096, used: 1024, capacity: 2048"
NO_NUMA_NODE = "Allocate failed due to [memorymanager] failed to find NUMA nodes"


def rejected_pod(directory: Path, *, is_listed: bool = False, **status: Any) -> Path:
    """Write a pod that kubelet really rejected, with other fields in its status."""
    pod = json.loads((RECORDS / "pods.json").read_text())["items"][0]
    pod["status"] |= status
    document = {"apiVersion": "v1", "kind": "List", "items": [pod]} if is_listed else pod
    (directory / "pod.json").write_text(json.dumps(document))
    return directory / "pod.json"


def codes(report: dict[str, Any]) -> list[str]:
    return [finding["code"] for finding in report["findings"]]


@pytest.mark.parametrize("mix", MIXES, ids=" ".join)
def test_every_mix_of_records_counts_each_pod_once(mix: tuple[str, ...]) -> None:
    log, *others = mix
    files = [f"--filename={RECORDS / name}" for name in others]

    report = memqos("explain-oom", RECORDS / log, *files, "-o", "json").json

    assert codes(report) == ["allocatable-rejection"]
    (group,) = report["groups"]
    assert (group["workload"], group["count"]) == ("default/encoder", 3)
    assert not group["countIsLowerBound"]


@pytest.mark.parametrize("forms", [1, 2])
def test_line_of_older_kubelets_counts_each_pod_once(forms: int, tmp_path: Path) -> None:
    lines = []
    for line in (RECORDS / "kubelet.log").read_text().splitlines():
        older = re.sub(r'"Pod admission denied" podUID="\S+"', '"Predicate failed on Pod"', line)
        lines += [older.replace('reason="OutOfmemory" message=', "err="), line][:forms]
    (tmp_path / "kubelet.log").write_text("\n".join(lines))

    report = memqos("explain-oom", tmp_path / "kubelet.log", "-o", "json").json

    assert codes(report) == ["allocatable-rejection"]
    assert [group["count"] for group in report["groups"]] == [3]


def test_table_of_pods_is_refused_without_asking_for_a_kernel_log() -> None:
    result = memqos("explain-oom", RECORDS / "pods.txt")

    assert result.code == 3
    assert "kubectl get pods -A -o json" in result.err


@pytest.mark.parametrize("is_listed", [False, True])
@pytest.mark.parametrize(
    ("reason", "message", "expected"),
    [
        ("OutOfmemory", f"Pod {NO_ROOM}", ["allocatable-rejection"]),
        ("OutOfmemory", f"Pod was rejected: {NO_NUMA_NODE}", ["numa-rejection"]),
        ("UnexpectedAdmissionError", f"Pod was rejected: {NO_NUMA_NODE}", ["numa-rejection"]),
        ("TopologyAffinityError", "Pod was rejected: a Burstable pod is never pinned", []),
        ("OutOfcpu", f"Pod was rejected: {NO_ROOM.replace('memory', 'cpu')}", []),
        ("NodeAffinity", "Pod was rejected: Predicate NodeAffinity failed", []),
    ],
)
def test_rejected_pod_is_supported_input(
    reason: str, message: str, expected: list[str], tmp_path: Path, *, is_listed: bool
) -> None:
    file = rejected_pod(tmp_path, is_listed=is_listed, reason=reason, message=message)

    assert codes(memqos("explain-oom", file, "-o", "json").json) == expected


def test_failed_pod_without_a_reason_or_container_statuses_is_refused(tmp_path: Path) -> None:
    assert memqos("explain-oom", rejected_pod(tmp_path, reason="", message="")).code == 3


def test_pod_that_had_run_is_not_dated_by_its_start(tmp_path: Path) -> None:
    file = rejected_pod(tmp_path, containerStatuses=[{"name": "app"}])

    (record,) = memqos("explain-oom", file, "-o", "json").json["kills"]

    assert not record["when"]


@pytest.mark.parametrize(("node", "exit_code"), [("node", 1), ("other", 0)])
def test_doctor_fails_only_the_node_of_a_recent_rejection(
    node: str, exit_code: int, tmp_path: Path
) -> None:
    case = CASES / "doctor/eviction-on-another-node"
    pods = json.loads((case / "pods.json").read_text())
    pod = json.loads(rejected_pod(tmp_path, startTime="2026-12-26T07:08:03Z").read_text())
    pod["spec"]["nodeName"] = node
    pods["items"][-1] = pod
    (tmp_path / "pods.json").write_text(json.dumps(pods))

    result = memqos("doctor", case / "node.tar.gz", "-f", tmp_path / "pods.json", "-o", "json")

    assert (result.code, "allocatable-rejection" in codes(result.json)) == (
        exit_code,
        exit_code == 1,
    )
