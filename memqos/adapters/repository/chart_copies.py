"""Copy each chart once for all its renderings. Helm only reads the copy."""

from __future__ import annotations

import os
import re
from collections.abc import Container, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event, Lock
from typing import NamedTuple

from attrs import evolve

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import require_inside
from memqos.adapters.repository.cache_keys import ToolFiles
from memqos.adapters.repository.chart_dependencies import find_dependencies
from memqos.adapters.repository.chart_store import ChartStore
from memqos.adapters.repository.workspace import Workspace, open_workspace
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.dependencies import missing_errors
from memqos.repository.charts.helm_output import MARKER, MARKER_FILE
from memqos.repository.charts.helmignore import HELMIGNORE, is_ignored, parse_helmignore


# A pull request can have many charts that link to one large file, which must not fill the disk.
MAX_KEPT_BYTES = 256 * 1024 * 1024
# The Chart.yaml of a subchart at any depth: charts/db/Chart.yaml
_SUBCHART_FILE = r"(charts/[^/]+/)+Chart\.yaml"


class ChartCopy(NamedTuple):
    """A chart with its dependencies, in a workspace that has nothing else."""

    contents: ToolFiles
    directory: str
    files: frozenset[str]  # those that a report may name, below `directory`


class ChartCopies:
    """The copies for one scan. Several threads can use it."""

    def __init__(self, store: ChartStore | None) -> None:
        self._store = store
        self._lock = Lock()
        self._kept: dict[tuple[Chart, bool], ChartCopy] = {}
        self._kept_bytes = 0
        self._removals = ExitStack()

    @contextmanager
    def open(self, chart: Chart, stop: Event) -> Iterator[ChartCopy]:
        """Yield the copy of a chart. Unless there is room to keep it, it is removed afterward.

        Raises:
            MemqosError: The chart is unsafe or lacks a dependency, or `stop` was set.
        """
        lacks_defaults = bool(chart.installation and chart.installation.replaces_defaults)
        key = evolve(chart.bare(), api_versions=(), kube_version=""), lacks_defaults
        with ExitStack() as removal:
            with self._lock:
                copy = self._kept.get(key)
                if copy is None:
                    workspace = removal.enter_context(open_workspace(chart.root, stop))
                    copy = _copy_chart(chart, workspace, self._store)
                    if lacks_defaults:
                        Path(copy.directory, "values.yaml").unlink(missing_ok=True)
                    if self._kept_bytes + workspace.disk_bytes <= MAX_KEPT_BYTES:
                        self._kept[key] = copy
                        self._kept_bytes += workspace.disk_bytes
                        self._removals.push(removal.pop_all())
            yield copy

    def close(self) -> None:
        """Remove the copies."""
        self._removals.close()


def _copy_chart(chart: Chart, workspace: Workspace, store: ChartStore | None) -> ChartCopy:
    """Copy what Helm can load from a chart."""
    top = require_inside(chart.directory, chart.root)
    dependencies = find_dependencies(chart)
    leftovers = {os.path.join(top, place) for place in dependencies.leftovers}
    files = _copy_tree(workspace, top, top, leftovers)
    for file in files:
        if re.fullmatch(_SUBCHART_FILE, file):
            marker = os.path.join(top, os.path.dirname(file), MARKER_FILE)
            workspace.add_text(marker, MARKER.format(file=file))
    errors, missing = [], []
    for needed in dependencies.needed:
        if needed.is_optional and not (needed.directory or store):
            continue
        place = os.path.join(top, needed.place)
        if needed.error:
            errors.append(needed.error)
        elif needed.directory:
            _copy_tree(workspace, needed.directory, place, leftovers)
        elif downloaded := needed.find_in(store):
            workspace.add_link(place, downloaded)
        else:
            missing.append(needed.dependency)
    errors += missing_errors(missing, has_downloads=store is not None)
    if errors:
        first, *others = dict.fromkeys(errors)  # The dependencies share an error of their lock.
        first.others = others
        raise first
    named_files = frozenset(() if chart.remote else files)
    return ChartCopy(ToolFiles(workspace), workspace.locate(top), named_files)


def _copy_tree(
    workspace: Workspace, directory: str, place: str, leftovers: Container[str]
) -> list[str]:
    patterns = []
    if os.path.lexists(ignore_file := os.path.join(directory, HELMIGNORE)):
        content = read_file(require_inside(ignore_file, workspace.root))
        patterns = parse_helmignore(content.decode("utf-8", "replace"))

    def is_left_out(name: str, is_directory: bool) -> bool:
        return os.path.join(place, name) in leftovers or is_ignored(patterns, name, is_directory)

    return workspace.add_tree(directory, is_left_out, place)
