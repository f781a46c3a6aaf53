"""The directory in which ``download-charts`` leaves the remote charts for a scan.

Each chart is unpacked in a directory of its own. A range of versions has one too, which holds the
version that the latest download has chosen.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable
from hashlib import sha256

from attrs import frozen

from memqos.adapters.repository.boundary import repository_root
from memqos.errors import InputError
from memqos.manifests.releases.model import RemoteChart


@frozen
class ChartStore:
    """The downloaded charts.

    Attributes:
        directory: The real path of their directory, which need not exist.
    """

    directory: str

    def path_of(self, chart: RemoteChart) -> str:
        """Return the directory for a chart. No two URLs, names or versions share one."""
        digest = sha256(json.dumps(chart).encode()).hexdigest()[:32]
        label = re.sub(r"[^a-z0-9]+", "-", chart.name.lower())[:60]
        return os.path.join(self.directory, f"{label}.{digest}")

    def find(self, chart: RemoteChart) -> str | None:
        """Return the directory of a chart if it has been downloaded."""
        path = self.path_of(chart)
        return path if os.path.isfile(os.path.join(path, "Chart.yaml")) else None


def open_chart_store(directory: str, scanned_paths: Iterable[str]) -> ChartStore:
    """Return the store in a directory.

    Raises:
        InputError: It is in a scanned repository, where a pull request could add a false chart.
    """
    real = os.path.realpath(directory)
    for path in scanned_paths:
        root = repository_root(path if os.path.isdir(path) else os.path.dirname(path) or ".")
        if os.path.commonpath([real, root]) == root:
            raise InputError(
                f"the directory for downloaded charts, {directory}, is inside {root}, so a "
                "committed file could pass for a download; choose one outside of it"
            )
    return ChartStore(real)
