"""Find the ResourceQuotas that have no room for all replicas of their workloads.

A total is a lower bound, because manifests do not show what else runs in the namespace. It has
only the pods that run all the time: those of a Job wait their turn, and the number of a
DaemonSet's pods is unknown.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from memqos.base.wording import format_names
from memqos.manifests.admission import QUOTA, excesses, quota_usage
from memqos.manifests.policies import Policy
from memqos.manifests.workload import Workload


# A ReplicaSet would count the pods of its Deployment a second time.
_KINDS_WITH_REPLICAS = ("Deployment", "StatefulSet")


class QuotaExcess(NamedTuple):
    """Why some workloads do not fit into a quota, and the one among them that needs the most."""

    largest: Workload
    reason: str


def quota_excesses(
    workloads: Iterable[Workload], policies: Iterable[Policy]
) -> Iterator[QuotaExcess]:
    """Compare the quotas among some policies with the admitted workloads that they apply to.

    Workloads add up only with a quota from their own file, release or kustomization. Any others
    are compared one by one, because separate files can be examples or alternatives.
    """
    quotas = {item: each for each in policies if each.kind == QUOTA for item in each.items}
    together: dict[Policy, dict[tuple[str, str], Workload]] = defaultdict(dict)
    for workload in workloads:
        pod = workload.pod
        if pod.kind not in _KINDS_WITH_REPLICAS:
            continue
        for quota in filter(None, map(quotas.get, pod.limit_ranges)):
            if quota.source == workload.source:
                # A second definition replaces the first, as with `kubectl apply`.
                together[quota][pod.kind, pod.name] = workload
            else:
                yield from _excess(quota, [workload])
    for quota, by_name in together.items():
        yield from _excess(quota, by_name.values())


def _excess(quota: Policy, workloads: Collection[Workload]) -> Iterator[QuotaExcess]:
    total = sum(map(_usage, workloads), Counter())
    names = format_names([workload.pod.name for workload in workloads])
    label = f"the total for all replicas of {names}"
    [item] = quota.items
    if reason := next(excesses(label, total, f"{QUOTA} {quota.name}", item.maximum), None):
        yield QuotaExcess(max(workloads, key=lambda each: _usage(each).total()), reason)


def _usage(workload: Workload) -> Counter[str]:
    sizes = quota_usage(workload.pod)
    return Counter({name: size * workload.replicas for name, size in sizes.items()})
