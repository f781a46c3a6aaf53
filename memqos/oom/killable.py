"""Which pods the OOM handler can kill, before anything runs."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve, frozen

from memqos.errors import require_type
from memqos.manifests.pod import (
    ContainerRole,
    Pod,
    QOSClass,
    limits_declared,
    pod_limit,
    qos_class,
    to_bytes,
)
from memqos.oom.candidates import EXAMPLE_UID, LARGE_BYTES, PARENTS, TYPICAL_BYTES
from memqos.oom.config import OOMConfig
from memqos.oom.layout import OOMClass
from memqos.oom.victim import Candidate, Eligibility, score_candidate


_CLASSES = {
    QOSClass.BEST_EFFORT: OOMClass.BESTEFFORT,
    QOSClass.BURSTABLE: OOMClass.BURSTABLE,
    QOSClass.GUARANTEED: OOMClass.GUARANTEED,
}


@frozen
class KillablePod:
    """One pod.

    Attributes:
        pod: ``Kind/namespace/name``.
        oom_class: its class.
        memory_max: of its cgroup; bytes, None for no limit.
        eligible: whether it can ever be chosen; None where the expression fails for it.
        order: which class goes first, from 1; None if it is not eligible.
        reason: why.
        remedy: what would protect it, None if it is protected.
    """

    pod: str
    oom_class: OOMClass
    memory_max: int | None
    eligible: bool | None
    order: int | None
    reason: str
    remedy: str | None


def find_killable(config: OOMConfig, pods: Iterable[Pod]) -> tuple[KillablePod, ...]:
    """Say which pods the OOM handler could ever kill, in their order; finished ones are left out.

    Args:
        config: ranking and order.
        pods: as the API server has them, see `memqos.manifests`.
    """
    require_type(config, OOMConfig, "config")
    judged = [_judge(pod, config) for pod in pods if pod.active]
    classes = sorted({item.oom_class for item in judged if item.eligible})
    if not config.strict:
        return tuple(
            evolve(item, order=item.order or 1) if item.eligible else item for item in judged
        )
    return tuple(
        evolve(item, order=classes.index(item.oom_class) + 1) if item.eligible else item
        for item in judged
    )


def _judge(pod: Pod, config: OOMConfig) -> KillablePod:
    qos = qos_class(pod)
    oom_class = _CLASSES[qos]
    limit = to_bytes(pod_limit(pod))
    if qos is QOSClass.BEST_EFFORT or not limits_declared(pod):
        limit = 0
    path = f"{PARENTS[oom_class]}/pod{pod.uid or EXAMPLE_UID}"
    for use in (TYPICAL_BYTES, limit or LARGE_BYTES):  # an expression may ask for more
        scored = score_candidate(Candidate(path, oom_class, use, use, limit or None, use), config)
        if scored.is_positive or scored.error is not None:
            break
    found = KillablePod(pod.path, oom_class, limit or None, scored.eligible, None, "", None)
    if config.trigger.constant is False:
        return evolve(found, eligible=False, reason="the trigger never fires")
    if scored.error is not None:
        return evolve(
            found,
            eligible=None,
            reason=f"the ranking expression fails for it: {scored.error}",
            remedy="correct the ranking expression",
        )
    if scored.eligibility is Eligibility.CLASS_IGNORED:
        return evolve(found, reason=f"this Talos version ignores {oom_class.label} pods")
    if scored.eligible and not scored.is_positive:
        return evolve(
            found,
            order=2,
            reason=f"scores {scored.score:g}; this Talos version kills it if nothing scores more",
            remedy="upgrade to Talos 1.13.4 or later",
        )
    if scored.eligible:
        size = f"{use / TYPICAL_BYTES:g} GiB"
        return evolve(
            found,
            reason=f"scores {scored.score:g} at {size} of use; {_why_unlimited(pod, qos)}",
            remedy=_remedy(pod, config, scored.candidate),
        )
    if limit:
        return evolve(found, reason=f"its cgroup has a limit of {limit} bytes")
    return evolve(found, reason=f"class {oom_class.label} scores {scored.score:g}")


def _without_limit(pod: Pod) -> list[str]:
    return [
        container.name
        for container in pod.containers
        if not container.limits.memory and container.role is not ContainerRole.EPHEMERAL
    ]


def _why_unlimited(pod: Pod, qos: QOSClass) -> str:
    missing = _without_limit(pod)
    if qos is QOSClass.BEST_EFFORT or len(missing) == len(pod.containers):
        return "no container has a memory limit"
    if missing:
        return f"its cgroup has no limit, as these have none: {', '.join(missing)}"
    return "whatever its limit is"


def _remedy(pod: Pod, config: OOMConfig, candidate: Candidate) -> str:
    limited = score_candidate(evolve(candidate, memory_max=2 * LARGE_BYTES), config)
    if limited.score is not None and not limited.is_positive:
        missing = ", ".join(_without_limit(pod)) or "the pod"
        upgrade = ", and Talos 1.13.4 or later" if config.kills_zero_scores else ""
        return f"a memory limit on {missing}{upgrade}"
    return "another class or weight in the ranking expression; a limit does not protect it"
