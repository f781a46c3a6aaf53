"""Parse and format Linux CPU lists such as ``0-3,8``."""

from __future__ import annotations

import re
from collections.abc import Iterable

from memqos.base._util import parse_int
from memqos.errors import InputError


# `3` or `0-7`
_CPU_RANGE = re.compile(r"\+?([0-9]{1,4})(?:-([0-9]{1,4}))?")  # Linux supports 8,192 CPUs


def parse_cpu_list(text: str) -> frozenset[int]:
    """Parse a CPU list as kubelet's cpuset.Parse does.

    Raises:
        InputError: The text is not a CPU list. Whitespace is not allowed.

    >>> sorted(parse_cpu_list("8,0-2,1"))
    [0, 1, 2, 8]
    """
    ranges = sorted(map(_parse_range, text.split(","))) if text else []
    cpus: list[int] = []
    for first, last in ranges:
        # Skip overlaps, so that a long list of wide ranges stays cheap.
        unlisted = cpus[-1] + 1 if cpus else 0
        cpus += range(max(first, unlisted), last + 1)
    return frozenset(cpus)


def format_cpu_list(cpus: Iterable[int]) -> str:
    """Format CPU IDs as a sorted list of ranges."""
    ranges: list[list[int]] = []
    for cpu in sorted(cpus):
        if ranges and ranges[-1][1] == cpu - 1:
            ranges[-1][1] = cpu
        else:
            ranges.append([cpu, cpu])
    return ",".join(str(first) if first == last else f"{first}-{last}" for first, last in ranges)


def _parse_range(text: str) -> tuple[int, int]:
    if match := _CPU_RANGE.fullmatch(text):
        first = parse_int(match[1])
        last = parse_int(match[2] or match[1])
        if first <= last:
            return first, last
    raise InputError("expected a CPU list such as 0-3,8")
