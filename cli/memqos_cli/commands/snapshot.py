"""The ``memqos snapshot`` command."""

from __future__ import annotations

import io
import os
from pathlib import Path

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.inputs import read_input
from memqos.adapters.node.snapshot.capture import take_snapshot
from memqos.adapters.node.snapshot.contents import SavedSnapshot
from memqos.adapters.node.snapshot.save import save_snapshot, write_archive
from memqos.adapters.process import exit_on_signals
from memqos.base.wording import counted
from memqos.errors import HostIOError, InputError
from memqos_cli.options.common import file_option, root_option, verbosity_options
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.report import finish
from memqos_cli.output.terminal import note, note_replaced, printable, write_bytes


@click.command(cls=ReportCommand, kind="Snapshot")
@click.argument("target", metavar="FILE.tar|DIR")
@root_option
@click.option(
    "--cgroups/--no-cgroups",
    default=True,
    help="Include the cgroup tree. You can omit it if you need only validate-checkpoint.",
)
@file_option(
    "--iomem",
    help="Read this file instead of /proc/iomem. In an unprivileged container, /proc/iomem "
    "shows every address as zero.",
)
@click.option(
    "--allow-incomplete",
    is_flag=True,
    help="Save the snapshot even if required files are missing.",
)
@answer_options()
@verbosity_options
def command(
    target: str,
    host: Host,
    cgroups: bool,
    iomem: str | None,
    allow_incomplete: bool,
    output: Output,
) -> None:
    """Save a node's files for offline analysis with --root.

    A name that ends in .tar, .tar.gz, .tgz, .tar.bz2 or .tar.xz creates an archive. The name "-"
    writes an archive to standard output. Any other name creates a directory.

    Snapshots contain pod names and the kubelet settings that memqos uses, but no command lines,
    environment variables or logs. If a required file is missing, the command saves nothing and
    exits with code 3.

    \b
    Examples:
      memqos snapshot node-1.tar
      memqos validate-checkpoint --root node-1.tar
      memqos audit-cgroups --root node-1.tar
    """
    require_one_stdin(iomem)
    host.check()
    iomem_content = None if iomem is None else read_input(iomem)
    snapshot = take_snapshot(host, cgroups=cgroups, iomem=iomem_content)
    if not snapshot.files:
        raise HostIOError(host.root, f"there is nothing to save: {snapshot.errors[0]}")
    if snapshot.errors and not allow_incomplete:
        as_root = "" if os.geteuid() == 0 else "run as root, or "
        raise InputError(
            f"{snapshot.errors[0]}; {as_root}use --allow-incomplete to save the other files"
        )
    if target == "-":
        for item in snapshot.notes:
            note(item.message)
        buffer = io.BytesIO()  # avoid partial output if the archive is too large
        write_archive(snapshot, buffer, "standard output")
        write_bytes(buffer.getbuffer())
        return
    note_replaced(target)
    with exit_on_signals():
        save_snapshot(snapshot, target)
    kind = "directory" if Path(target).is_dir() else "archive"  # "node.zip" is a directory.
    saved = f"memqos saved {counted(len(snapshot.files), 'file')} to the {kind}"
    screen = Screen(headline=[f"{saved} {printable(target)}.", f"{saved}."], has_summary=False)
    finish(SavedSnapshot(snapshot, target), output, lambda: screen)
