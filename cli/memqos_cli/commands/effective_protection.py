"""The ``memqos effective-protection`` command."""

from __future__ import annotations

from typing import Any

import click
from attrs import evolve

from memqos import serialize
from memqos.adapters.fs.host import Host
from memqos.adapters.node.cgroups import PROTECTION_FILES, check_v2, read_cgroups
from memqos.cgroup import is_below
from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.memory_qos import effective_protection
from memqos_cli.options.cgroup import (
    PAGE_SIZE_ASSUMED,
    SelectorOptions,
    recursiveprot_option,
    selector_options,
)
from memqos_cli.options.common import (
    cgroup_root_option,
    output_option,
    page_size_option,
    require_one_stdin,
    snapshot_options,
    verbosity_options,
)
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_qos.labels import display_names
from memqos_cli.output.memory_qos.protection import protection_fields, protection_text
from memqos_cli.output.memory_qos.protection_plot import draw
from memqos_cli.output.plot import PlotFile
from memqos_cli.output.results import note_text
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@snapshot_options
@cgroup_root_option
@click.option(
    "--reclaim-root",
    default="/",
    show_default=True,
    metavar="PATH",
    help="Simulate this cgroup reaching its memory limit. Use '/' for node-wide pressure.",
)
@selector_options
@page_size_option
@recursiveprot_option
@output_option("wide")
@click.option(
    "--plot",
    type=PlotFile(),
    metavar="FILE.svg|.html|.png",
    help="Also save a plot. Requires matplotlib.",
)
@verbosity_options
def command(
    host: Host,
    cgroup_root: str | None,
    reclaim_root: str,
    selection: SelectorOptions,
    page_size: int | None,
    recursive: bool | None,
    output: str,
    plot: str | None,
) -> None:
    """Show the effective memory.min and memory.low, and the ancestors that limit them.

    A cgroup never gets more protection than its ancestors have. memqos uses the kernel's formula.
    --pod, --container and --pid show one subtree and its ancestors. This command only shows
    values. To make a script fail on ineffective protection, use audit-cgroups.

    SNAPSHOT is the same as --root. The default is the local node.

    \b
    Examples:
      memqos effective-protection
      memqos effective-protection --reclaim-root /kubepods.slice -o json
      memqos effective-protection --pod default/web --plot web.svg
    """
    require_one_stdin(*selection.filenames)
    selector = selection.load(host, cgroup_root)
    if cgroup_root is None:
        host.check()
    check_v2(host, root=cgroup_root)
    tree = read_cgroups(host, PROTECTION_FILES, root=cgroup_root)
    if recursive is not None:
        tree = evolve(tree, recursive=recursive)
    assumptions = [*tree.notes]
    if not (page_size or tree.page_size):
        assumptions.append(note_text(PAGE_SIZE_ASSUMED))
    page_size = page_size or tree.page_size or DEFAULT_PAGE_SIZE
    reclaim_root = tree.locate(reclaim_root)
    cgroups = effective_protection(tree, page_size=page_size, reclaim_root=reclaim_root)
    names = selector.names(cgroup.path for cgroup in tree.cgroups)
    subtrees = selector.subtrees(host, names)
    if subtrees is not None:
        cgroups = tuple(
            item
            for item in cgroups
            if is_below(item.cgroup.path, subtrees)
            or any(is_below(subtree, [item.cgroup.path]) for subtree in subtrees)
        )
    if not cgroups:
        raise click.UsageError("the selected cgroups are not below --reclaim-root")
    if plot is not None:
        draw(cgroups, plot, display_names(names))
    if output in ("text", "wide"):
        write(protection_text(cgroups, display_names(names), wide=output == "wide"))
    else:
        fields: dict[str, Any] = {
            "reclaimRoot": reclaim_root,
            "pageSize": page_size,
            "memoryRecursiveprot": tree.recursive,
            "assumptions": assumptions,
            "cgroups": [protection_fields(item) for item in cgroups],
        }
        write(document.render(serialize.document("EffectiveProtection", fields), output))
    for text in assumptions:
        note(text)
