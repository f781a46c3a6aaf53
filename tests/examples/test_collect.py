"""examples/collect.sh: what memqos reads of a node, by a shell and nothing else."""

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

from memqos.adapters.node.cgroups import TREE_FILES
from tests.support.boots import running_node
from tests.support.examples import EXAMPLES
from tests.support.program import memqos
from tests.support.tools import run_tool, tool


SECRET = "s3cr3t"
CGROUP = "sys/fs/cgroup/kubepods.slice"
FLAGS = (
    *("/usr/bin/kubelet", "--config=/etc/own.yaml", "--manifest-url-header", SECRET),
    *("--kube-reserved", "memory=100Mi", f"--node-labels=a={SECRET}"),
)
FILES = {
    "proc/stat": "cpu 1 2 3\nbtime 1700000000\n",
    "proc/zoneinfo": "Node 0, zone      DMA\n",
    "proc/cmdline": f"ro nokaslr password={SECRET}\n",
    "proc/mounts": f"/dev/{SECRET} / ext4 rw 0 0\n"
    "cgroup2 /sys/fs/cgroup cgroup2 rw,memory_recursiveprot 0 0\n",
    "proc/812/cmdline": "".join(f"{word}\0" for word in FLAGS),
    "proc/900/cmdline": f"/usr/bin/other\0--password={SECRET}\0",
    "proc/sys/kernel/osrelease": "6.12.0\n",
    "proc/sys/kernel/random/boot_id": "0b0c0d0e-0000-4000-8000-000000000000\n",
    "sys/fs/cgroup/cgroup.controllers": "memory\n",
    f"{CGROUP}/memory.min": "1048576\n",
    f"{CGROUP}/memory.low": "0\n",
    f"{CGROUP}/memory.current": "4194304\n",
    f"{CGROUP}/cgroup.procs": f"{SECRET}\n",
}


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Make a root with all that a node has, and secrets beside it."""
    root = tmp_path / "node"
    shutil.copytree(EXAMPLES / "kep-6232", root)
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    config = (root / "var/lib/kubelet/config.yaml").read_text()
    (root / "etc").mkdir()
    (root / "etc/own.yaml").write_text(f"staticPodURLHeader:\n  A:\n  - {SECRET}\n{config}")
    (root / "var/lib/kubelet/config.yaml").write_text("kind: KubeletConfiguration\n")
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


def check_answers(root: Path, done: subprocess.CompletedProcess[bytes], target: Path) -> None:
    """Compare what memqos says of the archive with what it says of the node itself."""
    assert done.returncode == 0, done.stderr
    target.write_bytes(done.stdout)
    for command in ("validate-checkpoint", "derive-tolerance", "effective-protection"):
        arguments = [command, "-o", "json"]
        if command == "validate-checkpoint":
            arguments += ["--kubelet-config", str(root / "etc/own.yaml")]
        on_node = memqos(*arguments, "--root", root)
        assert on_node.code == 0, on_node.err
        assert memqos(*arguments, "--root", target).json == on_node.json
        assert memqos(*arguments, "--root", "-", stdin=done.stdout).json == on_node.json


def test_answers_are_those_of_the_node(node: Path, tmp_path: Path) -> None:
    """A file and standard input give the answers that the node itself gives."""
    check_answers(node, collect(node), tmp_path / "node.tar")


def test_a_forecast_for_larger_pages(tmp_path: Path) -> None:
    """The place of the kernel image is counted in pages, which have 64 KiB on some arm64."""
    root = running_node(tmp_path / "node", page_size=65536)
    (root / "proc/self").mkdir()
    (root / "proc/self/smaps").write_text("Size:  132 kB\nKernelPageSize:       64 kB\n" * 2)
    target = tmp_path / "node.tar"
    target.write_bytes(collect(root, "--no-cgroups").stdout)

    for place in (root, target):
        (found,) = memqos("forecast-reboot", "--root", place, "-o", "json").json["nodes"]
        assert found["kernelImage"]["numaNode"] == 0


@pytest.mark.tools
def test_busybox_suffices(node: Path, tmp_path: Path) -> None:
    """The shell and each program that the script uses can be those of busybox."""
    busybox = tool("busybox")
    folder = tmp_path / "bin"
    folder.mkdir()
    names = subprocess.run([busybox, "--list"], capture_output=True, text=True, check=True).stdout
    for name in names.split():
        (folder / name).symlink_to(busybox)
    done = collect(node, by=(busybox, "sh"), path=str(folder))
    check_answers(node, done, tmp_path / "node.tar")


def test_secrets_stay(node: Path) -> None:
    """Of flags, fields, mounts and processes only what memqos reads leaves the node."""
    assert SECRET.encode() not in collect(node).stdout


def test_lists_are_those_of_memqos() -> None:
    """The script copies the cgroup files that memqos reads."""
    script = (EXAMPLES / "collect.sh").read_text()
    found = re.findall(r"^(\w+)='([^']*)'$", script, re.MULTILINE)
    lists = {name: words.split() for name, words in found}
    assert set(lists["CGROUP_FILES"]) == TREE_FILES


@pytest.mark.tools
def test_shellcheck() -> None:
    """The scripts keep to POSIX, and shellcheck finds no fault."""
    scripts = [EXAMPLES / "collect.sh", *(EXAMPLES.parent / "hack" / "release").glob("*.sh")]
    done = run_tool("shellcheck", "--shell=sh", "--severity=warning", *scripts)
    assert (done.returncode, done.stdout) == (0, "")


def test_what_cannot_be_read_is_said(node: Path, tmp_path: Path) -> None:
    """It stands on stderr and in the archive, and is refused there, not taken for missing."""
    state = node / "var/lib/kubelet/memory_manager_state"
    state.unlink()
    state.mkdir()  # which no `cat` reads, not even root's
    done = collect(node, "--no-cgroups")
    line = "/var/lib/kubelet/memory_manager_state cannot be read"
    assert done.returncode == 3
    assert f"collect.sh: not collected: {line}\n" in done.stderr.decode()
    with tarfile.open(fileobj=BytesIO(done.stdout)) as archive:
        told = archive.extractfile("./memqos/not-collected")
        assert told is not None
        assert line in told.read().decode().splitlines()
    (tmp_path / "node.tar").write_bytes(done.stdout)
    assert memqos("validate-checkpoint", "--root", tmp_path / "node.tar").code == 3


def test_a_folder_that_cannot_be_entered(node: Path, tmp_path: Path) -> None:
    """Without root the checkpoint may be there: no answer then, and not kubelet's first start."""
    with TemporaryDirectory() as name:  # others cannot reach tmp_path
        Path(name).chmod(0o755)
        root = shutil.copytree(node, Path(name, "node"))
        (root / "var/lib/kubelet").chmod(0)
        done = collect(root, "--no-cgroups", user=None if os.geteuid() else 65534)
        (root / "var/lib/kubelet").chmod(0o700)
    assert done.returncode == 3
    assert b"/var/lib/kubelet/memory_manager_state cannot be read\n" in done.stderr
    (tmp_path / "node.tar").write_bytes(done.stdout)
    assert memqos("validate-checkpoint", "--root", tmp_path / "node.tar").code == 3


def test_no_kubelet(node: Path, tmp_path: Path) -> None:
    """Where no kubelet has run there is no answer, as on the machine itself."""
    shutil.rmtree(node / "var/lib/kubelet")
    shutil.rmtree(node / "proc/812")
    done = collect(node, "--no-cgroups")
    assert done.returncode == 3
    lines = done.stderr.decode().splitlines()
    assert [line for line in lines if not line.startswith("collect.sh: not collected: ")] == []
    (tmp_path / "node.tar").write_bytes(done.stdout)
    assert memqos("validate-checkpoint", "--root", tmp_path / "node.tar").code == 3


def test_wrong_usage(node: Path) -> None:
    """An unknown argument ends with status 2 and no archive."""
    done = collect(node, "--cgroups")
    assert (done.returncode, done.stdout) == (2, b"")


def test_process_named_kubelet_cannot_select_files(node: Path) -> None:
    """A glob in a process's --config neither copies nor truncates a file."""
    secret = node / "etc/demo/token"
    secret.parent.mkdir()
    secret.write_text(json.dumps({"token": SECRET}))
    os.mkfifo(node / "etc/demo/fifo")
    (node / "proc/812/cmdline").write_text("kubelet\0--config=/etc/demo/*\0")

    result = collect(node)

    assert result.returncode == 0
    assert SECRET.encode() not in result.stdout
    assert SECRET in secret.read_text()


def test_root_dir_selects_the_checkpoint(node: Path) -> None:
    """The checkpoint is read from --root-dir."""
    root_dir = (node / "var/lib/kubelet").rename(node / "data")

    result = collect(node, "--root-dir", "/data")

    assert result.returncode == 0
    assert (root_dir / "memory_manager_state").read_bytes() in result.stdout
