"""Records of rejected settings, and the side effects of correcting them."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import frozen


#: The prefix of kubelet's validation messages.
INVALID = "invalid configuration: "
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


@frozen
class ConfigError:
    """A setting that kubelet rejects.

    Attributes:
        code: The finding code, such as ``factor-range``.
        message: The problem.
        fields: KubeletConfiguration fields that correct it; None removes a field.
        fix: An imperative sentence that describes the correction.
        side_effects: What else the correction changes.
    """

    code: str
    message: str
    fields: Mapping[str, object]
    fix: str = "Correct the configuration."
    side_effects: tuple[str, ...] = ()


@frozen
class ManagerError:
    """An error of the Memory Manager. `reason` is a value of `memqos.memory_manager.Reason`."""

    reason: str
    message: str


def reject(code: str, message: str, **fields: object) -> ConfigError:
    """Build a `ConfigError` whose fix is to set `fields`."""
    return ConfigError(code, message, fields)


def describe_changes(fields: Mapping[str, object]) -> tuple[str, ...]:
    """Return one sentence for each side effect of setting these KubeletConfiguration fields."""
    effects = [_EFFECT_OF_FIELD[name] for name in fields if name in _EFFECT_OF_FIELD]
    for name, effect in _EFFECT_OF_NO_POLICY.items():
        if fields.get(name) in ("None", "none"):
            effects.append(effect)
    return tuple(dict.fromkeys(effects))
