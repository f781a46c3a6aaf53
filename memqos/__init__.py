"""Predict and check memory management decisions on Kubernetes nodes.

Five functions apply the core rules to plain data:

- `parse_iomem` measures the kernel image (`memqos.memory_manager.iomem`).
- `compare_drift` compares NUMA memory with a checkpoint (`memqos.memory_manager.drift`).
- `container_memory` calculates memory.min, low, high and max (`memqos.memory_qos.calculator`).
- `evaluate_trigger` decides whether the Talos OOM handler would act (`memqos.core.trigger`).
- `select_victim` selects the cgroup that Talos would kill (`memqos.core.victim`).

`validate_checkpoint`, `plan_cgroups` and `audit_cgroups` apply the rules to an entire node.
Sizes are in bytes. Only `memqos.adapters` performs I/O. Names are imported on first use.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.core._policy import OOMPolicy
    from memqos.findings import Finding, Report, Rule, Severity, Status
    from memqos.kubelet import parse_kubelet
    from memqos.manifests import parse_manifests
    from memqos.memory_manager import (
        CheckpointValidation,
        DriftResult,
        KernelImage,
        ValidationInput,
        ValidationResult,
        compare_drift,
        parse_iomem,
        validate_checkpoint,
    )
    from memqos.memory_qos import (
        Audit,
        ContainerMemory,
        Plan,
        audit_cgroups,
        container_memory,
        parse_quantity,
        plan_cgroups,
    )
    from memqos.oom import (
        Candidate,
        OOMConfig,
        ScoredCandidate,
        Selection,
        TriggerResult,
        evaluate_trigger,
        select_victim,
    )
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

__version__ = "0.4.0"

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "core._policy": "OOMPolicy",
            "findings": "Finding Report Rule Severity Status",
            "kubelet": "parse_kubelet",
            "manifests": "parse_manifests",
            "memory_manager": "CheckpointValidation DriftResult KernelImage ValidationInput "
            "ValidationResult compare_drift parse_iomem validate_checkpoint",
            "memory_qos": "Audit ContainerMemory Plan audit_cgroups container_memory "
            "parse_quantity plan_cgroups",
            "oom": "Candidate OOMConfig ScoredCandidate Selection TriggerResult "
            "evaluate_trigger select_victim",
            "qos": "ReservationPolicy QOSClass",
        },
    )
