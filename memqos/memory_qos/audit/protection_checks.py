"""Find ineffective, overcommitted and contradictory protection in a cgroup tree."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.qos import ADVISED_RATIO
from memqos.base.quantity import format_bytes
from memqos.cgroup.paths import container_scope
from memqos.cgroup.values import MAX
from memqos.manifests.pods.pod import Pod, is_resizing
from memqos.memory_qos.advice import is_systemd_cgroup, unit_changes
from memqos.memory_qos.audit.audited import PROTECTION, AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.value_checks import LEFTOVERS, allow_for_delay, check_leftovers
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS, role_kind
from memqos.memory_qos.plan.node.side_effects import guaranteed_losses, with_side_effects
from memqos.memory_qos.plan.sizes.min_advice import lower_min, node_wide_fix, use_soft_policy
from memqos.memory_qos.plan.sizes.pod_edits import resize, rollout_past
from memqos.memory_qos.rollout import unless_request_is_lowered
from memqos.reporting.advice import Advice, fix, no_action, with_changes, with_remark
from memqos.reporting.findings import Finding
from memqos.reporting.resize import LOWER_REQUEST, SET_MEMORY_HIGH, SET_MEMORY_LOW, SET_MEMORY_MIN
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


_LOWER_REQUESTS = resize(
    None,
    "Move pods to other nodes, or lower their resources.requests.memory.",
    LOWER_REQUEST,
    for_any_pod=True,
)


def protection_findings(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Check a cgroup's actual protection and limits, regardless of who set them."""
    yield from _check_limited_by_ancestor(cgroup, node)
    # crun runs a container in `ID.scope/container`. Skip that child, because its limits have been
    # merged into those of `ID.scope`, and the container would be reported twice.
    if container_scope(cgroup.path) == cgroup.path:
        yield from _check_high(cgroup)
    yield from _check_min_equals_max(cgroup, node)
    yield from _check_overcommit(cgroup, node)
    yield from _check_allocatable(cgroup, node)
    yield from _check_inherited_min(cgroup, node)


def _check_limited_by_ancestor(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    protection = node.protected[cgroup.path]
    page_size = node.plan.node.page_size
    for file in PROTECTION:
        is_unknown = cgroup.desired is None or file in cgroup.unchecked
        may_be_planned = is_unknown and cgroup.role != ""  # kubelet manages this cgroup.
        is_planned = (cgroup.desired or {}).get(file, "0") != "0"
        if not (is_planned or may_be_planned):
            continue
        is_min = file == "memory.min"
        effective = protection.effective_min if is_min else protection.effective_low
        claim = protection.claimed_min if is_min else protection.claimed_low
        if effective is None or effective >= claim:
            continue
        # Without an expected value, or during a resize, report only protection with no effect.
        may_be_reduced = may_be_planned or (node.is_resizing and cgroup.pod is not None)
        if may_be_reduced and effective != 0:
            continue
        setting = cgroup.sizes[file] // page_size * page_size
        ancestor = _limiting_ancestor(cgroup, file, claim, node)
        available = node.by_path[ancestor].sizes[file] if ancestor in node.by_path else 0
        yield Finding(
            rule=rules.INEFFECTIVE_ANCESTOR,
            cause=(ancestor, file),
            severity=Severity.ERROR,
            path=cgroup.path,
            evidence={
                "file": file,
                "expected": str(claim),
                "actual": str(effective),
                "ancestor": ancestor,
            },
            message=f"{file} ({format_bytes(setting)}) protects {format_bytes(effective)} "
            f"instead of {format_bytes(claim)}. The protection is limited by the ancestor cgroup "
            f"{ancestor}, where {file} is {format_bytes(available)}.",
            advice=_protect_parent(ancestor, file, node),
        )


def _limiting_ancestor(cgroup: AuditedCgroup, file: str, claim: int, node: AuditedNode) -> str:
    """Return the ancestor that limits a cgroup's protection.

    Prefer the nearest ancestor that protects less than `claim` bytes. Otherwise, use the nearest
    ancestor that protects less than its children do in total. The default is the parent.
    """
    overcommitted = None
    path = cgroup.parent
    while ancestor := node.by_path.get(path):
        if ancestor.sizes[file] < claim:
            return path
        if overcommitted is None and ancestor.sizes[file] < node.claims[path, file]:
            overcommitted = path
        path = ancestor.parent
    return overcommitted or cgroup.parent


def _protect_parent(path: str, file: str, node: AuditedNode) -> Advice:
    """Advise on a cgroup that has less protection than its children."""
    cgroup = node.by_path.get(path)
    role = "" if cgroup is None else cgroup.role
    if role in (KUBEPODS, BURSTABLE):
        return _protect_total(node.by_path[path], file, node)
    if role_kind(role) == "pod":
        return fix("Recreate the pod, so that kubelet updates the pod's cgroup.")
    unit = ", such as in a systemd unit" if is_systemd_cgroup(path) else ""
    advice = fix(
        f"kubelet does not manage {path}. Raise its {file} where it is configured{unit}. "
        "If it contains kubepods, you can also remove cgroupRoot.",
        setting="cgroupRoot",
    )
    change = SET_MEMORY_MIN if file == "memory.min" else SET_MEMORY_LOW
    return with_changes(advice, *unit_changes(path, change))


def _protect_total(cgroup: AuditedCgroup, file: str, node: AuditedNode) -> Advice:
    """Advise on kubepods or the Burstable cgroup, where kubelet writes the sum of the requests."""
    if not node.has_usable_config:
        advice = fix(
            "Run memqos again with the kubelet configuration. Either the values are left over "
            "from a rollback, or kubelet has failed to protect the parent cgroup."
        )
    elif cgroup.role == KUBEPODS and file == "memory.low" and not node.plan.config.is_beta:
        return fix(
            "Upgrade kubelet to 1.37 or later, which protects kubepods "
            "(kubernetes/kubernetes#140267)."
        )
    else:
        advice = fix(
            "Check that kubelet uses this configuration. If it does, check its log, because it "
            "should update the parent cgroup every minute."
        )
    return allow_for_delay(advice, cgroup, file)


def _check_high(cgroup: AuditedCgroup) -> Iterator[Finding]:
    """Compare a cgroup's memory.high with its protection and its limit."""
    if cgroup.is_stale("memory.high"):
        return  # `value_findings` already reports that the file should have no value.
    protected = max(cgroup.sizes[file] for file in PROTECTION)
    high, limit = cgroup.sizes["memory.high"], cgroup.sizes["memory.max"]
    if limit <= high < MAX:
        yield Finding(
            rule=rules.HIGH_NOT_BELOW_MAX,
            cause=(cgroup.path, "memory.high"),
            severity=Severity.INFO,
            path=cgroup.path,
            evidence={"file": "memory.high", "actual": str(high)},
            message=f"memory.high ({format_bytes(high)}) has no effect because it is not below "
            f"memory.max ({format_bytes(limit)}).",
            advice=no_action("Throttling requires a memoryThrottlingFactor below 1."),
        )
    if high < protected:
        yield Finding(
            rule=rules.HIGH_BELOW_PROTECTION,
            cause=(cgroup.path, "memory.high"),
            severity=Severity.ERROR,
            path=cgroup.path,
            evidence={"file": "memory.high", "actual": str(high)},
            message=f"memory.high ({format_bytes(high)}) throttles the cgroup before it can use "
            f"its protected memory ({format_bytes(protected)}).",
            advice=fix(
                rules.HIGH_BELOW_PROTECTION.advice.explanation,
                changes=unit_changes(cgroup.path, SET_MEMORY_HIGH),
            ),
        )


def _check_min_equals_max(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    """Check whether memory.min prevents reclaiming page cache when a limit is reached.

    When a cgroup reaches its limit, only the memory.min of its children prevents reclaim. If the
    children are unknown, the cgroup's own memory.min is checked instead.
    """
    minimum, limit = cgroup.sizes["memory.min"], cgroup.sizes["memory.max"]
    is_filled = node.is_filled_by_children(cgroup)
    if not is_filled and not 0 < minimum == limit < MAX:
        return
    parent = node.by_path.get(cgroup.parent)
    if (
        parent is not None
        and parent.kind in ("pod", "container")
        and node.is_filled_by_children(parent)
    ):
        return  # Already reported for the pod.
    children = node.children.get(cgroup.path, ())
    is_stale = any(
        item.is_leftover("memory.min", node.plan.config) for item in (cgroup, *children)
    )
    # A memory.min at the limit is harmless if the children protect less. It still counts if the
    # cgroup is not a container and the tree shows no children, or if a kill may have removed the
    # protected container. If the value is a leftover, a restarted container will not get it again.
    blocks_reclaim = (
        is_filled
        or node.is_filled_by_itself(cgroup)
        or (not is_stale and _was_killed(cgroup, node))
    )
    message = f"memory.min equals the {format_bytes(limit)} limit."
    if blocks_reclaim:
        severity = Severity.WARNING
        summary = rules.MIN_EQUALS_MAX.clause
        message += (
            " The kernel therefore cannot reclaim page cache, and cached files that fill the "
            "limit can cause an OOM kill."
        )
        advice = check_leftovers(node) if is_stale else _lower_min(cgroup, node)
    else:
        severity = Severity.INFO
        summary = "a cgroup's memory.min equals its limit"
        advice = no_action(
            "The kernel can reclaim page cache as long as the child cgroups protect less than the "
            "limit."
        )
    yield Finding(
        rule=rules.MIN_EQUALS_MAX,
        cause=LEFTOVERS if is_stale else None,
        severity=severity,
        path=cgroup.path,
        evidence={
            "file": "memory.min",
            "expected": str(limit),
            "actual": str(node.claims[cgroup.path, "memory.min"] if is_filled else minimum),
        },
        message=message,
        summary=summary,
        named_in_summary=None if blocks_reclaim else "memory.min",
        advice=advice,
    )


def _was_killed(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    """Return whether a pod ran out of memory at its own limit, on a node that sets protection.

    A killed container has no cgroup that would show its memory.min until it restarts.
    """
    protects = cgroup.kind == "pod" and node.has_usable_config and node.plan.config.protects
    return protects and cgroup.stat("oom", "memory.events.local") > 0


def _lower_min_of_listed_pod(pod: Pod, cgroup: AuditedCgroup, node: AuditedNode) -> Advice:
    replicas = node.workloads.replicas_of(pod)
    newest = replicas.with_newest_sizes(pod)
    advice = with_side_effects(lower_min(node.plan, newest), node.plan, newest)
    if use_soft_policy(node.plan):  # That fix changes kubelet instead of the workload.
        return advice
    advice = unless_request_is_lowered(advice, pod, replicas)
    return with_changes(advice, *rollout_past(pod)) if _was_killed(cgroup, node) else advice


def _lower_min(cgroup: AuditedCgroup, node: AuditedNode) -> Advice:
    if cgroup.pod is not None:
        return _lower_min_of_listed_pod(node.pods[cgroup.pod], cgroup, node)
    if cgroup.kind in ("pod", "container"):
        advice = resize(
            None,
            "Set the pod's memory request below its limit, with resources.requests.memory at "
            f"{ADVISED_RATIO:.0%} of the limit.",
            LOWER_REQUEST,
            for_any_pod=True,
            side_effects=_burstable_effects(node),
        )
        if not node.has_usable_config:
            return advice
        alternative = node_wide_fix(node.plan.config)
        return use_soft_policy(node.plan) or evolve(advice, alternative=alternative)
    if cgroup.role == KUBEPODS:
        return _LOWER_REQUESTS
    setting = "MemoryMin= in its systemd unit" if is_systemd_cgroup(cgroup.path) else "memory.min"
    advice = fix(
        "Keep memory.min below the limit. If kubelet enforces a reservation on this cgroup, "
        "remove it from enforceNodeAllocatable.",
        setting="enforceNodeAllocatable",
    )
    advice = with_remark(advice, f"Otherwise, lower {setting}.")
    return with_changes(advice, *unit_changes(cgroup.path, SET_MEMORY_MIN))


def _burstable_effects(node: AuditedNode) -> Iterator[str]:
    yield "If the pod is Guaranteed, this change will make it Burstable."
    if not node.has_usable_config:
        yield (
            "Depending on the kubelet configuration, the pod may then be throttled and may lose "
            "CPU and NUMA pinning."
        )
        return
    yield from guaranteed_losses(node.plan.config.kubelet)
    if node.plan.config.throttles and node.plan.config.factor != 1:
        yield "The kernel will throttle a container if its usage exceeds memory.high."


def _check_overcommit(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    # A resize updates a parent and its children at different times, so the children can briefly
    # claim more than the parent has.
    if node.is_resizing and cgroup.role in (KUBEPODS, BURSTABLE):
        return
    if (pod := node.manifest(cgroup)) and is_resizing(pod):
        return
    for file in PROTECTION:
        setting = cgroup.sizes[file]
        claimed = node.claims[cgroup.path, file]
        if setting and claimed > setting and not cgroup.is_stale(file):
            yield Finding(
                rule=rules.PROTECTION_OVERCOMMIT,
                cause=(cgroup.path, file),
                severity=Severity.WARNING,
                path=cgroup.path,
                evidence={"file": file, "expected": str(claimed), "actual": str(setting)},
                message=f"{file} is {format_bytes(setting)}, but the child cgroups claim "
                f"{format_bytes(claimed)}. Each child gets only a proportional share.",
                advice=_protect_parent(cgroup.path, file, node),
            )


def _check_allocatable(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    allocatable = node.plan.allocatable
    if cgroup.role != KUBEPODS or allocatable.absolute is None or allocatable.status is None:
        return
    setting = cgroup.sizes["memory.min"]
    # `absolute` is the capacity minus the reservations. `status` is what the scheduler can use,
    # which also excludes the eviction threshold and hugepages.
    if setting > min(allocatable.absolute, allocatable.status):
        exceeds_absolute = setting > allocatable.absolute
        limit = allocatable.absolute if exceeds_absolute else allocatable.status
        yield Finding(
            rule=rules.PROTECTION_EXCEEDS_ALLOCATABLE,
            cause=(cgroup.path, "memory.min"),
            severity=Severity.ERROR if exceeds_absolute else Severity.WARNING,
            path=cgroup.path,
            evidence={"file": "memory.min", "expected": str(limit), "actual": str(setting)},
            message=f"memory.min ({format_bytes(setting)}) exceeds node allocatable memory "
            f"({format_bytes(limit)}).",
            advice=_LOWER_REQUESTS,
        )


def _check_inherited_min(cgroup: AuditedCgroup, node: AuditedNode) -> Iterator[Finding]:
    if cgroup.role not in (BURSTABLE, BESTEFFORT) or cgroup.usage is None:
        return
    protection = node.protected[cgroup.path]
    effective = protection.effective_min or 0
    if effective > protection.claimed_min:
        yield Finding(
            rule=rules.PROTECTION_LEAK,
            severity=Severity.INFO,
            path=cgroup.path,
            evidence={
                "file": "memory.min",
                "expected": str(protection.claimed_min),
                "actual": str(effective),
            },
            message=f"The cgroup inherits {format_bytes(effective)} of its parent's unused "
            "memory.min (memory_recursiveprot).",
            advice=no_action("The kernel shares unused protection with sibling cgroups."),
        )
