"""Verdicts and reason codes; both are public API."""

from __future__ import annotations

from enum import StrEnum

from attrs import frozen

from memqos.reporting.findings import Finding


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
    """The stable code that explains the result of the Memory Manager's startup checks."""

    EQUAL = "equal"
    INITIALIZED = "initialized"
    POLICY_NONE_NOT_VALIDATED = "policy-none-not-validated"

    DRIFT_WITHIN_TOLERANCE = "drift-within-bound"

    MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS = "machine-state-empty-with-assignments"
    ASSIGNMENT_NUMA_MISSING = "assignment-numa-missing"
    ASSIGNMENT_RESOURCE_MISSING = "assignment-resource-missing"
    ASSIGNMENT_DOES_NOT_FIT = "assignment-does-not-fit"
    NODE_SET_DIFFERS = "node-set-differs"
    ASSIGNMENT_COUNT_DIFFERS = "assignment-count-differs"
    CELLS_DIFFER = "cells-differ"
    RESOURCE_SET_DIFFERS = "resource-set-differs"
    TOTAL_DIFFERS = "total-differs"
    SYSTEM_RESERVED_DIFFERS = "system-reserved-differs"
    ALLOCATABLE_DIFFERS = "allocatable-differs"
    GROUP_FREE_DIFFERS = "group-free-differs"
    GROUP_RESERVED_DIFFERS = "group-reserved-differs"
    MEMORY_TABLE_INCONSISTENT = "memory-table-inconsistent"
    HUGEPAGES_DIFFER = "hugepages-differ"
    DRIFT_EXCEEDS_TOLERANCE = "drift-exceeds-bound"

    CPU_MANAGER_FAILED = "cpu-manager-failed"  # only in the diagnosis of a log
    MEMORY_MANAGER_FAILED = "memory-manager-failed"  # only in the diagnosis of a log
    CHECKPOINT_CORRUPT = "checkpoint-corrupt"
    CHECKPOINT_INVALID_JSON = "checkpoint-invalid-json"
    POLICY_MISMATCH = "policy-mismatch"
    UNKNOWN_POLICY = "unknown-policy"
    POLICY_UNAVAILABLE = "policy-unavailable"
    NO_SYSTEM_RESERVED_MEMORY = "no-system-reserved-memory"
    RESERVED_MEMORY_MISMATCH = "reserved-memory-mismatch"
    RESERVED_MEMORY_UNKNOWN_NODE = "reserved-memory-unknown-node"
    OPTION_UNKNOWN = "option-unknown"
    OPTION_REQUIRES_GATE = "option-requires-gate"
    OPTION_BAD_VALUE = "option-bad-value"
    OPTION_NEGATIVE = "option-negative"
    OPTION_UNSUPPORTED_FOR_POLICY = "option-unsupported-for-policy"
    KUBELET_WOULD_PANIC = "kubelet-would-panic"
    CONFIG_INVALID = "config-invalid"


SIZE_DIFFERS = (Reason.TOTAL_DIFFERS, Reason.DRIFT_EXCEEDS_TOLERANCE)
POLICY_ERRORS = (Reason.UNKNOWN_POLICY, Reason.POLICY_UNAVAILABLE)
RESERVATION_ERRORS = (
    Reason.NO_SYSTEM_RESERVED_MEMORY,
    Reason.RESERVED_MEMORY_MISMATCH,
    Reason.RESERVED_MEMORY_UNKNOWN_NODE,
)
OPTION_ERRORS = (
    Reason.OPTION_UNKNOWN,
    Reason.OPTION_REQUIRES_GATE,
    Reason.OPTION_BAD_VALUE,
    Reason.OPTION_NEGATIVE,
    Reason.OPTION_UNSUPPORTED_FOR_POLICY,
)


class UnknownReason(StrEnum):
    """The missing data that prevents a verdict."""

    KERNEL_IMAGE = "kernel-image-not-collected"
    HUGEPAGES = "hugepages-not-collected"
    KUBELET_VERSION = "kubelet-version-unknown"
    DROP_INS = "drop-ins-not-found"
    POLICY = "policy-not-visible"
    REPLACED_MOUNT = "mounted-file-replaced"
    CONFIG = "configuration-not-understood"
    EDITED_FLAGS = "edited-flags-not-checked"


@frozen
class ConfigRejection:
    """A configuration error that stops kubelet, with its reason code and message.

    Attributes:
        reason: The reason code.
        message: The problem, in kubelet's words.
        findings: All errors of kubelet's configuration validation, if that is what failed.
    """

    reason: Reason
    message: str
    findings: tuple[Finding, ...] = ()


#: The reasons that mean that ``reservedMemory`` does not add up to the reservations.
WRONG_TOTAL = (Reason.RESERVED_MEMORY_MISMATCH, Reason.NO_SYSTEM_RESERVED_MEMORY)
