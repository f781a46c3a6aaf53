"""Show a progress bar during slow commands, if standard error is a terminal.

A timer signal draws the bar, so the library needs no callbacks. By default, the timer counts CPU
time. This keeps the bar from overwriting a prompt or typed text while memqos waits for input.
"""

from __future__ import annotations

import os
import signal
import stat
import sys
import termios
from collections.abc import Iterable, Iterator, Sized
from contextlib import contextmanager, suppress
from time import monotonic


DELAY_SECONDS = 1.0
_REFRESH_SECONDS = 0.2
_BAR_WIDTH = 20
_DEFAULT_LABEL = "Working"
_ERASE_LINE = "\r\x1b[K"


class _Bar:
    def __init__(self) -> None:
        self.is_enabled = False
        self.is_visible = False
        self.timer = signal.ITIMER_VIRTUAL
        self.started_at = 0.0
        self.label = _DEFAULT_LABEL
        self.done = 0
        self.total: int | None = None

    def schedule(self, timer: int | None) -> None:
        """Select the ``signal.ITIMER_*`` timer that redraws the bar. None stops redrawing."""
        if not self.is_enabled:
            return
        if timer is not None:
            self.timer = timer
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
            with suppress(OSError, termios.error):
                terminal = sys.stderr.fileno()
                if not _is_in_use(terminal):
                    # A line that wraps cannot be erased.
                    width = (os.get_terminal_size(terminal).columns or 80) - 1
                    os.write(terminal, f"{_ERASE_LINE}{line[:width]}".encode())


def _is_in_use(terminal: int) -> bool:
    """Return whether a pager, a password prompt or another job is using the terminal."""
    local_modes = termios.tcgetattr(terminal)[3]
    if not local_modes & termios.ECHO:
        return True
    try:
        return os.tcgetpgrp(terminal) != os.getpgrp()
    except OSError:  # not the controlling terminal, so there is no job control
        return False


_bar = _Bar()


@contextmanager
def progress_bar() -> Iterator[None]:
    """Show a progress bar if the ``with`` block runs longer than `DELAY_SECONDS`.

    The bar is erased when the block ends.
    """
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
    """Set the progress bar's label and total, and reset its count.

    Set `waits` if the next step waits instead of using CPU. The bar is then redrawn based on
    elapsed time instead of CPU time.
    """
    _bar.label = label
    _bar.done = 0
    _bar.total = total
    timer = signal.ITIMER_REAL if waits else signal.ITIMER_VIRTUAL
    if timer != _bar.timer:
        _bar.schedule(timer)


def progress[Item](
    items: Iterable[Item],
    label: str,
    length: int | None = None,
    *,
    waits: bool = True,
    immediately: bool = False,
) -> Iterator[Item]:
    """Yield the items, and advance the progress bar for each one.

    Args:
        items: The items to count.
        label: The text before the bar.
        length: The total, if `items` has no length.
        waits: Whether to redraw the bar while memqos waits instead of using CPU. Pass False if
            a user may be typing the input.
        immediately: Whether to skip the initial delay.
    """
    total = len(items) if isinstance(items, Sized) else length
    start_stage(label, total, waits=immediately)
    for done, item in enumerate(items, start=1):
        if waits and done == 1:  # input has arrived, so any prompt has been answered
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
    _bar.schedule(_bar.timer)


def make_room_for_output() -> None:
    """Hide the progress bar if it could garble the next text written to standard output."""
    if not _bar.is_enabled:
        return
    if sys.stdout.isatty():
        _bar.timer = signal.ITIMER_VIRTUAL  # do not draw in the middle of a blocked write
        erase_progress()
    elif not stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
        disable_progress()  # the pipe's reader may print at any time from now on


def disable_progress() -> None:
    """Erase the bar, and keep it hidden for the rest of the command."""
    _bar.schedule(None)
    _bar.is_enabled = False
    _bar.show("")
