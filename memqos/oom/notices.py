"""Fixed messages about problems that a caller can resolve by passing another argument."""

from __future__ import annotations

from memqos._util import StrEnum


class Notice(StrEnum):
    """The last part of a note or error. The CLI appends the option that resolves it."""

    AMBIGUOUS_LAYOUT = "the cgroup layout is ambiguous"
    NO_RUNTIME_CGROUP = "found no container runtime or kubelet cgroup, so class Podruntime is 0"
    NO_SYSTEM_CGROUP = "found no cgroup for system services, so class System is 0"
    NO_SWAP_VARIABLES = "Talos has no swap variables"
    PRESSURE_TOO_LOW = "the pressure stayed below the trigger's thresholds"
    REPEATED_VICTIM = "selected a pod that would already have been killed"
