"""Tests that every command gives the same result on a snapshot as on its node."""

from __future__ import annotations

import io
import json
import os
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from memqos.adapters.node.records import CAPTURE_TIME_RECORD
from memqos.reporting.report import Report
from tests.support.commands.permissions import unreadable
from tests.support.commands.program import PROGRAM, CommandResult, memqos, run_program
from tests.support.memory_qos.cgroups import MOUNTS, make_cgroup_host, write_tree


DRIFTED = Path(__file__).parents[3] / "examples" / "kep-6232"
KUBELET = "var/lib/kubelet"
STATE = f"{KUBELET}/memory_manager_state"
CONFIG = f"{KUBELET}/config.yaml"
NODE = "sys/devices/system/node/node1"
PAGES = f"{NODE}/hugepages/hugepages-2048kB/nr_hugepages"

type Change = Callable[[Path], object]


def remove(name: str) -> Change:
    """Return a change that removes a file or directory."""

    def change(root: Path) -> None:
        path = root / name
        shutil.rmtree(path) if path.is_dir() else path.unlink()

    return change


def put(name: str, text: str | bytes) -> Change:
    """Return a change that overwrites a file."""
    return lambda root: (root / name).write_bytes(
        text if isinstance(text, bytes) else text.encode()
    )


def prepend(name: str, text: str) -> Change:
    """Return a change that prepends text to a file."""
    return lambda root: (root / name).write_text(text + (root / name).read_text())


def replace_with(name: str, make: Callable[[Path], object]) -> Change:
    """Return a change that replaces a file with whatever `make` creates."""

    def change(root: Path) -> None:
        remove(name)(root)
        make(root / name)

    return change


def move_away(root: Path) -> None:
    """Put kubelet's directory on another disk, behind an absolute link."""
    (root / "data").mkdir()
    (root / KUBELET).rename(root / "data/kubelet")
    (root / KUBELET).symlink_to("/data/kubelet")


CHANGES: dict[str, Change] = {
    "nothing": lambda _root: None,
    "no-checkpoint": remove(STATE),
    "no-kubelet": remove(KUBELET),
    "no-config": remove(CONFIG),
    "no-iomem": remove("proc/iomem"),
    "no-meminfo": remove("proc/meminfo"),
    "no-numa": remove("sys/devices/system/node"),
    "no-node1-meminfo": remove(f"{NODE}/meminfo"),
    "no-node1-hugepages": remove(f"{NODE}/hugepages"),
    "no-node1-pages": remove(PAGES),
    "no-node1-cpus": put(f"{NODE}/cpulist", "\n"),
    "bad-pages": put(PAGES, "many\n"),
    "bad-meminfo": put(f"{NODE}/meminfo", "nothing\n"),
    "hidden-iomem": put("proc/iomem", "00000000-00000000 : Kernel code\n"),
    "elsewhere": move_away,
    "checkpoint-too-large": put(STATE, b" " * (5 << 20)),
    "checkpoint-empty": put(STATE, b""),
    "checkpoint-is-a-directory": replace_with(STATE, Path.mkdir),
    "checkpoint-is-a-fifo": replace_with(STATE, os.mkfifo),
    "checkpoint-is-a-loop": replace_with(STATE, lambda path: path.symlink_to(path.name)),
    "checkpoint-leads-nowhere": replace_with(STATE, lambda path: path.symlink_to("nowhere")),
    "kubelet-leads-nowhere": replace_with(KUBELET, lambda path: path.symlink_to("/data/kubelet")),
    "kubelet-is-a-file": replace_with(KUBELET, Path.touch),
    "meminfo-is-a-fifo": replace_with(f"{NODE}/meminfo", os.mkfifo),
    "pages-are-a-fifo": replace_with(PAGES, os.mkfifo),
    "config-is-a-directory": replace_with(CONFIG, Path.mkdir),
    "config-leads-nowhere": replace_with(CONFIG, lambda path: path.symlink_to("nowhere")),
    "config-empty": put(CONFIG, ""),
    "config-broken": put(CONFIG, "memoryManagerPolicy: [\n"),
    "config-too-deep": put(CONFIG, "[" * 1000),
    "config-twice": prepend(CONFIG, "memoryManagerPolicy: None\n"),
    "config-list": put(CONFIG, "- Static\n"),
    "config-boolean": put(CONFIG, "memoryManagerPolicy: off\n"),
    "config-second": prepend(CONFIG, "kind: Other\nmemoryManagerPolicy: None\n---\n"),
    "config-of-another-kind": put(CONFIG, "apiVersion: v1\nkind: Other\n"),
}  # fmt: skip

COMMANDS = {
    "validate": ["validate-checkpoint"],
    "validate-flags": ["validate-checkpoint", "--memory-manager-policy", "None"],
    "derive": ["derive-tolerance"],
    "rebaseline": ["rebaseline-checkpoint"],
}


def outcome(command: list[str], root: Path) -> tuple[int, Any]:
    """Run a command on a root; return its exit code and JSON, with paths normalized."""
    root_arguments: list[str | Path] = ["--root", root]
    if command[0] == "measure-events":
        root_arguments = ["--before", root, "--after", root]
    # Without its time, a snapshot can be compared with itself, as a directory can.
    with patch("memqos.adapters.node.cgroup.tree.read_capture_time", return_value=None):
        result: CommandResult = memqos(*command, *root_arguments, "-o", "json")
    if not result.out:
        assert result.err.count("\n") == 1
        return result.code, None
    fields = result.json
    if result.code == 3 and len(fields) == len(Report().to_dict()) + 2:  # unusable input
        return result.code, None
    for name in ("warnings", "notes", "failures"):
        fields.pop(name, None)
    fields.pop("segments", None)  # a snapshot hides their addresses
    if fields["kind"].startswith("Checkpoint"):  # a snapshot has other files to edit
        for finding in fields["findings"]:
            del finding["advice"], finding["location"]
    return result.code, json.loads(json.dumps(fields).replace(str(root), "ROOT"))


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("name", CHANGES)
def test_checkpoint_results_match_the_node(name: str, tmp_path: Path) -> None:
    root = tmp_path / "host"
    shutil.copytree(DRIFTED, root)
    CHANGES[name](root)
    for target in (tmp_path / "saved", tmp_path / "saved.tar", tmp_path / "saved.tar.gz"):
        assert memqos("snapshot", "--root", root, "--allow-incomplete", target).code == 0
        for command in COMMANDS.values():
            assert outcome(command, target) == outcome(command, root), (target, command)


V1_MOUNTS = (
    "cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n"
    "cgroup /sys/fs/cgroup/memory cgroup rw,memory 0 0\n"
)
TREE_COMMANDS = [
    ["audit-cgroups"],
    ["audit-cgroups", "--rollback"],
    ["audit-cgroups", "--pod", "default/web"],
    ["audit-cgroups", "--reclaim-root", "/kubepods.slice"],
    ["measure-events"],
    ["select-victim"],
]
V2_COMMANDS = ["measure-events", "select-victim"]


def without_tree(root: Path) -> None:
    """Remove the cgroup tree and the mount table."""
    shutil.rmtree(root / "sys/fs/cgroup")
    (root / "proc/1/mounts").unlink()


def with_v1(root: Path) -> None:
    """Switch the node to a hybrid cgroup v1 hierarchy."""
    without_tree(root)
    write_tree(
        root,
        {
            "proc/1": {"mounts": V1_MOUNTS},
            "sys/fs/cgroup/memory": {"cgroup.procs": "1\n"},
            "sys/fs/cgroup/unified": {"cgroup.controllers": "cpu\n"},
        },
    )


def with_v1_alone(root: Path) -> None:
    """Switch the node to a hybrid hierarchy, and remove the mount table."""
    with_v1(root)
    (root / "proc/1/mounts").unlink()


TREES: dict[str, Change] = {
    "whole": lambda _root: None,
    "no-mounts": remove("proc/1/mounts"),
    "mounts-of-our-own": lambda root: (root / "proc/1/mounts").rename(root / "proc/mounts"),
    "no-recursiveprot": lambda root: (root / "proc/1/mounts").write_text(
        MOUNTS.replace(",memory_recursiveprot", "")
    ),
    "old-kernel": put("proc/sys/kernel/osrelease", "5.4.0\n"),
    "no-mglru": put("sys/kernel/mm/lru_gen/enabled", "0x0000\n"),
    "nothing": without_tree,
    "hybrid": with_v1,
    "hybrid-no-mounts": with_v1_alone,
}


@pytest.mark.sweep
@pytest.mark.parametrize("name", TREES)
def test_cgroup_results_match_the_node(name: str, tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    TREES[name](root)
    for target in (tmp_path / "saved", tmp_path / "saved.tar.gz"):
        assert memqos("snapshot", "--root", root, target).code == 0
        for command in TREE_COMMANDS:
            assert outcome(command, target) == outcome(command, root), (target, command)


def test_cgroup_commands_succeed_on_the_fixture(tmp_path: Path) -> None:
    """Ensure that `test_cgroup_results_match_the_node` compares results rather than errors."""
    root = make_cgroup_host(tmp_path / "host")
    for command in TREE_COMMANDS:
        code, fields = outcome(command, root)
        assert code in (0, 1), command
        assert fields is not None, command


@pytest.mark.parametrize("change", [with_v1, with_v1_alone])
def test_cgroup_commands_exit_3_on_cgroup_v1(change: Change, tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    change(root)
    for command in V2_COMMANDS:
        result = memqos(command, "--root", root)
        assert (result.code, result.out) == (3, ""), command
        assert result.err == (
            f"memqos: {root}/sys/fs/cgroup: "
            "a cgroup v1 hybrid hierarchy is not supported; use cgroup v2\n"
        )


def test_snapshot_of_a_node_with_cgroup_v1_records_its_time(tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    with_v1(root)
    write_tree(root, {"proc": {"stat": "btime 1000\n", "uptime": "50.00 40.00\n"}})

    assert memqos("snapshot", "--root", root, tmp_path / "saved").code == 0

    assert float((tmp_path / "saved" / CAPTURE_TIME_RECORD).read_text()) == 1050


def test_snapshot_omits_secrets_logs_and_processes(tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    with (root / CONFIG).open("a", encoding="utf-8") as file:
        file.write("staticPodURLHeader:\n  Authorization: [hunter2]\n")
    memqos("snapshot", "--root", root, tmp_path / "saved")
    saved = {
        str(path.relative_to(tmp_path / "saved")): path.read_bytes()
        for path in (tmp_path / "saved").rglob("*")
        if path.is_file()
    }
    assert all(b"hunter2" not in data for data in saved.values())
    assert saved["proc/1/mounts"] == MOUNTS.splitlines(keepends=True)[2].encode()
    assert not [name for name in saved if name.endswith(("cgroup.procs", ".log", "environ"))]


# The commands that fail if this file is unreadable. "" is the cgroup's directory.
REQUIRED_BY = {
    "memory.min": {"audit-cgroups"},
    "memory.events": {"audit-cgroups", "measure-events"},
    "memory.pressure": {"audit-cgroups", "measure-events", "select-victim"},
    "memory.peak": {"select-victim"},
    "": {"audit-cgroups", "measure-events", "select-victim"},
}


@pytest.mark.sweep
@pytest.mark.parametrize("top", ["kubepods.slice", "."])
@pytest.mark.parametrize("name", REQUIRED_BY)
def test_unreadable_cgroup_file_fails_the_same_commands_as_on_the_node(
    name: str, top: str, tmp_path: Path
) -> None:
    root = make_cgroup_host(tmp_path / "host")
    location = root / "sys/fs/cgroup" / top / name
    if name:
        location.touch()
    with unreadable(location):
        answers = [outcome(command, root) for command in TREE_COMMANDS]
        for target in ("saved", "saved.tar.gz", "again.tar"):
            source = tmp_path / "saved" if target == "again.tar" else root
            saved = memqos("snapshot", "--root", source, "--allow-incomplete", tmp_path / target)
            assert (saved.code, saved.err.count("\n")) == (0, 1)
            if source == root:
                assert saved.err.startswith(f"memqos: not saved: {location}: Permission denied")
    assert {
        command[0]
        for command, (code, _) in zip(TREE_COMMANDS, answers, strict=True)
        if code == 3  # UNKNOWN
    } == REQUIRED_BY[name]
    for target in ("saved", "saved.tar.gz", "again.tar"):
        assert [outcome(command, tmp_path / target) for command in TREE_COMMANDS] == answers


def test_directory_named_like_a_memory_file_is_not_a_cgroup(tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    parent = root / "sys/fs/cgroup/kubepods.slice/kubepods-burstable.slice"
    before = outcome(["select-victim"], root)
    (parent / "memory.low").unlink()
    (parent / "memory.low").mkdir()
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "saved.tar")
    for location in (root, tmp_path / "saved.tar"):
        assert outcome(["select-victim"], location) == before
        assert outcome(["audit-cgroups"], location) == (3, None)


@pytest.mark.parametrize("change", ["no-nodes", "node-broken"])
def test_meminfo_is_saved_without_a_valid_numa_topology(change: str, tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    text = "MemTotal: 8388608 kB\nSwapTotal: 1024 kB\nHugetlb: 2048 kB\n"
    put("proc/meminfo", text)(root)
    if change == "no-nodes":
        remove("sys/devices/system/node")(root)
    else:
        put(f"{NODE}/meminfo", "garbage")(root)
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "saved")
    assert (tmp_path / "saved/proc/meminfo").read_text() == text


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
@pytest.mark.parametrize(("target", "call"), [("saved", "rename"), ("saved.tar", "replace")])
def test_signal_leaves_no_partial_snapshot(
    target: str, call: str, number: signal.Signals, tmp_path: Path
) -> None:
    child = os.fork()
    if child == 0:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)  # nohup ignores it
        code = 0
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, call, lambda *_, **__: os.kill(os.getpid(), number))
            try:
                memqos("snapshot", "--root", DRIFTED, tmp_path / target)
            except SystemExit as end:
                code = int(end.code or 0)
            finally:
                os._exit(code)
    _, status = os.waitpid(child, 0)
    assert os.waitstatus_to_exitcode(status) == 128 + number
    assert [location.name for location in tmp_path.rglob("*")] == (
        ["saved"] if call == "rename" else []
    )


def test_no_cgroups_saves_only_checkpoint_inputs(tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    target = tmp_path / "saved.tar"
    result = memqos("snapshot", "--root", root, "--no-cgroups", target, "-o", "json")
    assert not [name for name in result.json["files"] if "cgroup" in name or "mounts" in name]
    assert outcome(COMMANDS["validate"], target) == outcome(COMMANDS["validate"], root)


def make_capture(directory: Path, kind: str) -> Path:
    """Create a snapshot or a bare cgroup tree of the given kind."""
    root = make_cgroup_host(directory / "old")
    if kind.startswith("v1"):
        with_v1(root)
    if kind.endswith("tree"):
        return root / "sys/fs/cgroup"
    target = directory / ("capture.tar" if kind.endswith("tar") else "capture")
    extra = ["--no-cgroups"] if kind.startswith("none") else []
    assert memqos("snapshot", "--root", root, target, *extra).code == 0
    return target


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("kind", "message"),
    [
        ("tar", None),
        ("directory", None),
        ("tree", None),
        ("none-tar", "no cgroup tree found"),
        ("none-directory", "no cgroup tree found"),
        ("v1-tar", "a cgroup v1 hybrid hierarchy"),
        ("v1-directory", "a cgroup v1 hybrid hierarchy"),
        ("v1-tree", "a cgroup v1 hybrid hierarchy"),
    ],
)
def test_before_requires_a_cgroup_v2_tree(kind: str, message: str | None, tmp_path: Path) -> None:
    root = make_cgroup_host(tmp_path / "host")
    capture = make_capture(tmp_path, kind)
    measured = memqos("measure-events", "--before", capture, "--after", root)
    if message is None:
        assert measured.code == 0
        return
    assert (measured.code, measured.out, measured.err.count("\n")) == (3, "", 1)
    assert f"memqos: {capture}" in measured.err
    assert message in measured.err


def test_empty_root_exits_3_and_keeps_the_old_snapshot(tmp_path: Path) -> None:
    target = tmp_path / "saved.tar"
    target.write_bytes(b"old")
    (tmp_path / "empty").mkdir()
    for name in (target, "-"):
        result = memqos("snapshot", "--root", tmp_path / "empty", name)
        assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert target.read_bytes() == b"old"


def test_malformed_config_is_not_copied(tmp_path: Path) -> None:
    root = tmp_path / "host"
    shutil.copytree(DRIFTED, root)
    put(CONFIG, "password: hunter2\nmemoryManagerPolicy: [\n")(root)
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "saved.tar")
    assert b"hunter2" not in (tmp_path / "saved.tar").read_bytes()


@pytest.mark.parametrize("target", ["saved", "saved.tar"])
def test_snapshot_says_why_it_lacks_the_configuration(target: str, tmp_path: Path) -> None:
    root = tmp_path / "host"
    shutil.copytree(DRIFTED, root)
    CHANGES["config-too-deep"](root)
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / target)

    result = memqos("validate-checkpoint", "--root", tmp_path / target)

    assert result.code == 3
    assert "config.yaml: the kubelet configuration is not in this snapshot" in result.err


@pytest.mark.parametrize("target", ["saved", "saved.tar"])
@pytest.mark.parametrize(
    ("command", "file"),
    [("validate-checkpoint", STATE), ("audit-cgroups", "sys/fs/cgroup/kubepods/memory.max")],
)
def test_snapshot_says_that_a_file_was_unreadable(
    command: str, file: str, target: str, tmp_path: Path
) -> None:
    root = tmp_path / "host"
    shutil.copytree(DRIFTED, root)
    (root / "sys/fs/cgroup/kubepods").mkdir(parents=True)
    (root / "sys/fs/cgroup/cgroup.controllers").write_text("memory\n")
    (root / file).unlink(missing_ok=True)
    (root / file).symlink_to(Path(file).name)  # Not even root can read a loop.
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / target)

    result = memqos(command, "--root", tmp_path / target)

    assert result.code == 3
    assert f"{file}: the file could not be read when this snapshot" in result.err


ZEROED = b"00000000-00000000 : Kernel code\n"


@pytest.mark.parametrize("name", ["no-iomem", "hidden-iomem", "config-too-deep", "no-numa"])
def test_missing_required_file_needs_allow_incomplete(name: str, tmp_path: Path) -> None:
    root, target = tmp_path / "host", tmp_path / "saved"
    shutil.copytree(DRIFTED, root)
    CHANGES[name](root)

    rejected = memqos("snapshot", "--root", root, target)

    assert (rejected.code, rejected.out, rejected.err.count("\n")) == (3, "", 1)
    assert "use --allow-incomplete" in rejected.err
    assert not target.exists()
    assert memqos("snapshot", "--root", root, "--allow-incomplete", target).code == 0


def test_iomem_option_replaces_a_redacted_file(tmp_path: Path) -> None:
    root, copy = tmp_path / "host", tmp_path / "iomem"
    shutil.copytree(DRIFTED, root)
    (root / "proc/iomem").rename(copy)
    (root / "proc/iomem").write_bytes(ZEROED)

    assert memqos("snapshot", "--root", root, "--iomem", copy, tmp_path / "saved").code == 0
    tolerance = memqos("derive-tolerance", copy, "-o", "json").json["toleranceBytes"]
    assert (
        memqos("derive-tolerance", tmp_path / "saved", "-o", "json").json["toleranceBytes"]
        == tolerance
    )
    copy.write_bytes(ZEROED)
    assert memqos("snapshot", "--root", root, "--iomem", copy, tmp_path / "again").code == 3


@pytest.mark.parametrize("content", [b"# a README\n", b"\xff\x00", ZEROED])
def test_invalid_iomem_copy_is_named_in_the_error(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "copy").write_bytes(content)
    root = Path(__file__).parents[3] / "examples" / "kep-6232"

    result = memqos("snapshot", "--root", root, "--iomem", tmp_path / "copy", tmp_path / "n")

    assert result.code == 3
    assert result.err.startswith("memqos: the supplied iomem file: ")
    assert not (tmp_path / "n").exists()


def test_json_lists_saved_and_missing_files(tmp_path: Path) -> None:
    result = memqos("snapshot", "--root", DRIFTED, tmp_path / "saved.tar", "-o", "json")
    with tarfile.open(tmp_path / "saved.tar") as tar:
        names = sorted(member.name for member in tar if member.isreg())
    assert result.json["files"] == names
    assert (result.code, result.json["missing"]) == (
        0,
        [f"{DRIFTED}/sys/fs/cgroup: no cgroup2 mount or saved cgroup tree found"],
    )


def test_dash_writes_the_archive_to_stdout() -> None:
    process = run_program("snapshot", "--root", DRIFTED, "-", text=False)
    with tarfile.open(fileobj=io.BytesIO(process.stdout)) as tar:  # type: ignore[arg-type]  # bytes
        assert STATE in tar.getnames()


@pytest.mark.parametrize("name", ["config-leads-nowhere", "kubelet-leads-nowhere"])
def test_dangling_link_exits_3_on_node_and_snapshot(name: str, tmp_path: Path) -> None:
    root = tmp_path / "host"
    shutil.copytree(DRIFTED, root)
    CHANGES[name](root)
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "saved.tar")
    for location in (root, tmp_path / "saved.tar"):
        result = memqos("validate-checkpoint", "--root", location)
        assert (result.code, result.out) == (3, "")
        assert result.err.startswith(f"memqos: {location}/{KUBELET}")


def test_invalid_archive_on_stdin_names_stdin_in_the_error() -> None:
    result = memqos("validate-checkpoint", "--root", "-", stdin=b"garbage")
    assert (result.code, result.out) == (3, "")
    assert result.err == "memqos: standard input: this is neither a directory nor a tar archive\n"


def test_unknown_suffix_is_reported_as_a_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    result = memqos("snapshot", "--root", DRIFTED, "node.zip")
    assert result.out.startswith("OK: ")
    assert result.out.endswith(" directory node.zip.\n")


def test_piped_snapshot_gives_the_same_drift() -> None:
    node = Path(__file__).parents[3] / "examples" / "kep-6232"
    archive = subprocess.run(
        [PROGRAM, "snapshot", "-", "--root", node], capture_output=True, check=False
    ).stdout
    command = ("validate-checkpoint", "-o", "json", "--root")
    piped, direct = memqos(*command, "-", stdin=archive), memqos(*command, node)
    assert (piped.code, piped.json["driftPerNode"]) == (0, direct.json["driftPerNode"])
    assert memqos(*command, "-", stdin=b"no archive").code in (2, 3)
