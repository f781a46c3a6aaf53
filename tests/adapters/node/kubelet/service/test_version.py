"""Tests for detecting kubelet's version."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service import version as kubelet_version
from memqos.adapters.node.kubelet.service.version import query_version, read_kubelet_version
from memqos.adapters.node.records import VERSION_RECORD
from memqos.adapters.node.snapshot.capture import take_snapshot


@pytest.mark.parametrize(
    ("output", "minor"),
    [
        ("Kubernetes v1.37.2", 37),
        ("k3s version v1.34.1+k3s1 (24fc436e)\ngo version go1.24.6", 34),
        ("what?", None),
    ],
)
def test_version_is_parsed_from_kubelet_or_k3s_output(
    output: str, minor: int | None, tmp_path: Path
) -> None:
    program = tmp_path / "kubelet"
    program.write_text(f"#!/bin/sh\necho '{output}'\n")
    program.chmod(0o755)

    assert query_version(str(program)) == minor
    assert query_version(str(tmp_path / "none")) is None


def test_recorded_version_is_read_and_saved_again(tmp_path: Path) -> None:
    assert read_kubelet_version(Host(str(tmp_path))) is None
    (tmp_path / "memqos").mkdir()
    (tmp_path / VERSION_RECORD).write_text("Kubernetes v1.36.0\n")

    assert read_kubelet_version(Host(str(tmp_path))) == (36, "from the snapshot")
    assert take_snapshot(Host(str(tmp_path))).files[VERSION_RECORD] == b"Kubernetes v1.36.0\n"


def test_program_under_another_root_is_never_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Mock(side_effect=FileNotFoundError)
    monkeypatch.setattr("subprocess.run", run)
    (tmp_path / "usr/bin").mkdir(parents=True)
    (tmp_path / "usr/bin/kubelet").touch(0o755)

    read_kubelet_version(Host(str(tmp_path)))

    run.assert_not_called()


@pytest.mark.parametrize("program", ["/usr/bin/kubelet", "/usr/local/bin/k3s", "/opt/bin/kubelet"])
@pytest.mark.parametrize("target", ["file", "directory"])
@pytest.mark.parametrize(("owner", "mode"), [(1000, 0o755), (0, 0o775), (0, 0o757)])
def test_program_at_a_fixed_path_is_run_only_if_only_root_can_change_it(
    program: str,
    target: str,
    owner: int,
    mode: int,
    fs: FakeFilesystem,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    query = Mock(return_value=34)
    monkeypatch.setattr(kubelet_version, "query_version", query)
    fs.create_file(program)
    for path in (Path(program), *Path(program).parents):
        path.chmod(0o755)
        os.chown(path, 0, 0)
    assert read_kubelet_version(Host("/")) == (34, f"from {program}")

    changed = Path(program) if target == "file" else Path(program).parent
    changed.chmod(mode)
    os.chown(changed, owner, 0)

    assert read_kubelet_version(Host("/")) is None
    query.assert_called_once()


@pytest.mark.parametrize(
    ("program", "content", "mode", "is_run"),
    [
        ("/home/kubernetes/bin/kubelet", b"\x7fELF", 0o755, True),
        ("/var/lib/minikube/binaries/v1.34.0/kubelet", b"\x7fELF", 0o755, True),
        ("/srv/kubelet", b"#!/bin/sh", 0o755, False),
        ("/srv/kubelet-wrapper", b"\x7fELF", 0o755, False),
        ("/srv/kubelet", b"\x7fELF", 0o775, False),
        ("/proc/7/root/kubelet", b"\x7fELF", 0o755, False),
    ],
)
def test_program_of_the_unit_is_run_only_if_it_is_kubelet_and_only_root_can_change_it(
    program: str,
    content: bytes,
    mode: int,
    fs: FakeFilesystem,
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_run: bool,
) -> None:
    monkeypatch.setattr(kubelet_version, "query_version", {program: 34}.get)
    fs.create_file(program, contents=content)
    unit = f"[Service]\nExecStart={program} --v=2\n"
    fs.create_file("/etc/systemd/system/kubelet.service", contents=unit)
    for path in (Path(program), *Path(program).parents):
        path.chmod(mode)
        os.chown(path, 0, 0)

    assert read_kubelet_version(Host("/")) == ((34, f"from {program}") if is_run else None)
