"""The ``memqos report-drift`` command."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Any

import click
from attrs import evolve

from memqos.adapters.fleet.reader import (
    FleetOptions,
    Input,
    LatestPerNode,
    ResultDocument,
    anonymize,
    available_cores,
    find_inputs,
    read_fleet,
)
from memqos.findings import Note, Report
from memqos.memory_manager.fleet.report import report_drift
from memqos.memory_manager.fleet.results import NodeOutcome
from memqos.memory_manager.rules import FLEET
from memqos_cli.options.common import (
    kubelet_version_option,
    valid_drift_tolerance_option,
    verbosity_options,
)
from memqos_cli.options.prometheus import prometheus_options, read_prometheus, require_prometheus
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.output.memory_manager.drift import (
    csv_header,
    csv_rows,
    drift_hints,
    drift_screen,
)
from memqos_cli.output.memory_manager.drift_plot import save_drift_plot
from memqos_cli.output.plot import PlotFile
from memqos_cli.output.progress import progress
from memqos_cli.output.report import DOCUMENT_FORMATS, Output, finish
from memqos_cli.output.terminal import note, write


@click.command(cls=ReportCommand, kind="DriftReport")
@click.argument(
    "snapshots",
    metavar="[SNAPSHOT]...",
    nargs=-1,
    type=click.Path(readable=False, allow_dash=True),
)
@click.option(
    "--root",
    "roots",
    type=click.Path(readable=False),
    multiple=True,
    metavar="DIR|TAR",
    help="The same as a SNAPSHOT argument.",
)
@valid_drift_tolerance_option
@kubelet_version_option
@prometheus_options
@click.option(
    "--anonymous",
    is_flag=True,
    help="Omit names and other identifying data, so that you can share the report.",
)
@report_options([FLEET], "wide", "csv")
@click.option(
    "--plot",
    type=PlotFile(),
    metavar="FILE.svg|.html|.png",
    help="Also save a histogram of the drift. Requires matplotlib.",
)
@click.option(
    "--attention",
    type=click.IntRange(0, 10_000),
    default=20,
    show_default=True,
    metavar="N",
    help="Maximum number of nodes to list, most urgent first.",
)
@click.option(
    "--jobs",
    type=click.IntRange(1, 1024),
    metavar="N",
    help="Number of worker processes.  [default: available CPUs]",
)
@verbosity_options
def command(
    *,
    snapshots: tuple[str, ...],
    roots: tuple[str, ...],
    drift_tolerance: str | None,
    kubelet_version: int | None,
    anonymous: bool,
    output: Output,
    plot: str | None,
    attention: int,
    jobs: int | None,
    **prometheus: Any,
) -> None:
    """Summarize NUMA memory drift across nodes, and list those where kubelet would fail.

    SNAPSHOT is the output of "memqos snapshot", or a directory of snapshots. It can also be a
    .json or .jsonl file with results of "validate-checkpoint -o json". Use "-" to read such
    results from standard input. Add a "name" field to a result to identify its node. -o wide adds
    exact bytes and a histogram. -o csv prints one row per NUMA node.

    Exits 1 if kubelet would fail on any node, or if a finding matches --fail-on. Otherwise, exits
    3 if the result for any node is unknown.

    \b
    Examples:
      memqos report-drift snapshots/ --plot drift.svg
      memqos report-drift snapshots/*.tar --drift-tolerance auto -o csv > drift.csv
      memqos report-drift --prometheus http://localhost:9090 --anonymous -o json
    """
    snapshots += roots
    input_types: set[type] = set()
    if prometheus["prometheus"] is not None:
        if snapshots or kubelet_version is not None:
            raise click.UsageError(
                "--prometheus cannot be used with SNAPSHOT or --kubelet-version"
            )
        results = read_prometheus(**prometheus, drift_tolerance=drift_tolerance)
    elif not snapshots or snapshots.count("-") > 1:
        raise click.UsageError("pass one or more SNAPSHOTs (at most one '-'), or --prometheus URL")
    else:
        require_prometheus()
        options = FleetOptions(kubelet_version=kubelet_version, drift_tolerance=drift_tolerance)
        inputs = _track_types(chain.from_iterable(map(find_inputs, snapshots)), input_types)
        results = read_fleet(inputs, options, jobs=jobs or available_cores())
    fleet = LatestPerNode(progress(results, "Reading nodes"))
    outcomes = anonymize(fleet) if anonymous else fleet
    summary = report_drift(
        _print_csv(outcomes) if output.format == "csv" else outcomes,
        attention=attention,
        keep_nodes=output.format in DOCUMENT_FORMATS,
    )
    if plot is not None:
        output = output.after_saving(partial(save_drift_plot, plot, summary))
    summary = evolve(summary, report=summary.report + Report(notes=map(Note, fleet.warnings)))
    snapshot_only = {"--drift-tolerance": drift_tolerance, "--kubelet-version": kubelet_version}
    for option, value in snapshot_only.items():
        if value is not None and ResultDocument in input_types:
            note(f"{option} has no effect on saved results; pass snapshots instead")
    if output.format == "csv":
        finish(summary, output, lambda: "", hints=drift_hints(summary))
    finish(summary, output, partial(drift_screen, summary, output), hints=drift_hints(summary))


def _print_csv(outcomes: Iterable[NodeOutcome]) -> Iterator[NodeOutcome]:
    """Yield each outcome unchanged, and print its rows at once."""
    for number, outcome in enumerate(outcomes):
        write(("" if number else csv_header()) + csv_rows(outcome))
        yield outcome


def _track_types(inputs: Iterator[Input], types: set[type]) -> Iterator[Input]:
    """Yield each input unchanged, and record its Python type in `types`."""
    for item in inputs:
        types.add(type(item))
        yield item
