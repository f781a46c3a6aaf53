"""The rules of the Memory Manager. Their codes are public."""

from memqos.rules import RuleGroup, Severity


CHECKPOINT = RuleGroup(
    page="checkpoint",
    title="Memory Manager: checkpoint findings",
    introduction="`memqos validate-checkpoint` and `memqos rebaseline-checkpoint` report these "
    "findings. Most of the codes are also values of `reason`.",
)
REBOOT = RuleGroup(
    page="reboot",
    title="Memory Manager: reboot findings",
    introduction="`memqos doctor` reports this finding in the area `next-reboot`.",
)

DRIFT_EXCEEDS_BOUND = CHECKPOINT.add(
    "drift-exceeds-bound",
    severity=Severity.ERROR,
    summary="A NUMA node's memory changed by more than the tolerance.",
    cause="Memory was added, was removed or has failed, or the tolerance is smaller than "
    "the kernel image.",
    fix="Run `memqos derive-tolerance`. If the drift is below that value, follow the steps"
    " from `memqos validate-checkpoint`. Otherwise check the hardware, then drain the "
    "node and move the checkpoint aside.",
    example="a NUMA node has 16Gi less memory after a reboot",
    correction="the failed memory replaced, so that the NUMA node has its recorded size",
    source="https://kep.k8s.io/6232",
    stops_kubelet=True,
)
MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS = CHECKPOINT.add(
    "machine-state-empty-with-assignments",
    severity=Severity.ERROR,
    summary="The checkpoint has memory assignments but no machine state.",
    cause="The file was edited, or kubelet exited between two updates of it.",
    fix="Drain the node and move the checkpoint aside.",
    example='`"machineState":{},"entries":{"UID":{"web":[…]}}`',
    correction="a new checkpoint, written by kubelet after a drain",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
ASSIGNMENT_NUMA_MISSING = CHECKPOINT.add(
    "assignment-numa-missing",
    severity=Severity.ERROR,
    summary="A pod is assigned memory on a NUMA node that no longer exists.",
    cause="A firmware setting or a new instance type changed the number of NUMA nodes.",
    fix="Restore the NUMA topology, or drain the node and move the checkpoint aside.",
    example="`the memory assignment uses the NUMA that does not exist`",
    correction="the firmware setting restored, so that the NUMA node exists again",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
ASSIGNMENT_RESOURCE_MISSING = CHECKPOINT.add(
    "assignment-resource-missing",
    severity=Severity.ERROR,
    summary="A pod is assigned a hugepage size that its NUMA node no longer has.",
    cause="The available hugepage sizes changed, for example through the kernel command line.",
    fix="Restore the hugepages and restart kubelet, or drain the node and move the "
    "checkpoint aside.",
    example="`hugepages-1Gi` in an assignment, and only `hugepages-2Mi` on the node",
    correction="`hugepagesz=1G` back on the kernel command line",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
ASSIGNMENT_DOES_NOT_FIT = CHECKPOINT.add(
    "assignment-does-not-fit",
    severity=Severity.ERROR,
    summary="Pods are assigned more memory than their NUMA nodes now have.",
    cause="A NUMA node that was almost fully assigned lost memory.",
    fix="Drain the node and move the checkpoint aside.",
    example="63Gi assigned on a NUMA node with 62Gi allocatable",
    correction="a new checkpoint, written by kubelet after a drain",
    source="https://kep.k8s.io/6232",
    stops_kubelet=True,
)
NODE_SET_DIFFERS = CHECKPOINT.add(
    "node-set-differs",
    severity=Severity.ERROR,
    summary="The machine's NUMA nodes differ from those in the checkpoint.",
    cause="The instance type, or the firmware setting for NUMA or sub-NUMA clustering, changed.",
    fix="Restore the NUMA topology, or drain the node and move the checkpoint aside.",
    example="the checkpoint records two NUMA nodes, but the machine has one",
    correction="the firmware setting restored, so that the machine has two NUMA nodes",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
ASSIGNMENT_COUNT_DIFFERS = CHECKPOINT.add(
    "assignment-count-differs",
    severity=Severity.ERROR,
    summary="A NUMA node's assignment count does not match the pod entries.",
    cause="The PodLevelResourceManagers feature gate changed, or the file was edited.",
    fix="Restore the feature gate, or drain the node and move the checkpoint aside.",
    example="`numberOfAssignments` is 2, but the NUMA node has one pod entry",
    correction="the PodLevelResourceManagers gate set as it was when kubelet wrote the file",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
CELLS_DIFFER = CHECKPOINT.add(
    "cells-differ",
    severity=Severity.ERROR,
    summary="A NUMA node's recorded group (`cells`) does not match the pod entries.",
    cause="A pod that spans NUMA nodes joins them into a group. Either groups overlap, or "
    "the file was edited.",
    fix="Drain the node and move the checkpoint aside.",
    example="`cells` is `[0, 1]`, but no pod spans both NUMA nodes",
    correction="a new checkpoint, written by kubelet after a drain",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
RESOURCE_SET_DIFFERS = CHECKPOINT.add(
    "resource-set-differs",
    severity=Severity.ERROR,
    summary="A NUMA node's hugepage sizes differ from those in the checkpoint.",
    cause="The kernel was booted with different hugepage sizes.",
    fix="Restore the kernel command line, or drain the node and move the checkpoint aside.",
    example="`hugepages-1Gi` is recorded, and the kernel has only `hugepages-2Mi`",
    correction="`hugepagesz=1G` back on the kernel command line",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
TOTAL_DIFFERS = CHECKPOINT.add(
    "total-differs",
    severity=Severity.ERROR,
    summary="A NUMA node's total memory or hugepage count differs from the checkpoint.",
    cause="Usually KASLR: after a reboot, the kernel image occupies memory on a different "
    "NUMA node. A changed number of hugepages also has this code. Only the Static policy is "
    "affected.",
    fix="Stop kubelet and run `memqos rebaseline-checkpoint --write`, which writes nothing"
    " if there are other differences. To prevent the failure, enable "
    "`memqos-rebaseline.service`.",
    example="NUMA node 0 has 36.8Mi less memory than the checkpoint records",
    correction="a re-baselined checkpoint that records the current size of NUMA node 0",
    source="https://github.com/kubernetes/kubernetes/issues/131253",
    stops_kubelet=True,
)
SYSTEM_RESERVED_DIFFERS = CHECKPOINT.add(
    "system-reserved-differs",
    severity=Severity.ERROR,
    summary="`reservedMemory` has changed since the checkpoint was written.",
    cause="kubelet does not update the checkpoint when its configuration changes.",
    fix="Restore the values that `memqos validate-checkpoint` prints, or drain the node "
    "and move the checkpoint aside.",
    example="the checkpoint reserves 1Gi on NUMA node 0, but the configuration reserves 2Gi",
    correction="a configuration that reserves 1Gi on NUMA node 0 again",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
ALLOCATABLE_DIFFERS = CHECKPOINT.add(
    "allocatable-differs",
    severity=Severity.ERROR,
    summary="A NUMA node's allocatable memory changed by a different amount than its total.",
    cause="The number of hugepages changed. Hugepages are subtracted from allocatable memory.",
    fix="Restore the number of hugepages, or drain the node and move the checkpoint aside.",
    example="the checkpoint records 512 hugepages, but the NUMA node has 1024",
    correction="`nr_hugepages` of the NUMA node set back to 512",
    source="https://kep.k8s.io/6232",
    stops_kubelet=True,
)
GROUP_FREE_DIFFERS = CHECKPOINT.add(
    "group-free-differs",
    severity=Severity.ERROR,
    summary="A NUMA group's recorded free memory does not match the pod entries.",
    cause="The assignments in the file are inconsistent with its machine state.",
    fix="Drain the node and move the checkpoint aside.",
    example="`free` is 0, but no pod is assigned memory",
    correction="a new checkpoint, written by kubelet after a drain",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
GROUP_RESERVED_DIFFERS = CHECKPOINT.add(
    "group-reserved-differs",
    severity=Severity.ERROR,
    summary="A NUMA group's recorded reserved memory does not match the pod entries.",
    cause="The assignments in the file are inconsistent with its machine state.",
    fix="Drain the node and move the checkpoint aside.",
    example="`reserved` is 4Gi, but pods are assigned 2Gi",
    correction="a new checkpoint, written by kubelet after a drain",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
MEMORY_TABLE_INCONSISTENT = CHECKPOINT.add(
    "memory-table-inconsistent",
    severity=Severity.ERROR,
    summary="The values recorded for a NUMA node contradict each other.",
    cause="The file was edited. A kubelet with KEP-6232 checks this before it tolerates drift.",
    fix="Restore the file from a backup, or drain the node and move the checkpoint aside.",
    example="`reserved` exceeds `allocatable`",
    correction="the file restored from a backup",
    source="https://kep.k8s.io/6232",
    stops_kubelet=True,
)
HUGEPAGES_DIFFER = CHECKPOINT.add(
    "hugepages-differ",
    severity=Severity.ERROR,
    summary="A NUMA node's hugepage count differs from the checkpoint. No tolerance "
    "applies to hugepages.",
    cause="`nr_hugepages` or the kernel command line changed, or there was too little "
    "contiguous memory at boot. Without a drift tolerance, the code is `total-differs`.",
    fix="Restore the number of hugepages and restart kubelet, or drain the node and move "
    "the checkpoint aside.",
    example="the checkpoint records 512 hugepages, but the NUMA node has 500",
    correction="`nr_hugepages` of the NUMA node set back to 512",
    source="https://kep.k8s.io/6232",
    stops_kubelet=True,
)
CHECKPOINT_CORRUPT = CHECKPOINT.add(
    "checkpoint-corrupt",
    severity=Severity.ERROR,
    summary="The checkpoint's checksum does not match its content.",
    cause="The file was edited, was damaged on disk, or was written by an incompatible "
    "kubelet version.",
    fix="Restore the file from a backup, or move the checkpoint aside. Under the Static "
    "policy, drain the node first.",
    example="`checkpoint is corrupted`",
    correction="the file restored from a backup",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
CHECKPOINT_INVALID_JSON = CHECKPOINT.add(
    "checkpoint-invalid-json",
    severity=Severity.ERROR,
    summary="kubelet cannot parse the checkpoint as JSON.",
    cause="The file is empty or truncated, for example after a power failure or on a full disk.",
    fix="Restore the file from a backup, or move the checkpoint aside. Under the Static "
    "policy, drain the node first.",
    example="`unexpected end of JSON input`",
    correction="the file restored from a backup",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
POLICY_MISMATCH = CHECKPOINT.add(
    "policy-mismatch",
    severity=Severity.ERROR,
    summary="The checkpoint was written with a different `memoryManagerPolicy`.",
    cause="The policy changed, but the old checkpoint was kept.",
    fix="Restore the policy, or drain the node and move the checkpoint aside.",
    example='`configured policy "Static" differs from state checkpoint policy "None"`',
    correction="`memoryManagerPolicy` set back to the policy in the checkpoint",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
KUBELET_WOULD_PANIC = CHECKPOINT.add(
    "kubelet-would-panic",
    severity=Severity.ERROR,
    summary="kubelet panics because the checkpoint has null instead of an object.",
    cause="The file was edited.",
    fix="Restore the file from a backup, or drain the node and move the checkpoint aside.",
    example='`"machineState":{"0":null}`',
    correction="the file restored from a backup",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
    stops_kubelet=True,
)
CONFIG_INVALID = CHECKPOINT.add(
    "config-invalid",
    severity=Severity.ERROR,
    summary="kubelet rejects its configuration.",
    cause="The field named in the message has an invalid value.",
    fix="Set the fields that `memqos validate-checkpoint` prints.",
    example='`cannot reserve "gpu" resource`',
    correction="the resource removed from the reservation",
    source="https://kubernetes.io/docs/reference/config-api/kubelet-config.v1beta1/",
    stops_kubelet=True,
)
CPU_MANAGER_STATE = CHECKPOINT.add(
    "cpu-manager-state",
    severity=Severity.ERROR,
    summary="kubelet exits because the CPU Manager rejects `cpu_manager_state` or its own "
    "configuration.",
    cause="`cpuManagerPolicy`, the reserved CPUs or the online CPUs changed since the file"
    " was written.",
    fix="Undo the change, or move `cpu_manager_state` aside. If the old or new policy is "
    "static, drain the node first.",
    example="the file records CPUs 0-7, but the instance was resized to 16 CPUs",
    correction="a new `cpu_manager_state`, written by kubelet after a drain",
    source="https://kubernetes.io/docs/tasks/administer-cluster/cpu-management-policies/",
    stops_kubelet=True,
)
ORDER_DEPENDENT = CHECKPOINT.add(
    "order-dependent",
    severity=Severity.WARNING,
    summary="kubelet accepts the checkpoint at some starts, and can reject it at others.",
    cause="Pinned pods use overlapping NUMA groups, and kubelet restores the pods' "
    "assignments in random order.",
    fix="Drain the node and move the checkpoint aside.",
    example="one pod pinned to NUMA node 0, and another to NUMA nodes 0 and 1",
    correction="a new checkpoint, written by kubelet after a drain",
    source="memqos",
)
REBASELINE_REFUSED = CHECKPOINT.add(
    "rebaseline-refused",
    severity=Severity.ERROR,
    summary="memqos refused to re-baseline the checkpoint, and changed nothing.",
    cause="kubelet may be running, the file cannot be replaced safely, the checkpoint has a field "
    "that memqos does not know and would erase, or kubelet could still reject the repaired "
    "checkpoint.",
    fix="Run the command again while kubelet is stopped. If it still refuses, "
    "`memqos validate-checkpoint` shows what else can be done.",
    example="a re-baseline while kubelet is running",
    correction="a re-baseline after `systemctl stop kubelet`",
    source="memqos",
)

STAYS_DOWN = REBOOT.add(
    "stays-down",
    severity=Severity.WARNING,
    summary="kubelet may not start after a reboot.",
    cause="The Static policy requires each NUMA node to keep its exact size, which a reboot can "
    "change. The node has no drift tolerance and no re-baseline unit. This does not apply if the "
    "node deletes the checkpoint at boot, as OpenShift does. A percentage for `memory.available` "
    "in `evictionHard` is a risk on every Static node, because the required `reservedMemory` "
    "then changes with the node's size.",
    fix="Enable `memqos-rebaseline.service`, and use a fixed size in `evictionHard`.",
    example="`memoryManagerPolicy: Static` without `memqos-rebaseline.service`",
    correction="`systemctl enable memqos-rebaseline.service`",
    source="https://github.com/kubernetes/kubernetes/issues/131253",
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
RESERVATION_REJECTED = SIZING.add(
    "reservation-rejected",
    severity=Severity.ERROR,
    summary="kubelet accepts no `reservedMemory` for these reservations.",
    cause="An amount is invalid, or the total does not fit on the selected NUMA nodes.",
    fix="Correct `systemReserved`, `kubeReserved` or `evictionHard`, or reserve memory on more "
    "NUMA nodes.",
    example="`systemReserved: {memory: 20Gi}` on a 4Gi node",
    correction="`systemReserved: {memory: 1Gi}`",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
)
POD_REJECTED = SIZING.add(
    "pod-rejected",
    severity=Severity.ERROR,
    summary="kubelet would not admit a Guaranteed pod of this size.",
    cause="No set of NUMA nodes that the topology policy allows has enough free memory.",
    fix="Run the pod on another node, or after the pods that block it have ended. If none does, "
    "request less memory.",
    example="a 200Gi pod on a node with two NUMA nodes of 64Gi",
    correction="a 100Gi pod",
    source="https://kubernetes.io/docs/tasks/administer-cluster/memory-manager/",
)
