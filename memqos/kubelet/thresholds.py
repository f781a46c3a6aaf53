"""Convert eviction thresholds to bytes, with the same rounding as kubelet."""

from __future__ import annotations

import re
import struct

from memqos.base.quantity import parse_exact_quantity
from memqos.errors import InputError, QuantityError, redact


#: The number before a percent sign, such as 5, 7.5 or 1e1.
_PERCENT = r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?"
_MAX_PERCENT = 1e9  # out of range, but does not overflow a float32


def eviction_threshold_bytes(threshold: str | None, capacity_bytes: int) -> int:
    """Convert an eviction threshold to bytes, as kubelet does.

    A percentage is parsed as a float32, multiplied by the capacity as a float64, and truncated.
    ``0%`` and ``100%`` disable the threshold.

    Raises:
        InputError: The threshold is neither a non-negative quantity nor a valid percentage.
    """
    if threshold is None or threshold in ("0%", "100%"):
        return 0
    if not threshold.endswith("%"):
        quantity = parse_exact_quantity(threshold)
        if quantity.nanos < 0:
            raise QuantityError(f"the eviction threshold {threshold} is negative")
        return quantity.value
    share = parse_percentage(threshold)
    if not 0 <= share <= 1:
        raise InputError(f"the eviction threshold {threshold} is not between 0% and 100%")
    return int(float(capacity_bytes) * share)


def parse_percentage(text: str) -> float:
    """Convert text such as ``5%`` to a float32 fraction; raise InputError if it is malformed."""
    number = text.rstrip("%")
    if len(number) > 40 or not re.fullmatch(_PERCENT, number):
        raise InputError(f"{redact(text)!r} is not a percentage")
    percent = _float32(max(-_MAX_PERCENT, min(float(number), _MAX_PERCENT)))
    return _float32(percent / 100)


def _float32(value: float) -> float:
    rounded: float = struct.unpack("<f", struct.pack("<f", value))[0]
    return rounded
