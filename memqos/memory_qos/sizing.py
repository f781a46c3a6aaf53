"""Advise a new size for a memory limit that was too low.

Neither a kill nor a stall shows how much memory a program needs. The advice is therefore always
twice the limit that was reached, as a starting point.
"""

from __future__ import annotations

from attrs import evolve, frozen

from memqos.advice import Advice, Edit, Step, fix
from memqos.manifests.names import is_object_name, is_pod_reference
from memqos.manifests.pod import Container, ContainerRole, Pod, Resources, pod_limit, to_bytes
from memqos.memory_qos.plan.pod_edits import memory_field
from memqos.qos import QOSClass
from memqos.quantity import MAX_INT64, NANO, bytes_quantity, format_bytes


_MIB = 1 << 20


@frozen(kw_only=True)
class ReachedLimit:
    """A memory limit that a workload reached. Unknown values are None.

    Attributes:
        size_bytes: The limit of the cgroup that was full.
        is_pod_cgroup: Whether that was the cgroup of a whole pod.
        pod: The pod's ``namespace/name``.
        manifest: The pod, if an input has its spec.
        qos: The pod's QoS class.
        container: The name of the container that needs more memory.
        unnamed: How to describe the container if its name is unknown.
        setting: Where the limit is set, if that is not a pod spec.
        node_bytes: The most memory that the node can give to the workload.
    """

    size_bytes: int | None
    is_pod_cgroup: bool = False
    pod: str | None = None
    manifest: Pod | None = None
    qos: QOSClass | None = None
    container: str | None = None
    unnamed: str = "the container"
    setting: str | None = None
    node_bytes: int | None = None

    @property
    def spec(self) -> Container | None:
        """The container in the manifest."""
        containers = self.manifest.containers if self.manifest else ()
        return next((item for item in containers if item.name == self.container), None)

    @property
    def container_bytes(self) -> int:
        """The container's limit in the manifest, or 0 if there is none."""
        return to_bytes(self.spec.limits.memory) if self.spec else 0

    @property
    def pod_level_bytes(self) -> int:
        """The pod-level limit in the manifest, or 0 if there is none."""
        limits = self.manifest.limits if self.manifest else None
        return to_bytes(limits.memory) if limits else 0

    @property
    def edits_pod_level(self) -> bool:
        """Whether the pod sets a pod-level limit and reached it."""
        if not self.pod_level_bytes:
            return False
        # A container without a limit of its own gets the pod-level limit.
        is_shared = self.spec is not None and self.container_bytes in (0, self.pod_level_bytes)
        return self.is_pod_cgroup or is_shared

    @property
    def edits_request(self) -> bool:
        """Whether the request must equal the new limit for the pod to stay Guaranteed."""
        decides_class = self.edits_pod_level or not self.pod_level_bytes
        return self.qos is QOSClass.GUARANTEED and decides_class

    @property
    def field(self) -> str:
        """The setting to raise, as part of a sentence."""
        if self.setting:
            return self.setting
        if self.edits_pod_level:
            return "spec.resources.limits.memory of the pod"
        subject = f"container {self.container}" if self.container else self.unnamed
        return f"resources.limits.memory of {subject}"


def double_limit(limit: ReachedLimit) -> Advice:
    """Advise twice the limit that was reached, unless the node cannot hold it.

    The explanation starts with an imperative, so that `only_if` can add a condition. The advice
    has an edit if the names of the pod and the container are known.
    """
    if limit.spec and limit.spec.role is ContainerRole.EPHEMERAL and not limit.edits_pod_level:
        return fix(
            f"Reduce the usage of ephemeral container {limit.container}, or raise the limit of "
            "another container. An ephemeral container cannot have its own limit, and shares "
            "the memory of its pod."
        )
    size = _doubled_bytes(limit)
    if size is None:
        amount = " to twice its value, as a starting point" if limit.size_bytes is None else ""
        return _with_request(fix(f"Raise {limit.field}{amount}."), limit)
    current = limit.pod_level_bytes if limit.edits_pod_level else limit.container_bytes
    if current >= size:
        return fix(
            f"Check whether the problem continues, because {limit.field} has already been raised "
            f"to {format_bytes(current)}."
        )
    if limit.node_bytes is not None and _total_bytes(limit, size) > limit.node_bytes:
        return fix(
            "Reduce the workload's memory usage, or move it to a larger node. This node can "
            f"provide only {format_bytes(limit.node_bytes)}, which is not enough to double the "
            "limit."
        )
    quantity = str(bytes_quantity(size))
    if limit.setting and limit.manifest is None:  # systemd and the kernel reject Mi and Gi.
        quantity += f" ({quantity.removesuffix('i')} outside Kubernetes)"
    explanation = (
        f"Raise {limit.field} to {quantity}. Doubling the limit is only a starting point, so "
        "check the usage afterward."
    )
    if not limit.edits_pod_level and 0 < limit.pod_level_bytes < size:
        return fix(
            f"{explanation} First raise the pod-level limit of "
            f"{format_bytes(limit.pod_level_bytes)}, which no container's limit may exceed."
        )
    return _with_request(fix(explanation, *_edit_steps(limit, size)), limit)


def only_if(condition: str, advice: Advice) -> Advice:
    """Put a condition, such as ``Otherwise``, before advice that starts with an imperative."""
    text = advice.explanation
    return evolve(advice, explanation=f"{condition}, {text[:1].lower()}{text[1:]}")


def _doubled_bytes(limit: ReachedLimit) -> int | None:
    """Return the new limit in whole MiB, or None if the old one is unknown or implausible."""
    size = limit.size_bytes
    if size is None or not _MIB <= size < MAX_INT64 // 4:
        return None
    # The limit of a pod's cgroup also includes the other containers and the overhead.
    stated = limit.pod_level_bytes if limit.edits_pod_level else limit.container_bytes
    if limit.is_pod_cgroup and stated:
        size = min(size, stated)
    return -(-2 * size // _MIB) * _MIB


def _total_bytes(limit: ReachedLimit, size: int) -> int:
    """Return the limit of the whole pod after the change, as far as it is known."""
    if limit.manifest is None or limit.pod_level_bytes:
        return size
    containers = tuple(
        evolve(item, limits=Resources(memory=size * NANO))
        if item.name == limit.container
        else item
        for item in limit.manifest.containers
    )
    return max(size, to_bytes(pod_limit(evolve(limit.manifest, containers=containers))))


def _with_request(advice: Advice, limit: ReachedLimit) -> Advice:
    if not limit.edits_request:
        return advice
    return fix(
        f"{advice.explanation} Raise the request too, so that the pod stays Guaranteed.",
        *advice.steps,
        side_effects=["Fewer pods will fit on the node."],
    )


def _edit_steps(limit: ReachedLimit, size: int) -> list[Step]:
    """Return the step that edits the pod, or no step if the field cannot be identified."""
    if limit.setting or not is_pod_reference(limit.pod or ""):
        return []
    place = "the workload's manifest"
    if limit.manifest and limit.manifest.owner:
        place = f"the pod template of {limit.manifest.namespace}/{limit.manifest.owner}"
    if limit.edits_pod_level:
        container = None
    elif limit.container and is_object_name(limit.container):
        container = limit.spec or Container(limit.container, ContainerRole.APP)
        if limit.spec is None:
            place += " (use initContainers for an init container)"
    else:
        return []
    paths = [memory_field(container, "limits")]
    if limit.edits_request:
        paths.append(memory_field(container, "requests"))
    if limit.edits_pod_level and 0 < limit.container_bytes == limit.pod_level_bytes:
        paths.append(memory_field(limit.spec, "limits"))  # It would be reached next.
    edit = Edit(f"Pod/{limit.pod}", dict.fromkeys(paths, str(bytes_quantity(size))))
    return [Step(f"Set in {place}:", edit=edit)]
