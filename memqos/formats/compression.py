"""Unpacking what gzip packed."""

from __future__ import annotations

from typing import Final

from memqos.errors import InputError


#: How such data begins.
GZIP: Final = b"\x1f\x8b"
_STEP = 4096


def unpack(data: bytes, limit: int) -> bytes:
    """Unpack all that one or more runs of gzip packed, one after another, as rotated logs are.

    Raises:
        InputError: it is broken, incomplete, or larger than `limit` bytes when unpacked.
    """
    from zlib import MAX_WBITS, decompressobj, error  # few need it

    found = []
    size = 0
    unpacker = None
    for at in range(0, len(data), _STEP):
        rest = data[at : at + _STEP]
        while rest := rest if unpacker else rest.lstrip(b"\0"):  # zeros may follow each run
            unpacker = unpacker or decompressobj(MAX_WBITS | 16)
            try:
                found.append(unpacker.decompress(rest))
            except error as problem:
                raise InputError(f"a broken gzip file: {problem}") from None
            size += len(found[-1])
            if size > limit:
                raise InputError(f"larger than {limit} bytes when unpacked")
            if not unpacker.eof:
                break
            rest = unpacker.unused_data
            unpacker = None
    if unpacker is not None:
        raise InputError("a gzip file that ends too early")
    return b"".join(found)
