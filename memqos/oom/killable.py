"""Use pod manifests to determine which pods the OOM handler can kill."""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase

from attrs import evolve, frozen

from memqos.errors import InputError, require_type
from memqos.manifests.pod import (
    ContainerRole,
    Pod,
    limits_declared,
    pod_limit,
    qos_class,
    to_bytes,
)
from memqos.oom.candidates import EXAMPLE_UID, LARGE_BYTES, PARENTS, TYPICAL_BYTES
from memqos.oom.config import OOMConfig
from memqos.oom.layout import OOMClass
from memqos.oom.victim import Candidate, Eligibility, score_candidate
from memqos.qos import QOSClass
from memqos.quantity import format_bytes


_CLASSES = {
    QOSClass.BEST_EFFORT: OOMClass.BESTEFFORT,
    QOSClass.BURSTABLE: OOMClass.BURSTABLE,
    QOSClass.GUARANTEED: OOMClass.GUARANTEED,
}


@frozen
class KillablePod:
    """Whether the OOM handler can kill a pod, and why.

    Attributes:
        pod: The pod or workload, as ``Kind/namespace/name``.
        oom_class: The pod's QoS class.
        memory_max: The limit of the pod's cgroup in bytes, or None if it is unlimited.
        eligible: Whether the pod can be killed, or None if the ranking expression fails.
        order: The position of its class in the kill order, from 1. None if it is not eligible.
        reason: An explanation of `eligible`.
        remedy: How to protect the pod, or None if it is already protected.
    """

    pod: str
    oom_class: OOMClass
    memory_max: int | None
    eligible: bool | None
    order: int | None
    reason: str
    remedy: str | None

    @property
    def name(self) -> str:
        """The pod's ``namespace/name``."""
        return self.pod.partition("/")[2]

    def matches(self, pattern: str) -> bool:
        """Return whether the pod's ``namespace/name`` matches a glob pattern."""
        return fnmatchcase(self.name, pattern)

    def violates(self, protected: Iterable[str]) -> bool:
        """Return whether the pod matches a pattern in `protected` and yet can be killed.

        If the ranking expression fails for the pod, the pod is treated as killable.
        """
        return self.eligible is not False and any(map(self.matches, protected))


def find_killable(config: OOMConfig, pods: Iterable[Pod]) -> tuple[KillablePod, ...]:
    """Determine which pods the OOM handler can kill.

    Each pod is scored at a typical memory usage. If that score is not positive, the pod is scored
    again at its memory limit, or at a very high usage if it has no limit.

    Source: the Talos OOM controller for the ranking, and kubelet for each pod's memory.max.

    Args:
        config: The OOM configuration.
        pods: Pods with the API server's defaults applied; see `memqos.manifests`.

    Returns:
        One result for each pod that has not finished, in input order.

    Raises:
        InputError: `pods` is empty, or every pod has finished.
    """
    require_type(config, OOMConfig, "config")
    results = [_evaluate_pod(pod, config) for pod in pods if pod.active]
    if not results:
        raise InputError("no active pods to check")
    classes = sorted({item.oom_class for item in results if item.eligible})
    if not config.strict:
        return tuple(
            evolve(item, order=item.order or 1) if item.eligible else item for item in results
        )
    return tuple(
        evolve(item, order=classes.index(item.oom_class) + 1) if item.eligible else item
        for item in results
    )


def _evaluate_pod(pod: Pod, config: OOMConfig) -> KillablePod:
    qos = qos_class(pod)
    oom_class = _CLASSES[qos]
    limit = to_bytes(pod_limit(pod))
    if qos is QOSClass.BEST_EFFORT or not limits_declared(pod):
        limit = 0
    path = f"{PARENTS[oom_class]}/pod{pod.uid or EXAMPLE_UID}"
    for usage in (TYPICAL_BYTES, limit or LARGE_BYTES):  # A ranking may have a usage threshold.
        scored = score_candidate(
            Candidate(path, oom_class, usage, usage, limit or None, usage), config
        )
        if scored.is_positive or scored.error is not None:
            break
    result = KillablePod(pod.path, oom_class, limit or None, scored.eligible, None, "", None)
    if config.trigger.constant is False:
        return evolve(result, eligible=False, reason="the trigger never fires")
    if scored.error is not None:
        return evolve(
            result,
            eligible=None,
            reason=f"the ranking expression fails: {scored.error}",
            remedy="correct the ranking expression",
        )
    if scored.eligibility is Eligibility.CLASS_IGNORED:
        return evolve(result, reason=f"this Talos version ignores {oom_class.label} pods")
    if scored.eligible and not scored.is_positive:
        return evolve(
            result,
            order=2,
            reason=f"it scores {scored.score:g}, and this Talos version kills it as a last resort",
            remedy="upgrade to Talos 1.13.4 or later",
        )
    if scored.eligible:
        return evolve(
            result,
            reason="the ranking ignores its memory limit" if limit else _why_unlimited(pod, qos),
            remedy=_remedy(pod, config, scored.candidate),
        )
    if scored.eligibility is Eligibility.LIMITED:
        return evolve(result, reason=f"it has a memory limit of {format_bytes(limit)}")
    return evolve(result, reason=f"class {oom_class.label} scores {scored.score:g}")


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
    return f"no memory limit on {', '.join(missing) or 'the pod'}"


def _remedy(pod: Pod, config: OOMConfig, candidate: Candidate) -> str:
    limited = score_candidate(evolve(candidate, memory_max=2 * LARGE_BYTES), config)
    if limited.score is not None and not limited.is_positive:
        missing = ", ".join(_without_limit(pod)) or "the pod"
        upgrade = ", and upgrade to Talos 1.13.4 or later" if config.kills_zero_scores else ""
        return f"set a memory limit on {missing}{upgrade}"
    return "change the ranking or the pod's QoS class; a limit does not protect it"
