"""The OOM policy of Talos Linux: when would it fire, and which pod would it kill?

=======================  ===================================================================
`parse_config`           Is this OOMConfig valid, and what does it mean?
`lint_config`            What is unwise in it?
`find_killable`          Which of these pods could it ever kill, and what would protect them?
`select_victim`          Which pod would it kill now, and why not the others?
`select_victim_in_tree`  The same, for the files of a cgroup tree.
`replay`, `summarize`    When would it have fired in a recording, and for which pod?
`evaluate_action`           Which clause fired in an action that was logged?
`explain_oom`            Why did the kernel, or another, kill these containers?
`run_cycle`              One cycle of the handler, for a loop of your own.
=======================  ===================================================================

What cannot be understood raises `memqos.errors.InputError`. Sizes are bytes; a tree maps a
cgroup's path below the mount to the texts of its files. `memqos.adapters.oom.reader` reads all of
it from a node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.oom.action_log import ActionOutcome, ActionRecord, evaluate_action, parse_actions
    from memqos.oom.candidates import Guards, select_victim_in_tree
    from memqos.oom.config import ConfigError, OOMConfig, UnsupportedExpressionError, parse_config
    from memqos.oom.expression import expression_names
    from memqos.oom.handler import Cycle, CycleOutcome, run_cycle
    from memqos.oom.killable import KillablePod, find_killable
    from memqos.oom.layout import LAYOUTS, OOMClass, detect_layout
    from memqos.oom.lint import lint_config, lint_variables
    from memqos.oom.postmortem.accounting import Consumer, MemoryKind
    from memqos.oom.postmortem.events import KillCause, KillOutcome
    from memqos.oom.postmortem.incident import Diagnosis, DiagnosisCode
    from memqos.oom.postmortem.report import KillExplanation, KillGroup, OOMReport, explain_oom
    from memqos.oom.recording import ReplaySummary, Sample, Step, replay, summarize
    from memqos.oom.victim import Candidate, Preference, Selection, select_victim


__all__ = [
    "LAYOUTS",
    "ActionOutcome",
    "ActionRecord",
    "Candidate",
    "ConfigError",
    "Consumer",
    "Cycle",
    "CycleOutcome",
    "Diagnosis",
    "DiagnosisCode",
    "Guards",
    "KillCause",
    "KillExplanation",
    "KillGroup",
    "KillOutcome",
    "KillablePod",
    "MemoryKind",
    "OOMClass",
    "OOMConfig",
    "OOMReport",
    "Preference",
    "ReplaySummary",
    "Sample",
    "Selection",
    "Step",
    "UnsupportedExpressionError",
    "detect_layout",
    "evaluate_action",
    "explain_oom",
    "expression_names",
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

if not TYPE_CHECKING:  # or every name would pass
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "action_log": "ActionOutcome ActionRecord evaluate_action parse_actions",
            "candidates": "Guards select_victim_in_tree",
            "config": "ConfigError OOMConfig UnsupportedExpressionError parse_config",
            "expression": "expression_names",
            "handler": "Cycle CycleOutcome run_cycle",
            "killable": "KillablePod find_killable",
            "layout": "LAYOUTS OOMClass detect_layout",
            "lint": "lint_config lint_variables",
            "postmortem.accounting": "Consumer MemoryKind",
            "postmortem.events": "KillCause KillOutcome",
            "postmortem.incident": "Diagnosis DiagnosisCode",
            "postmortem.report": "KillGroup KillExplanation OOMReport explain_oom",
            "recording": "Sample Step replay ReplaySummary summarize",
            "victim": "Candidate Preference Selection select_victim",
        },
    )
