"""The ``memqos derive-tolerance`` command."""

from __future__ import annotations

import click

from memqos import serialize
from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import IOMEM, read_image, read_image_file
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import (
    file_option,
    output_option,
    require_one_stdin,
    snapshot_options,
    verbosity_options,
)
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.memory_manager.tolerance import tolerance_fields, tolerance_text
from memqos_cli.output.terminal import note, write


@click.command(cls=GroupedCommand)
@snapshot_options
@file_option("--iomem", help="Read this file instead of ROOT/proc/iomem.")
@output_option("wide")
@verbosity_options
def command(host: Host, iomem: str | None, output: str) -> None:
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
    source = host.display(IOMEM) if iomem is None else iomem
    if image.warning:
        note(f"{source}: {image.warning}")
    if output in ("text", "wide"):
        write(tolerance_text(image, source, wide=output == "wide"))
    else:
        write(
            document.render(serialize.document("DriftTolerance", tolerance_fields(image)), output)
        )
    click.get_current_context().exit(FAIL if image.size_bytes is None else OK)
