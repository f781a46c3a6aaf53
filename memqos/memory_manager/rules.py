"""The rules of the Memory Manager. Their codes are public."""

from memqos.findings import RuleGroup, Severity


FLEET = RuleGroup(
    page="fleet",
    title="Memory Manager: fleet findings",
    introduction="`memqos report-drift` reports these findings. Each covers all affected nodes.",
)
NODES_FAIL_TO_START = FLEET.add(
    "nodes-fail-to-start",
    severity=Severity.ERROR,
    summary="kubelet would refuse to start on at least one node.",
    cause="kubelet rejects the node's checkpoint or configuration. The report lists the reason "
    "for each node.",
    fix="Run `memqos validate-checkpoint` on each failing node, and follow its steps.",
    example="a snapshot of a node that rebooted with a different amount of memory on a NUMA node",
    correction="a new snapshot, taken after the steps from `memqos validate-checkpoint`",
    source="memqos",
)
NODES_ORDER_DEPENDENT = FLEET.add(
    "nodes-order-dependent",
    severity=Severity.WARNING,
    summary="On at least one node, the verdict depends on the order in which kubelet processes "
    "pods.",
    cause="kubelet restores memory assignments in random order, so one start can fail and the "
    "next can succeed.",
    fix="Run `memqos validate-checkpoint` on each of these nodes before kubelet restarts.",
    example='a saved result with `"orderDependent": true`',
    correction="a new result, saved after the node was drained",
    source="memqos",
)

SIZING = RuleGroup(
    page="sizing",
    title="Memory Manager: tolerance and reservation findings",
    introduction="`memqos derive-tolerance` and `memqos reserve-memory` report these findings and "
    "exit 1.",
)
TOLERANCE_UNAVAILABLE = SIZING.add(
    "tolerance-unavailable",
    severity=Severity.ERROR,
    summary="`/proc/iomem` does not show the size of the kernel image.",
    cause="The addresses are hidden from readers without CAP_SYS_ADMIN, or the copy is "
    "incomplete. IBM POWER machines do not list the kernel image.",
    fix="Read `/proc/iomem` as root on the node, or copy it with `sudo cat /proc/iomem`.",
    example="`memqos derive-tolerance` as an unprivileged user",
    correction="`sudo memqos derive-tolerance`",
    source="https://github.com/kubernetes/enhancements/issues/6232",
)
