"""Test that a filtered or cut kernel log never takes a fact of the pod list out of the answer."""

import json
import re
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

import pytest

from memqos import explain_oom
from memqos.triage.postmortem.explanations import KillExplanation
from tests.support.commands.cases import CASES


#: The logs and pod lists of real kills.
CAPTURES = [
    "inputs/real-lowered-limit",
    "inputs/real-records/node-out-of-memory",
    "reports/doctor/capped-runaway-is-doubled",
]
#: What people pass to grep.
PATTERNS = ["oom", "kill", "out of memory", "oom-kill", "memory", "kubepods"]
type Damage = Callable[[list[str], Random], list[str]]


def filtered(lines: list[str], rng: Random) -> list[str]:
    pattern = "|".join(rng.sample(PATTERNS, rng.randint(1, 2)))
    return [line for line in lines if re.search(pattern, line, re.IGNORECASE)]


def cut(lines: list[str], rng: Random) -> list[str]:
    """Keep what ``head`` or ``tail`` would, if it ends within a report."""
    kills = [number for number, line in enumerate(lines) if "oom-kill:" in line]
    position = rng.choice(kills) + rng.choice([-30, -3, 0, 1, 2])
    return rng.choice([lines[:position], lines[position:]])


def filtered_and_cut(lines: list[str], rng: Random) -> list[str]:
    return filtered(cut(lines, rng), rng)


@cache
def records(capture: Path) -> tuple[list[str], list[Any]]:
    log = (capture / "dmesg.txt").read_text().splitlines(keepends=True)
    return log, json.loads((capture / "pods.json").read_text())["items"]


def facts(kills: Iterable[KillExplanation]) -> set[tuple[object, ...]]:
    """Return what is said about each pod: its kill, the limit, the cause and the new size."""
    found: set[tuple[object, ...]] = set()
    for kill in kills:
        cause = kill.diagnoses[0]
        sizes = re.findall(r"to (?:at least )?[0-9]+[MG]i", cause.advice.explanation)
        for fact in (kill.event.outcome, kill.event.limit_bytes, cause.code, *sizes):
            found.add((kill.pod, fact))
    return found


@pytest.mark.sweep(keep=12)
@pytest.mark.parametrize("seed", range(20))
@pytest.mark.parametrize("damage", [filtered, cut, filtered_and_cut])
@pytest.mark.parametrize("capture", [CASES.parent / name for name in CAPTURES], ids=CAPTURES)
def test_partial_log_keeps_the_limit_the_cause_and_the_new_size(
    capture: Path, damage: Damage, seed: int
) -> None:
    log, pods = records(capture)
    # The first line shows that this is a kernel log, even if nothing else remains.
    partial_log = "".join([log[0], *damage(log[1:], Random(seed))])
    alone, whole = (explain_oom(text, pods).kills for text in (None, "".join(log)))
    # Where the whole log disagrees with a status, a part of it may do so too.
    confirmed = facts(alone) & facts(whole)

    assert confirmed
    assert confirmed <= facts(explain_oom(partial_log, pods).kills)


def test_crash_loop_in_a_filtered_log_is_one_finding() -> None:
    log, pods = records(CASES.parent / "inputs/real-lowered-limit")

    (group,) = explain_oom("".join(line for line in log if "oom" in line), pods).groups

    assert (group.count.number, group.findings[0].code) == (2, "process-memory")


def test_limit_of_a_changed_pod_is_not_taken_for_the_one_that_was_reached() -> None:
    case = CASES / "explain-oom/filtered-log-keeps-the-limit"
    pods = json.loads((case / "pods.json").read_text())["items"]
    pods[0]["metadata"]["generation"] = 2

    (kill,) = explain_oom((case / "dmesg.txt").read_text(), pods).kills

    assert kill.diagnoses[0].advice.explanation.startswith("Check whether the limit was raised")
