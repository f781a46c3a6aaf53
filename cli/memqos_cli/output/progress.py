"""Show a progress bar during slow commands, if standard error is a terminal.

A timer signal draws the bar, so the library needs no callbacks. By default, the timer counts CPU
time. This keeps the bar from overwriting a password prompt in ``sudo dmesg | memqos ...``.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterable, Iterator, Sized
from contextlib import contextmanager, suppress
from time import monotonic
from typing import TypeVar


DELAY_SECONDS = 1.0
_REFRESH_SECONDS = 0.2
_BAR_WIDTH = 20
_DEFAULT_LABEL = "Working"
_ERASE_LINE = "\r\x1b[K"

_Item = TypeVar("_Item")


class _Bar:
    def __init__(self) -> None:
        self.is_enabled = False
        self.is_visible = False
        self.started_at = 0.0
        self.label = _DEFAULT_LABEL
        self.done = 0
        self.total: int | None = None

    def schedule(self, timer: int | None) -> None:
        """Select the ``signal.ITIMER_*`` timer that redraws the bar. None stops redrawing."""
        if not self.is_enabled:
            return
        delay = _REFRESH_SECONDS if self.is_visible else DELAY_SECONDS
        for candidate in (signal.ITIMER_REAL, signal.ITIMER_VIRTUAL):
            signal.setitimer(candidate, delay if candidate == timer else 0, _REFRESH_SECONDS)

    def draw(self, *_signal_arguments: object) -> None:
        if not self.is_enabled:
            return
        elapsed = monotonic() - self.started_at
        if self.total:
            cells = "#" * (_BAR_WIDTH * self.done // self.total)
            count = f"  {self.done:,}/{self.total:,}"
        else:  # a moving block, because the amount of work is unknown
            cells = "-" * (int(elapsed / _REFRESH_SECONDS) % (_BAR_WIDTH - 2)) + "###"
            count = f"  {self.done:,}" if self.done else ""
        self.show(f"{self.label}  [{cells:-<{_BAR_WIDTH}}]{count}  {elapsed:.0f}s")

    def show(self, line: str) -> None:
        """Replace the terminal's current line. Writes are unbuffered, for signal safety."""
        if line or self.is_visible:
            self.is_visible = bool(line)
            with suppress(OSError):
                os.write(sys.stderr.fileno(), f"{_ERASE_LINE}{line}".encode())


_bar = _Bar()


@contextmanager
def progress_bar() -> Iterator[None]:
    """Show a bar if the block takes longer than `DELAY_SECONDS`, and erase it afterward."""
    if sys.stderr.isatty() and os.environ.get("TERM") != "dumb":
        signal.signal(signal.SIGALRM, _bar.draw)
        signal.signal(signal.SIGVTALRM, _bar.draw)
        _bar.is_enabled = True
        _bar.started_at = monotonic()
        _bar.schedule(signal.ITIMER_VIRTUAL)
    try:
        yield
    finally:
        disable_progress()


def start_stage(label: str, total: int | None = None, *, waits: bool = False) -> None:
    """Set the progress bar's label. Set `waits` if the next step waits instead of using CPU."""
    _bar.label = label
    _bar.done = 0
    _bar.total = total
    if waits:
        _bar.schedule(signal.ITIMER_REAL)


def progress(
    items: Iterable[_Item], label: str, length: int | None = None, *, immediately: bool = False
) -> Iterator[_Item]:
    """Yield the items, and count them on the bar. `immediately` skips the delay."""
    start_stage(label, len(items) if isinstance(items, Sized) else length)
    for done, item in enumerate(items, start=1):
        if done == 1:  # input has arrived, so any prompt has been answered
            _bar.schedule(signal.ITIMER_REAL)
        yield item
        _bar.done = done
        if immediately:
            _bar.draw()
    start_stage(_DEFAULT_LABEL)


def erase_progress() -> None:
    """Erase the progress bar before other output. It reappears if the command stays busy."""
    _bar.schedule(None)
    _bar.show("")
    _bar.schedule(signal.ITIMER_VIRTUAL)


def disable_progress() -> None:
    """Erase the bar, and keep it hidden for the rest of the command."""
    _bar.schedule(None)
    _bar.is_enabled = False
    _bar.show("")
