"""Every rule, for ``fail_on``, ``explain``, the documentation and the JSON Schemas."""

from __future__ import annotations

from memqos.reporting.rules import Rule
from memqos.reporting.rules.kubelet import PROCESS, REJECTED
from memqos.reporting.rules.memory_manager import CHECKPOINT, REBOOT, SIZING
from memqos.reporting.rules.memory_qos import AUDIT, PLAN
from memqos.reporting.rules.oom import KILLABLE, LINT
from memqos.reporting.rules.postmortem import CAUSES


RULE_GROUPS = (
    PLAN,
    AUDIT,
    REJECTED,
    PROCESS,
    CHECKPOINT,
    REBOOT,
    SIZING,
    LINT,
    KILLABLE,
    CAUSES,
)
#: Every rule, by code.
RULES: dict[str, Rule] = {rule.code: rule for group in RULE_GROUPS for rule in group}
