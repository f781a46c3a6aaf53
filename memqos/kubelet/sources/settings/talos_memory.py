"""Decide how much memory Talos puts into kubelet's ``systemReserved``.

Before 1.15, Talos uses its default only if ``systemReserved`` has no entries at all. Since 1.15,
it adds memory to any ``systemReserved`` that lacks it. A WorkloadResourceConfig document can set
that amount, or can limit the memory of pods instead, so that the amount depends on the machine.
A configuration that shows no release follows the older rule.

Source: ``NewKubeletConfiguration`` in controllers/k8s/kubelet_spec.go of Talos.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from memqos.base.quantity import bytes_quantity
from memqos.base.versions import TalosFeature, TalosVersion, talos_has
from memqos.formats.fields import lookup
from memqos.kubelet.talos_resources import TalosResources


class TalosMemory(NamedTuple):
    """What a source says about the memory that Talos reserves. Other sources say nothing."""

    is_machine_config: bool  # or a patch for one
    release: TalosVersion | None
    default_amount: str | None  # the quantity for the machine's type; None if the type is unknown
    resources: TalosResources

    @property
    def fills_missing_memory(self) -> bool:
        """Whether Talos adds memory to a ``systemReserved`` that has only other resources."""
        release = self.release
        return release is not None and talos_has(release, TalosFeature.WORKLOAD_RESOURCES)

    @property
    def _amount(self) -> str | None:
        configured = self.resources.reserved_bytes
        return str(bytes_quantity(configured)) if configured else self.default_amount

    def _adds_memory(self, stated: object) -> bool:
        is_missing = not lookup(stated, "memory") if self.fills_missing_memory else not stated
        return self.is_machine_config and is_missing

    def needs_machine_type(self, stated: object) -> bool:
        """Return whether only a missing ``machine.type`` would show the amount that Talos adds.

        Here and below, `stated` is the user's ``systemReserved``.
        """
        if limit := self.resources.pods_limit:
            return limit.needs_machine_type
        return self._adds_memory(stated) and self._amount is None

    def apply_to(self, reserved: dict[str, Any], stated: Mapping[str, Any]) -> dict[str, Any]:
        """Return the ``systemReserved`` that kubelet gets, without memory if that is unknown.

        `reserved` is the same as `stated`, or else the default.
        """
        if self.resources.pods_limit:
            return {name: amount for name, amount in reserved.items() if name != "memory"}
        if self._amount and self._adds_memory(stated):
            return {**reserved, "memory": self._amount, **stated}
        return reserved

    def assumption(self, stated: object) -> str | None:
        """Return a note if the amount is Talos' default, which an unseen patch can replace."""
        resources = self.resources
        is_configured = resources.reserved_bytes or resources.pods_limit or resources.faults
        if is_configured or not (self.default_amount and self._adds_memory(stated)):
            return None
        assumption = f"memqos assumes the Talos default of {self.default_amount}"
        if not stated:
            return f"if systemReserved is not set, {assumption}"
        return f"since 1.15, Talos adds memory to systemReserved, so {assumption}"
