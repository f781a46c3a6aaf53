"""Test that a stuck guest or download ends, without starting QEMU or using a network."""

import os
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from hack.release import conda
from tests.support.cluster.control_plane import wait_for
from tests.support.guest import joined_node as guest_node
from tests.support.guest import machine as guest
from tests.support.guest import standalone_node
from tests.support.guest.machine import GuestError
from tests.support.paths import ROOT
from tests.support.tools import programs as tools
from tests.support.tools.network import needs_loopback


#: The exit code of timeout(1) when the time is up.
TIMED_OUT = 124


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Future[None]]:
    """Start a process that hangs in the place of QEMU."""
    (tmp_path / "console").write_text("soft lockup\n")
    with ThreadPoolExecutor() as pool:
        run = pool.submit(guest._boot, ["sleep", "600"], tmp_path, 120)
        wait_for("the machine", lambda: guest._running, interval_seconds=0.01)
        yield run


def install_hanging(program: str, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Put a program that never ends on PATH."""
    (directory / program).write_text("#!/bin/sh\nexec sleep 600\n")
    (directory / program).chmod(0o755)
    monkeypatch.setenv("PATH", str(directory), prepend=os.pathsep)


def test_wait_that_times_out_kills_the_guest(
    machine: Future[None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(standalone_node, "NODE_TIMEOUT_SECONDS", 0)

    with pytest.raises(TimeoutError, match="the pods"):
        standalone_node.wait("the pods", lambda: None)

    with pytest.raises(GuestError, match="was killed\n  soft lockup"):
        machine.result()


@needs_loopback
def test_command_without_a_response_kills_the_guest(
    machine: Future[None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guest_node, "NODE_TIMEOUT_SECONDS", 0.01)

    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(TimeoutError):
        guest_node.GuestNode(silent.getsockname()[1]).shell("true")

    with pytest.raises(GuestError, match="was killed\n  soft lockup"):
        machine.result()


def test_debian_download_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install_hanging("apt-get", tmp_path, monkeypatch)
    monkeypatch.setenv("DEBIAN_MIRROR", "https://example.com/debian/")
    monkeypatch.setenv("DOWNLOAD_SECONDS", "0.01")

    result = subprocess.run(
        [ROOT / "hack/release/debian.sh", "bookworm", tmp_path / "root", "bash"], check=False
    )

    assert result.returncode == TIMED_OUT


@needs_loopback
def test_download_for_the_archive_times_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(conda, "_DOWNLOAD_SECONDS", 0.01)

    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(TimeoutError):
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/python-1-0.conda"
        conda._unpack(url, "00" * 32, tmp_path / "python")


def test_conda_download_times_out_and_the_next_test_does_not_repeat_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install_hanging("micromamba", tmp_path, monkeypatch)
    monkeypatch.setattr(tools, "CACHE", tmp_path / "cache")
    monkeypatch.setattr(tools, "_DOWNLOAD_SECONDS", 0.01)

    with pytest.raises(pytest.skip.Exception, match="cannot install"):
        tools.conda_program("helm", tools.HELM)

    monkeypatch.setattr(tools, "_run", lambda *_: pytest.fail("it downloaded again"))
    with pytest.raises(pytest.skip.Exception, match="cannot install"):
        tools.conda_program("helm", tools.HELM)
