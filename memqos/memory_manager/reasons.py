"""Verdicts and reason codes; both are public API."""

from __future__ import annotations

from attrs import frozen

from memqos._util import StrEnum


class Verdict(StrEnum):
    """The outcome of the Memory Manager's startup validation.

    Attributes:
        EXACT: The checkpoint matches, or there is no state to compare.
        TOLERATED: The drift is within the tolerance, and kubelet updates the checkpoint.
        REJECTED: The checkpoint does not match the machine.
        ERROR: kubelet fails before it completes the comparison.
    """

    EXACT = "exact"
    TOLERATED = "tolerated"
    REJECTED = "rejected"
    ERROR = "error"


class Reason(StrEnum):
    """The stable code that explains a verdict."""

    EQUAL = "equal"
    INITIALIZED = "initialized"
    POLICY_NONE_NOT_VALIDATED = "policy_none_not_validated"

    DRIFT_WITHIN_TOLERANCE = "drift_within_bound"

    MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS = "machine_state_empty_with_assignments"
    ASSIGNMENT_NUMA_MISSING = "assignment_numa_missing"
    ASSIGNMENT_RESOURCE_MISSING = "assignment_resource_missing"
    ASSIGNMENT_DOES_NOT_FIT = "assignment_does_not_fit"
    NODE_SET_DIFFERS = "node_set_differs"
    ASSIGNMENT_COUNT_DIFFERS = "assignment_count_differs"
    CELLS_DIFFER = "cells_differ"
    RESOURCE_SET_DIFFERS = "resource_set_differs"
    TOTAL_DIFFERS = "total_differs"
    SYSTEM_RESERVED_DIFFERS = "system_reserved_differs"
    ALLOCATABLE_DIFFERS = "allocatable_differs"
    GROUP_FREE_DIFFERS = "group_free_differs"
    GROUP_RESERVED_DIFFERS = "group_reserved_differs"
    MEMORY_TABLE_INCONSISTENT = "memory_table_inconsistent"
    HUGEPAGES_DIFFER = "hugepages_differ"
    DRIFT_EXCEEDS_TOLERANCE = "drift_exceeds_bound"

    CPU_MANAGER_FAILED = "cpu_manager_failed"  # only in the diagnosis of a log
    CHECKPOINT_CORRUPT = "checkpoint_corrupt"
    CHECKPOINT_INVALID_JSON = "checkpoint_invalid_json"
    POLICY_MISMATCH = "policy_mismatch"
    UNKNOWN_POLICY = "unknown_policy"
    POLICY_UNAVAILABLE = "policy_unavailable"
    NO_SYSTEM_RESERVED_MEMORY = "no_system_reserved_memory"
    RESERVED_MEMORY_MISMATCH = "reserved_memory_mismatch"
    RESERVED_MEMORY_UNKNOWN_NODE = "reserved_memory_unknown_node"
    OPTION_UNKNOWN = "option_unknown"
    OPTION_REQUIRES_GATE = "option_requires_gate"
    OPTION_BAD_VALUE = "option_bad_value"
    OPTION_NEGATIVE = "option_negative"
    OPTION_UNSUPPORTED_FOR_POLICY = "option_unsupported_for_policy"
    KUBELET_WOULD_PANIC = "kubelet_would_panic"
    CONFIG_INVALID = "config_invalid"


class UnknownReason(StrEnum):
    """The missing data that prevents a verdict."""

    KERNEL_IMAGE = "kernel_image_not_collected"
    HUGEPAGES = "hugepages_not_collected"
    NOT_REPORTING = "silent"

    @property
    def message(self) -> str:
        """A short description for reports."""
        return {
            UnknownReason.KERNEL_IMAGE: "collected without /proc/iomem, which requires root",
            UnknownReason.HUGEPAGES: "incomplete copy of /sys/devices/system/node",
            UnknownReason.NOT_REPORTING: "has stopped reporting and may be down",
        }[self]


@frozen
class ConfigRejection:
    """A configuration error that stops kubelet, with its reason code and message."""

    reason: Reason
    message: str
