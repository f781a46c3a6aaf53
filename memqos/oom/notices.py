"""Fixed messages about problems that a caller can resolve by passing another argument."""

from __future__ import annotations

from memqos._util import StrEnum


class Notice(StrEnum):
    """A message about a problem that the user can resolve with a command-line option.

    The CLI recognizes these messages and appends the name of the option.
    """

    AMBIGUOUS_LAYOUT = "the cgroup layout is ambiguous"
    NO_RUNTIME_CGROUP = (
        "found no container runtime or kubelet cgroup, "
        "so the Podruntime class has no pressure data"
    )
    NO_SYSTEM_CGROUP = (
        "found no cgroup for system services, so the System class has no pressure data"
    )
    NO_SWAP_VARIABLES = "Talos has no swap variables"
    PRESSURE_TOO_LOW = "the pressure stayed below the trigger's thresholds"
    REPEATED_VICTIM = "selected a pod that would already have been killed"
