"""Decide whether an upgrade depends on a memoryThrottlingFactor that configz cannot show.

Before 1.37, kubelet reports a factor of 0.9 even if it is not set. A preview assumes that it is
not, so throttling stays off. If the node does set it, the upgrade turns throttling on.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from attrs import evolve

from memqos.base.qos import ALPHA_FACTOR
from memqos.memory_qos.model import Plan
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.reporting.rules.memory_qos import WOULD_STALL


_FACTOR_DECIDES: Final = Note(
    "a container would stall after the upgrade if kubelet's configuration sets "
    f"memoryThrottlingFactor to {ALPHA_FACTOR}, but kubelet reports that value even if it "
    "is not set",
    MissingInput.THROTTLING_FACTOR,
)


def lacks_only_factor(plan: Plan) -> bool:
    """Return whether a factor alone would turn throttling on."""
    return plan.config.enabled and not plan.config.throttles


def doubt_unset_factor(plan: Plan, plan_with_factor: Callable[[], Plan]) -> Plan:
    """Leave a plan that assumes no factor open, if a container would stall with the factor."""
    if not (lacks_only_factor(plan) and plan.usage_table):
        return plan
    if not any(finding.rule is WOULD_STALL for finding in plan_with_factor().report.findings):
        return plan
    return evolve(plan, report=plan.report + Report(unchecked=[_FACTOR_DECIDES]))
