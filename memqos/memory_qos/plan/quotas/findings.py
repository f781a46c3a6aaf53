"""Word what `check_quotas` has found."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from memqos.base.wording import format_names, join_words, sentence
from memqos.manifests.admission.api_server import QUOTA, excesses
from memqos.manifests.admission.policies import Policy
from memqos.manifests.admission.quota_totals import Replicas, largest_of, total_of
from memqos.manifests.pods.counts import DefaultCount
from memqos.manifests.pods.resource_lists import ResourceList
from memqos.manifests.pods.workload import Workload
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.manifests import (
    INVALID_WORKLOAD,
    NOT_CHECKED,
    QUOTA_BLOCKS_UPDATE,
    QUOTA_REQUIRES_SIZE,
)


class Omission(NamedTuple):
    """A size, such as ``limits.memory``, that a quota requires and a container omits."""

    workload: Workload
    quota: Policy
    container: str
    key: str


def rejected(quota: Policy, pods: Sequence[Replicas], subject: Workload) -> Finding:
    """Return the error for pods that are certain to exceed a quota."""
    return Finding(
        rule=INVALID_WORKLOAD,
        message=f"spec.replicas: the API server rejects some pods: {_totals(quota, pods)}",
        predicate="does not fit into a ResourceQuota",
        advice=fix("Raise the quota, or run fewer pods."),
        pod=subject.pod.path,
        location=Location(subject.source, subject.line),
        evidence={"field": "spec.replicas"},
    )


def maybe_rejected(quota: Policy, pods: Sequence[Replicas]) -> Finding:
    """Return the doubt for pods that exceed a quota if one cluster gets all of them."""
    subject = largest_of(pods)
    return Finding(
        rule=NOT_CHECKED,
        message=f"If the quota in {quota.source} applies to these workloads, the API server "
        f"rejects some pods: {_totals(quota, pods)}",
        summary="workloads might exceed a ResourceQuota together",
        predicate="might not fit into a ResourceQuota",
        advice=fix(
            "If they run in the same cluster as the quota, raise the quota, or run fewer pods. "
            "Otherwise, accept this finding."
        ),
        pod=subject.pod.path,
        location=Location(subject.source, subject.line),
        evidence={"reason": "quota-total"},
    )


def _totals(quota: Policy, pods: Sequence[Replicas]) -> str:
    names = format_names([replicas.workload.pod.name for replicas in pods])
    text = _excesses(quota, f"the total for all replicas of {names}", total_of(pods))
    if scaled := [each.workload.pod.name for each in pods if each.number > each.workload.replicas]:
        text += f" That counts the autoscaler's minReplicas for {format_names(scaled)}."
    if preset := [each.workload.pod.name for each in pods if type(each.number) is DefaultCount]:
        text += f" That assumes that no variable changes the replicas of {format_names(preset)}."
    if by_default := [each.workload.pod.name for each in pods if not quota.selects(each.workload)]:
        text += f" That assumes the default PriorityClass for {format_names(by_default)}."
    return text


def blocked_update(quota: Policy, workload: Workload, total: ResourceList) -> Finding:
    """Return the warning for a Deployment whose extra pod would bring the usage to `total`."""
    return Finding(
        rule=QUOTA_BLOCKS_UPDATE,
        message="A rolling update will never finish, because it must add a pod before it removes "
        f"one: {_excesses(quota, 'the total with that pod', total)}",
        pod=workload.pod.path,
        location=Location(workload.source, workload.line),
    )


def _excesses(quota: Policy, label: str, total: ResourceList) -> str:
    """Name every key that is exceeded, because raising only one would not help."""
    first, *others = excesses(label, total, f"{QUOTA} {quota.name}", quota.items[0].maximum)
    short_forms = (sentence(text.replace(label, "that total")) for text in others)
    return " ".join([f"{first}.", *short_forms])


def omitted_sizes(omissions: Sequence[Omission]) -> Finding:
    """Return the warning for all omissions of one workload."""
    workload, _, first_container, _ = omissions[0]
    keys_by_container: dict[str, set[str]] = {}
    for omission in omissions:
        keys_by_container.setdefault(omission.container, set()).add(omission.key)
    sentences = [
        f"Container {container} omits {join_words(sorted(keys))}."
        for container, keys in keys_by_container.items()
    ]
    quotas = format_names({_full_name(omission.quota) for omission in omissions})
    line = workload.lines.get((first_container, "resources"), workload.line)
    return Finding(
        rule=QUOTA_REQUIRES_SIZE,
        message=f"{' '.join(sentences)} Under {QUOTA} {quotas}, the API server rejects the pod, "
        "unless a LimitRange or a webhook in the cluster adds what is missing.",
        pod=workload.pod.path,
        container=first_container,
        location=Location(workload.source, line),
    )


def _full_name(quota: Policy) -> str:
    return f"{quota.namespace}/{quota.name}" if quota.has_namespace else quota.name
