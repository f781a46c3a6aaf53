"""LimitRanges and ResourceQuotas with correct and with misspelled names."""

from typing import Any


def _policy(kind: str, **fields: object) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": "sizes"}, **fields}


def _limit_range(item_type: str | None = "Container", **fields: object) -> dict[str, Any]:
    return _policy("LimitRange", spec={"limits": [{"type": item_type, **fields}]})


def _quota(*names: str, **fields: object) -> dict[str, Any]:
    return _policy("ResourceQuota", spec={"hard": dict.fromkeys(names, "8Gi"), **fields})


def _selector(**fields: object) -> dict[str, Any]:
    return {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "Exists", **fields}]}


MEMORY = {"memory": "1Gi"}
CORRECT = [
    _limit_range(default={**MEMORY, "cpu": 1, "ephemeral-storage": "1Gi"}),
    _limit_range(max={"hugepages-2Mi": "1Gi", "nvidia.com/gpu": 1, "example.com/memory": 1}),
    _limit_range("Pod", max=MEMORY),
    _limit_range("PersistentVolumeClaim", max={"storage": "1Gi"}),
    _limit_range("openshift.io/Image", max={"storage": "1Gi"}),
    _quota("cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"),
    _quota("ephemeral-storage", "requests.ephemeral-storage", "limits.ephemeral-storage"),
    _quota("requests.storage", "gold.storageclass.storage.k8s.io/requests.storage"),
    _quota("hugepages-2Mi", "requests.hugepages-1Gi", "requests.nvidia.com/gpu"),
    _quota("count/deployments.apps", "pods", "configmaps", "secrets", "persistentvolumeclaims"),
    _quota("services", "services.nodeports", "services.loadbalancers"),
    _quota("resourcequotas", "replicationcontrollers"),
    _quota("pods", scopes=["BestEffort", "Terminating", "CrossNamespacePodAffinity"]),
    _quota("memory", scopeSelector=_selector(operator="NotIn", values=["high"])),
    _policy("ResourceQuota", status={"hard": MEMORY, "used": MEMORY}),
]
#: The API server accepts these, but they restrict no pod.
WITHOUT_EFFECT = [_quota("limits/memory"), _quota("requests/memory")]
WRONG_NAMES = [
    _limit_range(default={"memroy": "1Gi"}),
    _limit_range(maxLimitRequestRatio={"Memory": 2}),
    _limit_range("Pod", max={"limits.memory": "1Gi"}),
    _limit_range("PersistentVolumeClaim", max={"storage": "1Gi", "stroage": "1Gi"}),
    _limit_range("container", default=MEMORY),
    _limit_range(None, default=MEMORY),
    _quota("limit.memory"),
    _quota("limits.memroy"),
    _quota("limits.hugepages-2Mi"),
    _quota("storage"),
    _policy("ResourceQuota", spec={"hard": {"limits": MEMORY}}),
    _quota("memory", scopes=["NonTerminating"]),
    _quota("memory", scopeSelector=_selector(scopeName="priorityClass")),
    _quota("memory", scopeSelector=_selector(operator="in", values=["high"])),
]
UNKNOWN_FIELDS = [
    _limit_range(defaults={"memory": "512m"}),
    _limit_range(memory="1Gi"),
    _policy("LimitRange", spec={"limit": [{"type": "Container", "max": MEMORY}]}),
    _policy("LimitRange", limits=[{"type": "Container", "max": MEMORY}]),
    _policy("ResourceQuota", spec={"hrad": MEMORY}),
    _policy("ResourceQuota", sepc={"hard": MEMORY}),
    _policy("ResourceQuota", hard=MEMORY),
    _quota("memory", scope=["Terminating"]),
    _quota("memory", scopeSelector=_selector(value="high")),
]
