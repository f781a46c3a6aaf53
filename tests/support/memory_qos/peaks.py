"""Build Prometheus' response to the query for peaks, and the workloads that it is about."""

from typing import Any


MIB = 1 << 20
TIME = 1799500000


def series(measure: str, value: object, **labels: str) -> dict[str, Any]:
    """Return one series of the response."""
    return {"metric": {**labels, "memqos": measure}, "value": [TIME, str(value)]}


def peak(
    pod: str, rss_mib: float, working_set_mib: float | None = None, container: str = "app"
) -> list[dict[str, Any]]:
    """Return the two series of a container in the pod ``namespace/name``."""
    namespace, name = pod.split("/")
    sizes = {"rss": rss_mib, "working_set": working_set_mib or rss_mib}
    return [
        series(measure, int(size * MIB), namespace=namespace, pod=name, container=container)
        for measure, size in sizes.items()
    ]


def response(*peaks: list[dict[str, Any]], hours: int = 168) -> dict[str, Any]:
    """Return a complete response."""
    result = [*(item for pair in peaks for item in pair), series("hours", hours)]
    return {"status": "success", "data": {"resultType": "vector", "result": result}}


def sized(request: str | None, limit: str | None, name: str = "app") -> dict[str, Any]:
    """Return a container."""
    sizes = {"requests": request, "limits": limit}
    resources = {side: {"memory": size} for side, size in sizes.items() if size}
    return {"name": name, "image": "registry.example/app:1", "resources": resources}


def workload(
    name: str,
    request: str | None = "100Mi",
    limit: str | None = "300Mi",
    kind: str = "StatefulSet",
    **pod_spec: Any,
) -> dict[str, Any]:
    """Return a workload in the namespace ``shop``, with the container ``app``."""
    is_job = kind in ("Job", "CronJob")
    labels = {"app": "shop"}
    spec: dict[str, Any] = {"containers": [sized(request, limit)], **pod_spec}
    spec["restartPolicy"] = "Never" if is_job else "Always"
    spec = {"template": {"metadata": {"labels": labels}, "spec": spec}}
    if kind == "CronJob":
        spec = {"schedule": "0 * * * *", "jobTemplate": {"spec": spec}}
    elif not is_job:
        spec["selector"] = {"matchLabels": labels}
    return {
        "apiVersion": "batch/v1" if is_job else "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "namespace": "shop"},
        "spec": spec,
    }
