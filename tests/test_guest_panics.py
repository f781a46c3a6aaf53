"""Test how the guest harness handles a kernel panic, without starting QEMU."""

from concurrent.futures import Future
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support.guest import machine as harness
from tests.support.guest.image import Image
from tests.support.guest.joined_node import GuestNode
from tests.support.guest.machine import Guest, GuestError, GuestResult


GUEST = Guest(Image((), (), Path("kernel"), Path("initrd"), Path("root")), b"")
READY = "GUEST: ready after 3.10 s\n"
PANIC = "Oops: int3\n" + "call trace\n" * 60 + "Kernel panic - not syncing: Fatal exception\n"
PORTS = {8000: 8000}


@pytest.fixture
def consoles(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Replace QEMU, and return the list from which each boot takes its console."""
    remaining: list[str] = []

    def boot(_command: list[str], work: Path, _timeout: int) -> None:
        console = remaining.pop(0)
        (work / "console").write_text(console)
        if PANIC not in console:
            result = {"status": b"7", "stdout": b"", "stderr": b""}
            (work / "out").write_bytes(harness._tar(result))

    monkeypatch.setattr(harness, "RUN", tmp_path / "run")
    monkeypatch.setattr(harness, "_boot", boot)
    return remaining


@pytest.mark.parametrize(
    ("console", "ports"), [(PANIC, PORTS), (READY + PANIC, {})], ids=["booting", "no-ports"]
)
def test_unused_guest_reports_a_panic_and_boots_again(
    consoles: list[str], console: str, ports: dict[int, int]
) -> None:
    consoles += [console, READY]

    with pytest.warns(UserWarning, match="Oops: int3"):
        assert GUEST.run("exit 7", ports=ports).status == 7


@pytest.mark.parametrize("panics", [[READY + PANIC], [PANIC] * 3], ids=["in-use", "third-panic"])
def test_guest_fails_with_its_console_instead_of_booting_again(
    consoles: list[str], panics: list[str]
) -> None:
    consoles += [*panics, READY]

    with (
        pytest.warns(UserWarning, match="Oops: int3") as reports,
        pytest.raises(GuestError, match="Oops: int3"),
    ):
        GUEST.run("exit 7", ports=PORTS)

    assert len(reports) == len(panics)


def test_stopping_a_crashed_node_fails_with_its_console(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(GuestNode, "shell", Mock(side_effect=ConnectionRefusedError))
    run: Future[GuestResult] = Future()
    run.set_exception(GuestError(PANIC))

    with pytest.raises(GuestError, match="Oops: int3"):
        GuestNode(8000).stop(run)
