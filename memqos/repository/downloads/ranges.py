"""Decide whether a version is in a range such as ``>=1.2, <2 || 3.x``, as Helm does.

Source: the constraints of Masterminds/semver 3.4, which Helm and Flux use.
"""

from __future__ import annotations

import re
from itertools import takewhile
from typing import NamedTuple

from memqos.base._util import parse_int


_MAX_LENGTH = 512
# v1.2.3-rc.1+build.5, 1.2 or 1.x. A registry's tag has "_" in place of "+".
_VERSION = (
    r"v?(?P<numbers>(?:[0-9]{1,18}|[xX*])(?:\.(?:[0-9]{1,18}|[xX*])){0,2})"
    r"(?:-(?P<prerelease>[0-9A-Za-z.-]+))?(?:[+_][0-9A-Za-z.-]+)?"
)
# ">= 1.2" with the separator after it
_COMPARISON = re.compile(rf"(?P<operator>!=|[<>]=?|=[<>]?|~>?|\^|) *{_VERSION}(?: *, *| +|$)")
# "1.2 - 1.4", which includes both ends
_SPAN = re.compile(r"([^ ,]+) +- +([^ ,]+)")


class _Version(NamedTuple):
    numbers: tuple[int, ...]  # those before the first that is missing or a wildcard
    prerelease: str

    @property
    def release(self) -> tuple[int, ...]:
        return (*self.numbers, 0, 0, 0)[:3]

    @property
    def order(self) -> tuple[tuple[int, ...], bool, list[tuple[bool, int, str]]]:
        """A key that sorts a prerelease before its release, and its numbers before its words."""
        parts = [
            (False, len(part), part) if part.isdigit() else (True, 0, part)
            for part in self.prerelease.split(".")
        ]
        return self.release, not self.prerelease, parts

    def starts_with(self, numbers: tuple[int, ...]) -> bool:
        return self.release[: len(numbers)] == numbers


def is_chart_version(text: str) -> bool:
    """Return whether a chart can state text as its version. Helm takes ``1.2`` for ``1.2.0``."""
    return len(text) <= _MAX_LENGTH and re.fullmatch(_VERSION, text) is not None


def is_in_range(version: str, wanted: str) -> bool:
    """Return whether a version is the wanted one, or is in the wanted range.

    A leading ``v`` and the build make no difference. Nothing is in an invalid range.

    >>> is_in_range("v1.2.3+a", "1.2.3"), is_in_range("1.9.0", "^1.2"), is_in_range("2.0.0", "1.x")
    (True, True, False)
    """
    if max(len(version), len(wanted)) > _MAX_LENGTH:
        return False
    match = re.fullmatch(_VERSION, version)
    alternatives = [_parse_comparisons(text) for text in wanted.split("||")]
    if match is None or not all(alternatives):
        return False
    candidate = _version_of(match)
    for comparisons in alternatives:
        admits_prereleases = any(bound.prerelease for _, bound in comparisons)
        if candidate.prerelease and not admits_prereleases:
            continue
        if all(_compare(candidate, operator, bound) for operator, bound in comparisons):
            return True
    return False


def _parse_comparisons(text: str) -> list[tuple[str, _Version]]:
    """Return each operator with its version, or nothing if the text is invalid."""
    rest = _SPAN.sub(r">=\1 <=\2", text.strip())
    comparisons = []
    while rest:
        match = _COMPARISON.match(rest)
        if match is None:
            return []
        comparisons.append((match["operator"], _version_of(match)))
        rest = rest[match.end() :]
    return comparisons


def _version_of(match: re.Match[str]) -> _Version:
    numbers = takewhile(str.isdigit, match["numbers"].split("."))
    return _Version(tuple(map(parse_int, numbers)), match["prerelease"] or "")


def _compare(version: _Version, operator: str, bound: _Version) -> bool:
    is_below = version.order < bound.order
    if len(bound.numbers) == len(bound.release):
        is_equal = version.order == bound.order
    else:  # A bound such as 1.2 stands for all of 1.2.x.
        is_equal = version.starts_with(bound.numbers) and not is_below
    if operator in ("~", "~>"):
        is_any_version = bound.numbers == (0, 0, 0)
        return not is_below and (is_any_version or version.starts_with(bound.numbers[:2]))
    if operator == "^":
        return not is_below and version.starts_with(_up_to_first_nonzero(bound.numbers))
    is_above = not (is_below or is_equal)
    results = {
        "!=": not is_equal,
        "<": is_below,
        ">": is_above,
        "<=": not is_above,
        "=<": not is_above,
        ">=": not is_below,
        "=>": not is_below,
    }
    return results.get(operator, is_equal)


def _up_to_first_nonzero(numbers: tuple[int, ...]) -> tuple[int, ...]:
    for count, number in enumerate(numbers, start=1):
        if number:
            return numbers[:count]
    return numbers
