"""What a plan or an audit finds: one record, its codes, its severities. Codes are public."""

from __future__ import annotations

from collections.abc import Collection

from attrs import frozen

from memqos._util import StrEnum
from memqos.memory_qos.updates import When
from memqos.results import Advice, AdviceType


class Severity(StrEnum):
    """How bad; in rising order."""

    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


_SEVERITIES = [str(severity) for severity in Severity]


class FindingCode(StrEnum):
    """What kind."""

    # of a plan and of an audit
    CGROUP_V1 = "cgroup-v1"
    KERNEL_LIVELOCK = "kernel-livelock"
    PROTECTION_EXCEEDS_ALLOCATABLE = "protection-exceeds-allocatable"
    MIN_EQUALS_MAX = "min-equals-max"
    # of a plan: the node
    RESERVATION_EXCEEDS_CAPACITY = "reservation-exceeds-capacity"
    GATE_NOT_PLANNED = "gate-not-planned"
    SETTING_IGNORED = "setting-ignored"
    FACTOR_ONE = "factor-one"
    THROTTLED_WITHOUT_SWAP = "throttled-without-swap"
    SWAP_REFUSED = "swap-refused"
    CGROUP_ROOT_SLICE = "cgroup-root-slice"
    CGROUP_ROOT_UNDERSCORE = "cgroup-root-underscore"
    CGROUP_ROOT_UNPROTECTED = "cgroup-root-unprotected"
    PODS_NOT_ENFORCED = "pods-not-enforced"
    RESERVED_LIMITED = "reserved-limited"
    RESERVED_PROTECTED = "reserved-protected"
    RESERVED_NESTED = "reserved-nested"
    RESERVED_SERVICE = "reserved-service"
    PROTECTION_NODE_WIDE = "protection-node-wide"
    BURSTABLE_PROTECTION_VOID = "burstable-protection-void"
    # of a comparison
    THROTTLING_DROPPED = "throttling-dropped"
    STALE_THROTTLING = "stale-throttling"
    STALE_PROTECTION = "stale-protection"
    PROTECTION_DELAYED = "protection-delayed"
    # of a plan: pods and containers
    REQUEST_ABOVE_ALLOCATABLE = "request-above-allocatable"
    REQUEST_BELOW_PAGE = "request-below-page"
    EMPTY_POD_RESOURCES = "empty-pod-resources"
    LIMIT_BELOW_PAGE = "limit-below-page"
    REQUEST_NEAR_LIMIT = "request-near-limit"
    INIT_PEAK = "init-peak"
    POD_LEVEL_HIGH = "pod-level-high"
    NO_SWAP = "no-swap"
    RESIZE_INFEASIBLE = "resize-infeasible"
    RESIZE_IN_PROGRESS = "resize-in-progress"
    RESIZE_PENDING = "resize-pending"
    BESTEFFORT_THROTTLED = "besteffort-throttled"
    BESTEFFORT_OVERHEAD = "besteffort-overhead"
    EPHEMERAL_THROTTLED = "ephemeral-throttled"
    # a KubeletConfiguration that kubelet refuses
    GATE_INVALID = "gate-invalid"
    FACTOR_RANGE = "factor-range"
    FACTOR_GATE_OFF = "factor-gate-off"
    POLICY_GATE_OFF = "policy-gate-off"
    POLICY_UNKNOWN = "policy-unknown"
    SYSTEM_RESERVED_CGROUP_MISSING = "system-reserved-cgroup-missing"
    KUBE_RESERVED_CGROUP_MISSING = "kube-reserved-cgroup-missing"
    ENFORCE_UNKNOWN = "enforce-unknown"
    ENFORCE_NONE_EXCLUSIVE = "enforce-none-exclusive"
    ENFORCE_DUPLICATE = "enforce-duplicate"
    ENFORCE_COMPRESSIBLE_CONFLICT = "enforce-compressible-conflict"
    ENFORCE_NEEDS_CGROUPS_PER_QOS = "enforce-needs-cgroups-per-qos"
    ENFORCE_NOTHING_RESERVED = "enforce-nothing-reserved"
    RESERVATION_INVALID = "reservation-invalid"
    EVICTION_INVALID = "eviction-invalid"
    SWAP_BEHAVIOR_UNKNOWN = "swap-behavior-unknown"
    MANAGER_POLICY_INVALID = "manager-policy-invalid"
    RESERVED_MEMORY_INVALID = "reserved-memory-invalid"
    CGROUP_V1_REFUSED = "cgroup-v1-refused"
    # of an audit
    CGROUP_HYBRID = "cgroup-hybrid"
    RECURSIVEPROT_MISSING = "recursiveprot-missing"
    LOW_NOT_FLOOR = "low-not-floor"
    CGROUP_MISSING = "cgroup-missing"
    FILE_MISSING = "file-missing"
    VALUE_MISSING = "value-missing"
    VALUE_DIFFERS = "value-differs"
    UNEXPECTED = "unexpected"
    STALE_HIGH = "stale-high"
    STALE_PROTECTION_NEUTRAL = "stale-protection-neutral"
    STALE_PROTECTION_EFFECTIVE = "stale-protection-effective"
    INEFFECTIVE_ANCESTOR = "ineffective-ancestor"
    PROTECTION_OVERCOMMIT = "protection-overcommit"
    PROTECTION_LEAK = "protection-leak"
    HIGH_NOT_BELOW_MAX = "high-not-below-max"
    HIGH_BELOW_PROTECTION = "high-below-protection"
    # of two readings of a cgroup's counters
    THROTTLED = "throttled"
    MAX_HIT = "max-hit"
    OOM = "oom"
    OOM_KILL = "oom-kill"
    LOW_BREACHED = "low-breached"
    COUNTER_RESET = "counter-reset"
    PRESSURE = "pressure"
    LIVELOCK_SUSPECTED = "livelock-suspected"


@frozen(kw_only=True)
class Finding:
    """One finding.

    Attributes:
        code: what kind.
        severity: how bad.
        message: the problem, for people.
        pod: ``Kind/namespace/name``, None for the node and where only the cgroup is known.
        container: its name, None for a pod or the node.
        path: the cgroup of an audit, None for the node and in a plan.
        file: the cgroup's file, None where it is not about one.
        expected: what should be there, None if unknown; of protection, what the file claims.
        actual: what is there, None if nothing is; of protection, what it is worth.
        ancestor: the cgroup that voids a protection, None where it is not about that.
        advice: what to do. A finding that needs no action must be informational.
        cleared_by: the event that clears a stale value, None for other findings.
    """

    code: FindingCode
    severity: Severity
    message: str
    advice: Advice
    pod: str | None = None
    container: str | None = None
    path: str | None = None
    file: str | None = None
    expected: str | None = None
    actual: str | None = None
    ancestor: str | None = None
    cleared_by: When | None = None
    duplicate_of: FindingCode | None = None

    def __attrs_post_init__(self) -> None:
        """Reject a warning or error that needs no action."""
        if self.advice.type is AdviceType.NO_ACTION and self.severity is not Severity.INFO:
            raise ValueError(f"{self.code} needs no action, so its severity must be info")

    @property
    def subject(self) -> str:
        """The pod, with its container if it is about one; empty for the node."""
        return "/".join(part for part in (self.pod, self.container) if part)

    @property
    def prevents_startup(self) -> bool:
        """Whether kubelet does not start because of it."""
        return self.code in _STARTUP_ERRORS

    def matches(self, wanted: Collection[str]) -> bool:
        """Return whether its code is wanted, or a severity that it reaches."""
        reached = _SEVERITIES[: _SEVERITIES.index(self.severity) + 1]
        return self.code in wanted or any(severity in wanted for severity in reached)


_STARTUP_ERRORS = frozenset(
    {
        FindingCode.RESERVATION_EXCEEDS_CAPACITY,
        FindingCode.CGROUP_ROOT_UNDERSCORE,
        FindingCode.RESERVED_SERVICE,
        FindingCode.GATE_INVALID,
        FindingCode.FACTOR_RANGE,
        FindingCode.FACTOR_GATE_OFF,
        FindingCode.POLICY_GATE_OFF,
        FindingCode.POLICY_UNKNOWN,
        FindingCode.SYSTEM_RESERVED_CGROUP_MISSING,
        FindingCode.KUBE_RESERVED_CGROUP_MISSING,
        FindingCode.ENFORCE_UNKNOWN,
        FindingCode.ENFORCE_NONE_EXCLUSIVE,
        FindingCode.ENFORCE_DUPLICATE,
        FindingCode.ENFORCE_COMPRESSIBLE_CONFLICT,
        FindingCode.ENFORCE_NEEDS_CGROUPS_PER_QOS,
        FindingCode.ENFORCE_NOTHING_RESERVED,
        FindingCode.RESERVATION_INVALID,
        FindingCode.EVICTION_INVALID,
        FindingCode.SWAP_BEHAVIOR_UNKNOWN,
        FindingCode.MANAGER_POLICY_INVALID,
        FindingCode.RESERVED_MEMORY_INVALID,
        FindingCode.CGROUP_V1_REFUSED,
    }
)

#: What a plan can have: the codes above the audit's own.
PLAN_CODES = tuple(FindingCode)[: tuple(FindingCode).index(FindingCode.CGROUP_V1_REFUSED) + 1]
