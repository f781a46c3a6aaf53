"""Reduce ``/proc/iomem`` to what memqos needs, which is the size of the kernel.

The kernel is loaded at a random address to make exploits harder, and shows that address only to
root. People attach snapshots to tickets, so a snapshot must not have it. The other entries are
left out too, because their order and their bounds can give it away. ``examples/collect.sh`` does
the same in the shell.
"""

from __future__ import annotations

from memqos.core import KernelImage


def encode_iomem(image: KernelImage) -> bytes:
    """Return a ``/proc/iomem`` with the same sizes as `image`, in which the kernel starts at 0."""
    if image.is_incomplete:
        return b""
    if not image.segments:  # Unlike an empty file, this shows that the kernel is not listed.
        return _entry(0, 0, "System RAM")

    base = min((segment.start for segment in image.segments if segment.end), default=0)
    entries = []
    for segment in image.segments:
        offset = base if segment.end else 0  # A hidden range is 0-0, and must stay so.
        entries.append(_entry(segment.start - offset, segment.end - offset, segment.name))
    if image.crash_kernel_bytes:
        entries.append(_entry(0, image.crash_kernel_bytes - 1, "Crash kernel"))
    return b"".join(entries)


def _entry(start: int, end: int, name: str) -> bytes:
    return f"{start:08x}-{end:08x} : {name}\n".encode()
