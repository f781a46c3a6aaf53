"""Find the workloads that have no pod now, but will run again."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from memqos.manifests.owners import REPLICATING_KINDS
from memqos.manifests.pod import Pod, workload_object


# A Job may never run again, and a ReplicaSet without pods is an old revision of a Deployment.
_KINDS_THAT_END: Final = ("Job", "ReplicaSet")


def idle_pods(pods: Iterable[Pod]) -> list[Pod]:
    """Return the template, or else the newest pod, of each such workload.

    Those are the CronJobs between two runs, and the workloads that are scaled to zero.
    """
    active, inactive = [], []
    for pod in pods:
        if pod.active:
            active.append(pod)
        elif _will_run_again(pod):
            inactive.append(pod)
    if not inactive:
        return []
    inactive.sort(key=lambda pod: (pod.kind != "Pod", pod.created or 0))
    by_workload = {workload_object(pod): pod for pod in inactive}
    for pod in active:
        by_workload.pop(workload_object(pod), None)
    return list(by_workload.values())


def _will_run_again(pod: Pod) -> bool:
    if pod.kind == "Pod":
        return pod.owner_kind in REPLICATING_KINDS and pod.owner_kind not in _KINDS_THAT_END
    return pod.kind not in _KINDS_THAT_END
