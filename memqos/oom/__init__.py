"""Evaluate Talos Linux OOM policies, and explain OOM kills from logs.

- `select_victim` ranks candidates and selects the one that Talos would kill.
- `select_victim_in_tree` does the same for the files of a cgroup tree.
- `parse_config` validates an OOMConfig, and `lint_config` warns about risky expressions.
- `find_killable` determines from their manifests which pods can be killed.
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
        ProblemCode,
        UnsupportedExpressionError,
        parse_config,
    )
    from memqos.oom.config_loader import field_lines
    from memqos.oom.expression import expression_names
    from memqos.oom.handler import Cycle, CycleOutcome, run_cycle
    from memqos.oom.killable import KillablePod, find_killable
    from memqos.oom.layout import LAYOUTS, Layout, OOMClass, detect_layout
    from memqos.oom.lint import LintCode, LintWarning, lint_config, lint_variables
    from memqos.oom.notices import Notice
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
    "Layout",
    "LintCode",
    "LintWarning",
    "MemoryKind",
    "Notice",
    "OOMAnalysis",
    "OOMClass",
    "OOMConfig",
    "Preference",
    "ProblemCode",
    "ReplaySummary",
    "Sample",
    "ScoredCandidate",
    "Selection",
    "Step",
    "UnsupportedExpressionError",
    "detect_layout",
    "evaluate_action",
    "explain_oom",
    "expression_names",
    "field_lines",
    "find_killable",
    "lint_config",
    "lint_variables",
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
            "config": "ProblemCode ConfigError OOMConfig UnsupportedExpressionError parse_config",
            "expression": "expression_names",
            "handler": "Cycle CycleOutcome run_cycle",
            "killable": "KillablePod find_killable",
            "layout": "Layout LAYOUTS OOMClass detect_layout",
            "lint": "LintCode LintWarning lint_config lint_variables",
            "postmortem.accounting": "Consumer MemoryKind",
            "postmortem.events": "KillCause KillOutcome",
            "postmortem.report": "KillGroup KillExplanation OOMAnalysis explain_oom",
            "recording": "Sample Step replay ReplaySummary summarize",
            "config_loader": "field_lines",
            "notices": "Notice",
            "variables": "NEVER_NS",
            "victim": "Eligibility ScoredCandidate Candidate Preference Selection select_victim",
        },
    )
