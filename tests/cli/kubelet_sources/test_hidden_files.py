"""A file of kubelet's unit that memqos cannot see is neither missing nor empty."""

import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import memqos
from tests.support.kubelet import installations as nodes
from tests.support.kubelet.installations import HEALTHY, UNIT, service, write_node
from tests.support.memory_manager.nodes import write_files


START = "ExecStart=/usr/bin/kubelet $ARGS"
DROP_INS = "usr/lib/systemd/system/kubelet.service.d"
#: An installation, and one of its files or directories.
FILES = {
    "drop-in": (nodes.kubeadm_deb, f"{DROP_INS}/10-kubeadm.conf"),
    "directory of drop-ins": (nodes.kubeadm_deb, DROP_INS),
    "optional environment file": (nodes.kubeadm_deb, "etc/default/kubelet"),
    "unit": (nodes.eks, UNIT),
    "directory of an environment file": (nodes.eks, "etc/eks"),
    "unit of k0s": (nodes.k0s, "etc/systemd/system/k0sworker.service"),
}


def hide(root: Path, path: str, target: str = "/home/admin/file") -> None:
    """Replace a file with a link, as the sandbox of memqos' units shows it."""
    if (root / path).is_dir():
        shutil.rmtree(root / path)
    (root / path).unlink(missing_ok=True)
    (root / path).symlink_to(target)
    (root / "home").mkdir(exist_ok=True)
    (root / "etc/passwd").touch()


def check(root: Path) -> Any:
    return memqos("validate-checkpoint", "--root", root, "-ojson").json


def is_named(path: str, report: Any) -> bool:
    return path in str(report["notes"])


@pytest.mark.parametrize("name", FILES)
def test_running_kubelet_stays_ok_and_the_file_is_named(name: str, tmp_path: Path) -> None:
    layout, path = FILES[name]
    hide(write_node(tmp_path, layout, HEALTHY), path)

    report = check(tmp_path)

    assert (report["status"], report["findings"]) == ("OK", [])
    assert is_named(path, report)


@pytest.mark.parametrize("name", FILES)
def test_stopped_kubelet_does_not_fail_and_is_repaired(name: str, tmp_path: Path) -> None:
    layout, path = FILES[name]
    root = write_node(tmp_path / "node", layout, HEALTHY, is_running=False)
    hide(root, path)
    memqos("snapshot", "--root", root, "--no-cgroups", tmp_path / "saved")

    for report in (check(root), check(tmp_path / "saved")):
        assert report["status"] == ("OK" if "drop-in" in name else "UNKNOWN")
        assert is_named(path, report)

    (root / "sys/devices/system/node/node0/meminfo").write_text("Node 0 MemTotal: 32650000 kB\n")
    memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert str(32650000 << 10) in (root / "var/lib/kubelet/memory_manager_state").read_text()


@pytest.mark.parametrize("commands", [[], [START, START]], ids=["none", "two"])
@pytest.mark.parametrize(
    ("target", "codes"),
    [
        ("/home/admin/start.conf", []),
        ("../../../../root/start.conf", []),
        ("/tmp/start.conf", []),  # noqa: S108 - only the target of a link
        ("/srv/link-to-home/start.conf", []),
        ("/var/home/visible/deleted.conf", ["unit-invalid"]),
        ("/var/home/deleted/start.conf", ["unit-invalid"]),
        ("/opt/deleted/start.conf", ["unit-invalid"]),
        ("/dev/null", ["unit-invalid"]),
    ],
)
def test_only_a_hidden_drop_in_can_supply_the_command(
    commands: list[str], target: str, codes: list[str], tmp_path: Path
) -> None:
    root = write_node(tmp_path, nodes.eks, HEALTHY)
    files = {f"{UNIT}.d/start.conf": "", "var/home/visible/other": "", "srv/other": ""}
    write_files(root, {UNIT: service("Restart=always", *commands), **files})
    (root / "srv/link-to-home").symlink_to("/home/admin")
    hide(root, f"{UNIT}.d/start.conf", target)

    found = [item["code"] for item in check(root)["findings"] if item["severity"] == "error"]

    assert found[:1] == codes


def test_hidden_drop_in_does_not_hide_a_missing_environment_file(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.eks, HEALTHY)
    drop_in = "[Service]\nEnvironmentFile=/etc/missing.env\n"
    write_files(root, {f"{UNIT}.d/a.conf": "", f"{UNIT}.d/b.conf": drop_in})
    hide(root, f"{UNIT}.d/a.conf")

    assert check(root)["status"] == "UNKNOWN"


def test_wildcard_does_not_skip_a_hidden_environment_file(tmp_path: Path) -> None:
    root = write_node(tmp_path, nodes.eks, HEALTHY)
    unit = service("EnvironmentFile=/etc/kubelet.d/*.env", START)
    write_files(root, {UNIT: unit, "etc/kubelet.d/a.env": "PROXY=\n"})
    hide(root, "etc/kubelet.d/b.env")

    assert is_named("etc/kubelet.d/b.env", check(root))
