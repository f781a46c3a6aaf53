"""The rules of all subsystems, for ``explain``, the documentation and the JSON Schemas."""

from __future__ import annotations

from memqos.findings import Rule
from memqos.kubelet.rules import PROCESS, REJECTED
from memqos.memory_manager.rules import CHECKPOINT, REBOOT, SIZING
from memqos.memory_qos.rules import AUDIT, PLAN
from memqos.oom.postmortem.rules import CAUSES
from memqos.oom.rules import KILLABLE, LINT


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
