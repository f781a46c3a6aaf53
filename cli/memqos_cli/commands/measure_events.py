"""``memqos measure-events``."""

from __future__ import annotations

import time
from functools import partial
from pathlib import Path

import click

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
from memqos.memory_qos import measure_events
from memqos_cli.exit_codes import YES
from memqos_cli.options.cgroup import Part, PartOptions, part_options
from memqos_cli.options.common import (
    cgroup_root_option,
    debug_option,
    duration_option,
    live_root_option,
    output_option,
)
from memqos_cli.output.memory_qos.events import render
from memqos_cli.output.terminal import write


_COMPARE = "compare two snapshots with --before and --after"
_TREE = click.Path(readable=False)


@click.command()
@click.argument("paths", nargs=-1, metavar="[PATH...]")
@live_root_option(f"; {_COMPARE}")
@cgroup_root_option
@part_options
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
@output_option("prometheus")
@debug_option
def command(
    paths: tuple[str, ...],
    host: Host,
    cgroup_root: str | None,
    asked: PartOptions,
    interval: int,
    watch: bool,
    before: str | None,
    after: str | None,
    output: str,
    textfile: str | None,
) -> None:
    """Read memory.events, PSI and usage twice, and report what happened in between.

    PATH is a cgroup such as /kubepods.slice, and includes all cgroups below it; the default is the
    whole tree. A cgroup's own events (memory.events.local) are shown apart from those of its
    subtree. A restarted container does not count as growth. With -o json, --watch prints one
    document per line. --before and --after compare two snapshots, or two copies of the cgroup
    tree.

    \b
    Examples:
      memqos measure-events --interval 10s
      memqos measure-events --pod default/web --container nginx --watch
      memqos measure-events --before monday.tar --after tuesday.tar -o json
    """
    if (before is None) != (after is None):
        raise click.UsageError("give both --before and --after")
    if before is not None and after is not None:
        if watch or asked.pid is not None or cgroup_root is not None:
            raise click.UsageError(
                "--before and --after need neither --watch, --pid nor --cgroup-root"
            )
        part = asked.read(open_host(after), None, paths)
        old, new = (
            tree.below(_tops(host, tree, paths, part))
            for tree in (read_capture(before), read_capture(after))
        )
        _report(old, new, None, part, output, textfile, stream=False)
        click.get_current_context().exit(YES)
    part = asked.read(host, cgroup_root, paths)
    if cgroup_root is None:
        host.check()
    check_v2(host, root=cgroup_root)
    place = Path(host.resolve(CGROUP_MOUNT))
    if cgroup_root is None and place.is_dir() and not place.is_mount():
        raise click.UsageError(f"{place} is a copy; {_COMPARE}")
    tops = _tops(host, read_cgroups(host, (), root=cgroup_root), paths, part)
    read = partial(read_cgroups, host, EVENT_FILES, root=cgroup_root, tops=tops)
    old = read()
    while True:
        time.sleep(interval / 1e9)
        new = read()
        _report(old, new, interval / 1e9, part, output, textfile, stream=watch)
        old = new
        if not watch:
            break
    click.get_current_context().exit(YES)


def _tops(host: Host, tree: CgroupTree, paths: tuple[str, ...], part: Part) -> tuple[str, ...]:
    """Return the cgroups that were asked for; one that is below another is read with it."""
    known = [cgroup.path for cgroup in tree.cgroups]
    if not paths:
        return part.tops(host, part.names(known)) or ("/",)
    wanted = sorted(set(map(tree.locate, paths)))
    for path in wanted:
        if path not in known:
            raise InputError("there is no such cgroup", source=path)
    return tuple(
        path for path in wanted if not is_below(path, [other for other in wanted if other != path])
    )


def _report(
    old: CgroupTree,
    new: CgroupTree,
    interval: float | None,
    part: Part,
    output: str,
    textfile: str | None,
    *,
    stream: bool,
) -> None:
    deltas = measure_events(old, new)
    if not deltas:
        raise InputError("no cgroup in it has memory.events, memory.pressure or memory.current")
    labels = part.names(deltas).labels
    if textfile is not None:
        metrics = render(deltas, interval, "prometheus", labels=labels, stream=False)
        write_atomically(textfile, metrics.encode())
    write(render(deltas, interval, output, labels=labels, stream=stream))
