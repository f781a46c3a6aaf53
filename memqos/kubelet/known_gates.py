"""Look up the feature gates of a version."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache, lru_cache

from memqos.base.wording import nearest
from memqos.kubelet._gate_table import KNOWN_GATES


OLDEST_IN_TABLE = min(KNOWN_GATES)
NEWEST_IN_TABLE = max(KNOWN_GATES)


@cache
def gates_of_version(minor_version: int) -> Mapping[str, str]:
    """Return the encoded stage, default and dependencies of each gate, keyed by gate name.

    `memqos.kubelet._gate_table` explains the encoding.
    """
    table_version = min(max(minor_version, OLDEST_IN_TABLE), NEWEST_IN_TABLE)
    words = [words for minor, words in KNOWN_GATES.items() if minor <= table_version]
    pairs = (word.split(":") for word in " ".join(words).split())
    return {name: marks for name, marks in dict(pairs).items() if marks[0] != "-"}


def versions_with_gate(name: str) -> list[int]:
    """Return the minor versions in the table that have a gate, oldest first."""
    return [
        minor_version for minor_version in KNOWN_GATES if name in gates_of_version(minor_version)
    ]


@lru_cache(maxsize=4096)  # the search is slow, and several checks ask about each rejected gate
def intended_gate(name: str) -> str | None:
    """Return the gate of any version that a name misspells by one letter, or None.

    A name that differs more may be a gate that was removed before the oldest known version.
    So may one with another number, such as KMSv2.
    """
    names = _names_by_lower_case()
    similar = nearest(name.lower(), names, max(0.8, 1 - 1.2 / (len(name) or 1)))
    if similar is None:
        return None
    has_other_number = name[-1] != similar[-1] and (name[-1] + similar[-1]).isdigit()
    return None if has_other_number else names[similar]


@cache
def _names_by_lower_case() -> Mapping[str, str]:
    return {
        name.lower(): name
        for minor_version in KNOWN_GATES
        for name in gates_of_version(minor_version)
    }
