"""Tests for the command that the boot-time unit runs."""

import shutil
from pathlib import Path

import pytest

from memqos.reporting.rules.memory_manager import STAYS_DOWN
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES, STATIC_CONFIG
from tests.support.kubelet.processes import POD_CGROUP, add_process


STATE = "var/lib/kubelet/memory_manager_state"
CONFIG = "var/lib/kubelet/config.yaml"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Return a node that drifted by 36.8Mi, with metrics from the previous boot."""
    node = tmp_path / "node"
    shutil.copytree(EXAMPLES / "nodes/drifted", node, ignore=shutil.ignore_patterns("memqos"))
    (node / CONFIG).write_text(STATIC_CONFIG)
    (node / "memqos.prom").write_text("memqos_kubelet_starts 1\n")
    return node


def boot(root: Path, *options: str) -> CommandResult:
    textfile = f"--textfile={root}/memqos.prom"
    return memqos("rebaseline-checkpoint", "--root", root, "--write", textfile, *options)


def metrics(root: Path) -> dict[str, float]:
    lines = (root / "memqos.prom").read_text().splitlines()
    samples = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return {name: float(value) for name, value in samples}


def configure_tolerance(root: Path, tolerance: str) -> None:
    (root / CONFIG).write_text(
        f"{STATIC_CONFIG}featureGates: {{MemoryManagerDriftTolerance: true}}\n"
        f"memoryManagerPolicyOptions: {{memory-drift-tolerance: {tolerance}}}\n"
    )


def test_successful_write_publishes_the_start_and_the_drift(root: Path) -> None:
    assert boot(root).code == 0

    assert metrics(root)["memqos_kubelet_starts"] == 1
    assert metrics(root)['memqos_numa_node_memory_drift_bytes{numa_node="0"}'] == -38559744


@pytest.mark.parametrize("options", [(), ("--drift-tolerance=auto",)])
def test_failed_write_publishes_that_kubelet_stays_down(
    options: tuple[str, ...], root: Path
) -> None:
    assert boot(root, f"--backup-dir={root}/missing", *options).code == 3
    assert metrics(root)["memqos_kubelet_starts"] == 0


def test_failed_write_publishes_no_success_for_a_tolerant_kubelet(root: Path) -> None:
    configure_tolerance(root, "auto")

    assert boot(root, f"--backup-dir={root}/missing").code == 3
    assert "memqos_kubelet_starts" not in metrics(root)


def test_invalid_input_clears_the_previous_metrics(root: Path) -> None:
    (root / CONFIG).write_text("[" * 1000)  # This is deeper than memqos reads.

    assert boot(root).code == 3
    assert metrics(root) == {}


def test_unwritable_textfile_does_not_prevent_the_write(root: Path) -> None:
    result = boot(root, f"--textfile={root}/missing/memqos.prom", "-ojson")

    assert (result.code, result.json["written"]) == (0, True)
    assert "cannot write the metrics" in result.err


def test_configured_tolerance_is_respected(root: Path) -> None:
    configure_tolerance(root, "8Mi")

    result = boot(root, "-ojson")

    assert (result.code, result.json["written"]) == (1, False)
    assert metrics(root)["memqos_kubelet_starts"] == 0


def test_five_losses_of_100_mib_warn_from_the_second(root: Path) -> None:
    meminfo = root / "sys/devices/system/node/node0/meminfo"
    meminfo.write_text(f"Node 0 MemTotal: {2000 * 1024} kB\n")  # so that pinned pods still fit
    assert boot(root, "--drift-tolerance=2Gi").code == 0
    for count in range(1, 6):
        meminfo.write_text(f"Node 0 MemTotal: {(2000 - count * 100) * 1024} kB\n")

        result = boot(root)

        assert result.code == 0
        assert (f"has lost {count}00" in result.err) == (count > 1)


@pytest.mark.parametrize("uid", [0, 65534])
def test_root_dir_is_honored_beside_a_hostile_pod(uid: int, root: Path, tmp_path: Path) -> None:
    unit = root / "etc/systemd/system/kubelet.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(f"[Service]\nExecStart=/bin/kubelet --config=/{CONFIG} --root-dir=/data\n")
    add_process(root, 1, "systemd")
    add_process(root, 7, "kubelet", "--root-dir=/etc", uid=uid, cgroup=POD_CGROUP)
    unmounted = memqos("validate-checkpoint", "--root", root, "--kubelet-config", root / CONFIG)
    assert unmounted.code == 3

    (root / "data/pods").mkdir(parents=True)
    (root / STATE).rename(root / "data/memory_manager_state")
    snapshot = tmp_path / "node.tar"
    memqos("snapshot", "--root", root, snapshot)
    assert memqos("validate-checkpoint", "--root", snapshot).code == 1
    assert memqos("validate-checkpoint", "--root", root).code == 1
    assert boot(root).code == 0
    assert memqos("validate-checkpoint", "--root", root).code == 0


@pytest.mark.parametrize(
    "flags",
    [
        "KUBELET_EXTRA_ARGS=--root-dir=/data",
        "[Service]\nExecStart=/bin/kubelet --config /k --root-dir /data",
    ],
)
def test_root_dir_in_a_supplied_file_is_honored(flags: str, root: Path) -> None:
    (root / "data").mkdir()
    (root / STATE).rename(root / "data/memory_manager_state")
    (root / "flags").write_text(flags)
    options = [f"--kubelet-config={root / name}" for name in (CONFIG, "flags")]

    result = memqos("validate-checkpoint", "--root", root, *options, "-ojson")

    assert result.json["reason"] == "total-differs"


def test_kubelets_that_disagree_require_a_configuration(root: Path) -> None:
    add_process(root, 7, "kubelet", f"--config=/{CONFIG}")
    add_process(root, 8, "kubelet", "--v=2")
    command = ("validate-checkpoint", f"--root={root}")

    result = memqos(*command)

    assert result.code == 3
    assert "--kubelet-config" in result.err
    assert memqos(*command, "--kubelet-config", root / CONFIG).code == 1


def test_missing_configuration_publishes_the_drift_but_no_start(root: Path) -> None:
    (root / CONFIG).unlink()

    assert boot(root).code == 0

    assert "memqos_kubelet_starts" not in metrics(root)
    assert metrics(root)['memqos_numa_node_memory_drift_bytes{numa_node="0"}'] == -38559744
    assert 'configuration="assumed"' in (root / "memqos.prom").read_text()


def test_implausible_kernel_leaves_the_checkpoint_unchanged(root: Path) -> None:
    before, iomem = (root / STATE).read_bytes(), root / "proc/iomem"
    iomem.write_text(iomem.read_text() + "  f00000000-f005fffff : Kernel bss\n")

    assert boot(root).code == 1
    assert (root / STATE).read_bytes() == before
    assert metrics(root)["memqos_kubelet_starts"] == 0
    assert boot(root, "--drift-tolerance=64Mi").code == 0
    assert (root / STATE).read_bytes() != before


def test_doctor_does_not_rely_on_a_repair_that_will_be_refused(root: Path) -> None:
    shutil.copytree(EXAMPLES / "systemd", root / "etc/systemd/system")
    assert boot(root).code == 0
    assert STAYS_DOWN.code not in memqos("doctor", "--root", root, "-o", "json").out

    iomem = root / "proc/iomem"
    iomem.write_text(iomem.read_text() + "  f00000000-f005fffff : Kernel bss\n")

    assert STAYS_DOWN.code in memqos("doctor", "--root", root, "-o", "json").out
