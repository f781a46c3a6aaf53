"""What the configuration of a cluster tool says about kubelet besides its settings."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from enum import Enum
from typing import Final

from attrs import evolve

from memqos.base.versions import parse_kubelet_version
from memqos.errors import InputError
from memqos.formats.fields import lookup, require_decrypted
from memqos.kubelet.sources.files.distribution_formats import (
    EKS_RESERVATIONS,
    is_foreign,
    parse_rancher_arguments,
)
from memqos.kubelet.sources.files.document_fields import Field
from memqos.kubelet.sources.files.kind_formats import first_version
from memqos.kubelet.sources.settings.fragment import ConfigFragment


class _Tool(Enum):
    KUBEADM = "kubeadm"
    EKSCTL = "eksctl"
    EKS = "EKS"
    K0S = "k0s"
    KARPENTER = "Karpenter"
    RANCHER = "k3s or RKE2"


#: The tools whose objects are supported, by API group.
_TOOLS: Final = {
    "kubeadm.k8s.io": _Tool.KUBEADM,
    "eksctl.io": _Tool.EKSCTL,
    "node.eks.aws": _Tool.EKS,
    "k0s.k0sproject.io": _Tool.K0S,
    "karpenter.k8s.aws": _Tool.KARPENTER,
}
#: Common keys of the config.yaml of k3s and RKE2 that other programs do not use.
_K3S_KEYS: Final = frozenset(
    {
        "agent-token",
        "cluster-cidr",
        "cluster-init",
        "flannel-backend",
        "kube-apiserver-arg",
        "node-ip",
        "node-label",
        "node-name",
        "node-taint",
        "tls-san",
        "write-kubeconfig-mode",
    }
)
#: Where objects state the version or the image of their kubelets, by kind.
_VERSION_FIELDS: Final = {
    "ClusterConfiguration": ("kubernetesVersion",),
    "ClusterConfig": ("metadata", "version"),
    "KubeletConfig": ("image",),  # Talos
    "None": ("machine", "kubelet", "image"),  # Talos' machine configuration, which has no kind
}


def stated_version(objects: Sequence[Field]) -> int | None:
    """Return the kubelet minor version in a file's objects, or None unless they state just one."""
    versions: set[int] = set()
    for item in objects:
        if version := first_version(item):
            versions.add(version)
        text = lookup(item.value, *_VERSION_FIELDS.get(str(item.value.get("kind")), ()))
        if isinstance(text, str):
            require_decrypted(text)
            tag = text.partition("@")[0].rpartition(":")[2].removeprefix("stable-")
            with suppress(InputError):  # a variable, or a label such as "stable"
                versions.add(parse_kubelet_version(tag))
    return versions.pop() if len(versions) == 1 else None


def tool_defaults(objects: Sequence[Field]) -> ConfigFragment | None:
    """Return a tool's defaults, for objects without kubelet settings that all belong to it."""
    # A NodePool of Karpenter leaves the defaults to its node class, which names the cloud.
    tools = {
        _tool(item) for item in objects if item.group != "karpenter.sh" and not is_foreign(item)
    }
    tool = tools.pop() if len(tools) == 1 else None
    if tool is None:
        return None
    config = parse_rancher_arguments([]) if tool is _Tool.RANCHER else ConfigFragment()
    if tool in (_Tool.EKS, _Tool.EKSCTL, _Tool.KARPENTER):
        config = ConfigFragment(added_reservations=EKS_RESERVATIONS)
    note = (
        f"the {tool.value} configuration changes no kubelet setting, so memqos uses the defaults"
    )
    is_pool = tool is not _Tool.KUBEADM
    return evolve(config, fields={}, notes=(note, *config.notes), is_partial=True, is_pool=is_pool)


def _tool(item: Field) -> _Tool | None:
    body = item.value
    if "kind" in body:
        return _TOOLS.get(item.group)
    is_agent = "server" in body and not body.keys().isdisjoint(("token", "token-file"))
    return _Tool.RANCHER if is_agent or not _K3S_KEYS.isdisjoint(body) else None
