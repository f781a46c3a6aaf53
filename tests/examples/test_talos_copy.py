"""Run the commands that copy a Talos node, as docs/any-node.md prints them."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from memqos import parse_iomem
from tests.support.commands.program import PROGRAM
from tests.support.docs.examples import EXAMPLES
from tests.support.docs.snippets import snippet
from tests.support.memory_manager.boots import BOOTS_DIR


HEALTHY_NODES = Path(__file__).parents[1] / "data/inputs/talos-nodes"
NUMA_NODES = "sys/devices/system/node"
# This stand-in serves the directory "talos", and loses its connection at the path in $FAILS_AT.
TALOSCTL = """
talosctl() {
  [ "$4" != "$FAILS_AT" ] && [ -e "talos$4" ] || return 1
  case $3 in
    read) cat "talos$4" ;;
    list) printf '%s   %s\\n' NODE NAME "$2" .; ls "talos$4" | sed "s/^/$2   /" ;;
  esac
}
"""


def copy_node(directory: Path, fails_at: str = "") -> subprocess.CompletedProcess[str]:
    """Paste the commands into a shell that, like the reader's, does not stop at an error."""
    return subprocess.run(
        ["bash", "-c", TALOSCTL + snippet("docs/any-node.md", "talosctl")],
        cwd=directory,
        env=os.environ | {"PATH": f"{PROGRAM.parent}:{os.environ['PATH']}", "FAILS_AT": fails_at},
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )


def topology(root: Path) -> dict[Path, str]:
    names = ("meminfo", "cpulist", "nr_hugepages")
    files = (file for name in names for file in (root / NUMA_NODES).rglob(name))
    return {file.relative_to(root): file.read_text() for file in files}


@pytest.mark.sweep
@pytest.mark.parametrize("machine", ["arm64", "x86"])
def test_copy_of_a_healthy_node_is_ok(machine: str, tmp_path: Path) -> None:
    shutil.copytree(HEALTHY_NODES / machine, tmp_path / "talos")

    result = copy_node(tmp_path)

    assert (result.returncode, result.stdout[:3]) == (0, "OK:"), result.stderr


@pytest.mark.sweep
@pytest.mark.parametrize("removed", ["hugepages-1048576kB", "hugepages"])
@pytest.mark.parametrize("boot", ["1node-6.12-cloud", "4node-6.12-cloud", "2node-memoryless"])
def test_copy_has_exactly_the_numa_nodes_and_hugepages_of_the_node(
    boot: str, removed: str, tmp_path: Path
) -> None:
    talos = shutil.copytree(HEALTHY_NODES / "x86", tmp_path / "talos")
    shutil.copytree(HEALTHY_NODES / "arm64", tmp_path / "node")  # an earlier copy
    (talos / "var/lib/kubelet/memory_manager_state").unlink()
    shutil.rmtree(talos / NUMA_NODES)
    ignore = shutil.ignore_patterns(removed)
    shutil.copytree(BOOTS_DIR / boot / "01" / NUMA_NODES, talos / NUMA_NODES, ignore=ignore)

    copy_node(tmp_path)

    assert topology(tmp_path / "node") == topology(talos) != {}
    assert not (tmp_path / "node/var/lib/kubelet/memory_manager_state").exists()


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize(
    "path",
    [
        "/etc/kubernetes/kubelet.yaml",
        "/var/lib/kubelet",
        "/var/lib/kubelet/memory_manager_state",
        f"/{NUMA_NODES}",
        f"/{NUMA_NODES}/node0/hugepages",
        f"/{NUMA_NODES}/node0/hugepages/hugepages-2048kB/nr_hugepages",
        "/proc/iomem",
    ],
)
def test_failed_read_leaves_neither_a_result_nor_a_copy(path: str, tmp_path: Path) -> None:
    shutil.copytree(HEALTHY_NODES / "arm64", tmp_path / "talos")

    result = copy_node(tmp_path, fails_at=path)

    assert (result.returncode != 0, result.stdout) == (True, "")
    assert not (tmp_path / "node").exists()


def test_copy_explains_drift_without_the_kernel_address(tmp_path: Path) -> None:
    talos = shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "talos")
    os.renames(talos / "var/lib/kubelet/config.yaml", talos / "etc/kubernetes/kubelet.yaml")
    (talos / "proc/sys/kernel/osrelease").write_text("6.18.1-talos\n")
    (talos / "etc/os-release").write_text('ID=talos\nPRETTY_NAME="Talos (v1.13.6)"\n')

    result = copy_node(tmp_path)

    assert result.returncode == 1
    assert "error[total-differs]" in result.stdout
    assert "(KASLR), which moved" in result.stdout
    assert "talosctl service kubelet restart" in result.stdout
    assert parse_iomem((tmp_path / "node/proc/iomem").read_text()).segments[0].start == 0
