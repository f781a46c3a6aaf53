"""Every rule, for ``fail_on``, ``explain``, the documentation and the JSON Schemas."""

from __future__ import annotations

from memqos.rules import Rule
from memqos.rules.kubelet import PROCESS, REJECTED
from memqos.rules.memory_manager import CHECKPOINT, REBOOT, SIZING
from memqos.rules.memory_qos import AUDIT, PLAN
from memqos.rules.oom import KILLABLE, LINT
from memqos.rules.postmortem import CAUSES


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
