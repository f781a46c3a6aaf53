"""Try Memory QoS settings that are in no configuration file."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import frozen

from memqos.errors import InputError
from memqos.findings import Note
from memqos.kubelet.config import QOS_GATE, KubeletConfig
from memqos.kubelet.feature_gates import resolve_gates
from memqos.kubelet.validation.features import POLICY_GATE
from memqos.qos import GATED_POLICIES, ReservationPolicy
from memqos.versions import DEFAULT_KUBELET, Feature, first_kubelet, kubelet_has


class UnsupportedSettingError(InputError):
    """A setting to try needs a newer kubelet."""


@frozen
class WhatIf:
    """A ``memoryThrottlingFactor`` and a ``memoryReservationPolicy``. None keeps the setting.

    Raises:
        InputError: The factor is not in kubelet's range, (0, 1].
    """

    factor: float | None = None
    policy: ReservationPolicy | None = None

    def __attrs_post_init__(self) -> None:
        if self.factor is not None and not 0 < self.factor <= 1:
            raise InputError("the factor must be greater than 0 and at most 1, such as 0.9")

    def fields(self, config: KubeletConfig, minor_version: int | None) -> dict[str, Any]:
        """Return the fields to set in `config`, with the gates that they need and that are off.

        Raises:
            UnsupportedSettingError: The version, or else the default one, lacks a setting.
        """
        fields: dict[str, Any] = {}
        gates = []
        if self.factor is not None:
            _require(Feature.MEMORY_QOS, minor_version, "a preview of throttling")
            fields["memoryThrottlingFactor"] = self.factor
            gates.append(QOS_GATE)
        if self.policy is not None:
            is_gated = self.policy in GATED_POLICIES
            feature = Feature.HARD_AND_SOFT if is_gated else Feature.RESERVATION_POLICY
            _require(feature, minor_version, f"the reservation policy {self.policy}")
            fields["memoryReservationPolicy"] = str(self.policy)
            if self.policy is not ReservationPolicy.NONE:
                gates += [QOS_GATE, POLICY_GATE] if is_gated else [QOS_GATE]
        enabled = resolve_gates(config.feature_gates, minor_version or DEFAULT_KUBELET).on
        if missing := {gate: True for gate in gates if gate not in enabled}:
            fields["featureGates"] = missing
        return fields


def _require(feature: Feature, minor_version: int | None, setting: str) -> None:
    if not kubelet_has(minor_version or DEFAULT_KUBELET, feature):
        version = minor_version or f"{DEFAULT_KUBELET} (assumed)"
        raise UnsupportedSettingError(
            f"{setting} needs kubelet 1.{first_kubelet(feature)} or later, not 1.{version}"
        )


def override(config: KubeletConfig, fields: Mapping[str, Any]) -> KubeletConfig:
    """Apply the result of `WhatIf.fields`, and keep the other feature gates."""
    gates = {**config.feature_gates, **fields.get("featureGates", {})}
    return config.with_fields({**fields, "featureGates": gates})


def what_if_note(fields: Mapping[str, Any]) -> Note:
    """Label a plan that uses the result of `WhatIf.fields`."""
    settings = [f"{name} {value}" for name, value in fields.items() if name != "featureGates"]
    settings += (f"feature gate {gate} on" for gate in fields.get("featureGates", ()))
    return Note(f"a what-if with {', '.join(settings)}", is_essential=True)
