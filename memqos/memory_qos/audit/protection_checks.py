"""An audit's findings about protection and limits: what the values there are worth."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from memqos._util import counted
from memqos.cgroup import MAX
from memqos.memory_qos.audit.expected import PROTECTION, AuditedCgroup, AuditedNode
from memqos.memory_qos.findings import (
    Finding,
    FindingCode,
    NextStep,
    Severity,
    configure,
    set_memory,
    write,
)
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS


def protection_findings(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Judge the values that a cgroup has, whoever wrote them."""
    yield from _ineffective(cgroup, node)
    yield from _order(cgroup, node)
    yield from _full_of_min(cgroup, node)
    yield from _overcommit(cgroup, node)
    yield from _leak(cgroup, node)


def _ineffective(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    item = node.protected[cgroup.path]
    page_size = node.plan.node.page_size
    for file in PROTECTION:
        # Where nothing is known to be desired, only a value that is worth nothing is reported.
        unplanned = cgroup.desired is None and cgroup.role != ""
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
            message=f"{file} {setting} is worth {effective} of the {claim} bytes it claims: "
            f"{ancestor} has {above.sizes[file] if above else 0}",
            next=_give(ancestor, file, node),
        )


def _give(path: str, file: str, node: AuditedNode) -> NextStep:
    """Give a cgroup what its children claim of it."""
    cgroup, config = node.known.get(path), node.plan.config
    role = "" if cgroup is None else cgroup.role
    if role in (KUBEPODS, BURSTABLE) and not config.tiered:
        return configure("kubelet writes it with this", **config.protecting())
    if role == KUBEPODS and file == "memory.low" and not config.is_beta:
        why = "kubelet writes it from 1.37 on (kubernetes/kubernetes#140267)"
    elif role in (KUBEPODS, BURSTABLE):
        why = "kubelet should write it itself each minute: see its log if it stays wrong"
    elif role.startswith("pod:"):
        why = "kubelet writes a pod's cgroup only when it creates it"
    else:
        why = "kubelet writes nothing there"
    return write(why, *_missing(path, file, node))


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
            next=write(
                "it does nothing; to throttle, set a memoryThrottlingFactor below 1",
                (high_file, "max"),
            ),
        )
    if high < protected:
        yield Finding(
            code=FindingCode.HIGH_BELOW_PROTECTION,
            severity=Severity.ERROR,
            path=cgroup.path,
            file="memory.high",
            actual=str(high),
            message=f"memory.high {high} throttles inside the protected {protected} bytes",
            next=write("or restart what holds the old value", (high_file, "max")),
        )


def _full_of_min(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Judge whether reclaim for a limit finds everything protected, page cache included.

    What counts is not the cgroup's own memory.min, which does not protect it from its own limit,
    but its children's. Where they are not known, equal values count as that.
    """
    minimum, limit = cgroup.sizes["memory.min"], cgroup.sizes["memory.max"]
    if limit >= MAX:
        return
    inner = node.children.get(cgroup.path, [])
    claims = node.claims[cgroup.path, "memory.min"]
    in_pod = cgroup.kind in ("pod", "container")
    if inner and claims >= limit and (in_pod or minimum == limit):
        yield Finding(
            code=FindingCode.MIN_EQUALS_MAX,
            severity=Severity.WARNING,
            path=cgroup.path,
            file="memory.min",
            expected=str(limit),
            actual=str(claims),
            message=f"the children's memory.min ({claims}) reaches memory.max ({limit}): page "
            "cache cannot be reclaimed for this limit, and filling it ends in an OOM kill",
            next=_leave_room(cgroup, inner, node),
        )
    elif minimum == limit and minimum:
        above = node.known.get(cgroup.parent)
        claimed = node.claims[cgroup.parent, "memory.min"]
        room = above is not None and above.sizes["memory.max"] > claimed
        harmless = bool(inner) or (cgroup.kind == "container" and room)
        yield Finding(
            code=FindingCode.MIN_EQUALS_MAX,
            severity=Severity.INFO if harmless else Severity.WARNING,
            path=cgroup.path,
            file="memory.min",
            expected=str(limit),
            actual=str(minimum),
            message=f"memory.min equals memory.max ({minimum}): "
            + (
                "reclaim for an ancestor takes nothing from it, reclaim at its own limit does"
                if harmless
                else "page cache cannot be reclaimed where the pod meets its limit first, and "
                "filling it ends in an OOM kill"
            ),
            next=_leave_room(cgroup, inner if cgroup.kind == "pod" and cgroup.pod else (), node),
        )


def _leave_room(
    cgroup: AuditedCgroup, inner: Iterable[AuditedCgroup], node: AuditedNode
) -> NextStep:
    """Lower memory.min by a tenth, in the cgroup or in those below that have one.

    Where the pod is known that is its request; else kubelet's values would be wrong.
    """
    why = "a request below the limit leaves room (Burstable), and so does RuntimeClass overhead"
    holders = [item for item in inner if item.sizes["memory.min"]] or [cgroup]
    sizes = [item.sizes["memory.min"] * 9 // 10 // 4096 * 4096 for item in holders]
    requests = {item.container: size for item, size in zip(holders, sizes) if item.container}
    if cgroup.pod is not None and requests:
        return set_memory(cgroup.pod, why, requests)
    files = [node.file(item.path, "memory.min") for item in holders]
    return write(why, *zip(files, sizes))


def _overcommit(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    for file in PROTECTION:
        own, children = cgroup.sizes[file], node.claims[cgroup.path, file]
        if own and children > own:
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
                next=_give(cgroup.path, file, node),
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
            next=configure(
                "move pods away, as what they request cannot all be kept; or protect nothing",
                **node.plan.config.unprotected(),
            ),
        )


def _leak(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    if cgroup.role not in (BURSTABLE, BESTEFFORT) or cgroup.usage is None:
        return
    item = node.protected[cgroup.path]
    effective = item.effective_min or 0
    if effective > item.claimed_min:
        yield Finding(
            code=FindingCode.PROTECTION_LEAK,
            severity=Severity.WARNING if cgroup.role == BESTEFFORT else Severity.INFO,
            path=cgroup.path,
            file="memory.min",
            expected=str(item.claimed_min),
            actual=str(effective),
            message=f"memory_recursiveprot gives it {effective} bytes of hard protection that its "
            "siblings do not use",
            next=configure(
                "leave it as it is, unless other pods starve: kubelet does so by design; only "
                "without any protection is there nothing to share",
                **node.plan.config.unprotected(),
            ),
        )
