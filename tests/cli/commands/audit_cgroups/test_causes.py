"""Tests that ``memqos audit-cgroups`` attributes a difference to the right cause."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.memory_qos.audit_command import TIERED, audit, pods_of
from tests.support.memory_qos.cgroups import MIB, captured, changed, scenario, write_tree


NAMES = scenario("idle-systemd")
WEB = NAMES["containers"]["b1"]
BURSTABLE = "/kubepods.slice/kubepods-burstable.slice"
WORKER = Path(__file__).parents[4] / "examples" / "worker-1"


def node(directory: Path, changes: Any) -> Path:
    """Write a tree that matches `TIERED` in kubelet 1.37, apart from the changes."""
    healthy = changed(
        captured("idle-systemd", "t0"), {"/kubepods.slice": {"memory.min": 480 * MIB}}
    )
    return write_tree(directory / "tree", changed(healthy, changes))


def problems(result: CommandResult) -> list[Any]:
    """Return the warnings and errors, apart from the one that every Guaranteed pod gets."""
    return [
        item
        for item in result.json["findings"]
        if not item["duplicateOf"]
        and item["severity"] != "info"
        and item["code"] != "min-equals-max"
    ]


@pytest.mark.parametrize(("runtime", "count"), [(b"docker", 1), (b"containerd", 4)])
def test_values_that_the_runtime_drops_are_one_problem(
    runtime: bytes, count: int, tmp_path: Path
) -> None:
    dropped = {"memory.low": 0, "memory.high": "max"}
    root = node(tmp_path, {WEB: dropped, NAMES["containers"]["b2.2"]: dropped})
    pods = pods_of("idle-systemd").replace(b"containerd", runtime)

    assert len(problems(audit(root, "-o", "json", pods=pods, config=TIERED))) == count
    assert "memory.high" in audit(root, pods=pods, config=TIERED).out


def test_value_that_was_written_is_not_blamed_on_docker(tmp_path: Path) -> None:
    pods = pods_of("idle-systemd").replace(b"containerd", b"docker")

    result = audit(node(tmp_path, {WEB: {"memory.high": 200 * MIB}}), pods=pods, config=TIERED)

    assert "value-differs" in result.out
    assert "cri-dockerd" not in result.out


@pytest.mark.parametrize(
    ("condition", "total", "expected"),
    [
        ("PodResizeInProgress", 100, []),
        ("PodResizeInProgress", 0, ["ineffective-ancestor"]),
        ("PodResizePending", 100, ["value-differs", "value-differs"]),
    ],
)
def test_only_a_resize_in_progress_explains_a_reduced_total(
    condition: str, total: int, expected: list[str], tmp_path: Path
) -> None:
    pods = json.loads(pods_of("idle-systemd"))
    pods["items"][1]["status"]["conditions"] = [{"type": condition, "status": "True"}]
    changes = {BURSTABLE: {"memory.low": total * MIB}, WEB: {"memory.current": 200 * MIB}}
    changes["/kubepods.slice"] = changes[BURSTABLE]

    result = audit(
        node(tmp_path, changes), "-o", "json", pods=json.dumps(pods).encode(), config=TIERED
    )

    assert [item["code"] for item in problems(result)] == expected


@pytest.mark.parametrize("unit", ["init.scope", "system.slice"])
def test_unit_inside_a_container_is_not_changed_through_the_host(
    unit: str, tmp_path: Path
) -> None:
    root = node(tmp_path, {})
    write_tree(root, {f"{WEB}/{unit}": {"memory.low": "8192", "memory.high": "4096"}})

    text = audit(root, pods=pods_of("idle-systemd"), config=TIERED).out

    assert "high-below-protection" in text
    assert "set-property" not in text
    (row,) = [line for line in text.splitlines() if line.startswith("default/b1 ")]
    assert row.endswith("error")


@pytest.mark.parametrize("output", ["text", "tree"])
def test_cgroup_of_a_debug_container_gives_no_verdict(output: str, tmp_path: Path) -> None:
    root = write_tree(tmp_path, {"/": {"memory.current": "4096", "cgroup.controllers": "memory"}})

    result = memqos("audit-cgroups", "-o", output, "--cgroup-root", root)

    assert result.code == 3
    assert "a container" in result.err


def test_version_that_throttles_by_default_does_not_hide_a_removed_factor(tmp_path: Path) -> None:
    root = node(tmp_path, {"/kubepods.slice": {"memory.low": 0}})  # As in kubelet 1.36.
    config = {"featureGates": {"MemoryQoS": True}, "memoryReservationPolicy": "TieredReservation"}

    result = audit(root, "-o", "json", pods=pods_of("idle-systemd"), config=config)

    assert result.json["kubeletVersion"] == "1.36"
    assert [item["code"] for item in result.json["findings"]].count("stale-high") == 5


def test_audit_after_a_rollback_has_one_row_per_named_container() -> None:
    text = memqos("audit-cgroups", "--root", WORKER / "rolled-back.tar.gz").out

    rows = [line for line in text.splitlines() if line.startswith("shop/")]
    assert [row.split()[1] for row in rows] == ["api", "postgres", "report", "web"]
    assert max(map(len, rows)) <= 80
    assert "warning[min-equals-max]" not in text, "it is a symptom of the stale memory.min"


def test_metric_labels_a_symptom_with_its_own_severity(tmp_path: Path) -> None:
    root = node(tmp_path, {BURSTABLE: {"memory.low": MIB}})

    result = audit(root, "-o", "prometheus", pods=pods_of("idle-systemd"), config=TIERED)

    assert '{code="value-differs",severity="error"} 1' in result.out
    assert '{code="protection-overcommit",severity="warning"} 1' in result.out


@pytest.mark.parametrize(("excess", "expected"), [(32, []), (48, ["value-differs"])])
def test_total_may_still_include_the_request_of_an_evicted_pod(
    excess: int, expected: list[str], tmp_path: Path
) -> None:
    pods = json.loads(pods_of("idle-systemd"))
    container = {"name": "hog", "resources": {"requests": {"memory": "32Mi"}}}
    pods["items"].append(
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "hog", "uid": "1" * 32},
            "spec": {"containers": [container]},
            "status": {"phase": "Failed", "reason": "Evicted"},
        }
    )
    root = node(tmp_path, {"/kubepods.slice": {"memory.min": (480 + excess) * MIB}})

    result = audit(root, "-o", "json", pods=json.dumps(pods).encode(), config=TIERED)

    assert [item["code"] for item in problems(result)] == expected
