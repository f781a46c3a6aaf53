"""Decide which charts and kustomizations to render, and run their tools in parallel.

A base or a subchart is normally part of its parent's output, and must not be planned twice. If
the parent fails, or disables the subchart, nothing has checked it. Rendering therefore goes in
rounds, from the outside in, and each round takes what no earlier output has included.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from threading import Event
from typing import TYPE_CHECKING

from memqos.adapters.repository.discovery import Inventory, Target
from memqos.adapters.repository.helm import Chart
from memqos.adapters.repository.kustomize import render_kustomization
from memqos.adapters.repository.kustomize_loader import Kustomization
from memqos.adapters.repository.rendered_manifests import OutputReader
from memqos.adapters.repository.tools import POLL_SECONDS
from memqos.manifests.file_roles import is_below
from memqos.manifests.scan_record import ScanRecord, SkipReason


if TYPE_CHECKING:
    from concurrent.futures import ThreadPoolExecutor

_MAX_PARALLEL_TOOLS = 8


class Renderer:
    """Runs Helm and Kustomize in parallel. `close` stops them."""

    def __init__(self, kube_version: str | None) -> None:
        self._kube_version = kube_version
        self._stop = Event()
        self._pool: ThreadPoolExecutor | None = None

    def render_all(self, targets: Sequence[Target]) -> Iterator[Callable[[], bytes]]:
        """Yield a function for each target, in order, which returns its output or raises."""
        if not targets:
            return
        from concurrent.futures import ThreadPoolExecutor, wait  # noqa: PLC0415 - slow to import

        if self._pool is None:
            self._pool = ThreadPoolExecutor(min(os.cpu_count() or 1, _MAX_PARALLEL_TOOLS))
        jobs = [self._pool.submit(self._render, target) for target in targets]
        while jobs:
            job = jobs.pop(0)  # This frees each output once it has been read.
            # Wait in short steps, because Python handles a signal that arrives just before a wait
            # only after that wait.
            while not job.done():
                wait([job], POLL_SECONDS)
            yield job.result

    def close(self) -> None:
        """Stop the running tools, and start no others."""
        self._stop.set()
        if self._pool is not None:
            self._pool.shutdown(cancel_futures=True)

    def _render(self, target: Target) -> bytes:
        if isinstance(target, Chart):
            return target.render(self._stop, self._kube_version)
        return render_kustomization(target, self._stop)


def render_in_rounds(
    inventory: Inventory,
    record: ScanRecord,
    reader: OutputReader,
    renderer: Renderer,
    *,
    falls_back: bool,
) -> Iterator[None]:
    """Pass the output of each chart and kustomization to `reader`, in a repeatable order.

    This yields after each, so that the caller can show progress. `record` gets the bases and
    subcharts that needed no rendering of their own. With `falls_back`, those of a target that does
    not render take its place.
    """
    queue = _RenderQueue(inventory, record)
    while targets := queue.take_round():
        for target, get_output in zip(targets, renderer.render_all(targets)):
            has_rendered = reader.read(target, get_output)
            if has_rendered and isinstance(target, Kustomization):
                queue.skip_bases_of(target)
            elif not has_rendered and not falls_back:
                queue.drop_parts_of(target)
            yield
        queue.skip_rendered_subcharts(reader.source_use.rendered)


class _RenderQueue:
    """The charts and kustomizations that have been neither tried nor included in another."""

    def __init__(self, inventory: Inventory, record: ScanRecord) -> None:
        self._charts = list(inventory.charts)
        self._subcharts = list(inventory.subcharts)
        self._kustomizations = dict(inventory.kustomizations)  # by real directory
        self._top_level = set(top_level_directories(inventory.kustomizations))
        self._record = record

    def take_round(self) -> list[Target]:
        """Remove and return the targets that nothing else in the queue can include."""
        charts = self._charts or self._take_outermost_subcharts()
        self._charts = []
        directories = top_level_directories(self._kustomizations)
        kustomizations = [self._kustomizations.pop(directory) for directory in directories]
        return [*charts, *kustomizations]

    def skip_bases_of(self, overlay: Kustomization) -> None:
        """Remove the bases of an overlay that has rendered."""
        # Any other overlay has only taken the place of a parent that did not render, so the
        # report must not say that its bases were rendered as part of their parents.
        is_top_level = os.path.realpath(overlay.directory) in self._top_level
        reason = SkipReason.INCLUDED if is_top_level else SkipReason.UNPLANNED
        for directory in self._kustomizations.keys() & overlay.inputs.paths:
            base = self._kustomizations.pop(directory)
            self._record.skip(base.directory, reason)

    def drop_parts_of(self, target: Target) -> None:
        """Remove the bases or subcharts of a target that did not render."""
        if isinstance(target, Kustomization):
            for path in target.inputs.paths:
                self._kustomizations.pop(path, None)
        else:
            parents = {os.path.abspath(target.directory)}
            self._subcharts = [
                chart
                for chart in self._subcharts
                if not is_below(os.path.abspath(chart.file), parents)
            ]

    def skip_rendered_subcharts(self, rendered_files: Container[str]) -> None:
        """Remove the subcharts whose ``Chart.yaml`` is among the sources of Helm's output."""
        remaining = []
        for chart in self._subcharts:
            if chart.file in rendered_files:
                self._record.skip(chart.directory, SkipReason.INCLUDED)
            else:
                remaining.append(chart)
        self._subcharts = remaining

    def _take_outermost_subcharts(self) -> list[Chart]:
        """Remove and return the least deeply nested subcharts, which cannot contain each other."""
        depth = min((chart.file.count("/") for chart in self._subcharts), default=0)
        outermost = [chart for chart in self._subcharts if chart.file.count("/") == depth]
        self._subcharts = [chart for chart in self._subcharts if chart not in outermost]
        return outermost


def top_level_directories(kustomizations: Mapping[str, Kustomization]) -> list[str]:
    """Given kustomizations by their real directories, return those that are no other's base.

    If there are none, the bases form a cycle. All are then returned, so that it gets reported.
    """
    referenced_paths: set[str] = set()
    for kustomization in kustomizations.values():
        referenced_paths |= kustomization.inputs.paths
    top_level = [directory for directory in kustomizations if directory not in referenced_paths]
    return top_level or list(kustomizations)
