"""An audit's findings about protection and limits: what the values there are worth."""

from __future__ import annotations

from collections.abc import Iterator

from memqos._util import counted
from memqos.cgroup import MAX
from memqos.memory_qos.advice import fix, no_action, workaround, write_file
from memqos.memory_qos.audit.expected import PROTECTION, AuditedCgroup, AuditedNode
from memqos.memory_qos.findings import Finding, FindingCode, Severity
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS
from memqos.memory_qos.plan.pod_checks import lower_requests
from memqos.memory_qos.plan.side_effects import guaranteed_losses, with_side_effects
from memqos.quantity import format_bytes
from memqos.results import Advice


def protection_findings(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Judge the values that a cgroup has, whoever wrote them."""
    yield from _ineffective(cgroup, node)
    yield from _order(cgroup, node)
    yield from _min_equals_max(cgroup, node)
    yield from _overcommit(cgroup, node)
    yield from _leak(cgroup, node)


def _ineffective(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    item = node.protected[cgroup.path]
    page_size = node.plan.node.page_size
    for file in PROTECTION:
        # Where nothing is known to be desired, only a value that is worth nothing is reported.
        unplanned = (cgroup.desired is None or file in cgroup.unchecked) and cgroup.role != ""
        wanted = "?" if unplanned else (cgroup.desired or {}).get(file, "0")
        setting = cgroup.sizes[file] // page_size * page_size
        if wanted in ("0", "max") or not setting:
            continue
        is_min = file == "memory.min"
        effective = item.effective_min if is_min else item.effective_low
        claim = item.claimed_min if is_min else item.claimed_low
        if effective is None or effective >= claim or (unplanned and effective):
            continue
        ancestor = cgroup.parent
        # Up to the first one that is too small for this claim alone, or has nothing itself.
        while ancestor in node.known and node.known[ancestor].sizes[file] >= claim:
            ancestor = node.known[ancestor].parent
        if ancestor not in node.known:  # each is large enough, but its siblings claim as well
            ancestor = cgroup.parent
        above = node.known.get(ancestor)
        yield Finding(
            code=FindingCode.INEFFECTIVE_ANCESTOR,
            severity=Severity.ERROR,
            path=cgroup.path,
            file=file,
            expected=str(claim),
            actual=str(effective),
            ancestor=ancestor,
            message=f"{file} ({format_bytes(setting)}) protects {format_bytes(effective)} "
            f"instead of {format_bytes(claim)}, because {ancestor} has "
            f"{format_bytes(above.sizes[file] if above else 0)}.",
            advice=_protect_parent(ancestor, file, node),
        )


def _protect_parent(path: str, file: str, node: AuditedNode) -> Advice:
    """Advise raising a cgroup's protection to the sum of its children's."""
    cgroup = node.known.get(path)
    role = "" if cgroup is None else cgroup.role
    if role in (KUBEPODS, BURSTABLE) and not node.has_config:
        return fix(
            "Audit again with the kubelet configuration. After a rollback, these values are "
            "only stale; otherwise kubelet has failed to protect the parent."
        )
    if role == KUBEPODS and file == "memory.low" and not node.plan.config.is_beta:
        cause = "kubelet does so from 1.37 on (kubernetes/kubernetes#140267)."
    elif role in (KUBEPODS, BURSTABLE):
        cause = "kubelet should do so every minute, so check its log."
    elif role.startswith("pod:"):
        cause = "kubelet does so when the pod is recreated."
    else:
        cause = "kubelet does not manage it."
    steps = (write_file(target, size) for target, size in _missing(path, file, node))
    return workaround(f"Protect the parent cgroup. {cause}", *steps)


def _missing(path: str, file: str, node: AuditedNode) -> Iterator[tuple[str, int]]:
    """Return what to write, also into ancestors that have too little for it."""
    needed = node.claims[path, file]
    yield node.file(path, file), needed
    while (cgroup := node.known.get(path)) and cgroup.parent in node.known:
        needed += node.claims[cgroup.parent, file] - cgroup.sizes[file]
        path = cgroup.parent
        if path == "/" or node.known[path].sizes[file] >= needed:
            break
        yield node.file(path, file), needed


def _order(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Compare a cgroup's memory.high with its protection and its limit."""
    if cgroup.is_stale("memory.high"):
        return
    high_file = node.file(cgroup.path, "memory.high")
    protected = max(cgroup.sizes[file] for file in PROTECTION)
    high, limit = cgroup.sizes["memory.high"], cgroup.sizes["memory.max"]
    if limit <= high < MAX:
        yield Finding(
            code=FindingCode.HIGH_NOT_BELOW_MAX,
            severity=Severity.INFO,
            path=cgroup.path,
            file="memory.high",
            actual=str(high),
            message=f"memory.high {high} is not below memory.max {limit}: nothing is throttled "
            "before the limit",
            advice=no_action("Throttling requires a memoryThrottlingFactor below 1."),
        )
    if high < protected:
        yield Finding(
            code=FindingCode.HIGH_BELOW_PROTECTION,
            severity=Severity.ERROR,
            path=cgroup.path,
            file="memory.high",
            actual=str(high),
            message=f"memory.high {high} throttles inside the protected {protected} bytes",
            advice=workaround("Remove memory.high.", write_file(high_file, "max")),
        )


def _min_equals_max(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Check whether reclaim at a limit finds all memory protected, including page cache.

    A cgroup's own memory.min does not apply at its own limit; its children's does. Without known
    children, equal values are assumed to have that effect.
    """
    minimum, limit = cgroup.sizes["memory.min"], cgroup.sizes["memory.max"]
    is_filled = _is_filled_by_children(cgroup, node)
    if not is_filled and not 0 < minimum == limit < MAX:
        return
    parent = node.known.get(cgroup.parent)
    if (
        parent is not None
        and parent.kind in ("pod", "container")
        and _is_filled_by_children(parent, node)
    ):
        return  # Already reported for the pod.
    severity = Severity.INFO
    message = f"memory.min equals the {format_bytes(limit)} limit."
    advice = no_action("Page cache can still be reclaimed at this limit.")
    if is_filled or (cgroup.kind != "container" and cgroup.path not in node.children):
        severity = Severity.WARNING
        message += " Page cache cannot be reclaimed and can cause an OOM kill."
        advice = _lower_min(cgroup, node)
    yield Finding(
        code=FindingCode.MIN_EQUALS_MAX,
        severity=severity,
        path=cgroup.path,
        file="memory.min",
        expected=str(limit),
        actual=str(node.claims[cgroup.path, "memory.min"] if is_filled else minimum),
        message=message,
        advice=advice,
    )


def _is_filled_by_children(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    limit = cgroup.sizes["memory.max"]
    applies = cgroup.kind in ("pod", "container") or cgroup.sizes["memory.min"] == limit
    return applies and 0 < limit < MAX and node.claims[cgroup.path, "memory.min"] >= limit


def _lower_min(cgroup: AuditedCgroup, node: AuditedNode) -> Advice:
    children = [item for item in node.children.get(cgroup.path, ()) if item.sizes["memory.min"]]
    if stale := [item for item in (cgroup, *children) if item.is_stale("memory.min")]:
        resets = (write_file(node.file(item.path, "memory.min"), 0) for item in stale)
        return fix("Reset the stale memory.min.", *resets)
    if cgroup.pod is not None:
        pod = node.pods[cgroup.pod]
        return with_side_effects(lower_requests(pod), node.plan, pod)
    if cgroup.kind in ("pod", "container"):
        return fix(
            "Set the pod's memory request below its limit.", side_effects=_burstable_effects(node)
        )
    steps = (
        write_file(node.file(item.path, "memory.min"), item.sizes["memory.min"] * 9 // 10)
        for item in children or [cgroup]
    )
    return workaround("Lower memory.min by 10%.", *steps)


def _burstable_effects(node: AuditedNode) -> Iterator[str]:
    yield "A Guaranteed pod becomes Burstable."
    if not node.has_config:
        yield "Depending on the configuration, it is throttled and loses CPU and NUMA pinning."
        return
    yield from guaranteed_losses(node.plan.config.kubelet)
    if node.plan.config.throttles:
        yield "The pod gets a memory.high and can be throttled."


def _overcommit(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    for file in PROTECTION:
        own, children = cgroup.sizes[file], node.claims[cgroup.path, file]
        if own and children > own and not cgroup.is_stale(file):
            yield Finding(
                code=FindingCode.PROTECTION_OVERCOMMIT,
                severity=Severity.WARNING,
                path=cgroup.path,
                file=file,
                expected=str(children),
                actual=str(own),
                message=f"it has {own} bytes of {file}, and "
                f"{counted(len(node.children[cgroup.path]), 'cgroup')} directly below it "
                f"{children} together: each gets only its share",
                advice=_protect_parent(cgroup.path, file, node),
            )
    allocatable = node.plan.allocatable
    if cgroup.role != KUBEPODS or allocatable.absolute is None or allocatable.status is None:
        return
    own = cgroup.sizes["memory.min"]
    if own > min(allocatable.absolute, allocatable.status):
        over = own > allocatable.absolute
        limit = allocatable.absolute if over else allocatable.status
        yield Finding(
            code=FindingCode.PROTECTION_EXCEEDS_ALLOCATABLE,
            severity=Severity.ERROR if over else Severity.WARNING,
            path=cgroup.path,
            file="memory.min",
            expected=str(limit),
            actual=str(own),
            message=f"memory.min {own} is more than the {limit} bytes allocatable",
            advice=fix("Move pods to other nodes, or lower their requests."),
        )


def _leak(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    if cgroup.role not in (BURSTABLE, BESTEFFORT) or cgroup.usage is None:
        return
    item = node.protected[cgroup.path]
    effective = item.effective_min or 0
    if effective > item.claimed_min:
        yield Finding(
            code=FindingCode.PROTECTION_LEAK,
            severity=Severity.INFO,
            path=cgroup.path,
            file="memory.min",
            expected=str(item.claimed_min),
            actual=str(effective),
            message=f"memory_recursiveprot gives this cgroup {format_bytes(effective)} of hard "
            "protection that its siblings do not use.",
            advice=no_action("The kernel shares unused protection with sibling cgroups."),
        )
