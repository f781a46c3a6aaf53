"""A file of metrics for the textfile collector of node_exporter."""

from __future__ import annotations

import os
from contextlib import suppress

from memqos.adapters.fs.own_files import write_atomically
from memqos.errors import HostIOError


class MetricsFile:
    """A file that node_exporter publishes until it is replaced."""

    def __init__(self, path: str) -> None:
        self.path = path
        self._is_current = False

    def write(self, metrics: str) -> None:
        """Replace the file atomically. Raise `HostIOError` if that fails."""
        write_atomically(self.path, metrics.encode())
        self._is_current = True

    def discard_outdated(self) -> None:
        """Empty the file unless `write` has replaced it, so that no earlier verdict remains.

        node_exporter reads only ``*.prom``. Any other file may have been named by mistake.
        """
        if not self._is_current and self.path.endswith(".prom") and os.path.isfile(self.path):
            with suppress(HostIOError):  # the error that prevented a verdict matters more
                self.write("")
