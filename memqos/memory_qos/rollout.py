"""Adapt a fix of a request or limit to a workload whose current pods may already have it.

A kill can be days old. If someone has resized the workload since, the same advice would be useless
or would undo that change, so the reader is told how far the rollout has got instead.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import MAX_INT64, format_bytes
from memqos.manifests.pods.pod import Pod, limits_declared, pod_limit, pod_request
from memqos.manifests.pods.replicas import FixProgress, Replicas
from memqos.memory_qos.plan.sizes.pod_edits import rollout_past
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.reporting.advice import Advice, FixState, fix, with_changes, with_remark


def unless_limit_is_raised(advice: Advice, limit: ReachedLimit, size: int) -> Advice:
    """Adapt a fix that raises a limit to `size` bytes, if a current pod has at least that."""
    # If the victim's own spec lacks the limit that it reached, a missing limit shows no change.
    is_unstated = limit.manifest is not None and limit.size_in(limit.manifest) == MAX_INT64
    highest = MAX_INT64 - 1 if is_unstated else MAX_INT64
    # The request in such a fix only keeps the QoS class, so the limit alone decides.
    progress = limit.replicas.progress(
        lambda pod: size <= limit.size_in(pod) <= highest, limit.container
    )
    if progress is None:
        return advice
    now = limit.size_in(progress.pod)
    change = f"a limit of {format_bytes(now)}" if now < MAX_INT64 else "no memory limit"
    advice = with_progress(advice, progress, change)
    if progress.state is FixState.PARTLY_APPLIED:  # The victim itself can hold up the rollout.
        return with_changes(advice, *rollout_past(limit.manifest))
    return advice


def unless_request_is_lowered(
    advice: Advice, victim: Pod | None, replicas: Replicas, container: str | None = None
) -> Advice:
    """Adapt a fix that sets the request below the limit, if a current pod has such a request."""
    if victim is None or _requests_below_limit(victim):
        return advice  # A replica with such a request would show no change.
    progress = replicas.progress(_requests_below_limit, container)
    return with_progress(advice, progress, "a request below the limit") if progress else advice


def _requests_below_limit(pod: Pod) -> bool:
    return not limits_declared(pod) or pod_request(pod) < pod_limit(pod)


def with_progress(advice: Advice, progress: FixProgress, change: str) -> Advice:
    """Adapt a fix that some pods already have. `change` is a phrase like "a limit of 2Gi"."""
    pod = f"pod {progress.pod.namespace}/{progress.pod.name}"
    if progress.state is FixState.APPLIED:
        advice = fix(
            "Check whether the problem continues, because the workload's current pods already "
            f"have {change}."
        )
    elif progress.state is FixState.KILLED_TOO:
        # Name no size, because a status does not show the one that the pod had at its kill.
        advice = fix(f"Find out why the newer {pod} was OOM-killed too.")
    elif progress.pod.resize:
        advice = fix(f"Find out why the in-place resize of {pod} to {change} is unfinished.")
    elif progress.state is FixState.NOT_RUNNING:
        advice = fix(
            f"Find out why {pod} is not running, so that the rollout can finish. That pod already "
            f"has {change}."
        )
    elif progress.state is FixState.PARTLY_APPLIED:
        advice = fix(
            "Finish the rollout, or find out why it is stuck. Only some of the workload's pods "
            f"already have {change}, such as {pod}."
        )
    else:  # A stuck rollout looks the same once all of its old pods have been recreated.
        advice = with_remark(
            advice,
            f"The older {pod} has {change}. If that was changed by mistake, go back to it "
            "instead. If the manifest has it too, find out why its rollout is stuck.",
        )
    return evolve(advice, fix_state=progress.state)
