"""Plan, audit and measure kubelet's Memory QoS (KEP-2570).

| Function | Purpose |
| --- | --- |
| `container_memory` | Calculate one container's memory.min, low, high and max. |
| `plan_cgroups` | Calculate and check the cgroup values of a node and its pods. |
| `compare_plans` | Show the effect of a new configuration or kubelet version. |
| `cluster_status` | Report the settings and findings of every node in a cluster. |
| `audit_cgroups` | Find wrong, stale and ineffective values on a running node. |
| `effective_protection` | Calculate the protection that the kernel actually applies. |
| `measure_events` | Report memory events and stalls between two readings. |
| `compare_measurements` | Compare the measurements of two `measure_events` results. |
| `throttled_pods` | List the pods that have exceeded memory.high. |
| `name_cgroups` | Map cgroups to pod and container names. |

Sizes are in bytes. Malformed input raises `memqos.errors.InputError`. If kubelet would reject a
configuration, no exception is raised. The result lists the reasons as findings.
"""

from typing import TYPE_CHECKING

from memqos._util import load_on_demand


if TYPE_CHECKING:
    from memqos.memory_qos.audit.auditor import Audit, AuditedContainer, audit_cgroups
    from memqos.memory_qos.audit.events import CgroupState, EventDelta, Window, pod_events
    from memqos.memory_qos.audit.throttling import ThrottledPod, throttled_pods
    from memqos.memory_qos.calculator import ContainerMemory, container_memory
    from memqos.memory_qos.canary.comparison import (
        Change,
        ContainerComparison,
        ContainerRates,
        MeasurementComparison,
        QueryComparison,
        compare_measurements,
        require_window,
    )
    from memqos.memory_qos.canary.measurement import ContainerSample, Measurement
    from memqos.memory_qos.canary.report import MeasuredEvents, measure_events
    from memqos.memory_qos.canary.saved import parse_measurement
    from memqos.memory_qos.cluster import (
        ClusterStatus,
        FindingGroup,
        NodeChange,
        NodeProtection,
        NodeSettings,
        NodeStatus,
        Proposal,
        SettingDifference,
        cluster_status,
    )
    from memqos.memory_qos.config import MemoryQOSConfig
    from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups
    from memqos.memory_qos.model import Plan, PlanChange, PlannedCgroup
    from memqos.memory_qos.paths import Driver
    from memqos.memory_qos.plan.planner import compare_plans, plan_cgroups
    from memqos.memory_qos.protection import EffectiveProtection, Shortfall, effective_protection
    from memqos.memory_qos.updates import When, describe_event


__all__ = [
    "Audit",
    "AuditedContainer",
    "CgroupNames",
    "CgroupState",
    "Change",
    "ClusterStatus",
    "ContainerComparison",
    "ContainerMemory",
    "ContainerRates",
    "ContainerSample",
    "Driver",
    "EffectiveProtection",
    "EventDelta",
    "FindingGroup",
    "MeasuredEvents",
    "Measurement",
    "MeasurementComparison",
    "MemoryQOSConfig",
    "NodeChange",
    "NodeProtection",
    "NodeSettings",
    "NodeStatus",
    "Plan",
    "PlanChange",
    "PlannedCgroup",
    "Proposal",
    "QueryComparison",
    "SettingDifference",
    "Shortfall",
    "ThrottledPod",
    "When",
    "Window",
    "audit_cgroups",
    "cluster_status",
    "compare_measurements",
    "compare_plans",
    "container_memory",
    "describe_event",
    "effective_protection",
    "measure_events",
    "name_cgroups",
    "parse_measurement",
    "plan_cgroups",
    "pod_events",
    "require_window",
    "throttled_pods",
]

if not TYPE_CHECKING:  # A type checker would accept any name from __getattr__.
    __getattr__, __dir__ = load_on_demand(
        __name__,
        {
            "calculator": "ContainerMemory container_memory",
            "audit.auditor": "Audit AuditedContainer audit_cgroups",
            "audit.throttling": "ThrottledPod throttled_pods",
            "cluster": "ClusterStatus FindingGroup NodeChange NodeProtection NodeSettings "
            "NodeStatus Proposal SettingDifference cluster_status",
            "audit.events": "Window CgroupState EventDelta pod_events",
            "canary.comparison": "Change ContainerComparison ContainerRates "
            "MeasurementComparison QueryComparison compare_measurements require_window",
            "canary.measurement": "ContainerSample Measurement",
            "canary.report": "MeasuredEvents measure_events",
            "canary.saved": "parse_measurement",
            "hierarchy": "CgroupNames name_cgroups",
            "model": "Plan PlanChange PlannedCgroup",
            "config": "MemoryQOSConfig",
            "updates": "When describe_event",
            "paths": "Driver",
            "plan.planner": "compare_plans plan_cgroups",
            "protection": "EffectiveProtection Shortfall effective_protection",
        },
    )
