"""Compare two plans, and find the values that stay stale after a configuration change.

Running pods and containers keep their values until kubelet or the runtime writes them again.
A value is the text of a cgroup file, such as ``0`` or ``max``. It is `UNKNOWN` if it depends on
unknown node allocatable memory, and None if kubelet does not manage the cgroup.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from attrs import evolve

from memqos.base.quantity import MAX_INT64
from memqos.base.wording import counted
from memqos.cgroup.values import parse_size
from memqos.kubelet.config import unknown_reservations
from memqos.kubelet.reservations import pods_limit_bytes
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.memory_qos.advice import configure, list_resets, while_drained
from memqos.memory_qos.model import (
    KERNEL_DEFAULTS,
    UNKNOWN,
    BehaviorChange,
    FeatureChange,
    Plan,
    PlanChange,
    role_kind,
)
from memqos.memory_qos.plan.change.room_checks import room_of
from memqos.memory_qos.plan.change.setting_changes import setting_changes
from memqos.memory_qos.updates import When, describe_event, update_event
from memqos.reporting.advice import Advice, Step, edited_fields, fix, step_on_node
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Rule
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.kubelet import K0S_RESTART


def behavior_change(old: Plan, new: Plan) -> BehaviorChange:
    """Compare the effective settings of two plans. The result does not depend on their pods."""
    (old_threshold, old_size), (threshold, size) = _hard_threshold(old), _hard_threshold(new)
    eviction = FeatureChange(old_threshold, threshold, When.KUBELET_START)
    return BehaviorChange(
        minor_versions=(old.config.minor_version, new.config.minor_version),
        throttling=_throttling_change(old, new),
        protection=_protection_change(old, new),
        eviction_threshold=None if size == old_size else eviction,
        settings=setting_changes(old, new),
        allocatable_bytes=_allocatable_change(old, new),
    )


def _allocatable_change(old: Plan, new: Plan) -> tuple[int, int] | None:
    before, after = room_of(new, current=old)
    if before is None or after is None or before == after:
        return None
    return before, after


def _throttling_change(old: Plan, new: Plan) -> FeatureChange:
    config = new.config
    before, after = _factor_in_effect(old), _factor_in_effect(new)
    # With the same factor, the beta (1.37) still differs: it also throttles BestEffort containers.
    throttles_other_pods = after and config.is_beta != old.config.is_beta
    if before == after and not throttles_other_pods:
        return FeatureChange(before, after, None)
    # Since 1.37, kubelet writes "max" to memory.high if the MemoryQoS gate is off.
    writes_max = config.is_beta and not config.enabled
    when = update_event(
        "container",
        "memory.high",
        is_written=config.throttles or writes_max,
        minor_version=config.minor_version,
    )
    return FeatureChange(before, after, when)


def _protection_change(old: Plan, new: Plan) -> FeatureChange:
    before, after = _policy_in_effect(old), _policy_in_effect(new)
    if before == after:
        when = None
    elif after:
        when = When.POD_RECREATE
    elif new.config.is_beta or new.config.enabled:
        when = When.KUBELET_START  # kubelet resets kubepods, which ends every pod's protection.
    else:
        when = When.NEVER
    return FeatureChange(before, after, when)


def _hard_threshold(plan: Plan) -> tuple[str | None, int | None]:
    """Return the hard eviction threshold as it is written, and a size to compare it by."""
    kubelet = plan.config.kubelet
    if "evictionHard" in unknown_reservations(kubelet):
        return UNKNOWN, None
    # Without a capacity, a percentage equals only the same percentage.
    size = eviction_threshold_bytes(
        kubelet.memory_available, plan.node.capacity_bytes or MAX_INT64
    )
    return kubelet.memory_available if size else None, size


def _factor_in_effect(plan: Plan) -> float | None:
    return plan.config.factor if plan.config.enabled and plan.node.cgroup_version == 2 else None


def _policy_in_effect(plan: Plan) -> str | None:
    is_protecting = plan.config.protects and plan.node.cgroup_version == 2
    return plan.config.policy_name if is_protecting else None


def changes_between(old: Plan, new: Plan) -> tuple[PlanChange, ...]:
    """List the cgroup files that change when a running node switches to a new plan."""
    current = {cgroup.role: cgroup for cgroup in old.cgroups}
    proposed = {cgroup.role: cgroup for cgroup in new.cgroups}
    ends_estimate = old.allocatable.is_estimate and not new.allocatable.is_estimate
    changes = []
    for role, cgroup in {**current, **proposed}.items():
        written = current[role].all_files if role in current else {}
        planned = proposed[role].all_files if role in proposed else {}
        for file, default in KERNEL_DEFAULTS.items():
            # The value of a file that neither plan writes is unknown.
            if file not in written and file not in planned:
                continue
            before = written.get(file, default) if role in current else None
            after = planned.get(file, default) if role in proposed else None
            if UNKNOWN in (before, after):
                # Only a new factor, or the start or end of throttling, proves a change.
                has_changed = old.config.factor != new.config.factor or "max" in (before, after)
                if file != "memory.high" or not has_changed:
                    continue
            elif before == after:
                continue
            elif (
                ends_estimate and file == "memory.high" and _rises_without_limit(written, planned)
            ):
                # The old value was estimated from the Node's allocatable memory. That is too low,
                # as it excludes the eviction threshold and hugepages, so the rise may not be real.
                # Report a change only if the factor or the stated reservations (0 if unset)
                # differ.
                if _high_settings(old) == _high_settings(new):
                    continue
                before = UNKNOWN
            when = update_event(
                role_kind(role),
                file,
                is_written=file in planned,
                minor_version=new.config.minor_version,
            )
            if before is None or after is None:
                when = When.KUBELET_START if before is None else When.NEVER
            changes.append(PlanChange(role, cgroup.path, file, before, after, when))
    return tuple(changes)


def _rises_without_limit(written: Mapping[str, str], planned: Mapping[str, str]) -> bool:
    """Return whether a cgroup without a limit stays throttled, at a higher memory.high."""
    before, after = written.get("memory.high", "max"), planned.get("memory.high", "max")
    if "memory.max" in written or after == "max":
        return False
    return parse_size(before) < parse_size(after)


def _high_settings(plan: Plan) -> tuple[float | None, int]:
    return plan.config.factor, plan.config.reserved_bytes


def _left_for_pods(plan: Plan) -> int:
    """Return a size by which to compare the reservations, even if the capacity is unknown."""
    capacity = plan.node.capacity_bytes or MAX_INT64
    return pods_limit_bytes(plan.config.kubelet, capacity) or capacity - plan.config.reserved_bytes


def tightens_throttling(old: Plan, new: Plan, changes: Sequence[PlanChange]) -> bool:
    """Return whether a change starts throttling, lowers a memory.high, or takes away swap."""
    old_factor, factor = _factor_in_effect(old), _factor_in_effect(new)
    if factor is None:
        return False
    # A plan has no values if, for example, kubelet rejects its configuration. There is then no old
    # memory.high to compare with, so any throttling counts as new.
    if old_factor is None or factor < old_factor or not old.has_values:
        return True
    if old.config.allows_swap and not new.config.allows_swap:
        return True
    # Without a limit, memory.high follows the reservations, even where it was not calculated.
    reserves_more = _left_for_pods(new) < _left_for_pods(old)
    if not new.pods:
        adds_best_effort = new.config.is_beta and not old.config.is_beta
        return reserves_more or adds_best_effort
    if reserves_more and any("memory.high" in item.unknown_files for item in new.cgroups):
        return True
    # The factor has not fallen, so only larger reservations can lower an unknown memory.high.
    return any(
        _lowers_high(change) for change in changes if reserves_more or change.before != UNKNOWN
    )


def change_findings(old: Plan, new: Plan, changes: Sequence[PlanChange]) -> Iterator[Finding]:
    """Report throttling or protection that is lost, delayed or stale after a change."""
    was_default = old.config.throttles and old.config.kubelet.memory_throttling_factor is None
    if was_default and new.config.enabled and not new.config.throttles:
        yield _warning(
            rules.THROTTLING_DROPPED,
            "Throttling will end, because memoryThrottlingFactor defaults to "
            f"{old.config.factor} in kubelet 1.{old.config.minor_version} but has no default in "
            f"1.{new.config.minor_version}.",
            configure(
                "To keep throttling, set memoryThrottlingFactor explicitly.",
                "Containers without swap will be at risk of stalling above memory.high "
                "[throttled-without-swap].",
                "BestEffort containers will be throttled too [besteffort-throttled].",
                memoryThrottlingFactor=old.config.factor,
            ),
        )
    yield from stale_findings(new, changes, may_tighten=tightens_throttling(old, new, changes))


def stale_findings(
    new: Plan, changes: Sequence[PlanChange], *, may_tighten: bool = True
) -> Iterator[Finding]:
    """Report the values that running pods and the node keep after a change."""
    throttled: Counter[tuple[str, When]] = Counter()
    unprotected = set()
    # A template does not show how many pods run, so it adds nothing to a count.
    running = {pod.path for pod in new.pods if pod.uid and pod.node}
    for change in changes:
        kind = change.kind
        if (
            kind in ("container", "pod")
            and change.file == "memory.high"
            and change.before != "max"
        ):
            # An entry with a count of 0 is still reported, as "existing containers".
            throttled[kind, change.when] += 1 if change.pod in running else 0
        elif change.file in ("memory.min", "memory.low"):
            if kind == "pod" and change.before == "0":
                unprotected.add(change.pod)
            elif change.when is When.NEVER and change.before != "0":
                yield _stale_protection(change, new)
    recreate = _recreate_pods(new)
    if may_tighten and any(map(_lowers_high, changes)):
        stall = (
            "A new container will stall if it needs more memory than its new memory.high "
            "[would-stall]."
        )
        recreate = evolve(recreate, side_effects=(*recreate.side_effects, stall))
    if throttled:
        sentences = [
            f"The old memory.high will remain in {_existing(count, kind)}. It will be replaced "
            f"{describe_event(event, new.node.runtime, is_pod=kind == 'pod')}."
            for (kind, event), count in throttled.items()
        ]
        yield _warning(rules.STALE_THROTTLING, " ".join(sentences), recreate)
    if unprotected:
        pods = _existing(len(unprotected & running), "pod").capitalize()
        yield _warning(
            rules.PROTECTION_DELAYED,
            f"{pods} will not get the new memory protection until recreated, because kubelet "
            "does not update the cgroups of existing pods when it starts.",
            recreate,
        )


def _existing(running: int, kind: str) -> str:
    """Return a phrase such as "2 running pods", or "existing pods" if `running` is 0."""
    return counted(running, f"running {kind}") if running else f"existing {kind}s"


def _recreate_pods(plan: Plan) -> Advice:
    distribution = plan.config.kubelet.source.distribution
    if distribution.rollout_resets_checkpoints:  # Such a rollout drains or replaces the node.
        return fix(
            f"Roll out the change through {distribution.name}, which also recreates the pods.",
            side_effects=[distribution.rollout_caution],
        )
    k0s_steps = []
    if plan.config.kubelet.source.is_k0s:
        k0s_steps = [Step("Update the node's worker profile."), Step(K0S_RESTART)]
    return while_drained(
        "Recreate the pods by draining the node.",
        plan.node.selected_name,
        *k0s_steps,
        Step("Restart kubelet with the new configuration."),
        Step("Recreate the remaining DaemonSet and static pods."),
    )


def _lowers_high(change: PlanChange) -> bool:
    if change.file != "memory.high" or change.before is None or change.after is None:
        return False
    if UNKNOWN in (change.before, change.after):
        return change.after != "max"
    return parse_size(change.after) < parse_size(change.before)


def _stale_protection(change: PlanChange, new: Plan) -> Finding:
    command = list_resets(is_rollback=not new.config.is_on)
    step = step_on_node("Run this{where} to list the commands that clear them:", command)
    # The old value is only planned, from manifests that need not all run on one node. It could
    # exceed the node's memory, so the message names no size.
    return Finding(
        rule=rules.STALE_PROTECTION,
        message=f"The cgroup {change.path} will keep its old {change.file}, because "
        "kubelet does not reset it.",
        advice=fix("Clear the old values after the change.", step),
    )


def _warning(rule: Rule, message: str, advice: Advice) -> Finding:
    setting = next(iter(edited_fields(advice)), None)
    return Finding(rule=rule, message=message, advice=advice, setting=setting)
