"""Explain a failure that kubelet logged, and name its likely remedy.

A log shows neither the checkpoint nor the whole configuration, so this advice is tentative and has
no commands that change the node. Many errors share a reason code, so their text tells them apart.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.base.quantity import format_bytes, format_change
from memqos.base.versions import Feature, first_kubelet
from memqos.core.iomem import KernelImage
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.remediation.mismatch import explain_large_drift
from memqos.memory_manager.reports.log_differences import is_truncated
from memqos.memory_manager.reports.log_errors import (
    EXCESS_RESERVATION_ERROR,
    FRACTION_ERROR,
    NUMA_LIMIT_ERROR,
    RESERVED_CGROUP_ERROR,
    UNNAMED_VALUE_ERROR,
)
from memqos.memory_manager.startup.drift_cause import BOOT_NOISE_BYTES
from memqos.memory_manager.state import MEMORY


class Recommendation(NamedTuple):
    """The cause of a logged failure as a clause, if the error needs one, and what to do."""

    cause: str
    instruction: str


_CAUSES = {
    "start cpu manager": Recommendation(
        "the CPU Manager rejects cpu_manager_state",
        "You probably need to restore the earlier CPU settings, or to replace that checkpoint.",
    ),
    NUMA_LIMIT_ERROR: Recommendation(
        "the machine has more NUMA nodes than max-allowable-numa-nodes allows",
        "You probably need to raise that option in topologyManagerPolicyOptions.",
    ),
    UNNAMED_VALUE_ERROR: Recommendation(
        "kubelet cannot parse a value, and does not name its setting",
        "You probably need to correct an eviction threshold, grace period or minimum reclaim.",
    ),
    FRACTION_ERROR: Recommendation(
        "reservedMemory has a quantity that is not written as a whole number, such as 1.5Gi",
        "You probably need to write it in a smaller unit, such as 1536Mi.",
    ),
}
_NO_CAUSE = Recommendation(
    "the log does not show the cause",
    "You probably need to undo a recent change, or else to update or replace the checkpoint.",
)
UPDATE_SIZES = "You probably need to update the sizes in the checkpoint."


def recommend(
    cause: Difference | ConfigRejection,
    drift_bytes: int | None,
    image: KernelImage | None,
    node: str,
) -> Recommendation:
    """Recommend a fix for the startup failure that kubelet logged.

    `drift_bytes` is the largest change in the memory of any NUMA node, or None if it is unknown.
    """
    if cause.reason is Reason.MEMORY_MANAGER_FAILED:
        return Recommendation(
            "memqos does not know this error", "Correct the problem that kubelet reports."
        )
    if isinstance(cause, ConfigRejection):
        for pattern, recommendation in _CAUSES.items():
            if re.match(pattern, cause.message):
                return recommendation
        if enforced := re.match(RESERVED_CGROUP_ERROR, cause.message):
            return _reserved_cgroup_advice(enforced)
        return _config_advice(cause, node)
    if is_truncated(cause):
        return Recommendation(
            "the log line is truncated, so it does not show the cause",
            "Save the log again with 'journalctl -u kubelet -n 5000 --no-pager'.",
        )
    if cause.reason is not Reason.TOTAL_DIFFERS or drift_bytes is None:
        return _NO_CAUSE
    if too_large := explain_large_drift(drift_bytes, image):
        problem, checks = too_large
        return Recommendation(problem, f"{checks}.")
    tolerance = image.tolerance_bytes if image else None
    change = f"the change of {format_change(drift_bytes)}"
    text = f"the kernel loads at a random address on each boot (KASLR), which may explain {change}"
    if abs(drift_bytes) <= BOOT_NOISE_BYTES:
        text = f"{change} is normal variation between boots"
    elif tolerance and abs(drift_bytes) > tolerance - KernelImage.GRACE_BYTES + BOOT_NOISE_BYTES:
        text = f"{change} exceeds the size of the kernel image, and its cause is unknown"
    return Recommendation(text, UPDATE_SIZES)


def _config_advice(cause: ConfigRejection, node: str) -> Recommendation:
    if cause.reason is Reason.UNKNOWN_POLICY:
        names = [
            name for name in ("Static", "None") if f'"{name.lower()}"' in cause.message.lower()
        ]
        if names:
            return Recommendation(
                "the policy name is case-sensitive",
                f"You probably need to set memoryManagerPolicy to {names[0]}.",
            )
    excess = re.match(EXCESS_RESERVATION_ERROR, cause.message)
    if excess and excess[1] == MEMORY:
        reserved, capacity = (format_bytes(parse_int(excess[n])) for n in (2, 3))
        return Recommendation(
            f"systemReserved, kubeReserved and evictionHard reserve {reserved}, but {node} "
            f"has {capacity}",
            "You probably need to reserve less memory.",
        )
    if policies := re.search(r'policy "(\w+)" differs from .* policy "(\w+)"', cause.message):
        return Recommendation(
            f"memoryManagerPolicy was changed from {policies[2]} to {policies[1]}",
            "You probably need to restore the old policy, which will keep the pinned memory.",
        )
    if "no such file or directory" in cause.message and "merge kubelet" not in cause.message:
        return Recommendation(
            f"there is no kubelet configuration on {node}",
            "kubelet will keep restarting until 'kubeadm init' or 'kubeadm join' creates it.",
        )
    if gate := re.match(r"(?:unrecognized|cannot set) feature gate:? (\w+)", cause.message):
        return Recommendation(
            "this kubelet version does not accept the setting",
            f"You probably need to remove {gate[1]} from featureGates and --feature-gates.",
        )
    if cause.reason is Reason.CONFIG_INVALID:
        return Recommendation("", "You probably need to correct what the error describes.")
    if cause.reason in (Reason.NO_SYSTEM_RESERVED_MEMORY, Reason.RESERVED_MEMORY_UNKNOWN_NODE):
        return Recommendation(
            "reservedMemory is missing or names the wrong NUMA nodes",
            "You probably need to reserve memory on the NUMA nodes that the machine has.",
        )
    sums = re.search(r'of type "([^"]*)" is not equal to the value "([^"]*)"', cause.message)
    if sums is None:
        return _NO_CAUSE
    resource, required = sums.groups()
    if resource == MEMORY:
        # The log shows neither the NUMA nodes nor the checkpoint, and both decide the fix.
        return Recommendation(
            f"reservedMemory must add up to {required}, the sum of systemReserved, kubeReserved "
            "and the hard eviction threshold. The threshold is 100Mi by default",
            "You probably need to make the totals match.",
        )
    return Recommendation(
        f"{resource} in reservedMemory must add up to {required}, the total in systemReserved "
        "and kubeReserved",
        "You probably need to make the totals match. Before kubelet "
        f"1.{first_kubelet(Feature.RESERVED_HUGEPAGES)}, remove {resource} instead.",
    )


def _reserved_cgroup_advice(error: re.Match[str]) -> Recommendation:
    """Source: ``enforceNodeAllocatableCgroups`` in kubelet's node_container_manager_linux.go."""
    kind, cgroup = error[1].lower(), error[3]
    key = f"{kind}-reserved{'-compressible' if error[2] else ''}"
    if "unable to set memory limit" in error.string:  # only with cgroup v1
        reason = f"That cgroup already uses more memory than {kind}Reserved"
        condition = f"{kind}Reserved is above the peak usage of {cgroup}"
    else:
        reason = "kubelet neither creates that cgroup nor enables its controllers"
        condition = f"{cgroup} exists with all of its controllers before kubelet starts"
    return Recommendation(
        f"enforceNodeAllocatable has {key}, but kubelet could not limit the cgroup {cgroup} in "
        f"{kind}ReservedCgroup. {reason}",
        f"You probably need to remove {key} from enforceNodeAllocatable. To keep the limit "
        f"instead, make sure that {condition}.",
    )
