"""Tests for reading a node's NUMA topology, kernel image and checkpoint."""

import errno
import tarfile
from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem
from pyfakefs.helpers import set_uid

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.memory import read_checkpoint, read_image, read_machine, read_numa_sizes
from memqos.errors import HostIOError, InputError
from memqos.memory_manager.policy.machine import Hugepages, NUMANode
from memqos.reporting.missing_inputs import MissingFileError, MissingInput
from tests.support.memory_manager.boots import Boot, boots, configs


NODES = "sys/devices/system/node"


@pytest.fixture
def root(fs: FakeFilesystem) -> Path:
    """Return the root of an empty fake file system."""
    return Path(fs.root_dir_name)


def make_node(root: Path, number: int, kib: int, **pages: str) -> Path:
    """Create the sysfs files of one NUMA node."""
    directory = root / NODES / f"node{number}"
    directory.mkdir(parents=True)
    (directory / "meminfo").write_text(
        f"Node {number} MemTotal:       {kib} kB\nNode {number} MemFree:        1 kB\n"
    )
    for size, count in pages.items():
        size_directory = directory / f"hugepages/hugepages-{size.removeprefix('k')}kB"
        size_directory.mkdir(parents=True)
        (size_directory / "nr_hugepages").write_text(count)
    return directory


@pytest.mark.parametrize("boot", [b for c in configs() for b in boots(c)], ids=lambda b: b.name)
def test_machine_matches_a_captured_boot(boot: Boot) -> None:
    machine, warnings = read_machine(Host(str(boot.root)))

    assert warnings == ()
    assert {node.id: node.memory_bytes for node in machine.nodes} == boot.memory
    assert {
        node.id: {size.page_size_kib: size.pages for size in node.hugepages or ()}
        for node in machine.nodes
    } == boot.hugepages
    # The kernel's own total is that of its nodes.
    assert machine.capacity_bytes == sum(boot.memory.values())
    assert read_image(Host(str(boot.root))).tolerance_bytes == boot.bound


def test_sparse_node_ids_are_sorted_numerically(root: Path) -> None:
    for number in (10, 2, 0):
        make_node(root, number, 4)
    for name in ("nodes", "node", "node1x", "xnode1", "power"):
        (root / NODES / name).mkdir()

    machine, _ = read_machine(Host(root))

    assert [node.id for node in machine.nodes] == [0, 2, 10]
    assert machine.capacity_bytes == 3 * 4096


def test_numa_sizes_are_read_without_a_kubelet(tmp_path: Path) -> None:
    for node_id, kib in ((0, 4096), (2, 8192)):
        directory = tmp_path / f"sys/devices/system/node/node{node_id}"
        directory.mkdir(parents=True)
        (directory / "meminfo").write_text(f"Node {node_id} MemTotal: {kib} kB\n")

    assert read_numa_sizes(tmp_path) == {0: 4 << 20, 2: 8 << 20}


def test_capacity_comes_from_proc_meminfo(root: Path) -> None:
    make_node(root, 0, 4)
    (root / "proc").mkdir()
    (root / "proc/meminfo").write_text("MemTotal:  5 kB\n")

    assert read_machine(Host(root))[0].capacity_bytes == 5120


def test_memoryless_node_keeps_its_hugepage_sizes(root: Path) -> None:
    make_node(root, 0, 0, k2048="0\n", k1048576="3")

    assert read_machine(Host(root))[0].nodes == (
        NUMANode(0, 0, (Hugepages(1048576, 3), Hugepages(2048, 0))),
    )


def test_only_an_empty_cpulist_means_no_cpus(root: Path) -> None:
    for number, cpus in enumerate(("0-3\n", "\n")):
        (make_node(root, number, 4) / "cpulist").write_text(cpus)
    make_node(root, 2, 4)

    nodes = read_machine(Host(root))[0].nodes

    assert [node.has_cpus for node in nodes] == [True, False, True]


def test_missing_meminfo_counts_as_zero_bytes_like_in_cadvisor(root: Path) -> None:
    make_node(root, 0, 4)
    (make_node(root, 1, 4) / "meminfo").unlink()

    machine, (warning,) = read_machine(Host())

    assert [node.memory_bytes for node in machine.nodes] == [4096, 0]
    assert "node1/meminfo" in warning


def test_meminfo_without_read_permission_raises(root: Path) -> None:
    (make_node(root, 0, 4) / "meminfo").chmod(0)
    set_uid(65534)

    with pytest.raises(HostIOError, match="node0/meminfo") as caught:
        read_machine(Host())
    assert caught.value.errno == errno.EACCES


def test_node_that_disappears_is_omitted_with_a_warning(root: Path) -> None:
    make_node(root, 0, 4)
    (root / NODES / "node1").symlink_to("removed")  # listed, but no longer there

    machine, warnings = read_machine(Host())

    assert [node.id for node in machine.nodes] == [0]
    assert "disappeared" in warnings[0]


def test_hugepages_are_unknown_unless_sys_kernel_mm_was_copied(root: Path) -> None:
    make_node(root, 0, 4)
    assert read_machine(Host(root))[0].nodes[0].hugepages is None

    (root / "sys/kernel/mm").mkdir(parents=True)
    assert read_machine(Host(root))[0].nodes[0].hugepages == ()


@pytest.mark.parametrize("text", ["", "x\n", "-1\n", "1.5\n"])
def test_invalid_hugepage_count_raises_with_node_and_size(text: str, root: Path) -> None:
    make_node(root, 0, 4, k2048=text)

    with pytest.raises(InputError) as caught:
        read_machine(Host(root))
    assert caught.value.source == f"/{NODES}/node0"
    assert "hugepages-2048kB" in caught.value.message


def test_meminfo_without_memtotal_raises(root: Path) -> None:
    (make_node(root, 0, 4) / "meminfo").write_text("nothing\n")

    with pytest.raises(InputError) as caught:
        read_machine(Host(root))
    assert caught.value.source == f"/{NODES}/node0"


def test_machine_without_numa_nodes_raises(root: Path) -> None:
    with pytest.raises(MissingFileError) as raised:
        read_machine(Host(root))
    assert raised.value.needs is MissingInput.MATCHING_MACHINE
    (root / NODES).mkdir(parents=True)
    with pytest.raises(MissingFileError) as raised:
        read_machine(Host(root))
    assert raised.value.needs is MissingInput.MATCHING_MACHINE


def test_missing_checkpoint_is_none_only_if_its_directory_exists(root: Path) -> None:
    host = Host(root)
    with pytest.raises(HostIOError, match="no kubelet has run"):
        read_checkpoint(host)
    directory = root / "var/lib/kubelet"
    directory.mkdir(parents=True)
    assert read_checkpoint(host) is None
    (directory / "memory_manager_state").write_bytes(b"x")
    assert read_checkpoint(host) == b"x"
    assert read_checkpoint(host, str(root / "no")) is None


@pytest.mark.parametrize("directory", ["lib/k0s", "snap/microk8s/common/var/lib"])
def test_error_suggests_the_checkpoint_of_a_known_distribution(directory: str, root: Path) -> None:
    (root / "var" / directory / "kubelet").mkdir(parents=True)
    with pytest.raises(HostIOError, match=f"{directory}/kubelet/memory_manager_state; pass"):
        read_checkpoint(Host(root))


def test_read_image_raises_without_iomem(root: Path) -> None:
    with pytest.raises(HostIOError):
        read_image(Host(root))


def test_nested_root_is_suggested_in_a_directory_and_used_in_an_archive(tmp_path: Path) -> None:
    (tmp_path / "node/var/lib/kubelet").mkdir(parents=True)
    with tarfile.open(tmp_path / "node.tar", "w") as archive:
        archive.add(tmp_path / "node", "node")

    with pytest.raises(HostIOError, match="below node/; pass that directory"):
        read_checkpoint(open_host(tmp_path))
    assert read_checkpoint(open_host(tmp_path / "node.tar")) is None
