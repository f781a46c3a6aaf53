"""Supply the dependencies of a chart, as ``helm dependency build`` would, but only in its copy.

Helm expects them in the chart's ``charts`` directory, which most repositories do not commit. One
with a ``file://`` path comes from the repository, and a remote one from the `ChartStore`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import is_file_inside, require_inside
from memqos.adapters.repository.chart_store import ChartStore
from memqos.errors import InputError, MemqosError
from memqos.manifests.releases.dependencies import (
    LOCK_FILES,
    Dependency,
    read_dependencies,
    read_metadata,
)


_MAX_CHARTS = 1000


class Needed(NamedTuple):
    """A dependency that is not in the ``charts`` directory of the chart that declares it.

    Attributes:
        dependency: The declaration.
        place: Where it belongs, below the outermost chart.
        directory: Its real path, if it is in the repository.
        is_optional: Whether Helm installs the outermost chart as committed without it, which is
            so if a committed subchart declares it.
    """

    dependency: Dependency
    place: str
    directory: str | None
    is_optional: bool

    def find_in(self, store: ChartStore | None) -> str | None:
        """Return its directory if it is a remote chart that has been downloaded."""
        chart = self.dependency.remote_chart
        return store.find(chart) if store and chart else None


class _Parent(NamedTuple):
    """A chart whose dependencies are still to be looked for."""

    directory: str
    place: str
    ancestors: tuple[str, ...] = ()
    is_committed_subchart: bool = False


def needed_dependencies(directory: str, root: str) -> Iterator[Needed]:
    """Yield what a chart in the repository at `root` lacks, each before its own dependencies.

    Raises:
        InputError: There are too many charts, or the chart leads out of the repository.
    """
    pending = [_Parent(require_inside(directory, root), "")]
    for _ in range(_MAX_CHARTS):
        if not pending:
            return
        parent = pending.pop()
        ancestors = (*parent.ancestors, parent.directory)
        entries = _entries_of(os.path.join(parent.directory, "charts"), root)
        names = set()
        for entry, path in entries.items():
            if (subchart := _chart_in(path, root)) and subchart not in ancestors:
                metadata = read_metadata(_metadata_files(subchart, root), "Chart.yaml")
                names.add(str(metadata.get("name")))
                place = os.path.join(parent.place, "charts", entry)
                pending.append(_Parent(subchart, place, ancestors, is_committed_subchart=True))

        # A chart can depend on another several times, under aliases.
        declared = declared_dependencies(parent.directory, root)
        distinct = {(item.name, item.repository, item.version): item for item in declared}
        for number, dependency in enumerate(distinct.values()):
            if dependency.name in names or any(map(dependency.is_archive, entries)):
                continue
            place = os.path.join(parent.place, "charts", f"memqos-{number}")
            local = None
            if dependency.path is not None:  # Helm removes ".." before it follows links.
                path = os.path.normpath(os.path.join(parent.directory, dependency.path))
                local = _chart_in(path, root)
            if local in ancestors:
                raise InputError("its file:// dependencies form a cycle")
            yield Needed(dependency, place, local, parent.is_committed_subchart)
            if local:
                pending.append(_Parent(local, place, ancestors))
    raise InputError(f"it has more than {_MAX_CHARTS} subcharts")


def declared_dependencies(directory: str, root: str) -> list[Dependency]:
    """Return the dependencies that the chart in a directory lists."""
    return read_dependencies(_metadata_files(directory, root))


def _entries_of(directory: str, root: str) -> dict[str, str]:
    """Return the path of each entry of a directory by its name, or nothing if there is none."""
    with suppress(InputError, OSError):
        names = sorted(os.listdir(require_inside(directory, root)))
        return {name: os.path.join(directory, name) for name in names}
    return {}


def _chart_in(directory: str, root: str) -> str | None:
    """Return the real path of a directory if it holds a chart in the repository."""
    if is_file_inside(os.path.join(directory, "Chart.yaml"), root):
        with suppress(InputError):
            return require_inside(directory, root)
    return None


def _metadata_files(directory: str, root: str) -> dict[str, bytes]:
    files = {}
    for name in (*LOCK_FILES, *LOCK_FILES.values()):
        with suppress(MemqosError):  # Helm reports the problem, if it needs the file.
            files[name] = read_file(require_inside(os.path.join(directory, name), root))
    return files
