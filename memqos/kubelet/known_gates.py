"""Look up which feature gates a kubelet version has.

The *table* is generated from the source of a few consecutive releases. A version is always a minor
version, such as 34 for kubelet 1.34.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache, lru_cache
from typing import NamedTuple

from memqos.base.wording import nearest
from memqos.kubelet._gate_table import KNOWN_GATES


OLDEST_IN_TABLE = min(KNOWN_GATES)
NEWEST_IN_TABLE = max(KNOWN_GATES)


#: The table's letters for the stages that memqos tells apart.
ALPHA = "a"
BETA = "b"
_REMOVED = "-"

#: One wrong letter lowers difflib's similarity by about 1 / length. This allows one, but not two.
_MAX_WRONG_LETTERS = 1.2
_MIN_SIMILARITY = 0.8


class Gate(NamedTuple):
    """A feature gate in one version of kubelet."""

    stage: str  # a letter, such as `ALPHA`
    default: bool
    is_locked: bool  # kubelet rejects any value but the default.
    dependencies: tuple[str, ...]  # the gates that must be on if this one is


@cache
def gates_of_version(minor_version: int) -> Mapping[str, Gate]:
    """Return the gates by name. A version outside the table gets those of the nearest one."""
    table_version = min(max(minor_version, OLDEST_IN_TABLE), NEWEST_IN_TABLE)
    gates = {}
    for version, changes in KNOWN_GATES.items():  # Each lists only its new and changed gates.
        if version <= table_version:
            for entry in changes.split():
                name, marks = entry.split(":")
                gates[name] = _decode_marks(marks)
    return {name: gate for name, gate in gates.items() if gate.stage != _REMOVED}


@cache
def _decode_marks(marks: str) -> Gate:
    """Decode the notation of the table.

    >>> _decode_marks("b+<First,Second")
    Gate(stage='b', default=True, is_locked=False, dependencies=('First', 'Second'))
    """
    state, _, dependencies = marks.partition("<")
    return Gate(
        stage=state[0],
        default="+" in state,
        is_locked="!" in state,
        dependencies=tuple(dependencies.split(",")) if dependencies else (),
    )


def versions_with_gate(name: str) -> list[int]:
    """Return the minor versions in the table that have a gate, oldest first."""
    return [
        minor_version for minor_version in KNOWN_GATES if name in gates_of_version(minor_version)
    ]


@lru_cache(maxsize=4096)  # the search is slow, and several checks ask about each rejected gate
def intended_gate(name: str) -> str | None:
    """Return the gate of any version that matches a name but for case or one letter, or None.

    A name that differs more may be a gate that was removed before the oldest known version.
    So may one with another number, such as KMSv2.
    """
    names = _names_by_lower_case()
    cutoff = max(_MIN_SIMILARITY, 1 - _MAX_WRONG_LETTERS / (len(name) or 1))
    similar = nearest(name.lower(), names, cutoff)
    if similar is None:
        return None
    has_other_number = name[-1] != similar[-1] and name[-1].isdigit() and similar[-1].isdigit()
    return None if has_other_number else names[similar]


@cache
def _names_by_lower_case() -> Mapping[str, str]:
    return {
        name.lower(): name
        for minor_version in KNOWN_GATES
        for name in gates_of_version(minor_version)
    }
