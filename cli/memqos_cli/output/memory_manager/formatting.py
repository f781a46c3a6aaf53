"""Text helpers that the Memory Manager screens share."""

from __future__ import annotations

from memqos.advice import MissingInput
from memqos.findings import Finding, Note
from memqos.memory_manager.config import DriftAssumption
from memqos_cli.output.screen import paragraph, sentence


def assumption_text(assumption: DriftAssumption | None) -> str:
    """Format a note that the verdict assumes kubelet tolerates memory drift (KEP-6232)."""
    if assumption is None:
        return ""
    message = assumption.message
    if assumption is DriftAssumption.UNKNOWN_VERSION:
        message += ". Pass --kubelet-version to check your kubelet release"
    return paragraph(sentence(message), indent=2)


def describe_finding(finding: Finding) -> tuple[str, str]:
    """Return the pod that a finding concerns, if any, and its message."""
    pod = (finding.pod or "").removeprefix("Pod/")
    return f"{pod}, container {finding.container}" if finding.container else pod, finding.message


def doubt_headline(doubt: Note) -> str:
    """Say why it is unknown whether kubelet starts, although its checks pass."""
    if doubt.needs is MissingInput.KUBELET_VERSION:
        return "whether kubelet starts depends on its version."
    if doubt.needs is MissingInput.COMPLETE_KUBELET_CONFIG:
        return "whether kubelet starts depends on the rest of its configuration."
    if doubt.needs is None:
        return "kubelet's configuration was not checked."
    missing = "drop-in directory" if doubt.needs is MissingInput.DROP_INS else "configuration"
    return f"kubelet's {missing} was not found."
