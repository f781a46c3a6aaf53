"""Findings about rejected settings, and the side effects of correcting them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from memqos.findings import Finding, Note, Rule
from memqos.results import KUBELET_CONFIGURATION, Edit, MissingInput, Step, fix
from memqos.versions import DEFAULT_KUBELET


#: The prefix of kubelet's validation messages.
INVALID = "invalid configuration: "
#: What an error rests on if a setting that the node pool lacks would remove it.
POOL_ASSUMPTION = "this assumes that no other file configures kubelet"
UNPINNED = "The memory of Guaranteed pods is no longer pinned to NUMA nodes."

_ALLOCATABLE_CHANGES = "The node's allocatable resources change."
_EFFECT_OF_FIELD = {
    "systemReserved": _ALLOCATABLE_CHANGES,
    "kubeReserved": _ALLOCATABLE_CHANGES,
    "reservedSystemCPUs": _ALLOCATABLE_CHANGES,
    "evictionHard": "This changes the threshold at which kubelet evicts pods.",
}
_EFFECT_OF_NO_POLICY = {
    "memoryManagerPolicy": UNPINNED,
    "cpuManagerPolicy": "Guaranteed pods no longer get exclusive CPUs.",
    "topologyManagerPolicy": "CPUs, memory and devices are no longer aligned to NUMA nodes.",
}


class ManagerError(NamedTuple):
    """An error of the Memory Manager. `reason` is a value of `memqos.memory_manager.Reason`."""

    reason: str
    message: str


def reject(
    rule: Rule,
    message: str,
    fields: Mapping[str, object],
    explanation: str = "Correct the configuration.",
    side_effects: Iterable[str] = (),
    *,
    setting: str | None = None,
) -> Finding:
    """Build the finding for a setting that kubelet rejects.

    Args:
        rule: The kind of error.
        message: The problem, in kubelet's words where it has any.
        fields: The KubeletConfiguration fields that correct it; None removes a field.
        explanation: An imperative sentence that describes the correction.
        side_effects: What else the correction changes, besides `describe_changes`.
        setting: The rejected field, if it is not the first of `fields`.
    """
    step = Step(edit=Edit(KUBELET_CONFIGURATION, fields))
    return Finding(
        rule=rule,
        message=message,
        advice=fix(explanation, step, side_effects=(*describe_changes(fields), *side_effects)),
        setting=setting or next(iter(fields), None),
    )


def doubtful_refusal(failures: Iterable[Finding], other_version: int) -> Note:
    """Describe errors of the default version that the minor version `other_version` lacks."""
    messages = "; ".join(failure.message.removesuffix(".") for failure in failures)
    return Note(
        f"the node's kubelet version is unknown, and 1.{DEFAULT_KUBELET} refuses to start for a "
        f"reason that 1.{other_version} does not have ({messages})",
        MissingInput.KUBELET_VERSION,
    )


def describe_changes(fields: Mapping[str, object]) -> tuple[str, ...]:
    """Return one sentence for each side effect of setting these KubeletConfiguration fields."""
    effects = [_EFFECT_OF_FIELD[name] for name in fields if name in _EFFECT_OF_FIELD]
    for name, effect in _EFFECT_OF_NO_POLICY.items():
        if fields.get(name) in ("None", "none"):
            effects.append(effect)
    return tuple(dict.fromkeys(effects))
