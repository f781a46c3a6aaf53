"""Give the output of a chart its templates, with which a finding is traced to the line to edit."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.formats.fields import member
from memqos.manifests.tracing.templates import NamedPaths, Template
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.contents import Contents
from memqos.repository.files.facts import Facts, File, FileContent
from memqos.repository.outcomes.outcome import Outcome
from memqos.repository.search.inventory import Inventory


def with_templates(outcome: Outcome, inventory: Inventory, facts: Facts) -> Outcome:
    """Set `ManifestSet.templates`, if the outcome is that of a chart."""
    chart, manifests = outcome.target.chart, outcome.manifests
    if chart is None or manifests is None:
        return outcome
    files = {workload.origin for workload in manifests.definitions.values() if workload.origin}
    files.update(block.origin for block in manifests.amounts if block.origin)  # custom resources
    templates = dict.fromkeys(files, Template("", {}))
    if not chart.remote:
        facts.require(File(file, chart.root) for file in files)
        templates = {file: _template(file, chart, inventory, facts) for file in files}
    return evolve(outcome, manifests=evolve(manifests, templates=templates))


def _template(file: str, chart: Chart, inventory: Inventory, facts: Facts) -> Template:
    content = facts[File(file, chart.root)] or FileContent()
    # This is "charts/db" for "charts/db/templates/a.yaml", or "" for the chart's own.
    subchart = inventory.paths.relative(file, chart.directory).rpartition("/templates/")[0]
    values = _values_of(chart, subchart, content.referenced_values, facts)
    return Template(content.text, {inventory.name_of(name): named for name, named in values})


def _values_of(
    chart: Chart, subchart: str, paths: Sequence[str], facts: Facts
) -> Iterator[tuple[str, NamedPaths]]:
    """Yield each values file that applies to a subchart, with what its `paths` are there."""
    named = NamedPaths(paths)
    while subchart:
        yield chart.path_of(f"{subchart}/values.yaml"), named
        charts, name = posixpath.split(subchart)
        if charts == "charts":  # Reading each parent of a deep subchart would take too long.
            dependencies = facts[Contents(chart)].dependencies
            name = next((item.key for item in dependencies if item.name == name), name)
        key = member("", name)  # the subchart's name in JSON path syntax, such as ".db"
        named = NamedPaths(named.paths, f"{key}.{named.prefix}".removeprefix("."))
        subchart = posixpath.dirname(charts)
    for file in (chart.path_of("values.yaml"), *chart.values):
        yield posixpath.normpath(file), named
