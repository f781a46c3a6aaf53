"""Classify Kubernetes kinds as supported, irrelevant to pods, or misspelled."""

from __future__ import annotations

import re

from memqos.base.wording import nearest


#: The kinds that restrict the requests and limits of the pods in their namespace.
POLICY_KINDS = ("LimitRange", "ResourceQuota")
#: The kinds that hold text for other objects, such as the values of a release.
DATA_KINDS = ("ConfigMap", "Secret")
_CORE = ""
_SUPPORTED_KINDS = {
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
#: The supported kinds that define a pod.
WORKLOAD_KINDS = _SUPPORTED_KINDS.keys() - {"LimitRange", "Node", "RuntimeClass"}

# Built-in kinds that create no pods. They are skipped silently.
_KINDS_WITHOUT_PODS = {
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
# These groups have no custom resources, so an unknown kind in them is a mistake.
_BUILTIN_GROUPS = (_CORE, "apps", "batch", "extensions")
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
        "memqos",  # A baseline or a saved report.
        "networking.k8s.io",
        "node.k8s.io",
        "policy",
        "rbac.authorization.k8s.io",
        "resource.k8s.io",
        "scheduling.k8s.io",
        "source.toolkit.fluxcd.io",
        "storage.k8s.io",
    }
)


def is_supported(kind: str, group: str | None) -> bool:
    """Return whether memqos parses a kind. A group of None matches any group."""
    return kind in _SUPPORTED_KINDS and (group is None or group in _SUPPORTED_KINDS[kind])


def creates_no_pods(kind: str, group: str | None) -> bool:
    """Return whether a kind is known to create no pods."""
    group = group or _CORE
    return group in _GROUPS_WITHOUT_PODS or kind in _KINDS_WITHOUT_PODS.get(group, ())


def nearest_kind(kind: str, group: str | None) -> str | None:
    """Suggest a correction for a misspelled built-in kind or a wrong group, or return None."""
    if group is not None and group not in _BUILTIN_GROUPS:
        return None
    groups = {**_SUPPORTED_KINDS, **dict.fromkeys(POLICY_KINDS, (_CORE,))}
    if kind in groups:
        return None if group is None else f"{groups[kind][0]}/v1 {kind}".lstrip("/")
    known = {name.lower(): name for name in groups}
    similar = nearest(kind.lower(), known, 0.8)
    return known[similar] if similar else None


def has_misspelled_group(kind: str, group: str | None) -> bool:
    """Recognize an unsupported object such as the Deployment of ``app/v1``.

    It is no custom resource, because the group of one must have a dot.
    """
    return bool(group and "." not in group) and (kind in WORKLOAD_KINDS or kind in POLICY_KINDS)


def resembles_manifest(content: bytes, *, has_json_comment: bool = False) -> bool:
    """Return whether an unparsable file looks like a Kubernetes manifest."""
    if has_json_comment:
        # Many tools allow comments in JSON, and Azure's templates have these keys too. So it needs
        # a version of Kubernetes' own form, as in "apiVersion": "apps/v1".
        return re.search(rb"""apiVersion["']? *: *["']?(?:[\w.-]+/)?v\d""", content) is not None
    # It has a line such as "kind: Pod" that is not commented out.
    return (
        re.search(rb"""(?m)^(?![ \t]*#).*?\b(?:apiVersion|kind|containers)["']?[ \t]*:""", content)
        is not None
    )
