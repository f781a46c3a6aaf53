"""Review the files that charts and kustomizations are made from, after rendering.

The rendered output does not show everything. An overlay can replace a wrong limit in its base,
values can disable a template, and a chart can fail to render. A scan therefore reads the *amounts*
(requests and limits) in the source files themselves. It also names the *leftovers*: files with
pods or amounts that nothing has checked.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.errors import MemqosError
from memqos.formats.documents import Document
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.reporting.findings import Finding
from memqos.repository.files.facts import File
from memqos.repository.files.paths import is_below
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.report.gaps import unparsed_file
from memqos.repository.search.file_roles import EXTENSIONS, FileRole, is_kustomization_file
from memqos.repository.search.inventory import Inventory, Skipped, SkipReason
from memqos.repository.state import Rendering
from memqos.repository.targets import values_files


class Leftover(NamedTuple):
    """What one of the `possible_leftovers` has."""

    file: str
    may_define_pods: bool
    hides_amounts: bool = False  # It seems to state an amount of memory, but cannot be parsed.
    syntax_error: MemqosError | None = None


class SourceContents(NamedTuple):
    """What was read from the source files."""

    documents: Mapping[str, list[Document]]  # of those that may state memory, by name
    amounts: Sequence[ResourcesBlock]
    leftovers: Sequence[Leftover]


def files_with_amounts(state: Rendering) -> Iterator[File]:
    """Yield the sources whose amounts matter, and that the search has not read."""
    inventory = state.inventory
    sources = {}
    for file, root in inventory.chart_parts.items():
        is_values_file = posixpath.basename(file) == "values.yaml"
        # If a chart did not render, any of its templates may be enabled.
        if is_values_file or file in state.failed_sources or _is_accounted_for(file, state):
            sources[file] = root
    for chart in state.charts.values():
        sources |= dict.fromkeys(values_files(chart, inventory), chart.root)
    deployed = (outcome.target.tool_input for outcome in state.outcomes if outcome.deployed_paths)
    items = (*inventory.kustomizations.values(), *inventory.components, *deployed)
    opened = {
        (path, item.root): item.directory
        for item in items
        if isinstance(item, Kustomization)
        for path in item.inputs.files.values()
    }
    sources |= {inventory.paths.shown(path, like): root for (path, root), like in opened.items()}
    sources |= state.release_values
    for file, root in sorted(sources.items()):
        is_read = _was_read_by_search(inventory.name_of(file), inventory)
        if file.endswith(EXTENSIONS) and not (is_read or inventory.is_left_out(file)):
            yield File(file, root)


def possible_leftovers(state: Rendering) -> Iterator[File]:
    """Yield the files that were neither read as manifests nor rendered."""
    inventory = state.inventory
    unparsed = {file: inventory.files[file] for file in inventory.omissions.unparsed}
    kustomize_inputs = {
        file: root
        for file, root in inventory.files.items()
        if inventory.role_of(file) is FileRole.INPUT
    }
    chart_parts = {
        file: root
        for file, root in inventory.chart_parts.items()
        if not inventory.is_left_out(file)
    }
    for file, root in (unparsed | kustomize_inputs | chart_parts).items():
        if not _is_accounted_for(file, state):
            yield File(file, root)


def review_leftovers(
    leftovers: Sequence[Leftover], state: Rendering
) -> tuple[list[Skipped], list[Finding]]:
    """Return the leftovers that a note names, and then the gaps for the unparsable ones."""
    inventory = state.inventory
    absolute = inventory.paths.absolute
    templates = {absolute(chart.path_of("templates")) for chart in state.all_charts}
    skipped, gaps = [], []
    for file, may_define_pods, hides_amounts, syntax_error in leftovers:
        if may_define_pods:
            skipped.append((file, SkipReason.UNPLANNED))
        elif not hides_amounts or file in state.failed_sources:
            continue  # The report already names a chart or a kustomization that has failed.
        elif is_below(absolute(file), templates):
            skipped.append((file, SkipReason.DISABLED_TEMPLATE))
        elif file in inventory.chart_parts and posixpath.basename(file) != "values.yaml":
            skipped.append((file, SkipReason.UNPLANNED))  # A subchart probably loads it.
        else:
            gaps.append(unparsed_file(file, syntax_error))
    return skipped, gaps


def _is_accounted_for(file: str, state: Rendering) -> bool:
    """Return whether a file was rendered, or belongs to an excluded kustomization."""
    real = state.inventory.paths.real(file)
    return real in state.used_real_paths or real in state.inventory.excluded_inputs


def _was_read_by_search(file: str, inventory: Inventory) -> bool:
    if is_kustomization_file(file):
        return True
    return file in inventory.files and inventory.role_of(file) is not FileRole.INPUT
