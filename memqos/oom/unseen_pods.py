"""Refuse to call pods protected if the cluster may run something that the manifests do not show.

`check_killable` judges the workloads as they are written. The tool that deploys them can add
others, choose their namespace, or patch away a limit. Each such doubt makes a result that passes
UNKNOWN, and leaves a failure as it is.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from attrs import evolve

from memqos.base.subjects import Subject
from memqos.base.wording import format_names, join_words
from memqos.manifests.manifest_set import ManifestSet
from memqos.oom.killable import KillablePod, KillablePods
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report


# The pods of shop/db have names such as db-0, so its exact name matches nothing in a pod list.
_USE_POD_LIST = "use a wildcard on the output of 'kubectl get pods -A -o json'"


def with_doubts(
    result: KillablePods,
    protected: Collection[str],
    *,
    deployers: Collection[str],
    changers: Mapping[str, str],
    without_namespace: Collection[str],
) -> KillablePods:
    """Add one message that says why the protected pods may differ, and how to find out.

    Args:
        result: The result for the manifests as they are written.
        protected: Glob patterns for the ``namespace/name`` of pods that must not be killed.
        deployers: What to call each kind of deployer that memqos has not followed.
        changers: A file whose patch may change a workload's containers, by `KillablePod.pod`.
        without_namespace: The `KillablePod.pod` of each workload that states no namespace.
    """
    pods = tuple(_unknown_if_patched(pod, changers.get(pod.pod), protected) for pod in result.pods)
    doubts = [
        *_deployer_doubts(deployers, protected),
        *_namespace_doubts([pod for pod in pods if pod.pod in without_namespace], protected),
    ]
    advice = f"protect each workload by its exact name, or {_USE_POD_LIST}"
    if reasons := {
        pod.reason for pod, written in zip(pods, result.pods, strict=True) if pod != written
    }:
        doubts.append(min(reasons))  # One example is enough: each such pod is listed as unknown.
        advice = _USE_POD_LIST  # An exact name would be just as doubtful.
    if not doubts:
        return result

    # This message replaces the general ones about custom resources. The one about HelmReleases
    # leads to piping one release to memqos, which could pass without seeing a killable pod.
    replaced = (MissingInput.GENERATED_PODS, MissingInput.RENDERED_RELEASES)
    report = evolve(
        result.report,
        notes=(item for item in result.report.notes if item.needs not in replaced),
        skipped=(item for item in result.report.skipped if item.needs not in replaced),
    )
    message = f"{'. Also, '.join(doubts)}. To get an answer, {advice}"
    return KillablePods(pods=pods, report=report + Report(unchecked=[Note(message)]))


def paths_without_namespace(targets: Iterable[ManifestSet]) -> set[str]:
    """Return the ``without_namespace`` argument of `with_doubts`."""
    return {
        path
        for target in targets
        for path, workload in target.definitions.items()
        if not workload.has_namespace
    }


def _deployer_doubts(kinds: Collection[str], protected: Collection[str]) -> Iterator[str]:
    # An exact name needs no such check: its workload is either found, or reported as missing.
    wildcards = _wildcards(protected)
    deployers = [f"{kind}s" for kind in sorted(kinds)]
    if wildcards and deployers:
        yield (
            f"the {join_words(deployers)} in these manifests might create more pods that match "
            f"{format_names(wildcards)}"
        )


def _namespace_doubts(pods: Sequence[KillablePod], protected: Collection[str]) -> Iterator[str]:
    """Yield a doubt if a killable pod could match a wildcard once it is deployed.

    The `pods` state no namespace. memqos calls one ``default/vip``, which ``kube-system/*`` does
    not match, but ``kubectl apply -n kube-system`` would put it there.
    """
    in_any_namespace = [f"*/{pattern.partition('/')[2]}" for pattern in _wildcards(protected)]
    names = set()
    for pod in pods:
        is_protected = any(map(pod.matches, protected))
        if pod.eligible and not is_protected and any(map(pod.matches, in_any_namespace)):
            names.add(Subject.parse(pod.pod).name)
    if names:
        yield (
            f"the manifests state no namespace for {format_names(names)}, which Talos can kill "
            "and which might be deployed to a protected namespace"
        )


def _unknown_if_patched(
    pod: KillablePod, changer: str | None, protected: Collection[str]
) -> KillablePod:
    """Withdraw the claim that Talos spares a protected pod if a patch may apply to it."""
    # `eligible` is True if Talos can kill the pod, False if it cannot, and None if that is
    # unknown.
    if changer is None or pod.eligible is not False or not any(map(pod.matches, protected)):
        return pod
    reason = f"a patch in {changer} might change the containers of {pod.name}"
    return evolve(pod, eligible=None, reason=reason)


def _wildcards(patterns: Collection[str]) -> list[str]:
    return [pattern for pattern in patterns if any(char in pattern for char in "*?[")]
