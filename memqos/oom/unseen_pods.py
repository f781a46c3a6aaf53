"""Refuse to call pods protected if the cluster may run something that the manifests do not show.

`check_killable` judges the workloads as they are written. The tool that deploys them can add
others, choose their namespace, or patch away a limit. Each check here can make a result that
passes UNKNOWN, and leaves a failure as it is.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from attrs import evolve

from memqos.base.wording import format_names, join_words
from memqos.manifests.gitops import DEPLOYERS, FluxPatch
from memqos.oom.killable import KillablePod, KillablePods
from memqos.reporting.findings import Note, Report, object_path


# The pods of shop/db have names such as db-0, so its exact name matches nothing in a pod list.
_USE_POD_LIST = "use a wildcard on the output of 'kubectl get pods -A -o json'"
_USE_EXACT_NAMES = f"Protect each workload by its exact name, or {_USE_POD_LIST}"


def check_deployers(kinds: Collection[str], protected: Collection[str]) -> Report:
    """Return an inconclusive report if there is a wildcard, and `kinds` has one of `DEPLOYERS`.

    An exact name needs no such check: its workload is either found, or reported as missing.
    """
    wildcards = _wildcards(protected)
    deployers = [f"{name}s" for kind, name in DEPLOYERS.items() if kind in kinds]
    if not (wildcards and deployers):
        return Report()
    message = (
        f"the {join_words(deployers)} in these manifests might create more pods that match "
        f"{join_words(wildcards)}. {_USE_EXACT_NAMES}"
    )
    return Report(unchecked=[Note(message)])


def check_unstated_namespaces(pods: Sequence[KillablePod], protected: Collection[str]) -> Report:
    """Return an inconclusive report if a killable pod could match a wildcard once it is deployed.

    The `pods` state no namespace. memqos calls one ``default/vip``, which ``kube-system/*`` does
    not match, but ``kubectl apply -n kube-system`` would put it there.
    """
    in_any_namespace = [f"*/{pattern.partition('/')[2]}" for pattern in _wildcards(protected)]
    names = set()
    for pod in pods:
        is_protected = any(map(pod.matches, protected))
        if pod.eligible and not is_protected and any(map(pod.matches, in_any_namespace)):
            names.add(_object_name(pod))
    if not names:
        return Report()
    message = (
        f"the manifests state no namespace for {format_names(names)}, which Talos can kill and "
        f"which might be deployed to a protected namespace. {_USE_EXACT_NAMES}"
    )
    return Report(unchecked=[Note(message)])


def with_patched_pods_unknown(
    result: KillablePods, patches: Sequence[FluxPatch], protected: Collection[str]
) -> KillablePods:
    """Withdraw the claim that Talos spares a protected pod if one of `patches` mentions it."""
    pods, unchecked = [], []
    for pod in result.pods:
        files = set()
        if pod.eligible is False and any(map(pod.matches, protected)):
            files = {patch.file for patch in patches if patch.mentions(_object_name(pod))}
        if not files:
            pods.append(pod)
            continue
        reason = f"a Flux patch in {format_names(files)} might change the containers of {pod.name}"
        pods.append(evolve(pod, eligible=None, reason=reason))
        unchecked.append(Note(f"{reason}. memqos does not apply such patches, so {_USE_POD_LIST}"))
    return KillablePods(pods=tuple(pods), report=result.report + Report(unchecked=unchecked))


def _wildcards(patterns: Collection[str]) -> list[str]:
    return [pattern for pattern in patterns if any(char in pattern for char in "*?[")]


def _object_name(pod: KillablePod) -> str:
    """Return ``db`` for ``StatefulSet/shop/db@eu/prod``."""
    return object_path(pod.pod).rpartition("/")[2]
