"""Rank cgroups with memqos, and with the smallest celpy program that runs Talos' default."""

from __future__ import annotations

from typing import Any

import celpy
from celpy.celtypes import BoolType, IntType, UintType

from memqos.oom import Candidate, OOMClass, select_victim
from memqos.oom.talos_versions import DEFAULT_RANKING


def rank_with_memqos(count: int) -> None:
    """Compile the defaults, and select a victim among cgroups without limits."""
    select_victim(Candidate(f"pod{size}", OOMClass(size % 2), size) for size in range(count))


def rank_with_celpy(count: int) -> None:
    """Compile the default ranking and score the same cgroups. An optional is a tuple."""
    functions: dict[str, Any] = {
        "hasValue": lambda optional: BoolType(bool(optional)),
        "orValue": lambda optional, default: optional[0] if optional else default,
    }
    environment = celpy.Environment()
    program = environment.program(environment.compile(DEFAULT_RANKING), functions=functions)
    constants: dict[str, Any] = {member.label: IntType(member.value) for member in OOMClass}
    for size in range(count):
        sizes: dict[str, Any] = {"memory_current": (UintType(size),), "memory_max": ()}
        program.evaluate({**constants, **sizes, "class": IntType(size % 2)})
