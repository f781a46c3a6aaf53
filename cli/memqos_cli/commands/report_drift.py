"""``memqos report-drift``."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from operator import attrgetter
from typing import Any

import click

from memqos.adapters.fleet.reader import (
    FleetOptions,
    LatestPerNode,
    available_cores,
    find_inputs,
    read_fleet,
)
from memqos.memory_manager import NodeFailure, NodeResult, report_drift
from memqos_cli.exit_codes import NO, NO_ANSWER, YES
from memqos_cli.options.common import (
    debug_option,
    kubelet_version_option,
    output_option,
    valid_drift_tolerance_option,
)
from memqos_cli.options.prometheus import prometheus_options, read_prometheus, require_prometheus
from memqos_cli.output import document
from memqos_cli.output.memory_manager.drift import (
    csv_header,
    csv_rows,
    report_fields,
    report_notes,
    report_text,
)
from memqos_cli.output.memory_manager.drift_plot import save_drift_plot
from memqos_cli.output.plot import PlotFile
from memqos_cli.output.terminal import note, write


@click.command()
@click.argument(
    "snapshots",
    metavar="[SNAPSHOT...]",
    nargs=-1,
    type=click.Path(readable=False, allow_dash=True),
)
@valid_drift_tolerance_option
@kubelet_version_option
@prometheus_options
@click.option(
    "--anonymous",
    is_flag=True,
    help="Leave out what identifies a node, so that you can share the report.",
)
@output_option("csv")
@click.option(
    "--plot",
    type=PlotFile(),
    metavar="FILE.svg|.html|.png",
    help="Also draw the distribution against bound and grace; needs matplotlib.",
)
@click.option(
    "--attention",
    type=click.IntRange(0, 10_000),
    default=20,
    show_default=True,
    metavar="N",
    help="How many nodes to list that need attention.",
)
@click.option(
    "--jobs",
    type=click.IntRange(1, 1024),
    metavar="N",
    help="Worker processes.  [default: the cores this process may use]",
)
@debug_option
def command(
    *,
    snapshots: tuple[str, ...],
    drift_tolerance: str | None,
    kubelet_version: int | None,
    anonymous: bool,
    output: str,
    plot: str | None,
    attention: int,
    jobs: int | None,
    **prometheus: Any,
) -> None:
    """Show how far the memory of many nodes drifts, and which kubelets would refuse to start.

    SNAPSHOT is a snapshot (a directory or tar archive, as "memqos snapshot" saves it), a directory
    of snapshots, a .json or .jsonl file of results of "validate-checkpoint -o json", or "-" for
    such results on standard input. To name the node of a result, add a "name" to it. CSV has one
    row for each NUMA node, and a ' before text that a spreadsheet would read as a formula.

    Exits 1 when a kubelet would refuse to start. Otherwise exits 3 when the answer for a node is
    unknown.

    \b
    Examples:
      memqos report-drift snapshots/ --plot drift.svg
      memqos report-drift snapshots/*.tar --drift-tolerance auto -o csv > drift.csv
      memqos report-drift --prometheus http://localhost:9090 --anonymous -o json
    """
    if prometheus["prometheus"] is not None:
        if snapshots or kubelet_version is not None:
            raise click.UsageError(
                "--prometheus cannot be used with SNAPSHOT or --kubelet-version"
            )
        found = read_prometheus(**prometheus, drift_tolerance=drift_tolerance)
    elif not snapshots or snapshots.count("-") > 1:
        raise click.UsageError("give SNAPSHOTs, one of which can be '-', or --prometheus URL")
    else:
        require_prometheus()
        options = FleetOptions(kubelet_version=kubelet_version, drift_tolerance=drift_tolerance)
        inputs = chain.from_iterable(map(find_inputs, snapshots))
        found = read_fleet(inputs, options, jobs=jobs or available_cores())
    fleet = LatestPerNode(found)
    outcomes = iter(fleet)
    if anonymous:
        from secrets import token_bytes  # loads OpenSSL

        key = token_bytes(16)
        hidden = [outcome.anonymize(key) for outcome in outcomes]
        outcomes = iter(sorted(hidden, key=attrgetter("name")))  # the order could tell, too
    nodes: list[NodeResult] = []
    summary = report_drift(_passing(outcomes, output, nodes), attention=attention)
    if plot is not None:
        save_drift_plot(plot, summary)
    if output == "text":
        write(report_text(summary))
    elif output != "csv":
        write(document.render("DriftReport", report_fields(summary, nodes), output))
    notes = [*report_notes(summary), *fleet.warnings]
    if drift_tolerance is not None and any(map(_is_result, snapshots)):
        notes.append("--drift-tolerance changes nothing for results, which are decided already")
    code = NO if summary.refused else YES if summary.is_complete else NO_ANSWER
    for text in notes[:1] if code == NO_ANSWER else notes:
        note(text)
    click.get_current_context().exit(code)


def _passing(
    outcomes: Iterator[NodeResult | NodeFailure], output: str, nodes: list[NodeResult]
) -> Iterator[NodeResult | NodeFailure]:
    """Print or keep each outcome on its way into the report, as the format needs it."""
    for number, outcome in enumerate(outcomes):
        if output == "csv":
            write(("" if number else csv_header()) + csv_rows(outcome))
        elif output != "text" and isinstance(outcome, NodeResult):
            nodes.append(outcome)
        yield outcome


def _is_result(name: str) -> bool:
    return name == "-" or name.endswith((".json", ".jsonl"))
