"""Try new Memory QoS settings, and find the feature gates and the version that they need."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import evolve, frozen

from memqos.base.qos import GATED_POLICIES, ReservationPolicy
from memqos.base.versions import DEFAULT_KUBELET, Feature, first_kubelet, kubelet_has
from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.kubelet.config import QOS_GATE, KubeletConfig, with_source
from memqos.kubelet.feature_gates import effective_gates, resolve_gates
from memqos.kubelet.validation.features import POLICY_GATE
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    NODE,
    Advice,
    Edit,
    Step,
    edited_fields,
    fix,
)
from memqos.reporting.findings import Note


_FACTOR, _POLICY = "memoryThrottlingFactor", "memoryReservationPolicy"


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
            fields[_FACTOR] = self.factor
            gates.append(QOS_GATE)
        if self.policy is not None:
            is_gated = self.policy in GATED_POLICIES
            feature = Feature.HARD_AND_SOFT if is_gated else Feature.RESERVATION_POLICY
            _require(feature, minor_version, f"the reservation policy {self.policy}")
            fields[_POLICY] = str(self.policy)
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
    config = with_source(config, overridden_fields=config.source.overridden_fields.union(fields))
    return config.with_fields({**fields, "featureGates": gates})


def what_if_note(fields: Mapping[str, Any]) -> Note:
    """Label a plan that uses the result of `WhatIf.fields`."""
    edits = [f"set {name} to {value}" for name, value in fields.items() if name != "featureGates"]
    edits += (f"turn on the {gate} feature gate" for gate in fields.get("featureGates", ()))
    return Note(f"this plan overrides the configuration to {join_words(edits)}", is_essential=True)


def mark_existing(config: KubeletConfig, current: KubeletConfig) -> KubeletConfig:
    """Record which Memory QoS settings of `config` are not new, because `current` has them too."""
    is_same = {
        _FACTOR: config.memory_throttling_factor == current.memory_throttling_factor,
        _POLICY: config.memory_reservation_policy == current.memory_reservation_policy,
    }
    return with_source(config, existing_fields=frozenset(filter(is_same.get, is_same)))


def keep_new_setting(advice: Advice, config: MemoryQOSConfig) -> Advice:
    """Replace a fix that removes a new setting with the upgrade or the gates that make it work.

    The removal becomes the alternative. It stays the fix for an existing setting, because a
    rollback or a downgrade needs it, and it is the quickest way to start a node's kubelet.
    """
    kubelet = config.kubelet
    wanted = _removed_new_setting(advice, kubelet)
    if wanted is None:
        return advice
    version = config.minor_version
    if wanted.policy is not None:
        # Before the beta, Burstable pods stay unprotected (kubernetes/kubernetes#140267).
        is_gated = wanted.policy in GATED_POLICIES
        feature = Feature.HARD_AND_SOFT if is_gated else Feature.MEMORY_QOS_BETA
        version = max(version, first_kubelet(feature))
    missing = wanted.fields(kubelet, version).get("featureGates", {})
    gates = {**effective_gates(kubelet, version), **missing}
    if resolve_gates(gates, version).errors:
        return advice
    actions, steps, effects = [], [], []
    if version != config.minor_version:
        actions.append(f"upgrade to kubelet 1.{version}")
        steps.append(Step(edit=Edit(NODE, {"kubelet": f"1.{version}"})))
    if missing:
        plural = "s" if len(missing) > 1 else ""
        actions.append(f"enable the {' and '.join(missing)} feature gate{plural}")
        steps.append(Step(edit=Edit(KUBELET_CONFIGURATION, {"featureGates": gates})))
    if not kubelet_has(version, Feature.RESERVATION_POLICY):
        effects.append(f"kubelet 1.{version} will also protect every request with memory.min.")
    if config.throttles and kubelet.memory_throttling_factor is None:
        effects.append(f"The upgrade will end throttling unless you set {_FACTOR}.")
    explanation = f"To use {wanted.policy or _FACTOR}, {' and '.join(actions)}."
    removal = Step("Alternatively, turn the setting off:", edit=advice.edits[0])
    return evolve(fix(explanation, *steps, side_effects=effects), alternative=removal)


def _removed_new_setting(advice: Advice, config: KubeletConfig) -> WhatIf | None:
    """Return the setting that a fix removes, if it is new and has a valid value."""
    removed = {name for name, value in edited_fields(advice).items() if value in (None, "None")}
    removed -= config.source.existing_fields
    factor, policy = config.memory_throttling_factor, config.memory_reservation_policy
    if _POLICY in removed and policy in (ReservationPolicy.TIERED, *GATED_POLICIES):
        return WhatIf(policy=ReservationPolicy(policy))
    if _FACTOR in removed and factor is not None and 0 < factor <= 1:
        return WhatIf(factor=factor)
    return None
