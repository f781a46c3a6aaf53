"""Propose a ``featureGates`` that kubelet accepts, in place of one that it rejects.

A repair only renames or removes entries. If a gate depends on a disabled one, the dependent gate
is removed, because enabling the dependency could undo a deliberate rollback.
"""

from __future__ import annotations

from collections.abc import Mapping

from memqos.kubelet.feature_gates import gate_error, resolve_gates
from memqos.kubelet.known_gates import intended_gate


def repair_gates(configured: Mapping[str, bool], minor_version: int) -> dict[str, bool]:
    """Correct misspelled gates, and remove those that the kubelet version rejects."""
    gates = _individually_valid_gates(configured, minor_version)
    if resolve_gates(gates, minor_version).errors:
        return _without_dependency_conflicts(gates, minor_version)
    return gates


def _individually_valid_gates(
    configured: Mapping[str, bool], minor_version: int
) -> dict[str, bool]:
    gates = {}
    for name, value in configured.items():
        if not gate_error(name, minor_version, value=value):
            gates[name] = value
            continue
        spelling = intended_gate(name)
        if spelling and not gate_error(spelling, minor_version, value=value):
            gates[spelling] = configured.get(spelling, value)  # A correctly spelled entry wins.
    return gates


def _without_dependency_conflicts(
    gates: Mapping[str, bool], minor_version: int
) -> dict[str, bool]:
    """Keep each entry that kubelet accepts beside those kept so far, preferring disabled gates."""
    disabled = [name for name, is_on in gates.items() if not is_on]
    enabled = [name for name, is_on in gates.items() if is_on]
    kept: dict[str, bool] = {}
    for _ in range(2):  # The second pass adds the gates that depend on a later one.
        for name in disabled + enabled:
            if not resolve_gates({**kept, name: gates[name]}, minor_version).errors:
                kept[name] = gates[name]
    return kept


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
