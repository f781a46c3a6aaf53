"""Decide how much memory Talos puts into kubelet's ``systemReserved``.

Before 1.15, Talos uses its default only if ``systemReserved`` has no entries at all. Since 1.15,
it adds memory to any ``systemReserved`` that lacks it. A WorkloadResourceConfig document can set
that amount, or can limit the memory of pods instead, so that the amount depends on the machine.

Source: "Workload Memory Limits" in the documentation of Talos 1.15.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from memqos.base.versions import TalosFeature, TalosVersion, first_talos, talos_has
from memqos.formats.fields import lookup


class TalosMemory(NamedTuple):
    """What a source says about the memory that Talos reserves. Other sources say nothing."""

    is_machine_config: bool  # or a patch for one
    installer_release: TalosVersion | None  # from the tag of the installer image
    default_amount: str | None  # the quantity for the machine's type; None if the type is unknown
    has_workload_resources: bool  # whether there is a WorkloadResourceConfig
    configured_amount: str | None  # its reserved.memory
    has_kubepods_limit: bool  # whether it limits the memory of pods

    @property
    def release(self) -> TalosVersion | None:
        """The release of the installer image, unless a document needs a later one."""
        if not self.has_workload_resources:
            return self.installer_release
        first = first_talos(TalosFeature.WORKLOAD_RESOURCES)
        return max(first, self.installer_release or first)

    @property
    def fills_missing_memory(self) -> bool:
        """Whether Talos adds memory to a ``systemReserved`` that has only other resources."""
        release = self.release
        return release is not None and talos_has(release, TalosFeature.WORKLOAD_RESOURCES)

    def adds_memory(self, stated: object) -> bool:
        """Return whether Talos supplies the memory that the user's ``systemReserved`` omits."""
        return self.is_machine_config and (self.fills_missing_memory or not stated)

    def apply_to(self, reserved: dict[str, Any], stated: Mapping[str, Any]) -> dict[str, Any]:
        """Return the ``systemReserved`` that kubelet gets, without memory if that is unknown.

        `stated` is the user's ``systemReserved``. `reserved` is the same, or else the default.
        """
        if self.has_kubepods_limit:
            return {name: amount for name, amount in reserved.items() if name != "memory"}
        memory = self.configured_amount or self.default_amount
        if memory and self.adds_memory(stated):
            return {**reserved, "memory": memory, **stated}
        return reserved

    def assumption(self, stated: object) -> str | None:
        """Return a note if the amount is assumed or unknown, for the user's ``systemReserved``."""
        if lookup(stated, "memory"):
            return None
        if self.has_kubepods_limit:
            return (
                "the WorkloadResourceConfig sets memory, so only the running kubelet knows the "
                "reservation. Do not add systemReserved.memory, because Talos can then reject it"
            )
        may_use_default = self.default_amount and not self.configured_amount
        if not may_use_default:
            return None
        assumption = f"memqos assumes the Talos default of {self.default_amount}"
        if not stated:
            return f"if systemReserved is not set, {assumption}"
        if self.fills_missing_memory:
            return f"since 1.15, Talos adds memory to systemReserved, so {assumption}"
        return None
