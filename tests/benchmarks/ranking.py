"""Rank cgroups with memqos, and with the smallest celpy program that runs Talos' default."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import celpy
from celpy.celtypes import BoolType, IntType, UintType

from memqos import OOMPolicy
from memqos.core import Candidate, OOMClass, select_victim
from memqos.core.policy import DEFAULT_RANKING
from tests.benchmarks.timing import format_ratios


def rank_with_memqos(count: int) -> None:
    """Compile the defaults, and select a victim among cgroups without limits."""
    candidates = (Candidate(f"pod{size}", OOMClass(size % 2), size) for size in range(count))
    select_victim(candidates, OOMPolicy())


def rank_with_celpy(count: int) -> None:
    """Score the same cgroups with plain celpy, representing optional values as tuples."""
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


def cpu_seconds(rank: Callable[[int], None]) -> float:
    """Return the CPU time to rank 250 cgroups."""
    start = time.process_time()
    rank(250)
    return time.process_time() - start


def main() -> None:
    rank_with_memqos(1)  # load the grammar before measuring
    rank_with_celpy(1)
    ratios = [cpu_seconds(rank_with_memqos) / cpu_seconds(rank_with_celpy) for _ in range(5)]
    print(f"Ranking 250 cgroups, relative to plain celpy: {format_ratios(ratios)}")


if __name__ == "__main__":
    main()
