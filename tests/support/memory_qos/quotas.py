"""Build quotas and what counts toward them, and read what a plan says about those."""

from typing import Any


type Object = dict[str, Any]

#: What a plan can say about a quota.
ERROR, OPEN, BLOCKED = "invalid-workload", "not-checked", "quota-blocks-update"
OMITTED = "quota-requires-size"


def quota(limit: str | None = "3Gi", name: str = "budget", **spec: object) -> Object:
    """Return a quota for ``limits.memory``, unless `spec` has other sizes."""
    return _object("v1", "ResourceQuota", name, {"hard": {"limits.memory": limit}, **spec})


def workload(
    name: str = "web", replicas: object = 1, kind: str = "StatefulSet", **pod: object
) -> Object:
    """Return a controller whose pods have a limit of 1Gi, unless `pod` has other containers."""
    labels = {"app": name}
    spec = {"containers": [container("app", limits={"memory": "1Gi"})], **pod}
    template = {"metadata": {"labels": labels}, "spec": spec}
    fields = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return _object("apps/v1", kind, name, fields)


def rolling(name: str = "web", replicas: object = 1, **strategy: object) -> Object:
    """Return a Deployment like `workload`, with the given fields in its ``strategy``."""
    deployment = workload(name, replicas, "Deployment")
    deployment["spec"]["strategy"] = strategy
    return deployment


def container(name: str, **resources: object) -> Object:
    """Return a container with the given ``requests`` and ``limits``."""
    return {"name": name, "image": "app", "resources": resources}


def autoscaler(minimum: object, name: str = "web", kind: str = "StatefulSet") -> Object:
    """Return a HorizontalPodAutoscaler for a workload."""
    target = {"apiVersion": "apps/v1", "kind": kind, "name": name}
    spec = {"scaleTargetRef": target, "minReplicas": minimum, "maxReplicas": 20}
    return _object("autoscaling/v2", "HorizontalPodAutoscaler", name, spec)


def default_sizes(**sizes: str) -> Object:
    """Return a LimitRange that supplies these limits, and the same requests."""
    limits = [{"type": "Container", "default": sizes}]
    return _object("v1", "LimitRange", "defaults", {"limits": limits})


def priority_class(name: str, *, is_default: bool = True) -> Object:
    """Return a PriorityClass."""
    header = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass"}
    return {**header, "metadata": {"name": name}, "value": 1, "globalDefault": is_default}


def priority_scope(operator: str, *names: str) -> Object:
    """Return the ``scopeSelector`` of a quota."""
    expression = {"scopeName": "PriorityClass", "operator": operator, "values": list(names)}
    return {"matchExpressions": [expression]}


def _object(version: str, kind: str, name: str, spec: Object) -> Object:
    metadata = {"name": name, "namespace": "shop"}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def answers(report: Any) -> list[tuple[str, str]]:
    """Return the code and the name of the workload for each finding in a JSON report."""
    pairs = ((item["code"], item["pod"].split("/")[2]) for item in report["findings"])
    return sorted((code, name.partition("@")[0]) for code, name in pairs)
