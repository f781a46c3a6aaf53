"""The ``memqos derive-tolerance`` command."""

from __future__ import annotations

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import IOMEM, read_image, read_image_file
from memqos.memory_manager import KernelImage
from memqos.quantity import format_bytes
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import (
    debug_option,
    file_option,
    output_option,
    require_one_stdin,
    snapshot_options,
)
from memqos_cli.output import document
from memqos_cli.output.help import GroupedCommand
from memqos_cli.output.screen import paragraph, sections, verdict_line
from memqos_cli.output.terminal import note, table, write


@click.command(cls=GroupedCommand)
@snapshot_options
@file_option("--iomem", help="Read this file instead of ROOT/proc/iomem.")
@output_option("wide")
@debug_option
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
        write(_text(image, source, wide=output == "wide"))
    else:
        write(document.render("DriftTolerance", _fields(image), output))
    click.get_current_context().exit(FAIL if image.size_bytes is None else OK)


def _fields(image: KernelImage) -> dict[str, object]:
    return {
        "status": image.status,
        "kernelImageBytes": image.size_bytes,
        "graceBytes": KernelImage.GRACE_BYTES,
        "toleranceBytes": image.tolerance_bytes,
        "segments": [
            {"name": segment.name, "start": segment.start, "end": segment.end}
            for segment in image.segments
        ],
    }


def _text(image: KernelImage, source: str, *, wide: bool) -> str:
    if image.size_bytes is None or image.tolerance_bytes is None:
        return _failure_text(image, source)
    size = str if wide else format_bytes
    rows = [
        (segment.name, f"{segment.start:#x}", f"{segment.end:#x}", size(segment.size_bytes))
        for segment in image.segments
    ]
    return sections(
        verdict_line(True, f"the automatic drift tolerance is {size(image.tolerance_bytes)}."),
        table(("SEGMENT", "START", "END", "SIZE"), rows, align_right=(3,)),
        f"{size(image.size_bytes)} kernel image (including gaps) + "
        f"{size(image.GRACE_BYTES)} safety margin",
    )


def _failure_text(image: KernelImage, source: str) -> str:
    if image.is_incomplete:
        reason = f"{source} is not a complete /proc/iomem."
    elif image.status == "hidden":
        reason = f"The addresses of the kernel image are hidden in {source}."
    else:
        reason = f"{source} has no entry for the kernel image, so no drift can be tolerated."
    return verdict_line(False, "cannot calculate the drift tolerance.") + paragraph(reason, 2)
