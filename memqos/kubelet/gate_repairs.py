"""Repair the feature gates that kubelet rejects."""

from __future__ import annotations

from collections.abc import Mapping

from memqos.kubelet.feature_gates import gate_error, resolve_gates
from memqos.kubelet.known_gates import intended_gate


def repair_gates(configured: Mapping[str, bool], minor_version: int) -> dict[str, bool]:
    """Correct misspelled gates, and remove those that the kubelet version rejects.

    If a gate depends on a disabled gate, remove the dependent one. Enabling the dependency could
    undo a deliberate rollback.
    """
    candidates = {}
    for name, value in configured.items():
        spelling = (
            (intended_gate(name) or name) if gate_error(name, minor_version, value=value) else name
        )
        if not gate_error(spelling, minor_version, value=value):
            candidates[spelling] = configured.get(spelling, value)
    if not resolve_gates(candidates, minor_version).errors:
        return candidates
    gates: dict[str, bool] = {}
    disabled_first = sorted(candidates, key=candidates.__getitem__)
    for name in disabled_first * 2:  # A gate may depend on a later one.
        if not resolve_gates({**gates, name: candidates[name]}, minor_version).errors:
            gates[name] = candidates[name]
    return gates


def describe_gate_repairs(configured: Mapping[str, bool], minor_version: int) -> str:
    """Describe which entries of ``featureGates`` the user must rename or remove."""
    repaired = repair_gates(configured, minor_version)
    sentences = []
    removed = []
    for name, enabled in configured.items():
        if name in repaired:
            continue
        spelling = intended_gate(name)
        if spelling in repaired and spelling not in configured:
            sentences.append(f"Rename {name} to {spelling} in featureGates")
        else:
            removed.append(f'"{name}: {str(enabled).lower()}"')
    if removed:
        sentences.append(f"Remove {', '.join(removed)} from featureGates")
    return ". ".join(sentences)
