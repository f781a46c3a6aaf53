"""The results of checkpoint validation, and their JSON documents.

A check normally ends in a `CheckpointValidation`. A checkpoint that was copied from an unknown
machine cannot be judged, so `CheckpointContents` only shows what it records.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, NamedTuple

from attrs import field, frozen

from memqos.core.iomem import KernelImage
from memqos.memory_manager.checkpoint.encoder import machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.remediation.remedy import Remedy
from memqos.memory_manager.startup.assumed_version import proposed_gate_uncertainty
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import OtherMachineError
from memqos.reporting.findings import Finding, Note
from memqos.reporting.report import Report
from memqos.reporting.serialize import document, pick


if TYPE_CHECKING:
    from memqos.memory_manager.policy.allocation import Allocation


@frozen(kw_only=True)
class CheckpointValidation:
    """The result of `validate_checkpoint`.

    Attributes:
        report: The findings, skipped checks and notes.
        result: The outcome of kubelet's checks, and its details.
        remedy: The first thing to do.
        inputs: The node, or None if the result comes from a kubelet log.
        image: The kernel image, if known.
        pod_names: The known ``namespace/name`` of each pod, by UID.
        reboot_risk: The ``stays-down`` warning, if it applies. It is also in `report` only if
            it is about a percentage in ``evictionHard``.
    """

    report: Report
    result: ValidationResult
    remedy: Remedy
    inputs: ValidationInput | None = field(repr=False)
    image: KernelImage | None = field(repr=False)
    pod_names: Mapping[str, str] = field(repr=False)
    reboot_risk: Finding | None = None

    @property
    def starts(self) -> bool | None:
        """Whether kubelet passes its startup checks, or None if memqos cannot tell."""
        # Checks that pass prove nothing if memqos could not read something that they depend on.
        if self.result.starts and not self.report.is_conclusive:
            return None
        return self.result.starts

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``CheckpointValidation`` document. See `Report.failures` for `fail_on`."""
        return document(
            "CheckpointValidation", self.report.to_dict(fail_on), validation_fields(self)
        )


class CheckpointContents(NamedTuple):
    """What a checkpoint records, for a node whose memory is unknown. Its status is UNKNOWN.

    Attributes:
        checkpoint: The checkpoint.
        report: Why the drift was not checked.
    """

    checkpoint: LoadedCheckpoint
    report: Report

    @classmethod
    def from_error(cls, error: OtherMachineError) -> CheckpointContents | None:
        """Return the contents of another machine's checkpoint, or None if it records no state."""
        loaded = error.inputs.resolved.loaded
        if not isinstance(loaded, LoadedCheckpoint) or not error.inputs.resolved.stored_state:
            return None
        return cls(loaded, Report(unchecked=[Note.from_error(error)]))

    @property
    def allocation(self) -> Allocation:
        """The assignments and the free memory that the checkpoint records."""
        from memqos.memory_manager.policy import allocation  # noqa: PLC0415 - rarely needed

        return allocation.summarize_allocation(self.checkpoint.content)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return a ``CheckpointValidation`` document without a verdict."""
        fields = {
            "checkpoint": _checkpoint_fields(self.checkpoint),
            "recordedState": machine_state_document(self.checkpoint.content.machine_state),
            "allocation": self.allocation.to_dict(),
        }
        return document("CheckpointValidation", self.report.to_dict(fail_on), fields)


class Scope(Enum):
    """What a validation that passes has checked."""

    CHECKPOINT = auto()  # There was no configuration.
    CONFIG = auto()  # The machine is unknown, so there is no resulting state.
    NODE = auto()  # The configuration was checked against the machine.


def scope_of(validation: CheckpointValidation) -> Scope:
    """Return whether a validation that passes covers the node, or only one of its files."""
    if validation.inputs is not None and validation.inputs.config is None:
        return Scope.CHECKPOINT
    return Scope.CONFIG if validation.result.state_after is None else Scope.NODE


def version_of(validation: CheckpointValidation) -> str | None:
    """Return the kubelet version that a result is for, such as ``1.37``, if there is one."""
    inputs = validation.inputs
    if inputs is None:
        return None
    assumes_kep_6232 = validation.result.assumption or proposed_gate_uncertainty(inputs)
    if inputs.version_assumed and assumes_kep_6232:
        return None  # The release that memqos assumes lacks the KEP, so the result is not for it.
    return f"1.{inputs.minor_version}"


def allocation_of(validation: CheckpointValidation) -> Allocation:
    """Return the assignments and the free memory that the checkpoint records."""
    # The default output does not need this module.
    from memqos.memory_manager.policy import allocation  # noqa: PLC0415 - rarely needed

    if validation.inputs is None:
        return allocation.Allocation()
    return allocation.summarize_allocation(
        validation.inputs.resolved.content, validation.pod_names
    )


def validation_fields(validation: CheckpointValidation) -> dict[str, Any]:
    """Return the JSON fields of a validation, besides those of its report."""
    result, inputs = validation.result, validation.inputs
    tolerance, difference = result.tolerance, result.difference
    other_order = None  # what happens if kubelet takes the pods in another order
    if result.other_order is not None:
        verdict, reason = result.other_order
        other_order = {"verdict": verdict, "reason": reason}
    return {
        **pick(result, "verdict reason message"),
        "kubeletStarts": validation.starts,
        "toleranceBytes": None if tolerance is None else tolerance.bytes,
        "toleranceSource": None if tolerance is None else tolerance.source,
        "kernelImageBytes": validation.image.size_bytes if validation.image else None,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in result.drifts},
        "where": result.where,
        "difference": difference and pick(difference, "field recorded expected"),
        "orderDependent": result.order_dependent,
        "otherOrder": other_order,
        "checkpoint": _checkpoint_fields(inputs.resolved.loaded if inputs else None),
        "fileRewritten": result.file_rewritten,
        "stateAfter": result.state_document,
        "whatIf": [pick(item, "option verdict reason") for item in validation.remedy.what_if],
        "allocation": allocation_of(validation).to_dict(),
        "kubeletVersion": version_of(validation),
    }


def _checkpoint_fields(loaded: LoadedCheckpoint | LoadFailure | None) -> dict[str, Any]:
    if loaded is None:
        return {"format": "none", "checksum": "absent", "policyName": None, "assignments": None}
    return {
        "format": loaded.format,
        "checksum": loaded.checksum_status,
        "policyName": loaded.policy_name,
        "assignments": loaded.assignments,
    }
