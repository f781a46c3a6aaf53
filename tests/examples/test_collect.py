"""Test examples/collect.sh."""

import json
import os
import re
import shutil
import subprocess
import tarfile
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from memqos.adapters.node.cgroup.tree import TREE_FILES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES, STATIC_CONFIG
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.memory_manager.nodes import HEAD
from tests.support.tools.programs import run_tool, tool


SECRET = "s3cr3t"
CGROUP = "sys/fs/cgroup/kubepods.slice"
FLAGS = (
    *("/usr/bin/kubelet", "--config=/etc/own.yaml", "--manifest-url-header", SECRET),
    *("--kube-reserved", "memory=100Mi", f"--node-labels=a={SECRET}"),
)
FILES = {
    "proc/stat": "cpu 1 2 3\nbtime 1700000000\n",
    "proc/cmdline": f"ro nokaslr password={SECRET}\n",
    "proc/mounts": f"/dev/{SECRET} / ext4 rw 0 0\n"
    "cgroup2 /sys/fs/cgroup cgroup2 rw,memory_recursiveprot 0 0\n",
    "proc/812/cmdline": "".join(f"{word}\0" for word in FLAGS),
    "proc/900/cmdline": f"/usr/bin/other\0--password={SECRET}\0",
    "proc/sys/kernel/osrelease": "6.12.0\n",
    "sys/fs/cgroup/cgroup.controllers": "memory\n",
    f"{CGROUP}/memory.min": "1048576\n",
    f"{CGROUP}/memory.low": "0\n",
    f"{CGROUP}/memory.current": "4194304\n",
    f"{CGROUP}/cgroup.procs": f"{SECRET}\n",
}


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Create a complete node root that also contains secrets."""
    root = tmp_path / "node"
    shutil.copytree(EXAMPLES / "kep-6232", root, ignore=shutil.ignore_patterns("memqos"))
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    config = (root / "var/lib/kubelet/config.yaml").read_text()
    (root / "etc").mkdir()
    (root / "etc/own.yaml").write_text(f"staticPodURLHeader:\n  A:\n  - {SECRET}\n{config}")
    (root / "etc/command.txt").write_text("kubelet --config=/etc/own.yaml\n")
    (root / "var/lib/kubelet/config.yaml").write_text(HEAD)
    return root


def collect(
    root: Path,
    *arguments: str,
    by: tuple[str, ...] = ("sh",),
    path: str | None = None,
    user: int | None = None,
) -> subprocess.CompletedProcess[bytes]:
    """Run the script as `ssh node sh -s` does."""
    return subprocess.run(
        [*by, "-s", *(("--", *arguments) if arguments else ())],
        input=(EXAMPLES / "collect.sh").read_bytes(),
        capture_output=True,
        check=False,
        env={"PATH": path or os.environ["PATH"], "ROOT": str(root)},
        timeout=60,
        user=user,
    )


def assert_same_results(
    root: Path, process: subprocess.CompletedProcess[bytes], target: Path
) -> None:
    """Assert that the archive and the node produce the same results."""
    assert process.returncode == 0, process.stderr
    target.write_bytes(process.stdout)
    for command in ("validate-checkpoint", "derive-tolerance", "audit-cgroups"):
        arguments = [command, "-o", "json"]
        if command != "derive-tolerance":
            arguments += ["--kubelet-config", str(root / "etc/own.yaml")]
        if command == "validate-checkpoint":  # or it notes that the archive lacks the version
            arguments += ["--kubelet-version", NEXT_RELEASE]
            arguments += ["--kubelet-config", str(root / "etc/command.txt")]
        on_node = memqos(*arguments, "--root", root)
        # The configuration enables no Memory QoS, so the audit finds stale values.
        assert on_node.code == (1 if command == "audit-cgroups" else 0), on_node.err
        copied = memqos(*arguments, "--root", target).json
        # The script does not collect kubelet's flags, and the report says so.
        skipped = [item for item in copied["skippedChecks"] if item["needs"] != "kubelet-flags"]
        if command == "derive-tolerance":
            assert copied["toleranceBytes"] == on_node.json["toleranceBytes"]
        else:
            assert copied | {"skippedChecks": skipped} == on_node.json
        assert memqos(*arguments, "--root", "-", stdin=process.stdout).json == copied


def test_archive_gives_the_same_results_as_the_node(node: Path, tmp_path: Path) -> None:
    assert_same_results(node, collect(node), tmp_path / "node.tar")


@pytest.mark.tools
def test_script_runs_with_only_busybox(node: Path, tmp_path: Path) -> None:
    busybox = tool("busybox")
    directory = tmp_path / "bin"
    directory.mkdir()
    names = subprocess.run([busybox, "--list"], capture_output=True, text=True, check=True).stdout
    for name in names.split():
        (directory / name).symlink_to(busybox)
    process = collect(node, by=(busybox, "sh"), path=str(directory))
    assert_same_results(node, process, tmp_path / "node.tar")


def test_archive_contains_no_secrets(node: Path) -> None:
    assert SECRET.encode() not in collect(node).stdout


def test_script_copies_every_cgroup_file_that_memqos_reads() -> None:
    script = (EXAMPLES / "collect.sh").read_text()
    assignments = re.findall(r"^(\w+)='([^']*)'$", script, re.MULTILINE)
    lists = {name: words.split() for name, words in assignments}
    assert set(lists["CGROUP_FILES"]) == TREE_FILES


@pytest.mark.tools
def test_scripts_pass_shellcheck() -> None:
    scripts = [EXAMPLES / "collect.sh", *(EXAMPLES.parent / "hack" / "release").glob("*.sh")]
    process = run_tool("shellcheck", "--shell=sh", "--severity=warning", *scripts)
    assert (process.returncode, process.stdout) == (0, "")


def test_unreadable_file_is_reported_instead_of_treated_as_missing(
    node: Path, tmp_path: Path
) -> None:
    state = node / "var/lib/kubelet/memory_manager_state"
    state.unlink()
    state.mkdir()  # unreadable by `cat`, even as root
    process = collect(node, "--no-cgroups")
    line = "/var/lib/kubelet/memory_manager_state cannot be read"
    assert process.returncode == 3
    assert f"collect.sh: not collected: {line}\n" in process.stderr.decode()
    with tarfile.open(fileobj=BytesIO(process.stdout)) as archive:
        error_file = archive.extractfile("./memqos/not-collected")
        assert error_file is not None
        assert line in error_file.read().decode().splitlines()
    (tmp_path / "node.tar").write_bytes(process.stdout)
    assert memqos("validate-checkpoint", "--root", tmp_path / "node.tar").code == 3


@pytest.mark.parametrize("ancestor", ["var/lib/kubelet", "var"])
def test_unreadable_ancestor_is_not_a_first_start(
    ancestor: str, node: Path, tmp_path: Path
) -> None:
    with TemporaryDirectory() as name:  # others cannot reach tmp_path
        Path(name).chmod(0o755)
        root = shutil.copytree(node, Path(name, "node"))
        (root / ancestor).chmod(0)
        process = collect(root, "--no-cgroups", user=None if os.geteuid() else 65534)
        (root / ancestor).chmod(0o700)
    assert process.returncode == 3
    assert b"/var/lib/kubelet/memory_manager_state cannot be read\n" in process.stderr
    (tmp_path / "node.tar").write_bytes(process.stdout)
    assert memqos("validate-checkpoint", "--root", tmp_path / "node.tar").code == 3


def test_host_without_kubelet_gets_no_verdict(node: Path, tmp_path: Path) -> None:
    shutil.rmtree(node / "var/lib/kubelet")
    shutil.rmtree(node / "proc/812")
    process = collect(node, "--no-cgroups")
    assert process.returncode == 3
    lines = process.stderr.decode().splitlines()
    assert [line for line in lines if not line.startswith("collect.sh: not collected: ")] == []
    (tmp_path / "node.tar").write_bytes(process.stdout)
    assert memqos("validate-checkpoint", "--root", tmp_path / "node.tar").code == 3


def test_unknown_argument_exits_2_without_an_archive(node: Path) -> None:
    process = collect(node, "--cgroups")
    assert (process.returncode, process.stdout) == (2, b"")


@pytest.mark.parametrize("config", ["/etc/demo/*", "/../../etc/demo/*", "/etc/demo/fifo"])
def test_process_named_kubelet_cannot_select_files(config: str, node: Path) -> None:
    """A glob in a process's --config neither copies nor truncates a file."""
    secret = node / "etc/demo/token"
    secret.parent.mkdir()
    secret.write_text(json.dumps({"token": SECRET}))
    os.mkfifo(node / "etc/demo/fifo")
    (node / "proc/812/cmdline").write_text(f"kubelet\0--config={config}\0")

    result = collect(node)

    assert result.returncode == 0
    assert SECRET.encode() not in result.stdout
    assert SECRET in secret.read_text()


def test_root_dir_selects_the_checkpoint(node: Path) -> None:
    root_dir = (node / "var/lib/kubelet").rename(node / "data")

    result = collect(node, "--root-dir", "/data")

    assert result.returncode == 0
    assert (root_dir / "memory_manager_state").read_bytes() in result.stdout


def test_missing_checkpoint_is_not_a_first_start(node: Path) -> None:
    """With kubeadm, the default directory exists even if --root-dir is elsewhere."""
    (node / "var/lib/kubelet/memory_manager_state").unlink()

    result = collect(node, "--no-cgroups")
    command_result = memqos(
        "validate-checkpoint",
        "--root",
        "-",
        "--kubelet-config",
        node / "etc/own.yaml",
        stdin=result.stdout,
    )

    assert (result.returncode, command_result.code) == (3, 3)
    assert "--root-dir" in command_result.err


def test_reset_is_advised_only_with_config_and_version(node: Path, tmp_path: Path) -> None:
    (node / "var/lib/kubelet").rename(node / "data")
    (node / "sys/devices/system/node/node0/meminfo").write_text("Node 0 MemTotal: 4000000 kB\n")
    (tmp_path / "config.yaml").write_text(STATIC_CONFIG)
    archive = collect(node, "--root-dir=/data", "--no-cgroups").stdout
    command = ("validate-checkpoint", "--root", "-")
    config = f"--kubelet-config={tmp_path}/config.yaml"
    version = "--kubelet-version=1.37"

    for options, hint in (([], "config"), ([version], "config"), ([config], "version")):
        result = memqos(*command, *options, stdin=archive)
        assert result.code == 1
        assert not re.search(r"(?i)drain|\bmv |\brm ", result.out)
        assert f"Pass --kubelet-{hint}" in result.out + result.err
    assert "mv /data/memory_manager_state" in memqos(*command, config, version, stdin=archive).out


def test_unpacked_archive_can_be_rebaselined_without_options(node: Path, tmp_path: Path) -> None:
    (node / "var/lib/kubelet").rename(node / "data")
    archive = collect(node, "--root-dir=/data", "--no-cgroups").stdout
    copy = tmp_path / "copy"
    copy.mkdir()
    subprocess.run(["tar", "-C", copy, "-xf", "-"], input=archive, check=True)

    result = memqos("validate-checkpoint", "--root", copy)
    assert result.code == 1
    assert "to /data/memory_manager_state on the node" in " ".join(result.out.split())
    assert memqos("rebaseline-checkpoint", "--root", copy, "--write").code == 0
    after = memqos("validate-checkpoint", "--root", copy, "-o", "json").json
    assert (after["verdict"], after["status"]) == ("exact", "UNKNOWN")  # it has no configuration


def test_hostile_cgroup_names_are_copied_literally(node: Path) -> None:
    names = ["$(touch marker)", "`touch marker`", "*", "a b", "-rf", "{}", "'\"\\", "x\netc"]
    for name in names:
        (node / CGROUP / name).mkdir()
        (node / CGROUP / name / "memory.max").write_text("max\n")

    result = collect(node)

    assert (result.returncode, result.stderr) == (0, b"")
    assert not (node / "marker").exists()
    with tarfile.open(fileobj=BytesIO(result.stdout)) as archive:
        for name in names:
            assert archive.getmember(f"./{CGROUP}/{name}/memory.max").size == 4


@pytest.mark.sweep
@pytest.mark.parametrize("path", [f"{CGROUP}/memory.min", CGROUP, "proc/mounts", "var/log/pods"])
def test_unreadable_path_is_reported_and_not_saved_empty(path: str, node: Path) -> None:
    (node / "var/log/pods").mkdir(parents=True)
    with TemporaryDirectory() as directory:  # other users cannot reach tmp_path
        Path(directory).chmod(0o755)
        root = shutil.copytree(node, Path(directory, "node"))
        (root / path).chmod(0)
        result = collect(root, user=None if os.geteuid() else 65534)

    assert result.returncode == 3
    assert result.stderr.count(b"cannot be read") == 1
    with tarfile.open(fileobj=BytesIO(result.stdout)) as archive:
        assert [item.name for item in archive if item.isfile() and not item.size] == []


def test_join_tokens_are_not_collected(node: Path) -> None:
    drop_in = node / "etc/rancher/k3s/config.yaml.d/50-join.yaml"
    drop_in.parent.mkdir(parents=True)
    drop_in.write_text(f"token: {SECRET}\n")

    assert SECRET.encode() not in collect(node, "--no-cgroups").stdout
