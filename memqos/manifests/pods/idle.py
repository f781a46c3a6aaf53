"""Find the workloads that have no pod now, but will run again."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from memqos.manifests.pods.pod import Pod, workload_object


# A Job may never run again, and a ReplicaSet without pods is an old revision of a Deployment.
_KINDS_THAT_END: Final = ("Job", "ReplicaSet")


def idle_pods(pods: Iterable[Pod]) -> list[Pod]:
    """Return each template that is scaled to zero, and the newest pod of each idle CronJob."""
    active, inactive = [], []
    for pod in pods:
        if pod.active:
            active.append(pod)
        elif _will_run_again(pod):
            inactive.append(pod)
    if not inactive:
        return []
    inactive.sort(key=lambda pod: pod.created or 0)
    by_workload = {workload_object(pod): pod for pod in inactive}
    for pod in active:
        by_workload.pop(workload_object(pod), None)
    return list(by_workload.values())


def _will_run_again(pod: Pod) -> bool:
    if pod.kind == "Pod":
        # An evicted pod can outlast its revision, while the new pods run on other nodes.
        return pod.owner_kind == "CronJob"
    return pod.kind not in _KINDS_THAT_END
