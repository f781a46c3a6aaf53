"""Advise the limit that a container's measured usage needs."""

from __future__ import annotations

from math import ceil
from typing import Final

from attrs import evolve

from memqos.base.quantity import MIB, bytes_quantity
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.throttled import Consumer, limit_for_high, with_headroom
from memqos.memory_qos.plan.sizes.pod_edits import (
    KEEP_REQUEST,
    container_ref,
    in_words,
    pin_requests,
    resize,
    rollout_past,
)
from memqos.memory_qos.plan.usage.measured import Measured, is_near
from memqos.memory_qos.usage_table import HEADROOM
from memqos.reporting.advice import Advice, fix
from memqos.reporting.cautions import CommonCaution
from memqos.reporting.findings import Finding
from memqos.reporting.resize import (
    RAISE_LIMIT,
    RAISE_LIMIT_ALONE,
    RAISE_REQUEST_AND_LIMIT,
    Change,
    ResizeChange,
)
from memqos.reporting.rules.memory_qos import LIMIT_RULES


_IS_MINIMUM: Final = (
    "This size is a minimum, because {cap} may have capped the usage. A heap that follows the "
    "limit will grow with it."
)
_HAS_FINISHED: Final = "This pod has finished, so memqos will see the new size after the next run."
_MAY_EXCEED_TOTAL: Final = CommonCaution(
    "Together, the new sizes can exceed the namespace's quota or a LimitRange's maximum for a "
    "pod, so check the manifests again."
)


def needed_limit(plan: Plan, item: Measured) -> int:
    """Return the lowest limit at which none of a container's samples has a finding."""
    anon, working_set = item.largest.usage.anon_bytes, item.working_set_bytes
    limit = ceil(max(anon / (1 - HEADROOM), working_set) / MIB) * MIB
    if not plan.config.throttles or _requests_its_limit(item.consumer):
        return limit
    high = max(with_headroom(anon), working_set)
    return max(limit, limit_for_high(plan, item.consumer.request, high))


def _requests_its_limit(consumer: Consumer) -> bool:
    """Return whether a container must keep its request at its limit, to stay unthrottled."""
    return consumer.request == consumer.own_limit and consumer.pod.requests is None


def make_room(item: Measured, new_limit: int) -> Advice:
    """Build the fix that gives a container a new limit, or a larger node if it has none."""
    consumer, pod = item.consumer, item.consumer.pod
    if consumer.own_limit is None:
        return fix(
            "Move the pod to a larger node, because the memory.high of a container without a "
            "limit follows the node's size."
        )
    container, remarks = container_ref(consumer.container), _remarks(item)
    victim = pod if any(sample.usage.stuck_percent for sample in item.readings) else None
    cautions = [_MAY_EXCEED_TOTAL] if _has_memory_total(pod) else []

    if pod.requests or pod.limits:
        # The pod-level sizes decide the QoS class, and one line to paste could end it.
        explanation = (
            f"Raise the {'container' if container else 'pod'}'s limit to "
            f"{bytes_quantity(new_limit)}. No container's limit may exceed the pod's, and a "
            "Guaranteed pod keeps its QoS class only if its requests rise too."
        )
        change = evolve(RAISE_LIMIT, container=container, new_limit=new_limit)
        changes: list[Change] = [change, *rollout_past(victim)]
        advice = fix(" ".join((explanation, *remarks)), side_effects=cautions, changes=changes)
        return in_words(advice, pod)

    if _requests_its_limit(consumer):
        explanation = "Raise the request and the limit, so that the pod keeps its QoS class."
        change = evolve(RAISE_REQUEST_AND_LIMIT, new_request=new_limit)
    else:
        explanation, change = "Raise the limit.", RAISE_LIMIT_ALONE
    (change,) = pin_requests(pod, [evolve(change, container=container, new_limit=new_limit)])
    if change.pins_request:
        remarks.append(KEEP_REQUEST)
    return resize(
        pod, " ".join((explanation, *remarks)), change, victim=victim, side_effects=cautions
    )


def _remarks(item: Measured) -> list[str]:
    remarks = []
    pod, limit, usage = item.consumer.pod, item.consumer.ceiling, item.working_set_bytes
    if item.current_high and item.current_high < item.largest.usage.anon_bytes:
        remarks.append(_IS_MINIMUM.format(cap="the current memory.high"))
    elif usage <= limit and is_near(usage, limit):
        remarks.append(_IS_MINIMUM.format(cap="the old limit"))
    if pod.kind == "Pod" and not pod.active:
        remarks.append(_HAS_FINISHED)
    return remarks


def _has_memory_total(pod: Pod) -> bool:
    """Return whether a quota or a pod's maximum applies, which several edits can exceed."""
    totals = (item for item in pod.limit_ranges if item.type != "Container")
    return any(key.endswith("memory") for item in totals for key in item.maximum)


def advised_limit(finding: Finding) -> int:
    """Return the limit that the fix for a container's usage sets, or 0."""
    if finding.rule not in LIMIT_RULES:
        return 0
    resizes = (item for item in finding.advice.changes if isinstance(item, ResizeChange))
    return max((item.new_limit for item in resizes if isinstance(item.new_limit, int)), default=0)
