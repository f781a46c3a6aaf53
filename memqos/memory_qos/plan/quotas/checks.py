"""Check that each ResourceQuota admits the pods of its namespace.

A total is a lower bound, because manifests do not show what else runs in the namespace. It has
only the pods that run all the time: those of a Job wait their turn, and the number of a
DaemonSet's pods is unknown. Each quota gets the first of these answers that applies:

1. The pods that are deployed together with it exceed it. That is an error.
2. They exceed it with those of other files or targets, which can be examples, alternatives, or
   for another cluster, or with a variable's default for the replicas. That leaves the result open.
3. They fit, but leave no room for the extra pod of an update. That is a warning. It leaves
   nothing open, so it counts only the workload's own target.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from memqos.base._util import group_by
from memqos.base.versions import DEFAULT_KUBELET
from memqos.base.wording import join_words
from memqos.manifests.admission.api_server import QUOTA, quota_usage
from memqos.manifests.admission.policies import Policy
from memqos.manifests.admission.quota_totals import Replicas, largest_of, total_of
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.counts import UNKNOWN_COUNT
from memqos.manifests.pods.workload import Workload
from memqos.manifests.resolve import Admitted
from memqos.memory_qos.plan.quotas import findings as quota_findings
from memqos.memory_qos.plan.quotas.claims import Claim, Layout, claims_by_quota, object_path
from memqos.reporting.findings import Finding, Note
from memqos.reporting.report import Report


# A ReplicaSet would count the pods of its Deployment a second time.
_KINDS_WITH_REPLICAS = ("Deployment", "DeploymentConfig", "Rollout", "StatefulSet")


def check_quotas(
    targets: Mapping[str, ManifestSet], admitted: Mapping[str, Admitted], minor_version: int | None
) -> Report:
    """Return the findings about all quotas, for an API server of the given version."""
    if not any(item.kind == QUOTA for target in targets.values() for item in target.policies):
        return Report()
    version = minor_version or DEFAULT_KUBELET
    layout = Layout(targets.values())
    claims = claims_by_quota(targets, admitted, layout, version)
    # A quota can have a definition for each environment, and can go to several clusters.
    distinct: dict[object, Finding] = {}
    for quota, own_claims in claims.items():
        for finding in _check_totals(quota, own_claims, layout):
            distinct.setdefault((quota.name, finding.code, finding.pod), finding)
    findings = (*distinct.values(), *_omitted_sizes(claims, version))
    return Report(findings=findings, notes=_left_out_of_totals(claims))


def _left_out_of_totals(claims: Mapping[Policy, Iterable[Claim]]) -> list[Note]:
    """Return one note for all workloads that a quota applies to, but that no total counts."""
    kinds = {claim.admitted.kind for own_claims in claims.values() for claim in own_claims}
    left_out = sorted(kinds.difference(_KINDS_WITH_REPLICAS))
    if not left_out:
        return []
    names = join_words(["bare Pod" if kind == "Pod" else kind for kind in left_out])
    return [Note(f"the total for a quota leaves out each {names} in its namespace")]


def _check_totals(quota: Policy, claims: Iterable[Claim], layout: Layout) -> Iterator[Finding]:
    running = [
        claim
        for claim in claims
        if claim.admitted.kind in _KINDS_WITH_REPLICAS and not _is_too_large(quota, claim)
    ]
    rejected = [pods for pods in _certain_pods(quota, running) if _exceed(quota, pods)]
    if rejected:
        for pods in rejected:
            yield quota_findings.rejected(quota, pods, _main_workload(quota, pods))
        return

    target_of = {claim.workload.source: claim.target for claim in running}
    for pods in _possible_pods(quota, running, layout):
        if _exceed(quota, pods):
            yield quota_findings.maybe_rejected(quota, pods)
        else:
            for of_target in group_by(pods, lambda each: target_of[each.workload.source]):
                yield from _blocked_updates(quota, of_target)


def _is_too_large(quota: Policy, claim: Claim) -> bool:
    """Return whether one pod exceeds a quota, which `possible_rejections` already reports."""
    return quota.selects(claim.workload) and quota.is_exceeded_by(quota_usage(claim.admitted))


def _certain_pods(quota: Policy, claims: Iterable[Claim]) -> Iterator[list[Replicas]]:
    """Yield the pods that are deployed with a quota, and those of each other workload alone."""
    applied = [claim for claim in claims if quota.items[0] in claim.admitted.limit_ranges]
    for sources in quota.deployed_with or [{quota.source}]:
        together = []
        for claim in applied:
            number = claim.certain_number(sources)
            replicas = Replicas(claim.workload, number, quota_usage(claim.admitted))
            if claim.workload.source in sources:
                together.append(replicas)
            else:
                yield [replicas]
        yield _as_applied(together)


def _possible_pods(
    quota: Policy, claims: Sequence[Claim], layout: Layout
) -> Iterator[list[Replicas]]:
    """Yield the sets of pods that nothing in the manifests keeps apart."""
    by_source: dict[str, list[Claim]] = defaultdict(list)
    for claim in claims:
        by_source[claim.workload.source].append(claim)
    of_autoscalers = (source for claim in claims for source in claim.minimums)
    for group in layout.possible_groups(quota, dict.fromkeys((*by_source, *of_autoscalers))):
        sources = set(group)
        yield _as_applied(
            Replicas(claim.workload, claim.likely_number(sources), quota_usage(claim.likely))
            for source in group
            for claim in by_source[source]
        )


def _as_applied(pods: Iterable[Replicas]) -> list[Replicas]:
    """Let a second definition replace the first, as ``kubectl apply`` does."""
    by_path = {object_path(replicas.workload): replicas for replicas in pods}
    return [replicas for replicas in by_path.values() if replicas.number]


def _exceed(quota: Policy, pods: Iterable[Replicas]) -> bool:
    return quota.is_exceeded_by(total_of(pods))


def _main_workload(quota: Policy, pods: Sequence[Replicas]) -> Workload:
    """Return the workload that an error is about, and under which a baseline lists it.

    If the quota's own source or a single workload exceeds the quota even without autoscalers, the
    error stays there, whatever else the folder has.
    """
    written = [replicas._replace(number=replicas.workload.replicas) for replicas in pods]
    in_own_source = [each for each in written if each.workload.source == quota.source]
    for part in (in_own_source, *([each] for each in written)):
        if _exceed(quota, part):
            return largest_of(part)
    return largest_of(pods)


def _blocked_updates(quota: Policy, pods: Sequence[Replicas]) -> Iterator[Finding]:
    """Updates can take turns, so each needs room only for one pod of its own."""
    total = total_of(pods)
    for workload, number, usage in pods:
        adds_pod_first = workload.replicas is not UNKNOWN_COUNT and number <= workload.surges_up_to
        with_extra_pod = {key: total[key] + size for key, size in usage.items()}
        if adds_pod_first and quota.is_exceeded_by(with_extra_pod):
            yield quota_findings.blocked_update(quota, workload, with_extra_pod)


def _omitted_sizes(
    claims: Mapping[Policy, Iterable[Claim]], minor_version: int
) -> Iterator[Finding]:
    """Yield one finding for each workload that omits a size, however many quotas require it."""
    omissions = (
        quota_findings.Omission(claim.workload, quota, container, key)
        for quota, own_claims in claims.items()
        for claim in own_claims
        for container, key in quota.omitted_sizes(claim.likely, minor_version)
    )
    for of_workload in group_by(omissions, lambda omission: omission.workload.pod.path):
        yield quota_findings.omitted_sizes(of_workload)
