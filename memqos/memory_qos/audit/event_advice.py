"""Advise on a cgroup that was throttled, reached its limit, or had an OOM kill."""

from __future__ import annotations

from collections.abc import Sequence

from memqos.base.distributions import UPSTREAM, Distribution
from memqos.base.quantity import bytes_quantity
from memqos.cgroup.paths import find_pod
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.replicas import NO_REPLICAS, Replicas
from memqos.memory_qos.advice import is_systemd_cgroup, unit_changes, with_reset
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS
from memqos.memory_qos.plan.sizes.pod_edits import raise_some_limit, resize, rollout_past
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.memory_qos.rollout import unless_limit_is_raised
from memqos.reporting.advice import (
    Advice,
    Command,
    Step,
    begin_with,
    fix,
    with_changes,
    with_remark,
    workaround,
)
from memqos.reporting.resize import (
    RAISE_LIMIT_ALONE,
    RAISE_REQUEST,
    SET_MEMORY_HIGH,
    SET_MEMORY_MAX,
)


_EXPLAIN_OOM = ("memqos", "explain-oom", "-")


def stop_throttling(
    paths: Sequence[str],
    *,
    in_kubepods: bool,
    limit: int | None = None,
    manifest: Pod | None = None,
    container: str | None = None,
    replicas: Replicas = NO_REPLICAS,
    distribution: Distribution = UPSTREAM,
    is_leftover: bool = False,
    may_leak: bool = False,
) -> Advice:
    """Advise raising or removing the memory.high of a cgroup that was seen throttled.

    `paths` has that cgroup, or both cgroups of a container under crun.
    If the tree starts below the node's root, a pod is not `in_kubepods`. Its path on the node is
    then unknown, so there is no command. `limit` is the lowest limit to advise, in bytes.
    `is_leftover` means that kubelet sets no memory.high, and `may_leak` that the usage is not
    mostly page cache.
    """
    path = paths[0]
    pod = find_pod(path)
    # A nested cgroup is one that a container created for itself, as systemd in a container does.
    # kubelet sets no memory.high there or outside the pods, so its settings would not help.
    if (pod and pod.is_nested) or not (pod or in_kubepods):
        unit = " (MemoryHigh= for a systemd unit)" if is_systemd_cgroup(path) else ""
        changes = unit_changes(path, SET_MEMORY_HIGH)
        return fix(f"Reduce memory usage, or raise memory.high{unit}.", changes=changes)
    effect = "Without throttling, the container will be able to grow until it is OOM-killed."
    if is_leftover:
        advice = fix("Clear memory.high, which kubelet does not set.", side_effects=[effect])
        return with_reset(advice, paths, "memory.high") if in_kubepods else advice
    lasting = with_changes(
        raise_memory_high(manifest, distribution, limit), *rollout_past(manifest)
    )
    if limit:
        reached = ReachedLimit(
            size_bytes=None, manifest=manifest, container=container, replicas=replicas
        )
        lasting = unless_limit_is_raised(lasting, reached, limit)
    if may_leak:  # Throttling holds off the kill that would show a leak.
        leak = "If the container stalls again at a higher limit, look for a memory leak instead."
        lasting = with_remark(lasting, leak)
    if not in_kubepods:
        return lasting
    effect += " The command's effect will end when the container restarts."
    now = workaround("To stop the throttling now:", side_effects=[effect])
    return with_reset(begin_with(lasting, now), paths, "memory.high")


def raise_memory_high(
    manifest: Pod | None, distribution: Distribution, limit: int | None = None
) -> Advice:
    """Advise the settings that raise a container's memory.high. `limit` is in bytes."""
    size = f" to at least {bytes_quantity(limit)}" if limit else ""
    if not distribution.can_change("memoryThrottlingFactor"):
        return resize(manifest, f"Raise resources.limits.memory{size}.", RAISE_LIMIT_ALONE)
    start = f"Raise resources.limits.memory{size}{', or raise' if limit else ' or'}"
    explanation = f"{start} kubelet's memoryThrottlingFactor."
    return resize(manifest, explanation, RAISE_LIMIT_ALONE, setting="memoryThrottlingFactor")


def raise_memory_max(path: str, *, role: str, in_pod: bool, manifest: Pod | None) -> Advice:
    """Name the setting that decides a cgroup's memory.max.

    `role` is its role in kubelet's hierarchy, and `manifest` its pod if that is in the pod list.
    """
    if role in (KUBEPODS, BURSTABLE, BESTEFFORT):
        # kubelet derives these limits from the node's reservations.
        return resize(
            None,
            "Move pods to other nodes, or raise their requests (resources.requests.memory) to "
            "match their usage.",
            RAISE_REQUEST,
            for_any_pod=True,
        )
    if in_pod or find_pod(path):
        return resize(
            manifest,
            "Reduce memory usage, or raise resources.limits.memory.",
            raise_some_limit(manifest),
            for_any_pod=manifest is None,
            victim=manifest,
        )
    if not is_systemd_cgroup(path):
        return fix("Reduce memory usage, or raise the limit where it is configured.")
    return fix(
        "Reduce memory usage, or raise the limit (MemoryMax= for a systemd unit).",
        changes=[SET_MEMORY_MAX],
    )


def kernel_log_advice() -> Advice:
    """Advise finding the cause of an OOM kill."""
    explain = Command(("journalctl", "-k"), pipe_to=_EXPLAIN_OOM)
    return fix("Find the cause in the kernel log.", Step(command=explain))


def asks_for_kernel_log(advice: Advice) -> bool:
    """Recognize `kernel_log_advice`, also on Talos, where another program prints the log."""
    return any(command.pipe_to == _EXPLAIN_OOM for command in advice.commands)
