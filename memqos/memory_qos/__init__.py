"""Plan and audit kubelet's Memory QoS (KEP-2570).

- `container_memory` calculates one container's memory.min, low, high and max.
- `parse_quantity` converts a request or limit, such as ``256Mi``, to bytes.
- `plan_cgroups` calculates and checks the cgroup values of a node and its pods.
- `audit_cgroups` finds wrong, outdated and ineffective values on a running node.

Sizes are in bytes. Malformed input raises `memqos.errors.InputError`. If kubelet would reject a
configuration, no exception is raised. The result lists the reasons as findings.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.core.calculator import ContainerMemory, container_memory
    from memqos.memory_qos.audit.auditor import Audit, AuditedContainer, audit_cgroups
    from memqos.memory_qos.audit.headroom import NodeMemory
    from memqos.memory_qos.audit.pinning import NUMAAssignments
    from memqos.memory_qos.config import MemoryQOSConfig
    from memqos.memory_qos.hierarchy import CgroupNames
    from memqos.memory_qos.model import (
        Allocatable,
        BehaviorChange,
        ChangeSummary,
        ContainerMin,
        ContainerRoom,
        ContainerUsage,
        FeatureChange,
        OtherChange,
        Plan,
        PlanChange,
        PlannedCgroup,
        UsagePreview,
    )
    from memqos.memory_qos.paths import Driver
    from memqos.memory_qos.plan.planner import plan_cgroups
    from memqos.memory_qos.protection import CgroupMemory, EffectiveProtection, Shortfall
    from memqos.memory_qos.sizes import parse_quantity
    from memqos.memory_qos.updates import When


__all__ = [
    "Allocatable",
    "Audit",
    "AuditedContainer",
    "BehaviorChange",
    "CgroupMemory",
    "CgroupNames",
    "ChangeSummary",
    "ContainerMemory",
    "ContainerMin",
    "ContainerRoom",
    "ContainerUsage",
    "Driver",
    "EffectiveProtection",
    "FeatureChange",
    "MemoryQOSConfig",
    "NUMAAssignments",
    "NodeMemory",
    "OtherChange",
    "Plan",
    "PlanChange",
    "PlannedCgroup",
    "Shortfall",
    "UsagePreview",
    "When",
    "audit_cgroups",
    "container_memory",
    "parse_quantity",
    "plan_cgroups",
]

if not TYPE_CHECKING:  # with a visible __getattr__, type checkers would accept any name
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            ".core.calculator": "ContainerMemory container_memory",
            "audit.auditor": "Audit AuditedContainer audit_cgroups",
            "audit.headroom": "NodeMemory",
            "audit.pinning": "NUMAAssignments",
            "config": "MemoryQOSConfig",
            "hierarchy": "CgroupNames",
            "model": "Allocatable BehaviorChange ChangeSummary ContainerMin ContainerRoom "
            "ContainerUsage FeatureChange OtherChange Plan PlanChange PlannedCgroup "
            "UsagePreview",
            "paths": "Driver",
            "plan.planner": "plan_cgroups",
            "protection": "CgroupMemory EffectiveProtection Shortfall",
            "sizes": "parse_quantity",
            "updates": "When",
        },
    )
