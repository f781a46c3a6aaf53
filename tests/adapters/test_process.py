"""memqos.adapters.process: signals interrupt a loop, and none is lost."""

import os
import signal
import sys
import threading
from collections.abc import Mapping

import pytest

from memqos.adapters.process import SignalClock


FAR_NS = 10**9 * 600


def send(number: signal.Signals) -> threading.Thread:
    """Send this process a signal from outside of its main thread."""
    thread = threading.Thread(target=os.kill, args=(os.getpid(), number))
    thread.start()
    return thread


def test_time() -> None:
    """Without a signal it waits for the time, and not for one that is past."""
    with SignalClock() as clock:
        until = clock.now_ns() + 1_000_000
        assert clock.wait(until) is False
        assert clock.now_ns() >= until
        assert clock.wait(0) is False


def test_sighup_ends_a_wait() -> None:
    """Whether it comes before the wait or during it; it counts once."""
    with SignalClock() as clock:
        signal.raise_signal(signal.SIGHUP)
        assert clock.wait(clock.now_ns() + FAR_NS) is True
        assert clock.wait(0) is False
        thread = send(signal.SIGHUP)
        assert clock.wait(clock.now_ns() + FAR_NS) is True
        thread.join()


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_the_end_interrupts(number: signal.Signals, code: int) -> None:
    """The wait raises SystemExit; later signals do not disturb the end."""
    with pytest.raises(SystemExit) as ended, SignalClock() as clock:
        send(number).join()
        clock.wait(clock.now_ns() + FAR_NS)
    assert ended.value.code == code
    signal.raise_signal(signal.SIGTERM)
    signal.raise_signal(signal.SIGINT)


def test_a_held_block_is_finished() -> None:
    """The end comes after it."""
    done = []
    with pytest.raises(SystemExit), SignalClock() as clock:
        with clock.defer_exit():
            signal.raise_signal(signal.SIGTERM)
            done.append("reported")
        done.append("went on")
    assert done == ["reported"]


class Finalized:
    """Its finalizer is interrupted."""

    def __del__(self) -> None:
        """Receive SIGTERM."""
        signal.raise_signal(signal.SIGTERM)


def test_python_drops_the_exception(monkeypatch: pytest.MonkeyPatch) -> None:
    """As within a finalizer: then the next wait raises it."""
    dropped: list[object] = []
    monkeypatch.setattr(sys, "unraisablehook", lambda raised: dropped.append(raised.exc_type))
    with pytest.raises(SystemExit), SignalClock() as clock:
        Finalized()
        assert dropped == [SystemExit]
        clock.wait(0)


def test_handlers_are_restored(handlers: Mapping[signal.Signals, object]) -> None:
    """After a watch that ended by itself, signals do what they did before."""
    with SignalClock():
        assert signal.getsignal(signal.SIGTERM) != handlers[signal.SIGTERM]
    assert {number: signal.getsignal(number) for number in handlers} == handlers
