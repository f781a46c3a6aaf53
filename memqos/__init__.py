"""Predict and check memory management decisions on Kubernetes nodes.

Start with `memqos.core`, whose five functions apply the rules to plain data: `parse_iomem`,
`compare_drift`, `container_memory`, `evaluate_trigger` and `select_victim`.

`validate_checkpoint`, `plan_cgroups` and `audit_cgroups` apply the rules to an entire node.
Sizes are in bytes. Only `memqos.adapters` performs I/O. Names are imported on first use.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.core import (
        Candidate,
        ContainerMemory,
        DriftResult,
        KernelImage,
        OOMPolicy,
        ScoredCandidate,
        Selection,
        TriggerResult,
        compare_drift,
        container_memory,
        evaluate_trigger,
        parse_iomem,
        select_victim,
    )
    from memqos.findings import Finding, Report, Rule, Severity, Status
    from memqos.kubelet import parse_kubelet
    from memqos.manifests import parse_manifests
    from memqos.memory_manager import (
        CheckpointValidation,
        ValidationInput,
        ValidationResult,
        validate_checkpoint,
    )
    from memqos.memory_qos import Audit, Plan, audit_cgroups, parse_quantity, plan_cgroups
    from memqos.oom import OOMConfig
    from memqos.qos import QOSClass, ReservationPolicy


__all__ = [
    "Audit",
    "Candidate",
    "CheckpointValidation",
    "ContainerMemory",
    "DriftResult",
    "Finding",
    "KernelImage",
    "OOMConfig",
    "OOMPolicy",
    "Plan",
    "QOSClass",
    "Report",
    "ReservationPolicy",
    "Rule",
    "ScoredCandidate",
    "Selection",
    "Severity",
    "Status",
    "TriggerResult",
    "ValidationInput",
    "ValidationResult",
    "__version__",
    "audit_cgroups",
    "compare_drift",
    "container_memory",
    "evaluate_trigger",
    "parse_iomem",
    "parse_kubelet",
    "parse_manifests",
    "parse_quantity",
    "plan_cgroups",
    "select_victim",
    "validate_checkpoint",
]

__version__ = "0.6.0"

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "core": "Candidate ContainerMemory DriftResult KernelImage OOMPolicy ScoredCandidate "
            "Selection TriggerResult compare_drift container_memory evaluate_trigger parse_iomem "
            "select_victim",
            "findings": "Finding Report Rule Severity Status",
            "kubelet": "parse_kubelet",
            "manifests": "parse_manifests",
            "memory_manager": "CheckpointValidation ValidationInput ValidationResult "
            "validate_checkpoint",
            "memory_qos": "Audit Plan audit_cgroups parse_quantity plan_cgroups",
            "oom": "OOMConfig",
            "qos": "ReservationPolicy QOSClass",
        },
    )
