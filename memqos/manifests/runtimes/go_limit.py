"""Read GOMEMLIMIT, the size up to which Go lets its heap grow before it must collect garbage.

Many controllers take it from their memory limit with a ``resourceFieldRef``. A LimitRange or the
pod can still supply that limit, so such a value is kept as a reference.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.base.quantity import MAX_INT64, parse_exact_quantity
from memqos.errors import QuantityError
from memqos.manifests.runtimes.launches import LIMIT_REFERENCE, Invocation, Launch


GO_VARIABLE = "GOMEMLIMIT"
# Matches "900MiB" and "943718400". Source: parseByteCount in Go's runtime.
_GO_SIZE = re.compile(r"\+?(?P<number>[0-9]+)(?P<unit>(?:[KMGT]i)?B|)")
_GO_UNITS = {"": 0, "B": 0, "KiB": 10, "MiB": 20, "GiB": 30, "TiB": 40}
# Matches "$(LIMIT)MiB" and "${LIMIT}MiB".
_VARIABLE_WITH_UNIT = re.compile(r"\$[({](?P<name>\w+)[)}](?P<unit>(?:[KMGT]i)?B)")


class GoLimit(NamedTuple):
    """A GOMEMLIMIT that Go accepts.

    Attributes:
        size_bytes: The size. If it follows a memory limit, the size of the unit that Go reads.
        limit_of: The container whose memory limit it follows, which is "" for its own. None for a
            fixed size.
        divisor: The bytes by which kubelet divides that limit.
        is_in_command: Whether the container's command sets it, which overrides ``env``.
    """

    size_bytes: int
    limit_of: str | None = None
    divisor: int = 1
    is_in_command: bool = False

    def bytes_with(self, limit_bytes: int) -> int:
        """Return the size that Go gets, given the memory limit of the container `limit_of`."""
        if self.limit_of is None:
            return self.size_bytes
        return -(-limit_bytes // self.divisor) * self.size_bytes  # kubelet rounds up.


def read_go_limit(launch: Launch, invocation: Invocation) -> GoLimit | None:
    """Return the limit of a program, or None if that is off, invalid or unknown."""
    value = launch.environment.get(GO_VARIABLE, "")
    limit = _fixed_limit(value) or _following_limit(value, unit="")
    if reference := _VARIABLE_WITH_UNIT.fullmatch(value):
        number, unit = launch.environment.get(reference["name"], ""), reference["unit"]
        limit = _fixed_limit(number + unit) or _following_limit(number, unit)
    is_in_command = any(f"{GO_VARIABLE}=" in word for word in invocation.words)
    return limit and limit._replace(is_in_command=is_in_command)


def parse_go_size(value: str) -> int | None:
    """Return the bytes of a GOMEMLIMIT, or None if Go rejects it."""
    if value == "off":
        return MAX_INT64
    match = _GO_SIZE.fullmatch(value)
    if match is None:
        return None
    size_bytes = parse_int(match["number"]) << _GO_UNITS[match["unit"]]
    return size_bytes if size_bytes <= MAX_INT64 else None


def format_go_size(mebibytes: int) -> str:
    """Format a size for GOMEMLIMIT, such as ``900MiB`` or ``2GiB``."""
    return f"{mebibytes}MiB" if mebibytes % 1024 else f"{mebibytes // 1024}GiB"


def _fixed_limit(value: str) -> GoLimit | None:
    size_bytes = parse_go_size(value)
    return None if size_bytes in (None, MAX_INT64) else GoLimit(size_bytes or 0)


def _following_limit(value: str, unit: str) -> GoLimit | None:
    reference = LIMIT_REFERENCE.fullmatch(value)
    if reference is None:
        return None
    try:
        # The API server stores an omitted divisor as 0.
        divisor = parse_exact_quantity(reference["divisor"] or "0").value or 1
    except QuantityError:
        return None
    return GoLimit(1 << _GO_UNITS[unit], reference["container"], divisor)
