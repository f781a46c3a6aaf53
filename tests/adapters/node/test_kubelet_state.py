"""Tests for detecting the re-baseline unit."""

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_state import is_rebaselined


@pytest.mark.parametrize(("directory", "unit"), [("usr/lib", "microshift"), ("lib", "rke2-agent")])
def test_rebaseline_counts_only_if_the_unit_that_runs_kubelet_wants_it(
    directory: str, unit: str, fs: FakeFilesystem
) -> None:
    fs.create_file(f"/{directory}/systemd/system/{unit}.service")
    fs.create_file("/etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service")
    assert not is_rebaselined(Host())

    fs.create_file(f"/etc/systemd/system/{unit}.service.wants/memqos-rebaseline.service")
    assert is_rebaselined(Host())
