"""Tests for ``memqos compare-policies``."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cgroups import write_tree
from tests.support.program import memqos


MIB = 1 << 20
UID = "11111111-2222-3333-4444-555555555555"
ID = "ab" * 32
POD: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "db", "namespace": "shop", "uid": UID},
    "spec": {
        "containers": [
            {
                "name": "main",
                "image": "i",
                "resources": {"requests": {"memory": "256Mi"}, "limits": {"memory": "512Mi"}},
            }
        ]
    },
    "status": {"containerStatuses": [{"name": "main", "containerID": f"containerd://{ID}"}]},
}


def pods(*items: dict[str, Any]) -> bytes:
    """Return a PodList."""
    return json.dumps({"apiVersion": "v1", "kind": "PodList", "items": items}).encode()


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Create a node with a throttling factor of 0.9 and one pod that uses 500Mi."""
    slices = ["/kubepods.slice", "/kubepods-burstable.slice"]
    slices.append(f"/kubepods-burstable-pod{UID.replace('-', '_')}.slice")
    paths = ["/", *("".join(slices[:end]) for end in (1, 2, 3))]
    paths.append(f"{paths[-1]}/cri-containerd-{ID}.scope")
    write_tree(tmp_path / "sys/fs/cgroup", {path: {"memory.current": 500 * MIB} for path in paths})
    (tmp_path / "sys/fs/cgroup/cgroup.controllers").write_text("memory\n")
    (tmp_path / "proc").mkdir()
    (tmp_path / "proc/mounts").write_text(
        "cgroup2 /sys/fs/cgroup cgroup2 rw,nsdelegate,memory_recursiveprot 0 0\n"
    )
    (tmp_path / "proc/meminfo").write_text("MemTotal:  4194304 kB\n")
    config = tmp_path / "var/lib/kubelet/config.yaml"
    config.parent.mkdir(parents=True)
    config.write_text("kind: KubeletConfiguration\nmemoryThrottlingFactor: 0.9\n")
    return tmp_path


def test_root_supplies_the_measured_usage(root: Path) -> None:
    """memory.high is 486Mi (256 + 0.9 * 256), so the container is throttled at 500Mi."""
    result = memqos("compare-policies", "-f", "-", "--root", root, "-o", "json", stdin=pods(POD))

    document = result.json
    assert (result.code, result.err) == (0, "")
    assert (document["usage"], document["capacityBytes"]) == ("measured", 4096 * MIB)
    assert document["throttled"] == ["Pod/shop/db/main"]
    assert {
        item["policy"]: item["neverReclaimedBytes"] // MIB for item in document["policies"]
    } == {
        "None": 0,
        "TieredReservation": 256,
        "Hard": 256,
        "Soft": 0,
    }
    assert document["policies"][3]["shares"] == [
        {
            "owner": "Burstable",
            "usedBytes": 500 * MIB,
            "neverReclaimedBytes": 0,
            "reclaimedLastBytes": 256 * MIB,
        }
    ]


def test_mglru_causes_a_warning(root: Path) -> None:
    switch = root / "sys/kernel/mm/lru_gen/enabled"
    switch.parent.mkdir(parents=True)
    switch.write_text("0x0007\n")

    result = memqos("compare-policies", "-f", "-", "--root", root, stdin=pods(POD))

    assert result.code == 0
    assert result.err.startswith("memqos: the multi-generational LRU is enabled")


def test_usage_defaults_to_the_limit() -> None:
    result = memqos(
        "compare-policies", "-f", "-", "--capacity", "memory=4Gi", stdin=json.dumps(POD).encode()
    )

    assert result.code == 0
    assert "Hard (1.38+) Burstable 512Mi 256Mi -" in " ".join(result.out.split())
    assert "Hard: 256Mi of the node's 4Gi can never be reclaimed.\n" in result.out
    assert "ASSUMED USE" in result.out
    assert "kubelet's defaults are assumed\nmemqos: assuming each container uses" in result.err


def test_protection_above_capacity_is_reported() -> None:
    result = memqos(
        "compare-policies", "-f", "-", "--capacity", "memory=128Mi", stdin=json.dumps(POD).encode()
    )

    assert (
        "Hard: 256Mi of the node's 128Mi can never be reclaimed. These pods do not fit on one node"
    ) in " ".join(result.out.split())


def test_unprotected_cgroup_root_disables_every_policy(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text("kind: KubeletConfiguration\ncgroupRoot: /kubelet\n")
    options = ("--capacity", "memory=4Gi", "--kubelet-config", config)

    result = memqos("compare-policies", "-f", "-", *options, stdin=json.dumps(POD).encode())

    assert "Hard (1.38+) Burstable 512Mi - -" in " ".join(result.out.split())
    assert "can never be reclaimed" not in result.out
    assert "kubepods is below kubelet.slice" in result.err


def test_pods_of_a_different_node_exit_3(root: Path) -> None:
    other = {**POD, "metadata": {"name": "x", "uid": "66666666-2222-3333-4444-555555555555"}}

    result = memqos("compare-policies", "-f", "-", "--root", root, stdin=pods(other))

    assert (result.code, result.out) == (3, "")
    assert "none of these pods is in the cgroup tree" in result.err


def test_rejected_config_exits_1(root: Path) -> None:
    (root / "var/lib/kubelet/config.yaml").write_text(
        "kind: KubeletConfiguration\nmemoryThrottlingFactor: 2\n"
    )

    result = memqos("compare-policies", "-f", "-", "--root", root, stdin=pods(POD))

    assert result.code == 1
    assert "memoryThrottlingFactor 2 must be greater than 0" in " ".join(result.out.split())
