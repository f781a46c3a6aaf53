"""Advice for a killed JVM, whose JDK may not have detected the memory limit.

Such a JDK takes any percentage from the node's memory, so a percentage can enlarge the heap, and a
higher limit does not shrink it. Only an update or a fixed size helps. Whether a kernel causes this
depends on how it was built, so its version is not tested.
"""

from __future__ import annotations

from memqos.manifests.pods.pod import Container
from memqos.reporting.advice import command_step, fix
from memqos.reporting.rules.kubelet import FIXED_JDKS
from memqos.triage.postmortem.events import Termination


# A JVM that is killed this soon was probably still starting. This is not a measured time.
_EARLY_SECONDS = 300

#: Says which JDKs miss the limit.
MISSED_LIMIT = (
    f"On some kernels from Linux 6.12, Java before {FIXED_JDKS} does not detect the limit, and "
    "sizes its heap from the node's memory."
)
#: -XshowSettings:system would print the right limit even for a heap that ignores it.
SHOW_HEAP = command_step(
    "To see whether the JDK chooses a maximum heap that fits in the limit, run this in the "
    "container, or in a pod with the same image, environment and limit on that node:",
    "java",
    "-XshowSettings:vm",
    "-version",
)
HEAP_CAUTIONS = (
    "If the heap is too small, the JVM will throw OutOfMemoryError.",
    "If -Xmx is below -Xms, the JVM will not start.",
    "The java command will start a second JVM, whose memory will count toward the limit too.",
)
CAP_JVM_HEAP = fix(
    "Update the JDK, or set -Xmx so that the container's total heap is near 75% of its memory "
    "limit. Use -XX:MaxRAMPercentage only with a JDK that detects the limit, because it can "
    "otherwise enlarge the heap.",
    SHOW_HEAP,
    side_effects=HEAP_CAUTIONS,
)


def update_jdk(container: str | None) -> str:
    """Return the sentences that come before any advice about a percentage or the limit."""
    return (
        f"Check the JDK of container {container} first. {MISSED_LIMIT} In that case, update "
        "the JDK, or pass -Xmx with about 75% of the limit."
    )


def is_early_end_of_jvm(termination: Termination | None, container: Container | None) -> bool:
    """Return whether a JVM that chooses its own heap size was killed soon after its start."""
    if termination is None or termination.lifetime_seconds is None or container is None:
        return False
    has_relative_heap = container.max_ram_percentage is not None
    return has_relative_heap and termination.lifetime_seconds <= _EARLY_SECONDS
