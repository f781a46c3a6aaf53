"""``memqos derive-tolerance``."""

from __future__ import annotations

import click

from memqos.adapters.fs.host import Host
from memqos.adapters.node.memory import IOMEM, read_image, read_image_file
from memqos.memory_manager import KernelImage
from memqos.quantity import mebibytes
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import debug_option, file_option, output_option, root_option
from memqos_cli.output import document
from memqos_cli.output.terminal import note, table, write


@click.command()
@root_option
@file_option("--iomem", help="Read this instead of ROOT/proc/iomem.")
@output_option()
@debug_option
def command(host: Host, iomem: str | None, output: str) -> None:
    """Derive the bound of memory-drift-tolerance "auto" from /proc/iomem.

    The bound is the size of the running kernel's image plus 64 MiB. Exits 1 when it cannot be
    derived. Needs root, because the kernel hides the addresses from others.

    \b
    Example:
      memqos derive-tolerance
      memqos derive-tolerance --iomem - < iomem.txt
    """
    if iomem is None:
        host.check()
        image = read_image(host)
    else:
        image = read_image_file(iomem)
    source = host.display(IOMEM) if iomem is None else iomem
    if image.warning:
        note(f"{source}: {image.warning}")
    if output == "text":
        write(_text(image, source))
    else:
        write(document.render("DriftTolerance", _fields(image), output))
    click.get_current_context().exit(NO if image.size_bytes is None else YES)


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


def _text(image: KernelImage, source: str) -> str:
    size, bound = image.size_bytes, image.tolerance_bytes
    if size is None or bound is None:
        why = {
            "hidden": f"addresses of the kernel image are hidden in {source}",
            "absent": f"there is no entry for the kernel image in {source}",
        }[image.status]
        if image.is_incomplete:
            why = f"{source} is not a whole /proc/iomem"
        if image.is_inconclusive:
            return f"not known: {why}\n"
        head = f"no bound: {why}; kubelet would compare exactly\n"
    else:
        head = (
            f"the bound is {bound} bytes ({mebibytes(bound)}): the kernel image spans {size} "
            f"bytes ({mebibytes(size)}), plus {image.GRACE_BYTES} of grace\n"
        )
    if not image.segments:
        return head
    rows = [
        (segment.name, f"{segment.start:#x}", f"{segment.end:#x}", str(segment.size_bytes))
        for segment in image.segments
    ]
    return head + "\n" + table(("SEGMENT", "START", "END", "BYTES"), rows)
