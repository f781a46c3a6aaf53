"""What a plan or an audit finds: one record, its codes, its severities. Codes are public."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from shlex import quote

from attrs import field, frozen

from memqos._util import StrEnum
from memqos.cgroup import MOUNT
from memqos.quantity import bytes_quantity


class Severity(StrEnum):
    """How bad; in rising order."""

    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


_MIB = 1 << 20
_DELEGATED = (".scope", ".service")  # what is below them is not the host's systemd's
_UNITS = (".slice", *_DELEGATED)
_PROPERTIES = {
    "memory.min": "MemoryMin",
    "memory.low": "MemoryLow",
    "memory.high": "MemoryHigh",
    "memory.max": "MemoryMax",
    "memory.swap.max": "MemorySwapMax",
}
_SEVERITIES = [str(severity) for severity in Severity]


class FindingCode(StrEnum):
    """What kind."""

    # of a plan and of an audit
    CGROUP_V1 = "cgroup-v1"
    KERNEL_LIVELOCK = "kernel-livelock"
    PROTECTION_EXCEEDS_ALLOCATABLE = "protection-exceeds-allocatable"
    MIN_EQUALS_MAX = "min-equals-max"
    # of a plan: the node
    CAPACITY_UNKNOWN = "capacity-unknown"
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
    LIMIT_BELOW_PAGE = "limit-below-page"
    REQUEST_NEAR_LIMIT = "request-near-limit"
    INIT_PEAK = "init-peak"
    POD_LEVEL_HIGH = "pod-level-high"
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


#: Places of the fields that a next step sets; another is a workload's ``Kind/namespace/name``.
KUBELET = "the KubeletConfiguration"
KERNEL = "the kernel's command line"
NODE = "the node"


@frozen(kw_only=True)
class NextStep:
    """What ends a finding: a command to run, or fields to set.

    Attributes:
        explanation: what that does, what it costs, and what else would do.
        command: works as it stands where memqos ran; None where fields are to be set.
        needs_root: whether only root can run it.
        place: what the fields are of, such as `KUBELET`; None with a command.
        fields: their names with the new values, None for a field to leave out. A container is
            called ``containers[NAME]`` in whichever list it stands.
    """

    explanation: str
    command: str | None = None
    needs_root: bool = False
    place: str | None = None
    fields: Mapping[str, object] = field(factory=dict)

    @property
    def lines(self) -> tuple[str, ...]:
        """The fields as they are written in their place; none for the node itself."""
        if self.place == NODE:
            return ()
        if self.place == KERNEL:
            return tuple(f"{name}={value}" for name, value in self.fields.items())
        return tuple(f"{name}: {json.dumps(value)}" for name, value in self.fields.items())


def configure(explanation: str, **fields: object) -> NextStep:
    """Set fields of the KubeletConfiguration."""
    return NextStep(explanation=explanation, place=KUBELET, fields=fields)


def write(explanation: str, *files: tuple[str, object]) -> NextStep:
    """Write files of cgroups, each given with its whole path and the text."""
    command = " && ".join(_write(path, value) for path, value in files)
    return NextStep(explanation=explanation, command=command, needs_root=True)


def _write(path: str, value: object) -> str:
    """Tell systemd, where the cgroup is a unit of the host's.

    It writes all values that it knows of a unit again at each daemon-reload, and whenever kubelet
    sets one of them (kubernetes/kubernetes#104289, #138431).
    """
    folder, _, name = path.rpartition("/")
    *above, unit = folder.split("/")
    is_unit = unit.endswith(_UNITS) and not any(part.endswith(_DELEGATED) for part in above)
    if name not in _PROPERTIES or not is_unit or not path.startswith(f"{MOUNT}/"):
        return f"echo {value} > {quote(path)}"
    text = "infinity" if value == "max" else value
    return f"systemctl set-property --runtime {quote(unit)} {_PROPERTIES[name]}={text}"


def set_memory(pod: str, explanation: str, amounts: Mapping[str, int]) -> NextStep:
    """Set memory requests of a pod's containers, in bytes, by their names."""
    return NextStep(
        explanation=explanation,
        place=pod,
        fields={
            f"containers[{name}].resources.requests.memory": amount_text(size)
            for name, size in amounts.items()
        },
    )


def amount_text(size: int) -> str:
    """Write an amount for a manifest: whole MiB where it has any."""
    return str(bytes_quantity(size // _MIB * _MIB or size))


@frozen(kw_only=True)
class Finding:
    """One finding.

    Attributes:
        code: what kind.
        severity: how bad.
        message: a sentence with the figures; sizes are bytes.
        pod: ``Kind/namespace/name``, None for the node and where only the cgroup is known.
        container: its name, None for a pod or the node.
        path: the cgroup of an audit, None for the node and in a plan.
        file: the cgroup's file, None where it is not about one.
        expected: what should be there, None if unknown; of protection, what the file claims.
        actual: what is there, None if nothing is; of protection, what it is worth.
        ancestor: the cgroup that voids a protection, None where it is not about that.
        next: what ends it.
    """

    code: FindingCode
    severity: Severity
    message: str
    next: NextStep
    pod: str | None = None
    container: str | None = None
    path: str | None = None
    file: str | None = None
    expected: str | None = None
    actual: str | None = None
    ancestor: str | None = None

    @property
    def subject(self) -> str:
        """The pod, with its container if it is about one; empty for the node."""
        return "/".join(part for part in (self.pod, self.container) if part)

    @property
    def is_refusal(self) -> bool:
        """Whether kubelet does not start because of it."""
        return self.code in _REFUSALS

    def matches(self, wanted: Collection[str]) -> bool:
        """Return whether its code is wanted, or a severity that it reaches."""
        reached = _SEVERITIES[: _SEVERITIES.index(self.severity) + 1]
        return self.code in wanted or any(severity in wanted for severity in reached)


_REFUSALS = frozenset(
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
        FindingCode.CGROUP_V1_REFUSED,
    }
)

#: What a plan can have: the codes above the audit's own.
PLAN_CODES = tuple(FindingCode)[: tuple(FindingCode).index(FindingCode.CGROUP_V1_REFUSED) + 1]
