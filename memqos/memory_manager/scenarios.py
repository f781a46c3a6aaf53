"""Validate a checkpoint under each drift tolerance that the metrics show."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.advice import MissingInput
from memqos.memory_manager.prediction import UnknownVerdictError, predict_startup, startup_doubt
from memqos.memory_manager.reasons import UnknownReason
from memqos.memory_manager.result import ValidationResult
from memqos.memory_manager.validate import ValidationInput, evaluate


_REASONS: Mapping[MissingInput | None, UnknownReason] = {
    MissingInput.DROP_INS: UnknownReason.DROP_INS,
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


def what_if(inputs: ValidationInput) -> Mapping[str, Scenario]:
    """Return the scenarios for the drift tolerances ``configured``, ``off`` and ``auto``.

    Raises:
        InputError: The kubelet configuration is incomplete or cannot be parsed.
    """
    options = {"configured": inputs.drift_tolerance, "off": "off", "auto": "auto"}
    return {
        name: _scenario(evolve(inputs, drift_tolerance=option)) for name, option in options.items()
    }


def _scenario(inputs: ValidationInput) -> Scenario:
    try:
        result = predict_startup(inputs, first_start=True)
    except UnknownVerdictError as error:
        return Scenario(
            evaluate(inputs), error.reason
        )  # the drift is known even without a verdict
    doubt = startup_doubt(inputs) or next(iter(result.unchecked), None)
    if not result.starts or doubt is None:
        return Scenario(result)
    return Scenario(result, _REASONS.get(doubt.needs, UnknownReason.CONFIG))
