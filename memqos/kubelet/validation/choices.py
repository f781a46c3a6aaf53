"""The values of kubelet's enumerated settings, to which any release can add."""

from __future__ import annotations

from memqos.base.qos import ReservationPolicy
from memqos.base.versions import NEWEST_KUBELET
from memqos.base.wording import format_names
from memqos.errors import InputError, redact
from memqos.kubelet.config import EVICTION_SIGNALS, KubeletConfig
from memqos.reporting.findings import Note


MEMORY_POLICIES = ("None", "Static")
CPU_POLICIES = ("none", "static")
TOPOLOGY_POLICIES = ("none", "best-effort", "restricted", "single-numa-node")
TOPOLOGY_SCOPES = ("container", "pod")
ENFORCE_KEYS = (
    "pods",
    "system-reserved",
    "system-reserved-compressible",
    "kube-reserved",
    "kube-reserved-compressible",
    "none",
)
# UnlimitedSwap was removed, so it is not a new value.
_SWAP_BEHAVIORS = ("NoSwap", "LimitedSwap", "WorkloadControlledSwap", "UnlimitedSwap")


def new_values(config: KubeletConfig, minor_version: int | None) -> dict[str, Note]:
    """Describe the unknown values that a kubelet newer than memqos may accept, by setting.

    A known value in the wrong case is not among them, and neither is Windows' BestEffort policy.
    """
    if minor_version is None or minor_version <= NEWEST_KUBELET:
        return {}
    notes = {}
    for setting, values, choices in (
        ("memoryReservationPolicy", [config.memory_reservation_policy], tuple(ReservationPolicy)),
        ("memorySwap.swapBehavior", [config.swap_behavior], _SWAP_BEHAVIORS),
        ("memoryManagerPolicy", [config.memory_manager_policy], (*MEMORY_POLICIES, "BestEffort")),
        ("cpuManagerPolicy", [config.cpu_manager_policy], CPU_POLICIES),
        ("topologyManagerPolicy", [config.topology_manager_policy], TOPOLOGY_POLICIES),
        ("topologyManagerScope", [config.topology_manager_scope], TOPOLOGY_SCOPES),
        ("enforceNodeAllocatable", config.enforce_node_allocatable, ENFORCE_KEYS),
        ("evictionHard", list(config.eviction_hard or ()), EVICTION_SIGNALS),
        ("evictionSoft", list(config.eviction_soft), EVICTION_SIGNALS),
        ("evictionMinimumReclaim", list(config.eviction_minimum_reclaim), EVICTION_SIGNALS),
    ):
        known = {choice.lower() for choice in choices}
        if new := [f'"{redact(text)}"' for text in values if text and text.lower() not in known]:
            notes[setting] = Note(
                f"kubelet 1.{NEWEST_KUBELET} rejects {format_names(new)} in {setting}, and memqos "
                f"does not know whether 1.{minor_version} does. Check the spelling, or upgrade "
                "memqos"
            )
    return notes


def require_known_policy(config: KubeletConfig, minor_version: int) -> None:
    """Raise InputError for a new Memory Manager policy, whose checkpoint may have other rules."""
    if note := new_values(config, minor_version).get("memoryManagerPolicy"):
        raise InputError(note.message)
