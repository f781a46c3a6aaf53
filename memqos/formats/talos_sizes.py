"""Parse the sizes and percentages in the documents of Talos, which are not Kubernetes quantities.

Source: ``ByteSize`` and ``PercentageSize`` in pkg/machinery/config/types/meta of Talos 1.15, and
``ParseBytes`` of go-humanize.
"""

from __future__ import annotations

import re
from typing import Final

from memqos.base._util import parse_int


# `2GiB`, `384Mi`, `1.5 gb` or `1,024`. The case of the unit does not matter, so `512m` is 512MB.
_SIZE: Final = re.compile(
    r"(?P<sign>-?)(?P<number>[0-9.,]{1,64})\s*(?:(?P<prefix>[kmgtpe])(?P<binary>i)?)?b?\s*",
    re.IGNORECASE | re.ASCII,
)
# `75%` or `62.5%`
_PERCENTAGE: Final = re.compile(r"[0-9.eE+-]{1,64}%")
_MAX_BYTES: Final = 2**64 - 1


def parse_talos_size(text: str) -> int | None:
    """Return a size in bytes, which can be negative, or None if Talos cannot decode the text.

    >>> [parse_talos_size(text) for text in ("1.5 KiB", "2m", "2 gigs")]
    [1536, 2000000, None]
    """
    match = _SIZE.fullmatch(text)
    if match is None:
        return None
    unit_bytes = 1
    if match["prefix"]:
        exponent = "kmgtpe".index(match["prefix"].lower()) + 1
        unit_bytes = (1024 if match["binary"] else 1000) ** exponent
    number = match["number"].replace(",", "")
    try:
        size = parse_int(number) * unit_bytes if number.isdigit() else float(number) * unit_bytes
    except ValueError:
        return None
    if size > _MAX_BYTES:
        return None
    return -int(size) if match["sign"] else int(size)


def parse_talos_percentage(text: str) -> float | None:
    """Return a percentage, which can be negative, or None if Talos cannot decode the text.

    >>> [parse_talos_percentage(text) for text in ("62.5%", "150%", "75 %")]
    [62.5, None, None]
    """
    if not _PERCENTAGE.fullmatch(text):
        return None
    try:
        percent = float(text.removesuffix("%"))
    except ValueError:
        return None
    return percent if abs(percent) <= 100 else None
