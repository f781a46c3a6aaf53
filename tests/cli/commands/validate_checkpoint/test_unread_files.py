"""A node's result does not improve when memqos reads fewer of kubelet's files."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.kubelet.sources.selection import next_sources
from memqos.errors import MemqosError
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.installations import (
    CONFIG,
    FIELDS,
    FLAGS,
    HEALTHY,
    config_text,
    kubeadm_deb,
    kubelet_arg,
    variable,
    write_node,
)
from tests.support.memory_manager.nodes import resize, write_files


ROOT = CASES.parents[2]
MAIN = f"--config=/{CONFIG}"


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a healthy node with a stopped kubelet, beside the files that a user might pass."""
    monkeypatch.chdir(tmp_path)
    files = {
        "draft.yaml": config_text(FIELDS),
        "configz.json": json.dumps({"kubeletconfig": FIELDS}),
        "main.flags": " ".join([MAIN, *FLAGS]),
        "drop-ins.flags": " ".join([MAIN, "--config-dir=/etc/k.d", *FLAGS]),
        "node/etc/k.d/a.conf": config_text({"maxPods": 200}),
        "node/etc/k.d/b.conf": config_text({"maxPods": 250}),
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
        ["main.flags", "draft.yaml"],
        ["configz.json", "drop-ins.flags"],
        ["drop-ins.flags", "draft.yaml", "copy.d"],
    ],
)
def test_node_is_ok_once_each_named_file_is_accounted_for(node: Path, files: list[str]) -> None:
    assert check(node, *files)["status"] == "OK"


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory"])
@pytest.mark.parametrize("drop_ins", [[], ["node/etc/k.d/a.conf"]])
def test_main_file_does_not_stand_for_the_drop_ins(
    node: Path, command: str, drop_ins: list[str]
) -> None:
    report = check(node, "drop-ins.flags", "draft.yaml", *drop_ins, command=command)

    assert report["status"] == "UNKNOWN"
    assert asks_for(report, "/etc/k.d")


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups", "plan-cgroups"])
def test_check_of_cgroups_asks_for_an_unread_file(node: Path, command: str) -> None:
    files = {"cgroup.controllers": "memory", "kubepods.slice/memory.current": "0"}
    write_files(node / "sys/fs/cgroup", files)

    assert asks_for(check(node, "drop-ins.flags", "draft.yaml", command=command), "/etc/k.d")


@pytest.mark.usefixtures("workstation")
def test_file_does_not_stand_for_another_of_its_name(tmp_path: Path) -> None:
    write_files(tmp_path, {"config.yaml": kubelet_arg(["--config=/etc/kubelet/config.yaml"])})

    assert memqos("validate-checkpoint", "--kubelet-config", tmp_path / "config.yaml").code == 3


def test_unreadable_environment_file_is_unknown_in_a_snapshot_too(node: Path) -> None:
    file = node / "var/lib/kubelet/kubeadm-flags.env"
    file.unlink()
    file.symlink_to(file.name)
    memqos("snapshot", "--root", node, "--allow-incomplete", "node.tar.gz")

    for root in (node, Path("node.tar.gz")):
        report = check(root)
        assert report["status"] == "UNKNOWN"
        assert asks_for(report, file.name)


def test_repair_writes_nothing_while_a_named_directory_is_unread(node: Path) -> None:
    resize(node, -8)
    checkpoint = node / "var/lib/kubelet/memory_manager_state"
    before = checkpoint.read_bytes()
    files = ["--kubelet-config=drop-ins.flags", "--kubelet-config=draft.yaml"]
    repair = ["rebaseline-checkpoint", f"--root={node}", "--write", *files]

    refused = memqos(*repair, "-q")

    assert (refused.code, checkpoint.read_bytes()) == (3, before)
    assert "/etc/k.d" in refused.err
    assert memqos(*repair, "--kubelet-config=node/etc/k.d").code == 0
    assert checkpoint.read_bytes() != before


@pytest.mark.usefixtures("node", "workstation")
def test_configuration_without_a_node_is_unknown_because_of_an_unread_file() -> None:
    files = ["--kubelet-config=drop-ins.flags", "--kubelet-config=draft.yaml"]

    assert memqos("validate-checkpoint", *files).code == 3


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


@pytest.mark.parametrize("command", ["doctor", "audit-cgroups", "plan-cgroups"])
def test_cgroups_are_not_judged_with_refused_files(static_node: Path, command: str) -> None:
    files = {"cgroup.controllers": "memory", "kubepods.slice/memory.min": "1073741824"}
    write_files(static_node / "sys/fs/cgroup", files)

    report = check(static_node, "pods.conf", "draft.yaml", command=command)

    assert asks_for(report, "without --kubelet-config")
    assert not any(finding["code"].startswith("stale-") for finding in report["findings"])


def test_some_flags_do_not_stand_for_an_unreadable_drop_in(static_node: Path) -> None:
    (static_node / "etc/static.d/loop.conf").symlink_to("loop.conf")
    files = {"some.flags": "--max-pods=10", "command": " ".join(["kubelet", MAIN, *FLAGS])}
    write_files(Path(), files)

    report = check(static_node, "draft.yaml", "node/etc/static.d/memory.conf", "some.flags")

    assert report["status"] == "UNKNOWN"
    assert asks_for(report, "loop.conf")
    assert check(static_node, "draft.yaml", "command")["status"] == "OK"
