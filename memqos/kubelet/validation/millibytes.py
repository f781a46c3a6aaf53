"""Warn about memory that is reserved with the unit of a CPU, as in ``memory: 512m``.

kubelet accepts such a quantity, but it means half of a byte.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import has_mistaken_m_suffix
from memqos.kubelet.config import MEMORY_AVAILABLE, KubeletConfig
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.reporting.advice import ReservationChange, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules.kubelet import RESERVATION_IN_MILLIBYTES


def millibyte_warnings(config: KubeletConfig) -> Iterator[Finding]:
    """Yield a warning for each reservation or eviction threshold in ``m`` that is below 1Mi."""
    typos = sizes_in_millibytes(config)
    for entry in config.reserved_memory:
        text = str(entry.limits.get("memory", ""))
        if has_mistaken_m_suffix(text):
            typos.setdefault("reservedMemory", text)
    for setting, text in typos.items():
        name = f"--{flag_name(setting)}" if setting in config.source.flag_fields else setting
        changes_allocatable = setting not in ("evictionSoft", "reservedMemory")
        change = ReservationChange(setting) if changes_allocatable else setting
        yield Finding(
            rule=RESERVATION_IN_MILLIBYTES,
            message=f"The memory in {name} is {text}. The suffix m means thousandths of a byte, "
            "so this setting keeps almost no memory from the pods.",
            summary=f"the memory in {name} is in millibytes",
            advice=evolve(fix(ask_for_unit(name)), setting=change),
            setting=setting,
        )


def sizes_in_millibytes(config: KubeletConfig) -> dict[str, str]:
    """Return each node-wide quantity that has this mistake, by its field."""
    quantities = {
        "systemReserved": config.system_reserved.get("memory"),
        "kubeReserved": config.kube_reserved.get("memory"),
        "evictionHard": config.memory_available,
        "evictionSoft": config.eviction_soft.get(MEMORY_AVAILABLE),
    }
    return {
        name: text for name, text in quantities.items() if text and has_mistaken_m_suffix(text)
    }


def ask_for_unit(settings: str) -> str:
    """Return the instruction for these settings. Only the operator knows the intended size."""
    return f"Write the memory in {settings} with the unit that you meant, such as Mi."
