"""Tests for detecting the re-baseline unit."""

from pathlib import Path
from shutil import copytree

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos import validate_checkpoint
from memqos.adapters import read_validation_input, validate_node
from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_state import is_rebaselined
from tests.support.examples import EXAMPLES


@pytest.mark.parametrize(("directory", "unit"), [("usr/lib", "microshift"), ("lib", "rke2-agent")])
def test_rebaseline_counts_only_if_the_unit_that_runs_kubelet_wants_it(
    directory: str, unit: str, fs: FakeFilesystem
) -> None:
    fs.create_file(f"/{directory}/systemd/system/{unit}.service")
    fs.create_file("/etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service")
    assert not is_rebaselined(Host())

    fs.create_file(f"/etc/systemd/system/{unit}.service.wants/memqos-rebaseline.service")
    assert is_rebaselined(Host())


@pytest.mark.parametrize("mask", [None, "empty", "link", "dependency", "outside-search-path"])
def test_enabled_unit_removes_the_reboot_risk_unless_it_is_masked(
    tmp_path: Path, mask: str | None
) -> None:
    root = copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    name = "memqos-rebaseline.service"
    vendor, local = root / "usr/lib/systemd/system", root / "etc/systemd/system"
    wants = local / "kubelet.service.wants"
    for directory in (vendor, wants):
        directory.mkdir(parents=True)
    (vendor / name).write_text((EXAMPLES / "systemd" / name).read_text())
    (wants / name).symlink_to(f"/usr/lib/systemd/system/{name}")
    if mask == "empty":
        (local / name).touch()
    elif mask == "link":
        (local / name).symlink_to("/dev/null")
    elif mask == "dependency":
        (wants / name).unlink()
        (wants / name).touch()
    elif mask == "outside-search-path":
        (vendor / name).rename(root / name)
        (wants / name).unlink()
        (wants / name).symlink_to(f"/{name}")

    for validation in (validate_node(root), validate_checkpoint(read_validation_input(root))):
        assert (validation.reboot_risk is None) == (mask is None)
