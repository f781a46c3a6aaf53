"""Evaluate Talos Linux OOM policies, and explain OOM kills from logs.

- `select_victim` ranks candidates and selects the one that Talos would kill.
- `select_victim_in_tree` does the same for the files of a cgroup tree.
- `parse_config` validates an OOMConfig, and `check_config` also warns about risky expressions.
- `check_killable` determines from their manifests which pods can be killed.
- `replay` and `summarize` test a policy against a recording.
- `evaluate_action` evaluates a trigger on the values of a logged action.
- `run_cycle` runs one cycle of the handler.
- `explain_oom` finds the causes of the OOM kills in a log.

Invalid input raises `memqos.errors.InputError`. Sizes are bytes. A tree maps each cgroup's path,
relative to the mount, to the contents of its files. `memqos.adapters.oom.reader` reads trees.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.oom.action_log import ActionOutcome, ActionRecord, evaluate_action, parse_actions
    from memqos.oom.candidates import Guards, select_victim_in_tree
    from memqos.oom.config import (
        ConfigError,
        OOMConfig,
        UnsupportedExpressionError,
        parse_config,
    )
    from memqos.oom.config_check import ConfigCheck, check_config
    from memqos.oom.expression import expression_names
    from memqos.oom.handler import Cycle, CycleOutcome, run_cycle
    from memqos.oom.killable import KillablePod, KillablePods, check_killable, find_killable
    from memqos.oom.layout import LAYOUTS, Layout, OOMClass, detect_layout
    from memqos.oom.lint import lint_config
    from memqos.oom.postmortem.accounting import Consumer, MemoryKind
    from memqos.oom.postmortem.events import KillCause, KillOutcome
    from memqos.oom.postmortem.report import KillExplanation, KillGroup, OOMAnalysis, explain_oom
    from memqos.oom.recording import ReplaySummary, Sample, Step, replay, summarize
    from memqos.oom.variables import NEVER_NS
    from memqos.oom.victim import (
        Candidate,
        Eligibility,
        Preference,
        ScoredCandidate,
        Selection,
        select_victim,
    )


__all__ = [
    "LAYOUTS",
    "NEVER_NS",
    "ActionOutcome",
    "ActionRecord",
    "Candidate",
    "ConfigCheck",
    "ConfigError",
    "Consumer",
    "Cycle",
    "CycleOutcome",
    "Eligibility",
    "Guards",
    "KillCause",
    "KillExplanation",
    "KillGroup",
    "KillOutcome",
    "KillablePod",
    "KillablePods",
    "Layout",
    "MemoryKind",
    "OOMAnalysis",
    "OOMClass",
    "OOMConfig",
    "Preference",
    "ReplaySummary",
    "Sample",
    "ScoredCandidate",
    "Selection",
    "Step",
    "UnsupportedExpressionError",
    "check_config",
    "check_killable",
    "detect_layout",
    "evaluate_action",
    "explain_oom",
    "expression_names",
    "find_killable",
    "lint_config",
    "parse_actions",
    "parse_config",
    "replay",
    "run_cycle",
    "select_victim",
    "select_victim_in_tree",
    "summarize",
]

if not TYPE_CHECKING:  # Otherwise, type checkers would accept any attribute.
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "action_log": "ActionOutcome ActionRecord evaluate_action parse_actions",
            "candidates": "Guards select_victim_in_tree",
            "config": "ConfigError OOMConfig UnsupportedExpressionError parse_config",
            "expression": "expression_names",
            "handler": "Cycle CycleOutcome run_cycle",
            "killable": "KillablePod KillablePods check_killable find_killable",
            "layout": "Layout LAYOUTS OOMClass detect_layout",
            "lint": "lint_config",
            "postmortem.accounting": "Consumer MemoryKind",
            "postmortem.events": "KillCause KillOutcome",
            "postmortem.report": "KillGroup KillExplanation OOMAnalysis explain_oom",
            "recording": "Sample Step replay ReplaySummary summarize",
            "config_check": "ConfigCheck check_config",
            "variables": "NEVER_NS",
            "victim": "Eligibility ScoredCandidate Candidate Preference Selection select_victim",
        },
    )
