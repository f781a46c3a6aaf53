"""Signal handling, memory locking and systemd notifications for long-running commands."""

from __future__ import annotations

import ctypes
import os
import select
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Self


_MAX_WAIT_MS = 86_400_000


class SignalClock:
    """A monotonic clock whose waits are interrupted by signals.

    Inside the clock's ``with`` block, SIGTERM and SIGINT raise SystemExit in the main thread. The
    exit code is 0 for SIGTERM and 130 for SIGINT. SIGHUP requests a reload.
    """

    def __init__(self) -> None:
        self._pending_exit: SystemExit | None = None
        self._is_exit_deferred = False
        self._reload = False
        # Python writes a byte per signal, so `wait` also sees signals that arrived earlier.
        self._wakeup_reader, self._wakeup_writer = socket.socketpair()
        self._wakeup_writer.setblocking(False)
        self._poll = select.poll()
        self._poll.register(self._wakeup_reader, select.POLLIN)

    def __enter__(self) -> Self:
        """Install the handlers."""
        self._old_wakeup_fd = signal.set_wakeup_fd(
            self._wakeup_writer.fileno(), warn_on_full_buffer=False
        )
        self._old_handlers = {
            number: signal.signal(number, self._handle)
            for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
        }
        return self

    def __exit__(self, *_: object) -> None:
        """Restore the signal handlers. If the process is exiting, ignore signals instead."""
        for number, handler in self._old_handlers.items():
            signal.signal(number, handler if self._pending_exit is None else signal.SIG_IGN)
        signal.set_wakeup_fd(self._old_wakeup_fd)
        self._wakeup_reader.close()
        self._wakeup_writer.close()

    def _handle(self, number: int, _frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            self._reload = True
        elif self._pending_exit is None:
            self._pending_exit = SystemExit(130 if number == signal.SIGINT else 0)
            if not self._is_exit_deferred:
                raise self._pending_exit

    def now_ns(self) -> int:
        """Return the monotonic time, in nanoseconds."""
        return time.monotonic_ns()

    def wait(self, until_ns: int) -> bool:
        """Sleep until `until_ns` or SIGHUP; return whether SIGHUP was received."""
        self._raise_pending_exit()
        while not self._reload and (remaining_ns := until_ns - self.now_ns()) > 0:
            # Rounded up, so that it does not wake too early and wait again.
            if self._poll.poll(min(remaining_ns // 10**6 + 1, _MAX_WAIT_MS)):
                self._wakeup_reader.recv(4096)
        reload = self._reload
        self._reload = False
        return reload

    @contextmanager
    def defer_exit(self) -> Iterator[None]:
        """Defer SIGTERM and SIGINT until the block has finished."""
        self._is_exit_deferred = True
        try:
            yield
        finally:
            self._is_exit_deferred = False
        self._raise_pending_exit()

    def _raise_pending_exit(self) -> None:
        # This also recovers a SystemExit that Python dropped because a finalizer was running.
        if self._pending_exit is not None:
            raise self._pending_exit


@contextmanager
def exit_on_signals() -> Iterator[None]:
    """Turn SIGTERM, SIGHUP and SIGQUIT into SystemExit in the block, so that cleanup code runs."""

    def raise_exit(number: int, _frame: FrameType | None) -> None:
        raise SystemExit(128 + number)

    numbers = (signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM)
    # Keep ignored signals ignored, such as SIGHUP under nohup(1).
    handled = [number for number in numbers if signal.getsignal(number) is signal.SIG_DFL]
    for number in handled:
        signal.signal(number, raise_exit)
    try:
        yield
    finally:
        for number in handled:
            signal.signal(number, signal.SIG_DFL)


_MCL_CURRENT, _MCL_FUTURE, _MCL_ONFAULT = 1, 2, 4


def lock_memory() -> str | None:
    """Lock this process's pages in memory; return an error message, or None on success."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) == 0:
        return None
    return f"mlockall failed: {os.strerror(ctypes.get_errno())}"


def has_watchdog() -> bool:
    """Return whether systemd expects ``WATCHDOG=1`` messages from this process."""
    return "WATCHDOG_USEC" in os.environ


def notify(message: str) -> None:
    """Send an sd_notify(3) message, such as ``READY=1``. Does nothing outside systemd."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    if address.startswith("@"):
        address = f"\0{address[1:]}"
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as client:
            client.connect(address)
            # Never block: systemd may itself be stalled by memory pressure.
            client.send(message.encode(), socket.MSG_DONTWAIT)
    except OSError:
        return  # the watchdog detects missing messages
