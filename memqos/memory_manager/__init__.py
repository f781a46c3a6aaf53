"""Predict whether kubelet starts with its Memory Manager checkpoint, and how to fix it.

- `parse_iomem` measures the kernel image and calculates the automatic drift tolerance.
- `compare_drift` compares the memory of each NUMA node with its recorded size.
- `validate_checkpoint` runs kubelet's startup checks, and `advise` recommends a fix.
- `report_validation` turns that result into findings, and into JSON.
- `explain_log` diagnoses a failed start from kubelet's log alone.
- `rebaseline` updates a checkpoint to match the current boot.
- `forecast_reboot` predicts whether kubelet starts after the next reboot.
- `plan_reservation` calculates a valid ``reservedMemory``.
- `admit_container` predicts whether kubelet admits a Guaranteed pod.
- `node_result` and `report_drift` summarize many nodes.

Sizes are in bytes. Invalid input raises `memqos.errors.InputError`. Use
`memqos.adapters.read_validation_input` to read the inputs from a node or a snapshot.

>>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
>>> machine = Machine((node,), capacity_bytes=8 << 30)
>>> inputs = ValidationInput(machine=machine, checkpoint=None, kernel_image=None, config=None)
>>> validate_checkpoint(inputs, first_start=True).message
'the startup checks pass: kubelet creates a new machine state'
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.memory_manager.admission import Admission, admit_container, parse_requests
    from memqos.memory_manager.allocation import Allocation, Holding, summarize_allocation
    from memqos.memory_manager.config import DriftAssumption
    from memqos.memory_manager.drift import DriftResult, compare_drift
    from memqos.memory_manager.drift_cause import explain_drift
    from memqos.memory_manager.fleet.report import DriftReport, report_drift
    from memqos.memory_manager.fleet.results import NodeFailure, NodeResult, node_result, what_if
    from memqos.memory_manager.iomem import KernelImage, parse_iomem
    from memqos.memory_manager.kubelet_log import LogDiagnosis, explain_log
    from memqos.memory_manager.machine import Hugepages, Machine, NUMANode, parse_machine_info
    from memqos.memory_manager.reasons import Reason, Verdict
    from memqos.memory_manager.reboot.forecast import (
        Forecast,
        Placement,
        RebootOutcome,
        forecast_reboot,
        prepare_reboot,
    )
    from memqos.memory_manager.reboot.history import Boot
    from memqos.memory_manager.reboot.loss import memory_loss_warnings
    from memqos.memory_manager.remediation.advice import Action, Remedy, advise, advise_failure
    from memqos.memory_manager.remediation.rebaseline import RebaselineResult, rebaseline
    from memqos.memory_manager.remediation.reservation_plan import (
        ReservationPlan,
        plan_reservation,
    )
    from memqos.memory_manager.remediation.reserved_memory import (
        Reservation,
        keep_reservation,
        reserve_memory,
    )
    from memqos.memory_manager.remediation.steps import NodeAccess, plan_steps
    from memqos.memory_manager.report import CheckpointValidation, NodeContext, report_validation
    from memqos.memory_manager.result import NodeDrift, ValidationResult
    from memqos.memory_manager.validate import (
        NothingCheckedError,
        UnknownVerdictError,
        ValidationInput,
        evaluate,
        validate_checkpoint,
    )


__all__ = [
    "Action",
    "Admission",
    "Allocation",
    "Boot",
    "CheckpointValidation",
    "DriftAssumption",
    "DriftReport",
    "DriftResult",
    "Forecast",
    "Holding",
    "Hugepages",
    "KernelImage",
    "LogDiagnosis",
    "Machine",
    "NUMANode",
    "NodeAccess",
    "NodeContext",
    "NodeDrift",
    "NodeFailure",
    "NodeResult",
    "NothingCheckedError",
    "Placement",
    "Reason",
    "RebaselineResult",
    "RebootOutcome",
    "Remedy",
    "Reservation",
    "ReservationPlan",
    "UnknownVerdictError",
    "ValidationInput",
    "ValidationResult",
    "Verdict",
    "admit_container",
    "advise",
    "advise_failure",
    "compare_drift",
    "evaluate",
    "explain_drift",
    "explain_log",
    "forecast_reboot",
    "keep_reservation",
    "memory_loss_warnings",
    "node_result",
    "parse_iomem",
    "parse_machine_info",
    "parse_requests",
    "plan_reservation",
    "plan_steps",
    "prepare_reboot",
    "rebaseline",
    "report_drift",
    "report_validation",
    "reserve_memory",
    "summarize_allocation",
    "validate_checkpoint",
    "what_if",
]

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "config": "DriftAssumption",
            "admission": "parse_requests Admission admit_container",
            "allocation": "Allocation Holding summarize_allocation",
            "remediation.steps": "NodeAccess plan_steps",
            "fleet.report": "DriftReport report_drift",
            "fleet.results": "NodeFailure NodeResult node_result what_if",
            "iomem": "KernelImage parse_iomem",
            "kubelet_log": "LogDiagnosis explain_log",
            "machine": "Hugepages Machine NUMANode parse_machine_info",
            "reasons": "Reason Verdict",
            "drift": "DriftResult compare_drift",
            "reboot.forecast": "Forecast forecast_reboot Placement RebootOutcome prepare_reboot",
            "reboot.history": "Boot",
            "remediation.advice": "advise_failure Action Remedy advise",
            "remediation.rebaseline": "RebaselineResult rebaseline",
            "remediation.reserved_memory": "keep_reservation Reservation reserve_memory",
            "drift_cause": "explain_drift",
            "report": "CheckpointValidation NodeContext report_validation",
            "result": "NodeDrift ValidationResult",
            "validate": "NothingCheckedError "
            "UnknownVerdictError ValidationInput evaluate validate_checkpoint",
            "reboot.loss": "memory_loss_warnings",
            "remediation.reservation_plan": "ReservationPlan plan_reservation",
        },
    )
