"""Text helpers that the Memory Manager screens share."""

from __future__ import annotations

from memqos.memory_manager import DriftAssumption
from memqos_cli.output.screen import paragraph, sentence


def verdict_message(message: str, assumption: DriftAssumption | None) -> str:
    """Append a hint to pass --kubelet-version if the verdict depends on it."""
    if assumption is DriftAssumption.UNKNOWN_VERSION:
        return f"{message}. Pass --kubelet-version to check your release"
    return message


def assumption_text(assumption: DriftAssumption | None) -> str:
    """Format the note that a verdict assumes KEP-6232."""
    if assumption is None:
        return ""
    return paragraph(sentence(verdict_message(assumption.message, assumption)), indent=2)
