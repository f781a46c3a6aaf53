"""The ``memqos derive-tolerance`` command."""

from __future__ import annotations

from functools import partial

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import IOMEM, open_image_source, read_image, read_image_file
from memqos.core.iomem import KernelImage
from memqos.memory_manager.reports.tolerance import ToleranceReport
from memqos_cli.options.common import (
    explaining_argument,
    file_option,
    root_option,
    snapshot_argument,
    verbosity_options,
)
from memqos_cli.options.file_checks import require_one_stdin
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.memory_manager.tolerance import tolerance_screen
from memqos_cli.output.model import Output
from memqos_cli.output.report import finish


@click.command(cls=ReportCommand, kind="DriftTolerance")
@snapshot_argument
@root_option
@file_option("--iomem", help="Read this file instead of ROOT/proc/iomem.")
@answer_options("wide")
@verbosity_options
def command(snapshot: str | None, host: Host, iomem: str | None, output: Output) -> None:
    """Calculate this node's automatic drift tolerance from /proc/iomem.

    Drift is the change in a NUMA node's size between boots. The tolerance is the size of the
    kernel image plus a 64Mi safety margin, as KEP-6232 proposes. rebaseline-checkpoint repairs
    drift up to this size. Run this command as root, because the kernel hides its addresses from
    other users.

    SNAPSHOT is the same as --root, or a copy of /proc/iomem. The default is the local node.

    Exits 1 if the tolerance cannot be calculated.

    \b
    Examples:
      memqos derive-tolerance
      memqos derive-tolerance iomem.txt
    """
    require_one_stdin(iomem)
    source: Host | KernelImage = host
    if snapshot is not None:
        if not host.is_local:
            raise click.UsageError("--root and SNAPSHOT cannot be used together")
        with explaining_argument():
            source = open_image_source(snapshot)
    if isinstance(source, KernelImage):
        if iomem is not None:
            raise click.UsageError("--iomem and a copy of /proc/iomem cannot be used together")
        image, name = source, str(snapshot)
    elif iomem is not None:
        image, name = read_image_file(iomem), iomem
    else:
        source.check()
        image, name = read_image(source), source.display(IOMEM)
    result = ToleranceReport(image, name)
    finish(result, output, partial(tolerance_screen, image, wide=output.is_wide))
