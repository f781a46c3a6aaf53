"""Render verdicts that assume a kubelet with KEP-6232."""

from __future__ import annotations

from memqos.memory_manager import DriftAssumption


def verdict_message(message: str, assumption: DriftAssumption | None) -> str:
    """Return a verdict, and ask for the kubelet version if that would settle it."""
    if assumption is DriftAssumption.UNKNOWN_VERSION:
        return f"{message}. Pass --kubelet-version to check your release"
    return message
