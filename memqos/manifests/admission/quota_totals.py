"""Add up what pods count toward a ResourceQuota."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from memqos.manifests.pods.resource_lists import ResourceList
from memqos.manifests.pods.workload import Workload


class Replicas(NamedTuple):
    """The pods of one workload, and the `quota_usage` of each."""

    workload: Workload
    number: int
    usage: ResourceList


def total_of(workloads: Iterable[Replicas]) -> Counter[str]:
    """Return the usage of all pods, by keys such as ``requests.memory``."""
    total: Counter[str] = Counter()
    for replicas in workloads:
        for key, size in replicas.usage.items():
            total[key] += size * replicas.number
    return total


def largest_of(workloads: Iterable[Replicas]) -> Workload:
    """Return the first of the workloads that need the most."""
    return max(workloads, key=lambda replicas: total_of([replicas]).total()).workload
