"""Validate a checkpoint under each drift tolerance that the metrics show."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import UnknownReason
from memqos.memory_manager.remediation.rebaseline import RebaselineResult
from memqos.memory_manager.startup.assumed_version import startup_uncertainty
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import (
    UnknownVerdictError,
    predict_startup,
    with_unit_errors,
)
from memqos.memory_manager.startup.validate import evaluate
from memqos.reporting.missing_inputs import MissingInput


_REASONS: Mapping[MissingInput | None, UnknownReason] = {
    MissingInput.CURRENT_MOUNTS: UnknownReason.REPLACED_MOUNT,
    MissingInput.DROP_INS: UnknownReason.DROP_INS,
    MissingInput.KUBELET_MOUNTS: UnknownReason.POLICY,
    MissingInput.KUBELET_VERSION: UnknownReason.KUBELET_VERSION,
}


class Scenario(NamedTuple):
    """The result of the startup checks under one drift tolerance.

    Attributes:
        result: The result. If there is an `unknown_reason`, its verdict is not reliable.
        unknown_reason: The data that the verdict depends on, if it was not collected.
    """

    result: ValidationResult
    unknown_reason: UnknownReason | None = None


class Scenarios(NamedTuple):
    """The results that a node's metrics show.

    Attributes:
        decision: The result for kubelet's next start, or None if it is unknown.
        by_tolerance: The scenario for each drift tolerance. Empty for a kubelet log.
    """

    decision: ValidationResult | None
    by_tolerance: Mapping[str, Scenario]

    @property
    def configured(self) -> ValidationResult | None:
        """The result under the configured tolerance. Its drift is known without a `decision`."""
        return self.by_tolerance["configured"].result if self.by_tolerance else None


def what_if(inputs: ValidationInput) -> Scenarios:
    """Return the scenarios for the drift tolerances ``configured``, ``off`` and ``auto``.

    Raises:
        InputError: The kubelet configuration is incomplete or cannot be parsed.
    """
    options = {"configured": inputs.drift_tolerance, "off": "off", "auto": "auto"}
    by_tolerance = {
        name: _scenario(evolve(inputs, drift_tolerance=option)) for name, option in options.items()
    }
    result, unknown_reason = by_tolerance["configured"]
    return Scenarios(None if unknown_reason else result, by_tolerance)


def after_update(inputs: ValidationInput, update: RebaselineResult, *, written: bool) -> Scenarios:
    """Return the scenarios for the checkpoint that is on disk after an attempt to update it."""
    checkpoint = update.checkpoint if written else inputs.checkpoint
    # The simulated tolerance bounds the update, but kubelet does not run with it.
    scenarios = what_if(evolve(inputs, checkpoint=checkpoint, drift_tolerance=None))
    is_pending = update.checkpoint is not None and not written
    if scenarios.decision and scenarios.decision.starts and (is_pending or inputs.config is None):
        return scenarios._replace(decision=None)  # The update does not report success either.
    return scenarios


def _scenario(inputs: ValidationInput) -> Scenario:
    try:
        result = with_unit_errors(predict_startup(inputs, first_start=True), inputs)
    except UnknownVerdictError as error:
        return Scenario(
            evaluate(inputs), error.reason
        )  # the drift is known even without a verdict
    start = inputs.config.source.next_start if inputs.config else None
    if result.starts and start and start.is_uncertain:
        return Scenario(result, UnknownReason.EDITED_FLAGS)
    uncertainty = startup_uncertainty(inputs) or next(iter(result.unchecked), None)
    if result.starts and uncertainty:
        return Scenario(result, _REASONS.get(uncertainty.needs, UnknownReason.CONFIG))
    # A pod cannot see every configuration, so it keeps the result for the checkpoint alone.
    lacks_config = inputs.config is None and inputs.coverage.is_node
    if result.starts and lacks_config and not inputs.coverage.is_pod_view:
        return Scenario(result, UnknownReason.CONFIG)
    return Scenario(result)
