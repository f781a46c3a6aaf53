"""Parse the configuration and pod arguments of the public functions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple, Union

from attrs import evolve

from memqos.findings import Report
from memqos.formats.client_objects import ManifestInput, is_object
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.sources.loader import parse_kubelet
from memqos.manifests.clients import NodeInput, as_node
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts, resolve_node
from memqos.manifests.pod import Pod
from memqos.manifests.reader import Manifests, read_argument
from memqos.manifests.resolve import admit
from memqos.manifests.workload import replicate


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


class PlanInputs(NamedTuple):
    """The pods and the node to plan, and what was assumed or left out while reading them."""

    pods: tuple[Pod, ...]
    node: NodeFacts
    report: Report = Report()
    manifests: tuple[ManifestSet, ...] = ()


def pods_to_plan(
    pods: PodsInput,
    node: NodeInput | None,
    minor_version: int | None,
    config: KubeletConfig | None = None,
    *,
    replicas: bool,
    allow_empty: bool = False,
) -> PlanInputs:
    """Resolve manifests to the pods that would run on a node.

    `node` overrides the facts of the Node object in the manifests. `minor_version` selects the
    Kubernetes version whose API defaults are applied to the pods. It defaults to the version
    of the node, and then to the one that `config` states.
    """
    node = NodeFacts() if node is None else as_node(node)
    parsed = _parse(pods)
    if parsed is None:
        return PlanInputs((), node)
    node, notes = resolve_node(parsed.nodes, node, pod_node=parsed.pod_node)
    if minor_version is not None:
        node = evolve(node, kubelet_version=f"v1.{minor_version}")
    admitted = admit(parsed, with_stated_version(node, config), replicas=replicas)
    active = tuple(replicate(admitted.workloads))
    node = evolve(node, name=node.name or parsed.pod_node)
    report = evolve(admitted.report, unchecked=()) if allow_empty else admitted.report
    return PlanInputs(active, node, Report(notes=notes) + report, (parsed,))


def with_stated_version(node: NodeFacts, config: KubeletConfig | None) -> NodeFacts:
    """Return the node with the version that a configuration states, unless it has its own."""
    if node.minor_version or config is None or config.source.minor_version is None:
        return node
    return evolve(node, kubelet_version=f"v1.{config.source.minor_version}")


def pods_to_audit(pods: PodsInput) -> tuple[Pod, ...]:
    """Return the pods that have a UID. Pod templates have none, so they cannot be audited."""
    parsed = _parse(pods)
    return () if parsed is None else parsed.require_running("pods")


def _parse(pods: object) -> ManifestSet | None:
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
