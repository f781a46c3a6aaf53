"""Parse the ``pods`` argument of the public functions."""

from __future__ import annotations

from collections.abc import Iterable

from memqos.formats.client_objects import ManifestInput, is_object
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.pod import Pod
from memqos.manifests.reader import Manifests, read_argument


#: Pods: as manifests, or parsed by `parse_manifests`.
PodsInput = ManifestInput | Manifests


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
