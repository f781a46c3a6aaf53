"""What stays behind: cgroup files after a kubelet restart, a roll-back, a resize.

A plan says what kubelet writes; this says when. Files of running pods and containers change only
where kubelet or the runtime writes them again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from memqos.cgroup import MOUNT
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.findings import (
    Finding,
    FindingCode,
    NextStep,
    Severity,
    configure,
    write,
)
from memqos.memory_qos.model import KERNEL_DEFAULTS, Plan, PlanChange, PlannedCgroup, When
from memqos.versions import (
    Feature,
    kubelet_has,
)


def changes_between(old: Plan, new: Plan) -> tuple[PlanChange, ...]:
    """Compare a node whose pods were all started under one plan with the kubelet of another."""
    now, then = ({cgroup.role: cgroup for cgroup in plan.cgroups} for plan in (old, new))
    changes = []
    for role, cgroup in {**now, **then}.items():
        written, planned = (of[role].files if role in of else {} for of in (now, then))
        for file, default in KERNEL_DEFAULTS.items():
            # What a plan writes counts as managed, and only that can be compared.
            if file not in written and file not in planned:
                continue
            before = written.get(file, default) if role in now else None
            after = planned.get(file, default) if role in then else None
            if before == after:
                continue
            when = _when(cgroup, file, written, new.config)
            if before is None or after is None:
                when = When.KUBELET_START if before is None else When.NEVER
            changes.append(PlanChange(role, cgroup.path, file, before, after, when))
    return tuple(changes)


def _when(
    planned: PlannedCgroup, file: str, written: Mapping[str, str], config: MemoryQOSConfig
) -> When:
    """Return the first event after which a file has its new value.

    What the new kubelet leaves out stays as it is until the cgroup is made again.
    """
    is_written = file in planned.files
    if planned.container is not None:
        return When.RESIZE if is_written else When.CONTAINER_RESTART
    if planned.pod is None:
        return When.KUBELET_START if is_written else When.NEVER
    # Only what kubelet looks at makes it write a pod's cgroup; 1.36 then writes the limit alone.
    before = written.get("memory.max", KERNEL_DEFAULTS["memory.max"])
    follows = planned.files.get("memory.max", before) != before or kubelet_has(
        config.release, Feature.REQUEST_RESIZE
    )
    if is_written and follows and (config.is_beta or file == "memory.max"):
        return When.RESIZE
    return When.POD_RECREATE


def change_findings(
    old: MemoryQOSConfig,
    new: MemoryQOSConfig,
    changes: Iterable[PlanChange],
    *,
    node: str | None = None,
) -> Iterator[Finding]:
    """Yield what a change of configuration or release leaves behind on a running node.

    Args:
        old: what runs now.
        new: what kubelet will start with.
        changes: of the plans, from `compare_plans`.
        node: its name, None if unknown.
    """
    dropped = old.enabled and old.factor is not None and new.enabled and new.factor is None
    if dropped and old.kubelet.memory_throttling_factor is None:
        yield _warning(
            FindingCode.THROTTLING_DROPPED,
            f"memoryThrottlingFactor is not set: its default is {old.factor} in 1.{old.release}, "
            f"and null in 1.{new.release}, which then writes no memory.high",
            configure("this keeps the throttling", memoryThrottlingFactor=old.factor),
        )
    throttled, unprotected = 0, 0
    for change in changes:
        kind = change.role.partition(":")[0]
        if change.when is When.KUBELET_START:
            continue
        if kind == "container" and change.file == "memory.high":
            throttled += change.before != "max"
        elif change.file in ("memory.min", "memory.low"):
            if kind == "pod":
                unprotected += change.before == "0"
            elif change.when is When.NEVER and change.before != "0":
                yield _warning(
                    FindingCode.STALE_PROTECTION,
                    f"{change.path} keeps {change.file}={change.before}, and it stays effective: "
                    "kubelet does not reset it (kubernetes/kubernetes#138436, #138471)",
                    write(
                        "run it on the node once kubelet has started",
                        (f"{MOUNT}/{change.path}/{change.file}", change.after or 0),
                    ),
                )
    drain = NextStep(
        explanation="drain the node before kubelet starts with this: new pods have the new values",
        command=f"kubectl drain {node or 'NODE'} --ignore-daemonsets",
    )
    if throttled:
        yield _warning(
            FindingCode.STALE_THROTTLING,
            "running containers stay throttled at their old memory.high until they are "
            f"resized or restart: {throttled} (kubernetes/kubernetes#139377); CRI-O before March "
            "2026 resizes none (cri-o/cri-o#9816)",
            drain,
        )
    if unprotected:
        yield _warning(
            FindingCode.PROTECTION_DELAYED,
            "running pods get no protection until they are recreated, as kubelet "
            f"writes the cgroups of new pods only: {unprotected} (kubernetes/kubernetes#137674)",
            drain,
        )


def _warning(code: FindingCode, message: str, step: NextStep) -> Finding:
    return Finding(code=code, severity=Severity.WARNING, message=message, next=step)
