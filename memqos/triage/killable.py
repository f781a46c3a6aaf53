"""List the pods that the Talos OOM handler can kill, given their manifests."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from attrs import evolve

from memqos.base.arguments import require_optional, require_type
from memqos.errors import InputError
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.pod import Pod
from memqos.manifests.resolve import admit_valid
from memqos.memory_qos.inputs import PodsInput, as_manifests
from memqos.memory_qos.plan.target_report import unapplied_limit_ranges
from memqos.oom.config import OOMConfig
from memqos.oom.config_check import check_oom_config
from memqos.oom.killable import KillablePods, check_killable, require_pattern
from memqos.oom.unseen_pods import paths_without_namespace, with_doubts


def list_killable(
    pods: PodsInput | list[Pod] | tuple[Pod, ...],
    config: OOMConfig | str | bytes | Iterable[object] | None = None,
    *,
    protect: Collection[str] = (),
) -> KillablePods:
    """Find the pods that the Talos OOM handler can kill, as ``memqos list-killable`` does.

    Source: the Talos OOM controller for the ranking, and kubelet for each pod's memory.max.

    >>> pod = {"kind": "Pod", "metadata": {"name": "db"}, "spec": {"containers": [{"name": "c"}]}}
    >>> [finding.code for finding in list_killable(pod, protect=["default/*"]).report.findings]
    ['protected-pod-killable']

    Args:
        pods: Manifests as text, mappings or client objects, or the result of `parse_manifests`.
            They can also be the `Plan.pods` of a plan, whose own report says what it lacks.
        config: The ``source`` of `check_oom_config`, or the ``config`` of its result, which can
            have patches and a Talos version. None selects the defaults of the newest Talos.
        protect: Glob patterns for the ``namespace/name`` of pods that must not be killed.

    Returns:
        The result for each pod that has not finished, and a report. That is FAIL if a protected
        pod can be killed, and UNKNOWN if the ranking fails for another pod or a pattern matches
        no pod. If Talos rejects `config` or memqos cannot evaluate it, there are no pods, and the
        report is that of `check_oom_config`.

    Raises:
        InputError: An input or a pattern is malformed, or there is no pod that has not finished.
        TypeError: An argument has the wrong type.
    """
    require_type(protect, Collection, "protect")
    if isinstance(protect, str):
        raise TypeError(f"protect is of type str; expected a list such as [{protect!r}]")
    protected = [require_pattern(pattern) for pattern in protect]
    if not isinstance(config, OOMConfig):
        require_optional(config, Iterable, "config")
        check = check_oom_config(config)
        if check.config is None:
            return KillablePods(pods=(), report=check.report)
        config = check.config

    if isinstance(pods, (list, tuple)):
        parsed = [pod for pod in pods if isinstance(pod, Pod)]
        if len(parsed) == len(pods):
            return check_killable(config, parsed, protected=protected)
    manifests = as_manifests(pods)
    if manifests is None:
        raise InputError("there are no active pods to check")
    return _check_manifests(manifests, config, protected)


def _check_manifests(
    manifests: ManifestSet, config: OOMConfig, protected: Collection[str]
) -> KillablePods:
    admitted = admit_valid(manifests, has_totals=False)
    inputs = admitted.report + unapplied_limit_ranges({"": manifests}, {"": admitted})
    pods = [workload.pod for workload in admitted.workloads]
    result = check_killable(config, pods, protected=protected)
    return with_doubts(
        evolve(result, report=result.report + inputs),
        protected,
        deployers=(),
        changers={},
        without_namespace=paths_without_namespace([manifests]),
    )
