"""A node's result does not improve when memqos reads fewer of kubelet's files."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.kubelet.sources.selection import next_sources
from memqos.errors import MemqosError
from tests.support.cases import CASES
from tests.support.installations import (
    CONFIG,
    FIELDS,
    FLAGS,
    HEALTHY,
    UNIT,
    config_text,
    eks,
    k3s,
    kubeadm_deb,
    kubelet_arg,
    variable,
    write_node,
)
from tests.support.nodes import resize, write_files
from tests.support.program import memqos


ROOT = CASES.parents[2]
MAIN = f"--config=/{CONFIG}"
KUBEADM_DROP_IN = "node/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf"


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a healthy node with a stopped kubelet, beside the files that a user might pass."""
    monkeypatch.chdir(tmp_path)
    files = {
        "draft.yaml": config_text(FIELDS),
        "configz.json": json.dumps({"kubeletconfig": FIELDS}),
        "main.env": variable("KUBELET_ARGS", [MAIN, *FLAGS]),
        "drop-ins.env": variable("KUBELET_ARGS", [MAIN, "--config-dir=/etc/k.d", *FLAGS]),
        "empty.env": variable("KUBELET_ARGS", [MAIN, "--config-dir=/etc/empty.d", *FLAGS]),
        "node/etc/k.d/a.conf": config_text({"maxPods": 200}),
        "node/etc/k.d/b.conf": config_text({"maxPods": 250}),
        "node/etc/empty.d/README": "",
        "copy.d/a.conf": config_text({"maxPods": 200}),
    }
    write_files(tmp_path, files)
    return write_node(tmp_path / "node", kubeadm_deb, HEALTHY, is_running=False)


def check(root: Path, *files: str | Path, command: str = "validate-checkpoint") -> Any:
    options = [f"--kubelet-config={file}" for file in files]
    return json.loads(memqos(command, "--root", root, *options, "-o", "json").out)


def asks_for(report: Any, path: str) -> bool:
    """Return whether exactly one note names the path, as a reason for UNKNOWN."""
    return [note["unchecked"] for note in report["notes"] if path in note["message"]] == [True]


@pytest.mark.usefixtures("as_root")
@pytest.mark.parametrize(
    "files",
    [
        ["main.env", "draft.yaml"],
        ["drop-ins.env", "configz.json"],
        ["drop-ins.env", "draft.yaml", "copy.d"],
        ["drop-ins.env", "draft.yaml", "node/etc/k.d/a.conf", "node/etc/k.d/b.conf"],
        ["empty.env", "draft.yaml"],
        [KUBEADM_DROP_IN, "node/etc/default/kubelet", "draft.yaml"],
    ],
)
def test_node_is_ok_once_each_named_file_is_accounted_for(node: Path, files: list[str]) -> None:
    assert check(node, *files)["status"] == "OK"


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
@pytest.mark.parametrize("drop_ins", [[], ["node/etc/k.d/a.conf"]])
def test_main_file_does_not_stand_for_the_drop_ins(
    node: Path, command: str, drop_ins: list[str]
) -> None:
    report = check(node, "drop-ins.env", "draft.yaml", *drop_ins, command=command)

    assert report["status"] == "UNKNOWN"
    assert asks_for(report, "/etc/k.d")


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups", "plan-cgroups"])
def test_check_of_cgroups_asks_for_an_unread_file(node: Path, command: str) -> None:
    files = {"cgroup.controllers": "memory", "kubepods.slice/memory.current": "0"}
    write_files(node / "sys/fs/cgroup", files)

    assert asks_for(check(node, "drop-ins.env", "draft.yaml", command=command), "/etc/k.d")


def test_passed_unit_needs_the_environment_file_that_has_settings(node: Path) -> None:
    report = check(node, KUBEADM_DROP_IN, "draft.yaml")

    assert asks_for(report, "/etc/default/kubelet")
    assert not asks_for(report, "kubeadm-flags.env")


def test_passed_unit_needs_no_optional_file_that_the_node_lacks(node: Path) -> None:
    (node / "var/lib/kubelet/kubeadm-flags.env").unlink()

    assert check(node, KUBEADM_DROP_IN, "node/etc/default/kubelet", "draft.yaml")["status"] == "OK"


def test_passed_unit_needs_an_optional_file_that_may_not_be_mounted(node: Path) -> None:
    (node / "etc/default").rename("default")

    assert asks_for(check(node, KUBEADM_DROP_IN, "draft.yaml"), "/etc/default/kubelet")


def test_unit_without_its_environment_file_does_not_fail_a_healthy_node(tmp_path: Path) -> None:
    root = write_node(tmp_path, eks, HEALTHY)

    assert check(root, root / UNIT)["status"] == "UNKNOWN"


def test_file_does_not_stand_for_another_of_its_name(tmp_path: Path) -> None:
    write_files(tmp_path, {"config.yaml": kubelet_arg(["--config=/etc/kubelet/config.yaml"])})

    report = check(
        CASES / "validate-checkpoint/named-file-is-not-read/node", tmp_path / "config.yaml"
    )

    assert report["status"] == "UNKNOWN"
    assert asks_for(report, "/etc/kubelet/config.yaml")


@pytest.mark.usefixtures("workstation")
def test_file_of_the_same_name_is_not_required_without_a_node(tmp_path: Path) -> None:
    write_files(tmp_path, {"config.yaml": kubelet_arg(["--config=/etc/kubelet/config.yaml"])})

    assert memqos("validate-checkpoint", "--kubelet-config", tmp_path / "config.yaml").code == 0


def test_unreadable_environment_file_is_unknown_in_a_snapshot_too(node: Path) -> None:
    file = node / "var/lib/kubelet/kubeadm-flags.env"
    file.unlink()
    file.symlink_to(file.name)
    memqos("snapshot", "--root", node, "--allow-incomplete", "node.tar.gz")

    for root in (node, Path("node.tar.gz")):
        report = check(root)
        assert report["status"] == "UNKNOWN"
        assert asks_for(report, file.name)


def test_unread_file_neither_hides_drift_nor_blocks_its_repair(node: Path) -> None:
    resize(node, -8)
    files = ["--kubelet-config=drop-ins.env", "--kubelet-config=draft.yaml"]

    before = memqos("validate-checkpoint", "--root", node, *files)
    repair = memqos(
        "rebaseline-checkpoint", "--root", node, *files, "--write", "--drift-tolerance=16Mi"
    )

    assert (before.code, repair.code, check(node)["status"]) == (1, 0, "OK")


@pytest.mark.usefixtures("node", "workstation")
def test_configuration_without_a_node_passes_despite_an_unread_file() -> None:
    files = ["--kubelet-config=drop-ins.env", "--kubelet-config=draft.yaml"]

    assert memqos("validate-checkpoint", *files).code == 0


@pytest.mark.usefixtures("as_root")
def test_passed_flags_need_the_other_files_of_flags(node: Path) -> None:
    flags = variable("KUBELET_EXTRA_ARGS", FLAGS)
    files = {
        "node/var/lib/kubelet/kubeadm-flags.env": 'KUBELET_KUBEADM_ARGS="--feature-gates=No=true"',
        "kubelet": flags,
        "kubeadm-flags.env": 'KUBELET_KUBEADM_ARGS="--fail-swap-on=true"',
        "command": " ".join(["kubelet", MAIN, *FLAGS]),
    }
    write_files(Path(), files)
    memqos("snapshot", "--root", node, "--allow-incomplete", "node.tar.gz")

    assert asks_for(check(node, "draft.yaml", "kubelet"), "kubeadm-flags.env")
    assert asks_for(check(Path("node.tar.gz"), "draft.yaml", "kubelet"), "whole command line")
    assert check(node, "draft.yaml", "kubelet", "kubeadm-flags.env")["status"] == "OK"
    for root in (node, Path("node.tar.gz")):
        assert check(root, "draft.yaml", "command")["status"] == "OK"


def test_snapshot_needs_the_directory_of_a_passed_drop_in(tmp_path: Path) -> None:
    case = CASES / "validate-checkpoint/passed-drop-in-hides-the-others"
    snapshot, main = tmp_path / "node.tar.gz", case / "node" / CONFIG
    memqos("snapshot", "--root", case / "node", "--allow-incomplete", snapshot)

    assert asks_for(check(snapshot, main, case / "fixed/20-memory.conf"), "--config-dir")
    assert check(snapshot, main, case / "fixed")["status"] == "OK"


def test_file_of_k3s_stands_for_its_defaults_but_not_for_later_files(tmp_path: Path) -> None:
    root, snapshot = write_node(tmp_path / "node", k3s, HEALTHY), tmp_path / "node.tar.gz"
    own = [root / "etc/rancher/k3s/config.yaml", root / "etc/rancher/k3s/kubelet.yaml"]
    memqos("snapshot", "--root", root, "--allow-incomplete", snapshot)
    assert [check(node, *own)["status"] for node in (root, snapshot)] == ["OK", "OK"]

    later = "etc/rancher/k3s/config.yaml.d/gates.yaml"
    write_files(root, {later: "kubelet-arg+: [feature-gates=No=true]"})
    assert asks_for(check(root, *own), later)


def example_nodes() -> list[Path]:
    """Return each node in the repository, as a directory or an archive."""
    roots: list[Path] = []
    for top in (ROOT / "examples", CASES):
        roots += [path.parent for path in top.rglob("proc")]
        roots += top.rglob("*.tar.gz")
    return roots


def own_config_files(root: Path) -> dict[str, bytes]:
    """Return the main file that a node's kubelet reads, and the file of k3s or RKE2."""
    with suppress(MemqosError):
        host = open_host(root)
        if sources := next_sources(host):
            paths = [sources.file, sources.overrides.command.distribution.flags_file]
            return {path: host.read(path) for path in paths if path and host.exists(path)}
    return {}


@pytest.mark.slow
def test_no_failing_example_turns_ok_with_its_own_configuration(tmp_path: Path) -> None:
    statuses = {}
    for root in example_nodes():
        files = own_config_files(root)
        if not files or check(root)["status"] != "FAIL":
            continue
        for path, data in files.items():
            file = root / path
            if root.is_file():  # an archive
                file = tmp_path / file.name
                file.write_bytes(data)
            statuses[f"{root}/{path}"] = check(root, file)["status"]

    assert len(statuses) > 50
    assert [file for file, status in statuses.items() if status == "OK"] == []


@pytest.mark.parametrize("part", ["copy.d", "copy.d/a.conf", "node/etc/default/kubelet"])
def test_part_does_not_hide_an_error_in_the_main_file(node: Path, part: str) -> None:
    files = {
        CONFIG: config_text({"featureGates": {"No": True}}),
        "etc/default/kubelet": variable("KUBELET_EXTRA_ARGS", ["--memory-manager-policy=None"]),
    }
    write_files(node, files)
    (node / "var/lib/kubelet/memory_manager_state").unlink()
    memqos("snapshot", "--root", node, "--allow-incomplete", "node.tar.gz")

    for root in (node, Path("node.tar.gz")):
        assert asks_for(check(root, part), "(--config)")
        assert check(root, "draft.yaml", part)["status"] == "OK"


@pytest.fixture
def static_node(node: Path) -> Path:
    """Return a healthy node with its policy in a drop-in, beside a new drop-in, `pods.conf`."""
    static = {
        "memoryManagerPolicy": "Static",
        "systemReserved": {"memory": "512Mi"},
        "reservedMemory": [{"numaNode": n, "limits": {"memory": "512Mi"}} for n in (0, 1)],
        "reservedSystemCPUs": "0",
    }
    files = {
        "node/etc/default/kubelet": variable("KUBELET_EXTRA_ARGS", ["--config-dir=/etc/static.d"]),
        "node/etc/static.d/memory.conf": config_text(static),
        "pods.conf": config_text({"maxPods": 200}),
    }
    write_files(Path(), files)
    return node


@pytest.mark.parametrize(
    "command", ["validate-checkpoint", "rebaseline-checkpoint", "reserve-memory"]
)
def test_displaced_drop_in_does_not_fail_a_healthy_node(static_node: Path, command: str) -> None:
    report = check(static_node, "draft.yaml", "pods.conf", command=command)
    files = ["draft.yaml", "node/etc/static.d/memory.conf", "pods.conf"]

    assert (report["status"], report["findings"]) == ("UNKNOWN", [])
    assert asks_for(report, "static.d/memory.conf")
    assert check(static_node, *files, command=command)["status"] == "OK"


def test_invalid_gate_beside_a_displaced_drop_in_gets_no_drain(static_node: Path) -> None:
    Path("pods.conf").write_text(config_text({"featureGates": {"No": True}}), encoding="utf-8")
    files = ["draft.yaml", "node/etc/static.d/memory.conf", "pods.conf"]

    assert check(static_node, "draft.yaml", "pods.conf")["status"] == "UNKNOWN"
    assert [item["code"] for item in check(static_node, *files)["findings"]] == ["gate-invalid"]


def test_diff_of_a_lone_drop_in_asks_for_a_complete_configuration(static_node: Path) -> None:
    files = {"cgroup.controllers": "memory", "kubepods.slice/memory.current": "0"}
    write_files(static_node / "sys/fs/cgroup", files)

    result = memqos("plan-cgroups", "--root", static_node, "--diff=pods.conf")

    assert result.code == 3
    assert "configz" in result.err


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups", "plan-cgroups"])
def test_cgroups_are_not_judged_without_a_displaced_drop_in(
    static_node: Path, command: str
) -> None:
    files = {"cgroup.controllers": "memory", "kubepods.slice/memory.min": "1073741824"}
    write_files(static_node / "sys/fs/cgroup", files)

    report = check(static_node, "draft.yaml", "pods.conf", command=command)

    assert asks_for(report, "static.d/memory.conf")
    assert not any(finding["code"].startswith("stale-") for finding in report["findings"])


def test_some_flags_do_not_stand_for_an_unreadable_drop_in(static_node: Path) -> None:
    (static_node / "etc/static.d/loop.conf").symlink_to("loop.conf")
    files = {"some.flags": "--max-pods=10", "command": " ".join(["kubelet", MAIN, *FLAGS])}
    write_files(Path(), files)

    report = check(static_node, "draft.yaml", "node/etc/static.d/memory.conf", "some.flags")

    assert report["status"] == "UNKNOWN"
    assert asks_for(report, "loop.conf")
    assert check(static_node, "draft.yaml", "command")["status"] == "OK"


def test_repair_asks_for_a_displaced_drop_in_although_the_rest_matches() -> None:
    case = CASES / "validate-checkpoint/passed-drop-in-hides-the-others"
    files = [f"--kubelet-config={case / file}" for file in (f"node/{CONFIG}", "30-pods.conf")]

    result = memqos("rebaseline-checkpoint", "--root", case / "node", *files, "-q")

    assert result.code == 3
    assert "20-memory.conf" in result.err


def test_repair_writes_nothing_while_a_drop_in_is_displaced(node: Path) -> None:
    flags = variable("KUBELET_EXTRA_ARGS", ["--config-dir=/etc/k.d", *FLAGS])
    write_files(node, {"etc/default/kubelet": flags})
    resize(node, -8)
    checkpoint = node / "var/lib/kubelet/memory_manager_state"
    before = checkpoint.read_bytes()
    repair = ["rebaseline-checkpoint", f"--root={node}", "--write", "--kubelet-config=draft.yaml"]

    assert memqos(*repair, "--kubelet-config=copy.d/a.conf").code == 3
    assert checkpoint.read_bytes() == before
    assert memqos(*repair, "--kubelet-config=node/etc/k.d").code == 0
    assert checkpoint.read_bytes() != before


def test_drop_ins_in_the_wrong_order_do_not_pass(tmp_path: Path) -> None:
    case = CASES / "validate-checkpoint/passed-drop-in-hides-the-others"
    root, first, last = case / "node", case / "fixed/20-memory.conf", tmp_path / "30-static.conf"
    last.write_bytes((root / "etc/kubernetes/kubelet.conf.d/20-memory.conf").read_bytes())

    assert check(root, root / CONFIG, first, last)["status"] == "FAIL"
    assert asks_for(check(root, root / CONFIG, last, first), "--config-dir")
    assert check(root, root / CONFIG, first, case / "30-pods.conf")["status"] == "OK"
