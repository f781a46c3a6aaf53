"""Read what changes the number of a workload's pods: its autoscaler, and its updates.

Only a quota needs these numbers. An invalid one is not about memory, so it is not reported.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.base.quantity import MAX_INT32
from memqos.formats.fields import lookup, text_at
from memqos.manifests.documents.objects import APIObject


AUTOSCALER = "HorizontalPodAutoscaler.autoscaling"


class _UnknownCount(int):
    __slots__ = ()


#: Stands in for a number of replicas that only the cluster has. A plan shows one pod for it, but
#: a quota cannot count on any. Compare it with ``is``.
UNKNOWN_COUNT: int = _UnknownCount(1)


class DefaultCount(int):
    """A number of pods that can be the default in ``${REPLICAS:=6}``.

    The cluster can set another number, so it cannot cause an error, but it leaves a total open.
    """

    __slots__ = ()


class Autoscaler(NamedTuple):
    """A HorizontalPodAutoscaler.

    Attributes:
        workload: The path of what it scales, such as ``Deployment/shop/web``.
        minimum: Its ``minReplicas``.
        source: The name of its file, or of the target that rendered it.
    """

    workload: str
    minimum: int
    source: str


def parse_autoscaler(item: APIObject, source: str) -> Autoscaler | None:
    """Return None for an object of another kind, and for one without a known minimum."""
    minimum = lookup(item.body, "spec", "minReplicas")
    if item.qualified_kind != AUTOSCALER or not isinstance(minimum, int) or minimum > MAX_INT32:
        return None
    kind, name = (text_at(item.body, "spec", "scaleTargetRef", key) for key in ("kind", "name"))
    namespace = text_at(item.metadata, "namespace") or "default"
    return Autoscaler(f"{kind}/{namespace}/{name}", minimum, source)


def surges_up_to(item: APIObject) -> int:
    """Return the most replicas with which an update must add a pod before it may remove one.

    That is so if ``maxUnavailable`` rounds down to 0, as the default of 25% does with up to three
    replicas. Source: ``ResolveFenceposts`` of the Deployment controller.
    """
    strategy = lookup(item.body, "spec", "strategy")
    if item.kind != "Deployment" or text_at(strategy, "type") not in ("", "RollingUpdate"):
        return 0
    if lookup(strategy, "rollingUpdate", "maxSurge") in (0, "0%"):
        return 0  # The controller then lets at least one pod be unavailable.
    unavailable = lookup(strategy, "rollingUpdate", "maxUnavailable")
    if unavailable in (0, "0%"):
        return MAX_INT32
    text = "25%" if unavailable is None else str(unavailable)
    percent = re.fullmatch(r"([1-9][0-9]?)%", text)  # 1% to 99%
    return 99 // parse_int(percent[1]) if percent else 0
