"""Supply the dependencies of a chart, as ``helm dependency build`` would, but only in its copy.

Helm expects them in the chart's ``charts`` directory, which most repositories do not commit. One
with a ``file://`` path comes from the repository, and a remote one from the `ChartStore`.

A work tree can still have what Helm built for earlier versions of the dependencies. If Git ignores
such a *leftover*, no cluster gets it, so it is left out.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import is_file_inside, require_inside
from memqos.adapters.repository.chart_store import ChartStore
from memqos.adapters.repository.git import IgnoredPaths
from memqos.errors import InputError, MemqosError
from memqos.repository.charts.chart import CHART_FILE, Chart
from memqos.repository.charts.dependencies import (
    LOCK_FILES,
    Dependency,
    outgrown_lock,
    read_dependencies,
    source_version_error,
    versions_supplied,
)
from memqos.repository.files.errors import RenderError, outgrown_lock_error


_MAX_CHARTS = 1000


class Needed(NamedTuple):
    """A dependency that is not in the ``charts`` directory of the chart that declares it.

    Attributes:
        dependency: The declaration.
        place: Where it belongs, below the outermost chart.
        directory: Its real path, if it is in the repository.
        is_optional: Whether Helm installs the outermost chart as committed without it, which is
            so if a committed subchart declares it.
        error: Why Helm would refuse to get it.
    """

    dependency: Dependency
    place: str
    directory: str | None
    is_optional: bool
    error: RenderError | None

    def find_in(self, store: ChartStore | None) -> str | None:
        """Return its directory if it is a remote chart that has been downloaded."""
        chart = self.dependency.remote_chart
        return store.find(chart) if store and chart else None


class Dependencies(NamedTuple):
    """How the copy of a chart must differ from its directory.

    Attributes:
        needed: What it lacks, each before its own dependencies.
        leftovers: The place of each archive or directory to leave out, below the outermost chart.
        versions: The version of each dependency that is there already.
    """

    needed: list[Needed]
    leftovers: set[str]
    versions: dict[Dependency, str]


class _Parent(NamedTuple):
    """A chart whose dependencies are still to be looked for."""

    directory: str
    place: str
    ancestors: tuple[str, ...] = ()
    is_committed_subchart: bool = False


def find_dependencies(chart: Chart) -> Dependencies:
    """Search a chart, and the charts that it depends on. A downloaded one has all that it needs.

    Raises:
        InputError: There are too many charts, or the chart leads out of the repository.
    """
    search = _Search(chart)
    pending = [] if chart.remote else [_Parent(require_inside(chart.directory, chart.root), "")]
    for _ in range(_MAX_CHARTS):
        if not pending:
            return search.found
        pending += search.visit(pending.pop())
    raise InputError(f"it has more than {_MAX_CHARTS} subcharts")


class _Search:
    def __init__(self, chart: Chart) -> None:
        self.found = Dependencies([], set(), {})
        self._chart = chart
        self._root = chart.root
        self._ignored = IgnoredPaths()

    def visit(self, parent: _Parent) -> Iterator[_Parent]:
        """Add the result for one chart, and yield its dependencies that are in the repository."""
        ancestors = (*parent.ancestors, parent.directory)
        declared, lock_error = self._read_declarations(parent.directory)
        sources = {item: self._source_of(item, parent.directory) for item in declared}
        # A fresh clone has to build these anew, so no copy that Git ignores is what it gets.
        rebuilt = {item for item in declared if lock_error or sources[item]}
        present: dict[Dependency, str] = {}
        entries = _entries_of(os.path.join(parent.directory, "charts"), self._root)
        for entry, path in entries.items():
            place = os.path.join(parent.place, "charts", entry)
            subchart = _chart_in(path, self._root)
            if subchart in ancestors:
                continue
            files = _metadata_files(subchart, self._root) if subchart else {}
            versions = versions_supplied(entry, files, declared)
            fitting = {item for item in versions.keys() - rebuilt if item.accepts(versions[item])}
            is_in_doubt = fitting != versions.keys() or (entry.endswith(".tgz") and not versions)
            is_ignored = is_in_doubt and self._ignored.includes(path, self._root)
            present.update(
                {item: versions[item] for item in (fitting if is_ignored else versions)}
            )
            if is_ignored and not fitting:
                self.found.leftovers.add(place)
            elif subchart:
                yield _Parent(subchart, place, ancestors, is_committed_subchart=True)
        self.found.versions.update(present)

        # A chart can depend on another several times, under aliases.
        distinct = {(item.name, item.repository, item.version): item for item in declared}
        for number, dependency in enumerate(distinct.values()):
            if dependency in present:
                continue
            place = os.path.join(parent.place, "charts", f"memqos-{number}")
            source, error = sources[dependency], lock_error
            if source in ancestors:
                raise InputError("its file:// dependencies form a cycle")
            if source:
                listing = self._shown(os.path.join(parent.directory, CHART_FILE))
                files = _metadata_files(source, self._root)
                error = error or source_version_error(dependency, files, listing)
                yield _Parent(source, place, ancestors)
            needed = Needed(dependency, place, source, parent.is_committed_subchart, error)
            self.found.needed.append(needed)

    def _read_declarations(self, directory: str) -> tuple[list[Dependency], RenderError | None]:
        """Return a chart's dependencies, and the error for its lock file if that is outgrown."""
        files = _metadata_files(directory, self._root)
        error = None
        if name := outgrown_lock(files):
            lock = os.path.join(directory, name)
            if self._ignored.includes(lock, self._root):
                del files[name]
            elif not self._chart.follows_lock:
                error = outgrown_lock_error(self._shown(lock))
        return read_dependencies(files), error

    def _shown(self, real: str) -> str:
        return self._chart.path_of(os.path.relpath(real, os.path.realpath(self._chart.directory)))

    def _source_of(self, dependency: Dependency, parent: str) -> str | None:
        """Return the real path of a dependency that has a ``file://`` path in the repository."""
        if dependency.path is None:
            return None
        # Helm removes ".." before it follows links.
        return _chart_in(os.path.normpath(os.path.join(parent, dependency.path)), self._root)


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
