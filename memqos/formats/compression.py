"""Recognize compressed files and archives by their first bytes."""

from __future__ import annotations

from typing import Final


#: The first bytes of a gzip file.
GZIP_MAGIC: Final = b"\x1f\x8b"


def is_tar(data: bytes) -> bool:
    """Return whether uncompressed data has the magic number of a tar archive."""
    return data[257:262] == b"ustar"
