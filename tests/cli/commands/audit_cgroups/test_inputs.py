"""Tests for what ``memqos audit-cgroups`` concludes from the node and from its other inputs."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.page_size import read_page_size
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.audit_command import audit, pod_list, pods_of, rolled_back
from tests.support.memory_qos.cgroups import captured, changed, scenario, write_tree
from tests.support.memory_qos.workloads import (
    FACTOR,
    GATE_OFF,
    TIERED,
    findings,
    node_object,
    plan,
    workload,
)


pytestmark = pytest.mark.usefixtures("in_tmp_path")


def test_audit_skips_values_that_a_resize_is_changing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(CASES / "plan-cgroups/resize-in-progress")
    inputs = ("--root=node.tar.gz", "--filename=pods.json", "--kubelet-config=kubelet.yaml")

    result = memqos("audit-cgroups", *inputs, "-o", "json")

    assert [item for item in result.json["findings"] if item["severity"] == "error"] == []
    assert "finished-resize" in {item["needs"] for item in result.json["skippedChecks"]}


@pytest.mark.parametrize(("config", "stale_highs"), [({}, 5), (GATE_OFF, 5), (FACTOR, 0)])
def test_plain_audit_infers_a_rollback(config: Any, stale_highs: int, tmp_path: Path) -> None:
    result = audit(write_tree(tmp_path / "tree", rolled_back()), "-o", "json", config=config)

    assert len(findings(result, "stale-high")) == stale_highs
    errors = [item for item in result.json["findings"] if item["severity"] == "error"]
    assert [item["path"] for item in errors] == [scenario("idle-systemd")["containers"]["g1"]]
    assert "TieredReservation" not in result.out


@pytest.mark.parametrize(
    ("config", "low", "high"),
    [({}, "resize", "container-restart"), (GATE_OFF, "container-restart", "resize")],
)
def test_plan_and_audit_agree_on_what_a_resize_clears(
    config: Any, low: str, high: str, tmp_path: Path
) -> None:
    """The expected events follow from generateLinuxContainerResources in kubelet 1.37."""
    expected = {"memory.low": low, "memory.high": high}
    Path("next.json").write_text(json.dumps({**KUBELET_TYPE, **config}))
    changes = plan(TIERED | FACTOR, [workload()], "--diff=next.json").json["changes"]
    assert {
        item["file"]: item["when"] for item in changes if "container:" in item["role"]
    } == expected

    tree = write_tree(tmp_path / "tree", rolled_back())
    container = scenario("idle-systemd")["containers"]["b1"]
    for options, pods in (([], None), (["--rollback"], None), ([], pods_of("idle-systemd"))):
        stale = audit(tree, "-o", "json", *options, pods=pods, config=config).json["findings"]
        assert {
            item["evidence"]["file"]: item["evidence"]["clearedBy"]
            for item in stale
            if item["path"] == container
        } == expected


def test_audit_shows_usage_and_settings_per_container(tmp_path: Path) -> None:
    container = scenario("idle-systemd")["containers"]["b1"]
    tree = write_tree(
        tmp_path / "tree", changed(rolled_back(), {container: {"memory.current": 50 << 20}})
    )

    result = audit(tree, pods=pods_of("idle-systemd"), config={})

    rows = [line.split() for line in result.out.splitlines()]
    assert ["default/b1", "b1", "50Mi", "-", "128Mi*", "243.2Mi*", "256Mi", "stale"] in rows


@pytest.mark.parametrize(
    ("runtime", "named"), [("docker", ["cri-dockerd"]), ("cri-o", ["CRI-O"]), ("containerd", [])]
)
def test_advice_names_only_this_nodes_runtime(
    runtime: str, named: list[str], tmp_path: Path
) -> None:
    container = scenario("idle-systemd")["containers"]["b1"]
    tree = changed(captured("idle-systemd", "t0"), {container: {"memory.low": 0}})
    pods = pods_of("idle-systemd").replace(b"containerd://", f"{runtime}://".encode())

    result = audit(write_tree(tmp_path / "tree", tree), pods=pods, config=TIERED | FACTOR)

    assert [name for name in ("cri-dockerd", "CRI-O") if name in result.out] == named


@pytest.mark.parametrize(
    "nested",
    [
        "kubepods/burstable/poda",
        "kubelet.slice/kubelet-kubepods.slice/kubelet-kubepods-burstable.slice",
    ],
)
def test_nested_cluster_is_not_audited_as_the_node(nested: str, tmp_path: Path) -> None:
    container = f"/kubepods/besteffort/podb/{'ab' * 32}"
    tree = {f"{container}/{nested}": {"memory.high": "8192", "memory.low": "4096"}}

    result = audit(write_tree(tmp_path / "tree", tree), "-o", "json", config={})

    assert (result.code, result.json["findings"]) == (0, [])


@pytest.mark.parametrize(("smaps", "expected"), [("KernelPageSize:  16 kB\n", 16384), ("", None)])
def test_page_size_of_a_copy_comes_from_its_smaps(
    smaps: str, expected: int | None, fs: FakeFilesystem
) -> None:
    fs.create_file("/node/proc/self/smaps", contents=smaps)

    assert read_page_size(Host("/node")) == expected


def test_snapshot_stores_the_page_size() -> None:
    memqos(
        "snapshot",
        "copy.tar",
        "--allow-incomplete",
        "--root",
        CASES / "audit-cgroups/page-size" / "node",
    )

    assert memqos("audit-cgroups", "--root=copy.tar", "-o", "json").json["pageSize"] == 65536
    overridden = memqos("audit-cgroups", "--root=copy.tar", "--page-size=4096", "-o", "json")
    assert overridden.json["pageSize"] == 4096


@pytest.mark.parametrize("source", ["pods", "snapshot"])
def test_audit_drain_step_names_the_node(source: str, tmp_path: Path) -> None:
    case = shutil.copytree(CASES / "audit-cgroups/runtime-drops-values", tmp_path / "case")
    (path,) = case.glob("pods.*")
    pods = yaml.safe_load(path.read_text())
    for pod in pods.get("items", [pods]):
        pod["spec"]["nodeName"] = "worker-7" if source == "pods" else None
    path.write_text(json.dumps(pods))
    # containerd creates such a cgroup if only kubelet uses the systemd driver.
    stray = f"/system.slice/kubepods-burstable-poda.slice:cri-containerd:{'a' * 64}"
    write_tree(case / "node/sys/fs/cgroup", {stray: {"memory.current": "4096"}})
    if source == "snapshot":
        (case / "node/memqos").mkdir(exist_ok=True)
        (case / "node/memqos/node-name").write_text("worker-7\n")

    result = memqos("audit-cgroups", "--root", case / "node", "-f", path)

    assert "kubectl drain worker-7 " in result.out


def test_audit_does_not_blame_a_gate_on_an_assumed_version(tmp_path: Path) -> None:
    tree = write_tree(tmp_path / "tree", {"/kubepods": {"memory.current": "4096"}})
    config = {"featureGates": {"NodeMemoryReservationPolicy": True}}  # new in 1.38

    result = audit(tree, "-v", config=config)

    assert result.code == 3
    assert "the expected cgroup values" in " ".join(result.out.split())
    assert "--kubelet-version" in result.out
    assert audit(tree, "--kubelet-version=1.37", config=config).code == 1


def test_audit_does_not_guess_among_several_nodes(tmp_path: Path) -> None:
    tree = write_tree(tmp_path / "tree", {"/kubepods": {"memory.min": str(2 << 30)}})
    Path("nodes.json").write_bytes(pod_list(node_object("a", "1Gi"), node_object("b", "8Gi")))

    assert audit(tree, "--node-file=nodes.json").code == 3
    assert audit(tree, "--node-file=nodes.json", "--node=b").code == 0
