"""The ``memqos measure-events`` command."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.metrics_file import MetricsFile
from memqos.adapters.node.cgroup.events import measure_readings, measure_snapshots
from memqos.adapters.node.cgroup.readings import find_copied_mount, is_snapshot, read_repeatedly
from memqos.cgroup.tree import CgroupTree
from memqos.memory_qos.canary.report import MeasuredEvents
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.rules.memory_qos import AUDIT
from memqos_cli.options.cgroup import SelectorOptions, selector_options
from memqos_cli.options.common import (
    cgroup_root_option,
    duration_option,
    live_root_option,
    verbosity_options,
)
from memqos_cli.options.comparison import ComparisonOptions, comparison_options
from memqos_cli.options.file_checks import require_one_stdin, require_rereadable
from memqos_cli.options.report import ReportCommand, report_options
from memqos_cli.options.wrong_files import refuse_wrong_files
from memqos_cli.output.advice import HINTS
from memqos_cli.output.memory_qos.events import COMPARISON_HINTS, event_metrics, events_screen
from memqos_cli.output.memory_qos.labels import display_names
from memqos_cli.output.model import Output
from memqos_cli.output.progress import progress
from memqos_cli.output.report import finish, print_result


_SNAPSHOT_HINT = "compare two snapshots with --before and --after"
_SNAPSHOT_PATH = click.Path(readable=False)


@click.command(cls=ReportCommand, kind="EventDeltas")
@click.argument("paths", nargs=-1, metavar="[PATH... | BEFORE AFTER]")
@live_root_option(f"; {_SNAPSHOT_HINT}")
@cgroup_root_option
@selector_options
@duration_option(
    "--interval", help_text="Time between the two readings.", default="10s", above_zero=True
)
@click.option("--watch", is_flag=True, help="Repeat until Ctrl-C.")
@click.option(
    "--before",
    type=_SNAPSHOT_PATH,
    metavar="DIR|TAR",
    help="The earlier of two snapshots. Requires --after.",
)
@click.option(
    "--after",
    type=_SNAPSHOT_PATH,
    metavar="DIR|TAR",
    help="The later of two snapshots. Requires --before.",
)
@comparison_options
@report_options([AUDIT], "wide", "prometheus")
@verbosity_options
def command(
    paths: tuple[str, ...],
    host: Host,
    cgroup_root: str | None,
    selection: SelectorOptions,
    interval: int,
    watch: bool,
    before: str | None,
    after: str | None,
    comparison: ComparisonOptions,
    output: Output,
    textfile: MetricsFile | None,
) -> None:
    """Measure throttling, OOM kills and memory stalls over an interval.

    Reads memory.events, memory.pressure and memory.current twice, or compares two snapshots. PATH
    limits the report to a cgroup, such as /kubepods.slice, and its descendants. BEFORE and AFTER
    are the same as --before and --after. Events are counted in the cgroup where they occurred.
    With -o json, --watch prints one document per line. Exits 1 if a finding matches --fail-on.

    \b
    Examples:
      memqos measure-events --interval 10s
      memqos measure-events --pod default/web --container nginx --watch
      memqos measure-events monday.tar tuesday.tar -o json
      memqos measure-events --interval 10m --diff off.json
    """
    if before is None and after is None and any(map(is_snapshot, paths)):
        if len(paths) != 2:
            refuse_wrong_files(click.get_current_context(), paths)
            raise click.UsageError(
                "pass two snapshots, the earlier one first; to also select a PATH, pass them "
                "with --before and --after"
            )
        (before, after), paths = paths, ()
    if (before is None) != (after is None):
        raise click.UsageError("pass both --before and --after")
    if paths and (selection.pod is not None or selection.pid is not None):
        raise click.UsageError("PATH, --pod and --pid cannot be used together")
    if comparison.diff is not None and output.format == "prometheus":
        raise click.UsageError("--diff does not support -o prometheus")
    require_one_stdin(*selection.filenames, before, after, comparison.diff)
    require_rereadable(comparison.bearer_token_file)
    baseline = comparison.read_baseline()
    select = partial(_select_subtrees, host, paths, selection)
    if before is not None and after is not None:
        if watch or selection.pid is not None or cgroup_root is not None:
            raise click.UsageError(
                "--before and --after cannot be used with --watch, --pid or --cgroup-root"
            )
        results: Iterable[MeasuredEvents] = [
            measure_snapshots(before, after, selection.read_pods(), select)
        ]
    else:
        pods, seconds = selection.read_pods(), interval / 1e9
        readings = _read_live(host, cgroup_root, seconds)
        node = host if cgroup_root is None else None
        results = measure_readings(readings, pods, select, host=node, interval_seconds=seconds)
    hints = HINTS if baseline is None else COMPARISON_HINTS
    for result in results:
        measured = result if baseline is None else comparison.compare(baseline, result)
        metrics = partial(event_metrics, measured.deltas)
        saved = output.after_saving(partial(textfile.write, metrics())) if textfile else output
        text = partial(events_screen, measured, display_names(measured.names), output)
        show = print_result if watch else finish
        show(measured, saved, metrics if output.format == "prometheus" else text, hints=hints)


def _read_live(host: Host, cgroup_root: str | None, interval: float) -> Iterator[CgroupTree]:
    """Return a reading of the entire cgroup tree every `interval` seconds."""
    readings = read_repeatedly(host, interval, root=cgroup_root, track=_show_progress)
    if cgroup_root is None and (mount := find_copied_mount(host)):
        raise click.UsageError(
            f"{mount} is a copied directory, not a live cgroup mount; {_SNAPSHOT_HINT}"
        )
    return readings


def _show_progress(seconds: range) -> Iterable[int]:
    return progress(seconds, "Measuring")


def _select_subtrees(
    host: Host,
    paths: tuple[str, ...],
    selection: SelectorOptions,
    tree: CgroupTree,
    names: CgroupNames,
) -> tuple[str, ...]:
    """Return the cgroups that PATH, --pod or --pid select."""
    if paths:
        return tree.outermost(paths)
    return selection.subtrees(host, names) or ("/",)
