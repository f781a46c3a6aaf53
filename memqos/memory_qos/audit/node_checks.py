"""An audit's findings about the node: its mount, its kernel, its sums."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from memqos._util import counted
from memqos.cgroup import MAX, CgroupTree
from memqos.memory_qos.advice import (
    enable_cgroup_v2,
    no_action,
    while_drained,
    workaround,
    write_file,
)
from memqos.memory_qos.audit.expected import PROTECTION, AuditedCgroup, AuditedNode
from memqos.memory_qos.findings import Finding, FindingCode, Severity
from memqos.memory_qos.hierarchy import stray_containers
from memqos.memory_qos.plan.node_checks import kernel_livelock
from memqos.results import Command, Step


_REMOUNT = ("mount", "-o", "remount,nsdelegate,memory_recursiveprot", "none")


def cgroup_v1(tree: CgroupTree, node_name: str | None) -> Finding:
    """Return the one finding of a node on cgroup v1."""
    return Finding(
        code=FindingCode.CGROUP_HYBRID if tree.hybrid else FindingCode.CGROUP_V1,
        severity=Severity.ERROR,
        message="the memory controller is on cgroup v1, where Memory QoS has no effect",
        advice=enable_cgroup_v2(node_name),
    )


def environment_findings(node: AuditedNode, found: Iterable[Finding]) -> Iterator[Finding]:
    """Judge the node.

    Args:
        node: the node.
        found: what was found of its cgroups.
    """
    # Kata's shim leaves empty ones behind.
    strays = stray_containers(cgroup.path for cgroup in node.cgroups if cgroup.usage != 0)
    if strays:
        yield Finding(
            code=FindingCode.CGROUP_MISSING,
            severity=Severity.ERROR,
            message="containerd does not use kubelet's cgroup driver, systemd: the limits and "
            f"protection of their pods do not reach {counted(len(strays), 'container')}, such as "
            f"{next(iter(strays.values()))}",
            advice=while_drained(
                "Use the systemd driver in containerd.",
                node.plan.node.name,
                Step("Set SystemdCgroup = true for each runtime in containerd's config.toml."),
                Step("Restart containerd and kubelet."),
            ),
        )
    codes = {finding.code for finding in found}
    throttled = codes & {FindingCode.THROTTLED, FindingCode.LIVELOCK_SUSPECTED}
    finite = any(
        cgroup.sizes["memory.high"] < MAX
        or (cgroup.desired or {}).get("memory.high", "max") != "max"
        for cgroup in node.cgroups
    )
    severity = Severity.WARNING if finite else Severity.INFO
    livelock = kernel_livelock(node.plan.node, Severity.ERROR if throttled else severity)
    if livelock is not None:
        yield livelock
    protects = any(cgroup.sizes[file] for cgroup in node.cgroups for file in PROTECTION)
    is_void = FindingCode.INEFFECTIVE_ANCESTOR in codes
    if node.tree.recursive is False and protects and not is_void:
        relying = [cgroup.path for cgroup in node.cgroups if _relies_on_parent(cgroup, node)]
        yield Finding(
            code=FindingCode.RECURSIVEPROT_MISSING,
            severity=Severity.WARNING if relying else Severity.INFO,
            message="cgroup2 is mounted without memory_recursiveprot: a cgroup without a value "
            "of its own gets no protection from its parent"
            + (f", as below {relying[0]} and {len(relying) - 1} more" if relying else ""),
            advice=workaround(
                "Set the mount option until the next reboot.",
                Step(command=Command((*_REMOUNT, node.tree.mount), needs_root=True)),
            ),
        )
    if node.tree.mglru and any(item.effective_low for item in node.protected.values()):
        yield Finding(
            code=FindingCode.LOW_NOT_FLOOR,
            severity=Severity.INFO,
            message="the multi-generational LRU is on: it respects memory.min, but can reclaim "
            "below memory.low",
            advice=no_action("Rely only on memory.min for memory that must stay resident."),
        )
    yield from _promised(node)


def _promised(node: AuditedNode) -> Iterator[Finding]:
    """Compare all hard protection with the machine."""
    capacity = node.plan.node.capacity_bytes
    tops = node.children.get("/", [])
    promised = node.claims["/", "memory.min"]
    if capacity is not None and promised > capacity:
        largest = max(tops, key=lambda cgroup: cgroup.sizes["memory.min"])
        fits = max(0, largest.sizes["memory.min"] - (promised - capacity))
        yield Finding(
            code=FindingCode.PROTECTION_EXCEEDS_ALLOCATABLE,
            severity=Severity.ERROR,
            file="memory.min",
            expected=str(capacity),
            actual=str(promised),
            message=f"the top-level cgroups' memory.min is {promised} bytes together, more than "
            f"the {capacity} the machine has",
            advice=workaround(
                "Lower the largest value until you can reduce reservations or move pods.",
                write_file(node.file(largest.path, "memory.min"), fits),
            ),
        )


def _relies_on_parent(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    """Return whether all that a pod or container uses is in children without values of their own.

    crun's ``container`` below its scope is such, and containers older than the policy.
    """
    if cgroup.kind not in ("pod", "container"):
        return False
    inner = node.children.get(cgroup.path, [])
    return any(child.usage for child in inner) and any(
        cgroup.sizes[file] and not any(child.sizes[file] for child in inner) for file in PROTECTION
    )
