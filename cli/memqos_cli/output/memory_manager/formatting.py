"""Text helpers that the Memory Manager screens share."""

from __future__ import annotations

from memqos.base.wording import sentence
from memqos.memory_manager.policy.config import DriftAssumption
from memqos.reporting.findings import Finding


def assumption_text(assumption: DriftAssumption | None) -> str:
    """Say that the result assumes that kubelet tolerates memory drift (KEP-6232)."""
    if assumption is None:
        return ""
    message = assumption.message
    if assumption is DriftAssumption.UNKNOWN_VERSION:
        message += ". Pass --kubelet-version to check your kubelet release"
    return sentence(message)


def describe_finding(finding: Finding) -> tuple[str, str]:
    """Return the pod that a finding concerns, if any, and its message."""
    pod = finding.about.label
    return f"{pod}, container {finding.container}" if finding.container else pod, finding.message
