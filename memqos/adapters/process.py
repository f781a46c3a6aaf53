"""Signals of a long-running command: SIGTERM and SIGINT end it, SIGHUP asks it to reload."""

from __future__ import annotations

import ctypes
import os
import select
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from types import FrameType


_LONGEST_WAIT_MS = 86_400_000


class SignalClock:
    """The monotonic clock of a loop that signals interrupt.

    While it is open, SIGTERM and SIGINT raise SystemExit (0 and 130) in the main thread, whatever
    that is doing.
    """

    def __init__(self) -> None:
        self._end: SystemExit | None = None
        self._is_held = False
        self._reload = False
        # Python writes a byte for each signal, so that `wait` also sees one that came before it.
        self._woken, self._wakes = socket.socketpair()
        self._wakes.setblocking(False)
        self._poll = select.poll()
        self._poll.register(self._woken, select.POLLIN)

    def __enter__(self) -> SignalClock:  # noqa: PYI034  # typing.Self is of Python 3.11
        """Install the handlers."""
        self._old_wakes = signal.set_wakeup_fd(self._wakes.fileno(), warn_on_full_buffer=False)
        self._old_handlers = {
            number: signal.signal(number, self._handle)
            for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
        }
        return self

    def __exit__(self, *_: object) -> None:
        """Restore the handlers; a process that ends ignores further signals."""
        for number, handler in self._old_handlers.items():
            signal.signal(number, handler if self._end is None else signal.SIG_IGN)
        signal.set_wakeup_fd(self._old_wakes)
        self._woken.close()
        self._wakes.close()

    def _handle(self, number: int, _frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            self._reload = True
        elif self._end is None:
            self._end = SystemExit(130 if number == signal.SIGINT else 0)
            if not self._is_held:
                raise self._end

    def now_ns(self) -> int:
        """Return the monotonic time."""
        return time.monotonic_ns()

    def wait(self, until_ns: int) -> bool:
        """Wait until a time or until SIGHUP; return whether SIGHUP came."""
        self._check()
        while not self._reload and (left := until_ns - self.now_ns()) > 0:
            # Rounded up, so that it does not wake too early and wait again.
            if self._poll.poll(min(left // 10**6 + 1, _LONGEST_WAIT_MS)):
                self._woken.recv(4096)
        reload, self._reload = self._reload, False
        return reload

    @contextmanager
    def held(self) -> Iterator[None]:
        """Let a block finish before SIGTERM or SIGINT ends the process."""
        self._is_held = True
        try:
            yield
        finally:
            self._is_held = False
        self._check()

    def _check(self) -> None:
        # Also for an exception that was lost: Python drops those raised within a finalizer.
        if self._end is not None:
            raise self._end


@contextmanager
def exit_on_signals() -> Iterator[None]:
    """Let SIGTERM, and SIGHUP of a terminal that closes, end a block as Ctrl-C does.

    They raise an exception in it, so that it can clean up.
    """

    def leave(number: int, _frame: FrameType | None) -> None:
        raise SystemExit(128 + number)

    numbers = (signal.SIGHUP, signal.SIGTERM)
    # nohup(1) has SIGHUP ignored.
    ours = [number for number in numbers if signal.getsignal(number) is signal.SIG_DFL]
    for number in ours:
        signal.signal(number, leave)
    try:
        yield
    finally:
        for number in ours:
            signal.signal(number, signal.SIG_DFL)


_MCL_CURRENT, _MCL_FUTURE, _MCL_ONFAULT = 1, 2, 4
_OOM_SCORE = "/proc/self/oom_score_adj"


def lock_memory() -> str | None:
    """Keep our pages in memory; return what went wrong, None if nothing did."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) == 0:
        return None
    return f"its memory cannot be locked: {os.strerror(ctypes.get_errno())}"


def raise_oom_score() -> None:
    """Set our oom_score_adj to 0 if it is lower.

    For a child that inherits it: a hook that eats memory must not outlive everything else. It runs
    between fork and exec, so it imports nothing and takes no lock.
    """
    with suppress(OSError):
        with open(_OOM_SCORE, "rb") as file:
            is_lower = file.read().startswith(b"-")
        if is_lower:
            with open(_OOM_SCORE, "wb") as file:
                file.write(b"0")


def has_watchdog() -> bool:
    """Tell whether the unit has a WatchdogSec=, so that systemd waits for ``WATCHDOG=1``."""
    return "WATCHDOG_USEC" in os.environ


def notify(message: str) -> None:
    """Send systemd a message of sd_notify(3), such as ``READY=1``, if it asked for them."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    if address.startswith("@"):
        address = f"\0{address[1:]}"
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as client:
            client.connect(address)
            # systemd may be stopped, or starved as we are: to wait for it would end the watch.
            client.send(message.encode(), socket.MSG_DONTWAIT)
    except OSError:
        return  # systemd's own watchdog notices
