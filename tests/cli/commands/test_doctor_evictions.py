"""Test whom doctor blames for an eviction, and when the eviction is only a warning."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.archives import extract_archive
from tests.support.cases import CASES
from tests.support.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

# The requests of thumbs, api and orders were raised. search has no current pod.
CURED = CASES / "doctor/pod-at-its-request-is-blamed"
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
