"""The ``memqos derive-tolerance`` command."""

from __future__ import annotations

from functools import partial

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import IOMEM, read_image, read_image_file
from memqos.memory_manager.tolerance_report import ToleranceReport
from memqos_cli.options.common import (
    file_option,
    require_one_stdin,
    snapshot_options,
    verbosity_options,
)
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.memory_manager.tolerance import tolerance_screen
from memqos_cli.output.report import Output, finish


@click.command(cls=ReportCommand, kind="DriftTolerance")
@snapshot_options
@file_option("--iomem", help="Read this file instead of ROOT/proc/iomem.")
@answer_options("wide")
@verbosity_options
def command(host: Host, iomem: str | None, output: Output) -> None:
    """Calculate this node's automatic drift tolerance from /proc/iomem.

    The tolerance is the size of the kernel image plus a 64Mi safety margin, as KEP-6232 defines
    it. rebaseline-checkpoint accepts drift up to this size. Run as root: the kernel hides the
    addresses from other users.

    SNAPSHOT is the same as --root. The default is the local node.

    Exits 1 if the tolerance cannot be calculated.

    \b
    Examples:
      memqos derive-tolerance
      memqos derive-tolerance --iomem - < iomem.txt
    """
    require_one_stdin(iomem)
    if iomem is None:
        host.check()
        image = read_image(host)
    else:
        image = read_image_file(iomem)
    result = ToleranceReport(image, host.display(IOMEM) if iomem is None else iomem)
    finish(result, output, partial(tolerance_screen, image, wide=output.is_wide))
