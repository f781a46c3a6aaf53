"""The findings of plans and audits. Their codes are part of the public interface."""

from __future__ import annotations

from collections.abc import Collection

from attrs import frozen

from memqos._util import StrEnum
from memqos.memory_qos.updates import When
from memqos.results import Advice, AdviceType


class Severity(StrEnum):
    """The severity of a finding, from lowest to highest."""

    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


_SEVERITIES = [str(severity) for severity in Severity]


class FindingCode(StrEnum):
    """The stable identifier of each kind of finding."""

    # Plans and audits
    CGROUP_V1 = "cgroup-v1"
    KERNEL_LIVELOCK = "kernel-livelock"
    PROTECTION_EXCEEDS_ALLOCATABLE = "protection-exceeds-allocatable"
    MIN_EQUALS_MAX = "min-equals-max"
    # The planned node
    RESERVATION_EXCEEDS_CAPACITY = "reservation-exceeds-capacity"
    GATE_NOT_PLANNED = "gate-not-planned"
    SETTING_IGNORED = "setting-ignored"
    FACTOR_ONE = "factor-one"
    THROTTLED_WITHOUT_SWAP = "throttled-without-swap"
    SWAP_REFUSED = "swap-refused"
    CGROUP_ROOT_SLICE = "cgroup-root-slice"
    CGROUP_ROOT_UNPROTECTED = "cgroup-root-unprotected"
    PODS_NOT_ENFORCED = "pods-not-enforced"
    RESERVED_LIMITED = "reserved-limited"
    RESERVED_PROTECTED = "reserved-protected"
    RESERVED_NESTED = "reserved-nested"
    RESERVED_SERVICE = "reserved-service"
    PROTECTION_NODE_WIDE = "protection-node-wide"
    BURSTABLE_PROTECTION_INEFFECTIVE = "burstable-protection-void"
    # Comparisons of two plans
    THROTTLING_DROPPED = "throttling-dropped"
    STALE_THROTTLING = "stale-throttling"
    STALE_PROTECTION = "stale-protection"
    PROTECTION_DELAYED = "protection-delayed"
    # Planned pods and containers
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
    # Configurations that kubelet rejects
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
    # Audits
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
    # Event counters and pressure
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
    """A problem or observation about a node, pod or cgroup, with advice.

    Attributes that do not apply to a finding are None.

    Attributes:
        code: The kind of finding.
        severity: Its severity. A finding that needs no action must be informational.
        message: A description of the problem.
        advice: The fix or workaround.
        pod: The pod or workload, as ``Kind/namespace/name``.
        container: The container's name.
        path: The cgroup's path. Only audits and measurements set it.
        file: The cgroup file, such as ``memory.min``.
        expected: The expected value. For ineffective protection, the bytes that should be
            protected.
        actual: The observed value. For ineffective protection, the effective bytes.
        ancestor: The cgroup that makes the protection ineffective.
        cleared_by: The event that clears a stale value.
        cause: The origin of the problem, as (cgroup or pod, setting). Findings that have the same
            cause are merged.
        symptoms: The other findings with this cause. They do not count as separate problems.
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
    cause: tuple[str, str] | None = None
    symptoms: tuple[Finding, ...] = ()

    def __attrs_post_init__(self) -> None:
        """Reject a warning or error that needs no action."""
        if self.advice.type is AdviceType.NO_ACTION and self.severity is not Severity.INFO:
            raise ValueError(f"{self.code} needs no action, so its severity must be info")

    @property
    def subject(self) -> str:
        """The pod and container, joined by a slash. Empty for a finding about the node."""
        return "/".join(part for part in (self.pod, self.container) if part)

    @property
    def prevents_startup(self) -> bool:
        """Whether the problem prevents kubelet from starting."""
        return self.code in _STARTUP_ERRORS and self.severity is Severity.ERROR

    @property
    def codes(self) -> tuple[FindingCode, ...]:
        """The distinct codes of this finding and its symptoms, starting with its own."""
        return tuple(dict.fromkeys(item.code for item in (self, *self.symptoms)))

    def matches(self, selectors: Collection[str]) -> bool:
        """Return whether any selector matches this finding or one of its symptoms.

        A selector is a finding code or a minimum severity.
        """
        reached = _SEVERITIES[: _SEVERITIES.index(self.severity) + 1]
        return any(name in selectors for name in (*self.codes, *reached))


_STARTUP_ERRORS = frozenset(
    {
        FindingCode.RESERVATION_EXCEEDS_CAPACITY,
        FindingCode.RESERVED_SERVICE,
        FindingCode.SWAP_REFUSED,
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

#: The codes that a plan can report: those declared before the first audit code.
PLAN_CODES = tuple(FindingCode)[: tuple(FindingCode).index(FindingCode.CGROUP_HYBRID)]
