"""Parse pressure stall information (PSI). Source: accounting/psi.rst in the Linux kernel."""

from __future__ import annotations

import re
from functools import lru_cache

from attrs import frozen

from memqos.base._util import parse_int
from memqos.errors import InputError


_DECIMAL = r"-?[0-9]{1,20}(?:\.[0-9]{1,20})?"
# The line as the kernel writes it. Matching it at once saves time in the OOM handler's cycle.
# `some avg10=5.24 avg60=1.47 avg300=0.37 total=955138`
_USUAL_LINE = re.compile(
    rf"(some|full) avg10=({_DECIMAL}) avg60=({_DECIMAL}) avg300=({_DECIMAL}) total=({_DECIMAL})"
)


@frozen
class PressureLine:
    """One line of a PSI file: average stall percentages, and total stall time in microseconds."""

    avg10: float
    avg60: float
    avg300: float
    total_us: int


@frozen
class Pressure:
    """The content of ``memory.pressure``."""

    some: PressureLine
    full: PressureLine


def pressure_fields(line: str) -> tuple[str, dict[str, str]]:
    """Split a line of a PSI file into its kind, such as ``full``, and its decimal values by name.

    As in Talos, a field whose value is ``max`` counts as absent.

    Raises:
        InputError: The line is malformed.
    """
    if usual := _USUAL_LINE.fullmatch(line):
        kind, avg10, avg60, avg300, total = usual.groups()
        return kind, {"avg10": avg10, "avg60": avg60, "avg300": avg300, "total": total}
    kind, space, pairs = line.partition(" ")
    if not space:
        raise _malformed(line)
    fields = {}
    for pair in pairs.split():
        name, _, number = pair.partition("=")
        if re.fullmatch(_DECIMAL, number):
            fields[name] = number
        elif number != "max":
            raise _malformed(line)
    return kind, fields


@lru_cache(maxsize=4096)  # most are all zeros
def parse_pressure(text: str) -> Pressure:
    """Parse a PSI file.

    Raises:
        InputError: A line is missing, malformed or incomplete, or has a negative value.
    """
    lines: dict[str, PressureLine] = {}
    for line in text.splitlines():
        kind, fields = pressure_fields(line)
        if not kind.isalpha() or any(number.startswith("-") for number in fields.values()):
            raise _malformed(line)
        try:
            lines[kind] = PressureLine(
                float(fields["avg10"]),
                float(fields["avg60"]),
                float(fields["avg300"]),
                parse_int(fields["total"]),
            )
        except KeyError, ValueError:
            raise _malformed(line) from None
    for kind in ("some", "full"):  # for memory, the kernel always writes both
        if kind not in lines:
            raise InputError(f"the file is damaged: it has no {kind!r} line; copy it again")
    return Pressure(lines["some"], lines["full"])


def _malformed(line: str) -> InputError:
    return InputError(f"expected a line of PSI data, found {line[:60]!r}")
