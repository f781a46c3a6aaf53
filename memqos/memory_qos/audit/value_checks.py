"""An audit's findings about values: what kubelet writes against what is there."""

from __future__ import annotations

from collections.abc import Iterator

from memqos.cgroup import parse_size
from memqos.memory_qos.audit.expected import PROTECTION, SIZES, AuditedCgroup, AuditedNode
from memqos.memory_qos.calculator import page_floor
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.findings import Finding, FindingCode, NextStep, Severity, write
from memqos.memory_qos.model import (
    BESTEFFORT,
    BURSTABLE,
    KERNEL_DEFAULTS,
    KUBE_RESERVED,
    KUBEPODS,
    SYSTEM_RESERVED,
)


_QOS = (*PROTECTION, "memory.high")
_OOM_GROUP = "memory.oom.group"
# Writing these can throttle or kill.
_LIMITS = ("memory.high", "memory.max")
_RESERVED = (SYSTEM_RESERVED, KUBE_RESERVED)


def value_findings(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Compare a cgroup's files with what kubelet writes there."""
    desired, actual = cgroup.desired, cgroup.actual
    if desired is None:
        return
    if actual is None:
        yield Finding(
            code=FindingCode.CGROUP_MISSING,
            severity=Severity.ERROR,
            path=cgroup.path,
            pod=cgroup.pod,
            container=cgroup.container,
            message="the cgroup does not exist",
            next=_missing(cgroup),
        )
        return
    page_size = node.plan.node.page_size
    floors = {
        file: KERNEL_DEFAULTS[file]
        if desired.get(file) is None
        else page_floor(desired[file], page_size)
        for file in SIZES
    }
    written = [file for file in _QOS if floors[file] != KERNEL_DEFAULTS[file]]
    none_written = all(actual.get(file) == KERNEL_DEFAULTS[file] for file in written)
    for file in SIZES:
        if file in cgroup.unjudged:
            continue
        wanted, got = desired.get(file), actual.get(file)
        if got is None:
            if wanted is not None:
                yield Finding(
                    code=FindingCode.FILE_MISSING,
                    severity=Severity.ERROR,
                    path=cgroup.path,
                    file=file,
                    expected=wanted,
                    message=f"there is no {file}",
                    next=write(
                        "enable the memory controller in the parents",
                        (node.file(cgroup.parent, "cgroup.subtree_control"), "+memory"),
                    ),
                )
        elif got == floors[file]:
            continue
        elif floors[file] == KERNEL_DEFAULTS[file]:
            yield _stale(cgroup, file, wanted, got, node)
        elif got == KERNEL_DEFAULTS[file]:
            why = _when_missing(cgroup, none_written=none_written and len(written) > 1)
            yield _wrong(cgroup, file, wanted or "", got, why, node)
        else:
            yield _wrong(cgroup, file, wanted or "", got, _when_different(cgroup), node)
    wanted, got = desired.get(_OOM_GROUP), actual.get(_OOM_GROUP)
    if wanted is not None and got is not None and got != wanted:
        why = "see singleProcessOOMKill in kubelet's configuration; restart the container"
        yield _wrong(cgroup, _OOM_GROUP, wanted, got, why, node)


def _missing(cgroup: AuditedCgroup) -> NextStep:
    if cgroup.pod is None:
        return NextStep(
            explanation="kubelet makes it at its start",
            command="systemctl start kubelet",
            needs_root=True,
        )
    return NextStep(
        explanation="the list may be older than the tree: read both again; if it stays missing, "
        "see kubelet's log",
        command="kubectl get pods -A -o json | memqos audit-cgroups --pods -",
    )


def _wrong(
    cgroup: AuditedCgroup, file: str, wanted: str, got: str, why: str, node: AuditedNode
) -> Finding:
    is_default = got == KERNEL_DEFAULTS[file]
    shown = f"the kernel's default, {got}" if is_default else got
    step = write(f"{why}; or write it now", (node.file(cgroup.path, file), wanted))
    if file in _LIMITS and not _has_room(cgroup, file, wanted):
        step = _start_anew(
            cgroup, node, f"{why}; it uses more than {wanted}, so a write would hurt"
        )
    return Finding(
        code=FindingCode.VALUE_MISSING if is_default else FindingCode.VALUE_DIFFERS,
        severity=Severity.ERROR,
        path=cgroup.path,
        file=file,
        expected=wanted,
        actual=got,
        message=f"{file} should be {wanted} and is {shown}",
        next=step,
    )


def _has_room(cgroup: AuditedCgroup, file: str, wanted: str) -> bool:
    """Return whether a limit can be written without throttling or killing anything."""
    limit = parse_size(wanted)
    return cgroup.sizes[file] < limit or (cgroup.usage is not None and cgroup.usage < limit)


def _start_anew(cgroup: AuditedCgroup, node: AuditedNode, why: str) -> NextStep:
    if cgroup.pod is None:
        name = node.plan.node.name or "NODE"
        return NextStep(explanation=why, command=f"kubectl drain {name} --ignore-daemonsets")
    _, namespace, pod = cgroup.pod.split("/")
    return NextStep(explanation=why, command=f"kubectl -n {namespace} delete pod {pod}")


def _when_missing(cgroup: AuditedCgroup, *, none_written: bool) -> str:
    if cgroup.kind == "container":
        if none_written:
            return (
                "restart the container if it is older than the setting; containerd before 1.6 and "
                "CRI-O before 1.22 write none of them"
            )
        return "restart the container; CRI-O before March 2026 writes nothing on a resize"
    if cgroup.kind == "pod":
        return (
            "recreate the pod: kubelet writes a pod's cgroup only when it creates it "
            "(kubernetes/kubernetes#137674)"
        )
    return "kubelet writes it at its start and each minute: see its log"


def _when_different(cgroup: AuditedCgroup) -> str:
    if cgroup.kind == "container":
        return "the configuration or the resources changed since: restart the container"
    if cgroup.kind == "pod":
        return (
            "recreate the pod: a resize of requests alone does not reach its cgroup "
            "(kubernetes/kubernetes#140262)"
        )
    return (
        "if this is kubelet's configuration, something else writes there: systemd restores its "
        "own values (systemctl show -p MemoryMin -p MemoryLow -p MemoryMax)"
    )


def _stale(
    cgroup: AuditedCgroup, file: str, wanted: str | None, got: str, node: AuditedNode
) -> Finding:
    """Judge a value that is there although none is wanted."""

    def finding(code: FindingCode, severity: Severity, message: str, why: str) -> Finding:
        return Finding(
            code=code,
            severity=severity,
            path=cgroup.path,
            file=file,
            expected=wanted,
            actual=got,
            message=f"{file} {message}",
            next=write(why, (node.file(cgroup.path, file), KERNEL_DEFAULTS[file])),
        )

    cleared = _cleared_by(cgroup, file, node.plan.config)
    if file == "memory.high" and cgroup.kind in ("container", "pod"):
        return finding(
            FindingCode.STALE_HIGH,
            Severity.WARNING,
            f"{got} is left from an earlier configuration and still throttles",
            cleared,
        )
    if file not in PROTECTION or cgroup.role == BESTEFFORT:
        return finding(
            FindingCode.UNEXPECTED,
            Severity.WARNING,
            f"is {got}, and kubelet writes none here: something else did",
            "if it comes back, find what writes it",
        )
    protected = node.protected[cgroup.path]
    is_min = file == "memory.min"
    effective = protected.effective_min if is_min else protected.effective_low
    if effective:
        return finding(
            FindingCode.STALE_PROTECTION_EFFECTIVE,
            Severity.WARNING if cgroup.role in _RESERVED else Severity.ERROR,
            f"{got} is left from an earlier configuration and still protects {effective} bytes",
            cleared,
        )
    return finding(
        FindingCode.STALE_PROTECTION_NEUTRAL,
        Severity.INFO,
        f"{got} is left from an earlier configuration and protects nothing, "
        + ("as nothing is in use" if effective is None else "as an ancestor has none")
        + ("; it still counts at its pod's own limit" if cgroup.kind == "container" else ""),
        cleared,
    )


def _cleared_by(cgroup: AuditedCgroup, file: str, config: MemoryQOSConfig) -> str:
    """Say what clears a value that an earlier configuration left, under the one that runs now."""
    if cgroup.kind == "container":
        # With the gate off a resize carries memory.high=max and neither of the others.
        if (file == "memory.high" and config.is_beta) or (
            file != "memory.high" and config.enabled
        ):
            return "restart, or resize (not on old CRI-O)"
        return "restart"
    if cgroup.kind == "pod":
        return "a new pod"
    if cgroup.role in (KUBEPODS, BURSTABLE):
        if config.enabled and (config.is_beta or (cgroup.role, file) != (KUBEPODS, "memory.low")):
            return "kubelet, within a minute"
        if config.is_beta:
            return "kubelet's start"
        return f"nothing (kubelet 1.{config.release}): write 0 there"
    return "nothing: write 0 there"
