"""Evaluate Talos Linux OOM policies.

- `evaluate_trigger` decides whether Talos would act on a sample.
- `select_victim` ranks candidates and selects the one that Talos would kill.
- `parse_config` validates an OOMConfig.

Sizes are in bytes. Invalid input raises `memqos.errors.InputError`.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.core._expression import OOMClass
    from memqos.core.trigger import ClauseValue, TriggerResult, evaluate_trigger
    from memqos.core.victim import (
        Candidate,
        Eligibility,
        ScoredCandidate,
        Selection,
        select_victim,
    )
    from memqos.oom.config import OOMConfig, parse_config
    from memqos.oom.selection import VictimSelection


__all__ = [
    "Candidate",
    "ClauseValue",
    "Eligibility",
    "OOMClass",
    "OOMConfig",
    "ScoredCandidate",
    "Selection",
    "TriggerResult",
    "VictimSelection",
    "evaluate_trigger",
    "parse_config",
    "select_victim",
]

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            ".core": "Candidate ClauseValue Eligibility OOMClass ScoredCandidate Selection "
            "TriggerResult evaluate_trigger select_victim",
            "config": "OOMConfig parse_config",
            "selection": "VictimSelection",
        },
    )
