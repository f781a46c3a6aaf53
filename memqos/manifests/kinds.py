"""The kinds of objects: which are read, and which bring no pods."""

from __future__ import annotations

import re
from collections.abc import Mapping

from memqos._util import nearest


_CORE = ""
_READ_KINDS = {
    "Pod": (_CORE,),
    "PodTemplate": (_CORE,),
    "ReplicationController": (_CORE,),
    "Deployment": ("apps", "extensions"),
    "StatefulSet": ("apps",),
    "DaemonSet": ("apps", "extensions"),
    "ReplicaSet": ("apps", "extensions"),
    "Job": ("batch", "extensions"),
    "CronJob": ("batch",),
    "LimitRange": (_CORE,),
    "Node": (_CORE,),
    "RuntimeClass": ("node.k8s.io",),
    "Rollout": ("argoproj.io",),
    "DeploymentConfig": ("apps.openshift.io",),
}

# Kubernetes' own kinds that bring no pods are passed over without a word.
_WITHOUT_PODS = {
    _CORE: frozenset(
        {
            "Binding",
            "ComponentStatus",
            "ConfigMap",
            "Endpoints",
            "Event",
            "Namespace",
            "PersistentVolume",
            "PersistentVolumeClaim",
            "ResourceQuota",
            "Secret",
            "Service",
            "ServiceAccount",
        }
    ),
    "apps": frozenset({"ControllerRevision"}),
    "extensions": frozenset({"Ingress", "NetworkPolicy", "PodSecurityPolicy"}),
}
# Whatever else has one of these groups does not exist.
_OWN_GROUPS = (_CORE, "apps", "batch", "extensions")
_GROUPS_WITHOUT_PODS = frozenset(
    {
        "admissionregistration.k8s.io",
        "apiextensions.k8s.io",
        "apiregistration.k8s.io",
        "authentication.k8s.io",
        "authorization.k8s.io",
        "autoscaling",
        "certificates.k8s.io",
        "coordination.k8s.io",
        "discovery.k8s.io",
        "events.k8s.io",
        "flowcontrol.apiserver.k8s.io",
        "kubeadm.k8s.io",
        "kubelet.config.k8s.io",
        "kustomize.config.k8s.io",
        "networking.k8s.io",
        "node.k8s.io",
        "policy",
        "rbac.authorization.k8s.io",
        "resource.k8s.io",
        "scheduling.k8s.io",
        "storage.k8s.io",
    }
)


#: Their operators make pods of the templates within their objects.
GROUPS_WITH_TEMPLATES = (
    "apps.kruise.io",
    "batch.volcano.sh",
    "keda.sh",
    "kubeflow.org",
    "ray.io",
)


def missing_kind(body: Mapping[str, object]) -> str | None:
    """Return the kind of an API server's object that was saved without, as Go's client does.

    Other manifests need theirs: the API server refuses them.
    """
    # In YAML of kubectl, kind and metadata follow the items: a list without both was cut off.
    if isinstance(body.get("items"), list) and "metadata" in body:
        return "List"
    meta, spec, status = (body.get(name) for name in ("metadata", "spec", "status"))
    if isinstance(meta, dict) and "uid" in meta:
        if isinstance(spec, dict) and "containers" in spec:
            return "Pod"
        if isinstance(status, dict) and "nodeInfo" in status:
            return "Node"
    return None


def is_read(kind: str, group: str | None) -> bool:
    """Return whether objects of a kind are read; its group is None where it is not given."""
    return kind in _READ_KINDS and (group is None or group in _READ_KINDS[kind])


def brings_no_pods(kind: str, group: str | None) -> bool:
    """Return whether this is one of Kubernetes' own kinds that bring no pods."""
    group = group or _CORE
    return group in _GROUPS_WITHOUT_PODS or kind in _WITHOUT_PODS.get(group, ())


def nearest_kind(kind: str, group: str | None) -> str | None:
    """Name the kind that is meant by one that Kubernetes does not have, None for any other."""
    if group is not None and group not in _OWN_GROUPS:
        return None
    if kind in _READ_KINDS:
        return None if group is None else f"{_READ_KINDS[kind][0]}/v1 {kind}".lstrip("/")
    known = {name.lower(): name for name in _READ_KINDS}
    near = nearest(kind.lower(), known, 0.8)
    return known[near] if near else None


def resembles_manifest(content: bytes) -> bool:
    """Return whether a file that cannot be parsed has a key that is typical of manifests."""
    return re.search(rb"""\b(?:apiVersion|kind|containers)["']?[ \t]*:""", content) is not None
