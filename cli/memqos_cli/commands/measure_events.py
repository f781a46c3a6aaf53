"""``memqos measure-events``."""

from __future__ import annotations

import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

import click
from attrs import evolve

from memqos.adapters.fs.files import write_atomically
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.cgroups import (
    CGROUP_MOUNT,
    EVENT_FILES,
    check_v2,
    read_capture,
    read_cgroups,
)
from memqos.cgroup import CgroupTree, is_below
from memqos.errors import InputError
from memqos.memory_qos import measure_events, measure_workloads
from memqos_cli.exit_codes import YES
from memqos_cli.options.cgroup import CgroupSelector, SelectorOptions, selector_options
from memqos_cli.options.common import (
    cgroup_root_option,
    debug_option,
    duration_option,
    live_root_option,
    output_option,
)
from memqos_cli.options.comparison import ComparisonOptions, comparison_options
from memqos_cli.output.memory_qos.events import EventReport, render
from memqos_cli.output.terminal import write


_COMPARE = "compare two snapshots with --before and --after"
_TREE = click.Path(readable=False)


@click.command()
@click.argument("paths", nargs=-1, metavar="[PATH...]")
@live_root_option(f"; {_COMPARE}")
@cgroup_root_option
@selector_options
@duration_option(
    "--interval", help_text="Time between the two readings.", default="10s", above_zero=True
)
@click.option("--watch", is_flag=True, help="Repeat until Ctrl-C.")
@click.option(
    "--before",
    type=_TREE,
    metavar="DIR|TAR",
    help="With --after: the earlier of two captures of a tree.",
)
@click.option(
    "--after",
    type=_TREE,
    metavar="DIR|TAR",
    help="With --before: the later capture. Does not wait for --interval.",
)
@comparison_options
@output_option("prometheus")
@debug_option
def command(
    paths: tuple[str, ...],
    host: Host,
    cgroup_root: str | None,
    selection: SelectorOptions,
    interval: int,
    watch: bool,
    before: str | None,
    after: str | None,
    comparing: ComparisonOptions,
    output: str,
    textfile: str | None,
) -> None:
    """Read memory.events, PSI and usage twice, and report what happened in between.

    PATH is a cgroup such as /kubepods.slice, and includes all cgroups below it; the default is the
    whole tree. A cgroup's own events (memory.events.local) are shown apart from those of its
    subtree. A restarted container does not count as growth. With -o json, --watch prints one
    document per line. --before and --after compare two snapshots, or two copies of the cgroup
    tree. --diff compares this measurement with an earlier one, by workload and container.

    \b
    Examples:
      memqos measure-events --interval 10s
      memqos measure-events --pod default/web --container nginx --watch
      memqos measure-events --before monday.tar --after tuesday.tar -o json
      memqos measure-events --interval 10m --diff off.json
    """
    if (before is None) != (after is None):
        raise click.UsageError("give both --before and --after")
    if paths and (selection.pod is not None or selection.pid is not None):
        raise click.UsageError("PATH, --pod and --pid cannot be used together")
    if comparing.diff is not None and output == "prometheus":
        raise click.UsageError("--diff does not support -o prometheus")
    baseline = comparing.read_baseline()
    if before is not None and after is not None:
        if watch or selection.pid is not None or cgroup_root is not None:
            raise click.UsageError(
                "--before and --after need neither --watch, --pid nor --cgroup-root"
            )
        selector = selection.load(open_host(after), None)
        readings: Iterator[CgroupTree] = map(read_capture, (before, after))
    else:
        selector = selection.load(host, cgroup_root)
        readings = _read_live(host, cgroup_root, interval / 1e9)
    old = next(readings)
    first_tops = _tops(host, old, paths, selector)
    for new in islice(readings, None if watch else 1):
        subtrees = (
            first_tops if after is None else (*first_tops, *_tops(host, new, paths, selector))
        )
        if after is None and not selection.filenames:
            selector = selection.load(host, cgroup_root)  # Restarted containers have new IDs.
        report = _measure(old, new, selector, subtrees)
        if after is None:
            report = evolve(report, interval_seconds=interval / 1e9)
        if baseline is not None:
            report = evolve(report, comparison=comparing.compare(baseline, report.measurement))
        if textfile is not None:
            write_atomically(textfile, render(report, "prometheus", stream=False).encode())
        write(render(report, output, stream=watch))
        old = new
    click.get_current_context().exit(YES)


def _read_live(host: Host, cgroup_root: str | None, interval: float) -> Iterator[CgroupTree]:
    """Read the whole tree, which node pressure depends on, every `interval` seconds."""
    if cgroup_root is None:
        host.check()
    check_v2(host, root=cgroup_root)
    mount = Path(host.resolve(CGROUP_MOUNT))
    if cgroup_root is None and mount.is_dir() and not mount.is_mount():
        raise click.UsageError(f"{mount} is a copy; {_COMPARE}")
    epoch = time.time() - time.monotonic()  # Adjusting the clock must not distort a window.
    while True:
        tree = read_cgroups(host, EVENT_FILES, root=cgroup_root)
        yield evolve(tree, captured_at=epoch + time.monotonic())
        time.sleep(interval)


def _tops(
    host: Host, tree: CgroupTree, paths: tuple[str, ...], selector: CgroupSelector
) -> tuple[str, ...]:
    """Return the cgroups that were asked for; one that is below another is read with it."""
    known = [cgroup.path for cgroup in tree.cgroups]
    if not paths:
        return selector.subtrees(host, selector.names(known)) or ("/",)
    wanted = sorted(set(map(tree.locate, paths)))
    for path in wanted:
        if path not in known:
            raise InputError("there is no such cgroup", source=path)
    return tuple(
        path for path in wanted if not is_below(path, [other for other in wanted if other != path])
    )


def _measure(
    old: CgroupTree, new: CgroupTree, selector: CgroupSelector, subtrees: tuple[str, ...]
) -> EventReport:
    deltas = measure_events(old.below(subtrees), new.below(subtrees))
    if not deltas:
        raise InputError("no cgroup in it has memory.events, memory.pressure or memory.current")
    names = selector.names(cgroup.path for tree in (old, new) for cgroup in tree.cgroups)
    measurement = measure_workloads(old, new, names, selector.pods or (), subtrees)
    return EventReport(
        deltas=deltas,
        labels=names.labels,
        measurement=measurement,
        interval_seconds=round(measurement.window.seconds, 6) if measurement.window else None,
    )
