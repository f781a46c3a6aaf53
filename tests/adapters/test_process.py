"""Tests for signal handling and systemd notifications."""

import os
import signal
import socket
import sys
import threading
from collections.abc import Mapping
from pathlib import Path

import pytest

from memqos.adapters.process import SignalClock, notify


FAR_NS = 10**9 * 600


def send(number: signal.Signals) -> threading.Thread:
    """Send this process a signal from outside of its main thread."""
    thread = threading.Thread(target=os.kill, args=(os.getpid(), number))
    thread.start()
    return thread


def test_wait_without_a_signal_lasts_until_the_deadline() -> None:
    with SignalClock() as clock:
        until = clock.now_ns() + 1_000_000
        assert clock.wait(until) is False
        assert clock.now_ns() >= until
        assert clock.wait(0) is False


def test_sighup_before_or_during_a_wait_is_reported_once() -> None:
    with SignalClock() as clock:
        signal.raise_signal(signal.SIGHUP)
        assert clock.wait(clock.now_ns() + FAR_NS) is True
        assert clock.wait(0) is False
        thread = send(signal.SIGHUP)
        assert clock.wait(clock.now_ns() + FAR_NS) is True
        thread.join()


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_termination_signal_exits_and_later_signals_are_ignored(
    number: signal.Signals, code: int
) -> None:
    with pytest.raises(SystemExit) as ended, SignalClock() as clock:
        send(number).join()
        clock.wait(clock.now_ns() + FAR_NS)
    assert ended.value.code == code
    signal.raise_signal(signal.SIGTERM)
    signal.raise_signal(signal.SIGINT)


def test_deferred_exit_happens_after_the_block() -> None:
    completed = []
    with pytest.raises(SystemExit), SignalClock() as clock:
        with clock.defer_exit():
            signal.raise_signal(signal.SIGTERM)
            completed.append("reported")
        completed.append("went on")
    assert completed == ["reported"]


class Finalized:
    """An object that receives SIGTERM in its finalizer."""

    def __del__(self) -> None:
        """Receive SIGTERM."""
        signal.raise_signal(signal.SIGTERM)


def test_exit_lost_in_a_finalizer_is_raised_by_the_next_wait(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    dropped: list[object] = []
    monkeypatch.setattr(sys, "unraisablehook", lambda raised: dropped.append(raised.exc_type))
    with pytest.raises(SystemExit), SignalClock() as clock:
        Finalized()
        assert dropped == [SystemExit]
        clock.wait(0)


def test_handlers_are_restored_after_a_normal_exit(
    handlers: Mapping[signal.Signals, object],
) -> None:
    with SignalClock():
        assert signal.getsignal(signal.SIGTERM) != handlers[signal.SIGTERM]
    assert {number: signal.getsignal(number) for number in handlers} == handlers


@pytest.mark.parametrize("abstract", [False, True])
def test_notify_reaches_a_file_or_abstract_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, abstract: bool
) -> None:
    name = f"@memqos-test-{os.getpid()}" if abstract else str(tmp_path / "s")
    monkeypatch.setenv("NOTIFY_SOCKET", name)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(f"\0{name[1:]}" if abstract else name)
        notify("READY=1")
        assert server.recv(64) == b"READY=1"


def test_notify_does_not_block_on_a_full_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "s"
    monkeypatch.setenv("NOTIFY_SOCKET", str(path))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(path))

        def fill() -> None:
            for _ in range(2_000):
                notify("WATCHDOG=1")

        thread = threading.Thread(target=fill, daemon=True)
        thread.start()
        thread.join(20)
        assert not thread.is_alive()


def test_notify_without_systemd_does_not_raise(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "s"))
    notify("READY=1")
    monkeypatch.delenv("NOTIFY_SOCKET")
    notify("READY=1")
