"""Convert the text and mappings that the public functions accept to parsed records."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Union

from attrs import evolve

from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.loader import parse_kubelet
from memqos.manifests import ManifestReader, Manifests, NodeFacts, replicate
from memqos.manifests.node import select_nodes
from memqos.manifests.pod import Pod


#: A kubelet configuration: parsed, as YAML or JSON text, or as a mapping of fields.
ConfigInput = Union[KubeletConfig, str, Mapping[str, Any]]
#: Pods: parsed, as YAML or JSON text, as one decoded object, or as several.
PodsInput = Union[Iterable[Pod], str, Mapping[str, Any], Iterable[Mapping[str, Any]]]


def as_config(kubelet: object) -> KubeletConfig:
    """Parse a `ConfigInput` unless it is already parsed."""
    if isinstance(kubelet, KubeletConfig):
        return kubelet
    if not isinstance(kubelet, (str, Mapping)):
        kind = type(kubelet).__name__
        raise TypeError(f"kubelet is of type {kind}; expected KubeletConfig, text or a mapping")
    return parse_kubelet(kubelet)


def pods_to_plan(
    pods: PodsInput, node: NodeFacts | None, minor_version: int | None, *, replicas: bool
) -> tuple[tuple[Pod, ...], NodeFacts, tuple[str, ...]]:
    """Return the active pods, the node, and notes about skipped input.

    Without a `node`, the Node object in the manifests is used. `minor_version` selects the API
    server's defaults.
    """
    parsed = _parse(pods, replicas=replicas)
    if isinstance(parsed, tuple):
        return tuple(pod for pod in parsed if pod.active), node or NodeFacts(), ()
    node = node or _only_node(parsed)
    if minor_version is not None:
        node = evolve(node, kubelet_version=f"v1.{minor_version}")
    active = tuple(replicate(list(parsed.workloads(node))))
    return active, evolve(node, name=node.name or parsed.pod_node), tuple(parsed.notes())


def pods_to_audit(pods: PodsInput) -> tuple[Pod, ...]:
    """Return the pods of a pod list. Templates have no UID, so they cannot match a cgroup."""
    parsed = _parse(pods, replicas=False)
    if isinstance(parsed, tuple):
        return parsed
    running = parsed.running()
    if parsed.objects and not running:
        raise InputError("no pod has a UID; pass a pod list from the API server", source="pods")
    return running


def _parse(pods: object, *, replicas: bool) -> tuple[Pod, ...] | ManifestReader:
    if isinstance(pods, Manifests):
        raise TypeError("pods is of type Manifests; pass its pods attribute, or the original text")
    if isinstance(pods, bytes) or not isinstance(pods, Iterable):
        raise TypeError(f"pods is of type {type(pods).__name__}; expected pods, text or mappings")
    if not isinstance(pods, (str, Mapping)):
        pods = tuple(pods)
        if all(isinstance(pod, Pod) for pod in pods):
            return pods
    reader = ManifestReader(replicas=replicas)
    reader.add_all(pods)
    return reader


def _only_node(reader: ManifestReader) -> NodeFacts:
    nodes = select_nodes(reader.nodes, pod_node=reader.pod_node)
    if len(nodes) > 1:
        raise InputError(
            f"the manifests contain {len(nodes)} nodes; select one with the node argument"
        )
    return nodes[0] if nodes else NodeFacts()
