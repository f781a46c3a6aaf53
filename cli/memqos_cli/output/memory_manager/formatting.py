"""Text helpers that the Memory Manager screens share."""

from __future__ import annotations

from memqos.findings import Finding
from memqos.memory_manager.config import DriftAssumption
from memqos_cli.output.screen import paragraph, sentence


def verdict_message(message: str, assumption: DriftAssumption | None) -> str:
    """If the kubelet version was assumed, append a hint about --kubelet-version to the message."""
    if assumption is DriftAssumption.UNKNOWN_VERSION:
        return f"{message}. Pass --kubelet-version to check your kubelet release"
    return message


def assumption_text(assumption: DriftAssumption | None) -> str:
    """Format a note that the verdict assumes kubelet tolerates memory drift (KEP-6232)."""
    if assumption is None:
        return ""
    return paragraph(sentence(verdict_message(assumption.message, assumption)), indent=2)


def describe_finding(finding: Finding) -> tuple[str, str]:
    """Return the pod that a finding concerns, if any, and its message."""
    pod = (finding.pod or "").removeprefix("Pod/")
    return f"{pod}, container {finding.container}" if finding.container else pod, finding.message
