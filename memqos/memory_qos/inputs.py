"""Parse the configuration and pod arguments of the public functions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Union

from memqos.formats.client_objects import ManifestInput, is_object
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.sources.loader import parse_kubelet
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pod import Pod
from memqos.manifests.reader import Manifests, read_argument


#: A kubelet configuration: parsed, as YAML or JSON text, or as a mapping of fields.
ConfigInput = Union[KubeletConfig, str, Mapping[str, Any]]
#: Pods: as manifests, or parsed by `parse_manifests`.
PodsInput = Union[ManifestInput, Manifests]


def as_config(config: object) -> KubeletConfig:
    """Parse a `ConfigInput` unless it is already parsed."""
    if isinstance(config, KubeletConfig):
        return config
    if not isinstance(config, (str, Mapping)):
        kind = type(config).__name__
        raise TypeError(f"config is of type {kind}; expected KubeletConfig, text or a mapping")
    return parse_kubelet(config)


def pods_to_audit(pods: PodsInput) -> tuple[Pod, ...]:
    """Return the pods that have a UID. Pod templates have none, so they cannot be audited."""
    parsed = as_manifests(pods)
    return () if parsed is None else parsed.require_running("pods")


def as_manifests(pods: object) -> ManifestSet | None:
    """Parse a `PodsInput`. Return None for an empty collection."""
    if isinstance(pods, Manifests):
        return pods.written
    items = [pods]
    if isinstance(pods, Iterable) and not isinstance(pods, (str, bytes)) and not is_object(pods):
        pods = items = list(pods)
    if any(isinstance(item, Pod) for item in items):
        raise TypeError(
            "pods has a parsed Pod, which does not show the mistakes in its manifest; pass the "
            "original text or objects, or the result of parse_manifests"
        )
    return read_argument(pods, "pods") if items else None
