"""Build and apply edits to a pod's memory requests and limits."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from attrs import evolve

from memqos.base.quantity import MIB, bytes_quantity, parse_exact_quantity
from memqos.manifests.admission.api_server import limit_range_violation
from memqos.manifests.pods.owners import STATIC_POD
from memqos.manifests.pods.pod import (
    NO_RESOURCES,
    Container,
    ContainerRole,
    Pod,
    Resources,
    to_bytes,
)
from memqos.reporting.advice import Advice, Edit, Step, fix, with_remark
from memqos.reporting.resize import (
    LOWER_REQUEST,
    RAISE_LIMIT,
    RAISE_LIMIT_ALONE,
    ContainerRef,
    MemoryField,
    Move,
    ResizeChange,
    StatefulSetRollout,
    new_sizes,
)


IN_TEMPLATE = "If a pod has a controller, change its resources in the pod template."
#: Explains the lines that `pin_requests` adds.
KEEP_REQUEST = "Set the request to its current size, or it can rise with the limit."
_LISTS = {
    ContainerRole.APP: "containers",
    ContainerRole.INIT: "initContainers",
    ContainerRole.SIDECAR: "initContainers",
    ContainerRole.EPHEMERAL: "ephemeralContainers",
}


def container_ref(container: Container | None) -> ContainerRef | None:
    """Return how a change refers to a container. None stands for the pod level."""
    return None if container is None else ContainerRef(_LISTS[container.role], container.name)


def intended_edit(advice: Advice) -> Edit | None:
    """Return the first edit of a fix, even if it is not offered for pasting."""
    return next(iter(advice.edits), advice.rejected_edit)


def resize(
    pod: Pod | str | None,
    explanation: str,
    *changes: ResizeChange,
    place: str = "",
    for_any_pod: bool = False,
    victim: Pod | None = None,
    side_effects: Iterable[str] = (),
    setting: str | None = None,
) -> Advice:
    """Build a fix that changes memory requests or limits.

    If the pod has a controller, the change belongs in the pod template. The API server rejects
    most such changes to a running pod, and the next pod would not have them. If the pod's
    LimitRanges reject the new sizes, the fix gives the reason instead of an edit.

    Args:
        pod: The pod or workload, its `Pod.path` if only the name is known, or else None.
        explanation: What to change, and why.
        changes: Each change that `explanation` asks for. Their sizes become the edit.
        place: Where to set the sizes if the pod has no controller. Defaults to the pod itself.
        for_any_pod: Whether the change is for several pods, or for one whose owner is unknown.
        victim: The pod, if it was killed or stalls, and may therefore hold up the rollout.
        side_effects: What the change will cause, apart from what `changes` imply.
        setting: The kubelet field that `explanation` also offers to change.
    """
    advice = fix(
        explanation,
        side_effects=side_effects,
        setting=setting,
        changes=(*changes, *rollout_past(victim)),
    )
    sizes = new_sizes(changes)
    if pod is None or not sizes:
        return in_words(advice, pod, for_any_pod=for_any_pod)
    target = pod.path if isinstance(pod, Pod) else pod
    edit = Edit(target, {field.path: quantity for field, quantity in sizes.items()})
    if (
        isinstance(pod, Pod)
        and pod.limit_ranges  # Applying the edit takes time, and thousands of pods can need one.
        and (violation := limit_range_violation(apply_edit(pod, edit)))
    ):
        return with_rejection(in_words(advice, pod), edit, violation)
    return evolve(with_remark(advice, *_job_notes(pod)), steps=(pod_step(pod, edit, place),))


def pod_step(pod: Pod | str, edit: Edit, place: str = "") -> Step:
    """Build the step that makes an edit where a pod is defined. See `resize` for `place`."""
    if isinstance(pod, Pod):
        place = _definition(pod) or place
    return Step(place and f"Set in {place}:", edit=edit)


def in_words(advice: Advice, pod: Pod | str | None, *, for_any_pod: bool = False) -> Advice:
    """Say where to change a pod's resources, for a fix that has no lines to paste."""
    sentences = _job_notes(pod)
    if for_any_pod:
        sentences.append(IN_TEMPLATE)
    elif isinstance(pod, Pod) and (definition := _definition(pod)):
        sentences.append(f"Change the pod's resources in {definition}.")
    return with_remark(advice, *sentences)


def _job_notes(pod: Pod | str | None) -> list[str]:
    if isinstance(pod, Pod) and pod.owner_kind == "Job":
        return ["A Job must be created again to get new requests or limits."]
    return []


def rollout_past(victim: Pod | None) -> list[StatefulSetRollout]:
    """Return the rollout that a pod can hold up because it was killed or stalls, if any."""
    if victim is None or victim.owner_kind != "StatefulSet":
        return []
    if victim.is_being_deleted or not victim.active:  # The controller replaces such a pod.
        return []
    return [StatefulSetRollout(f"{victim.namespace}/{victim.name}")]


def pin_requests(pod: Pod, changes: Iterable[ResizeChange]) -> Iterator[ResizeChange]:
    """Yield the changes, with the current value of each request that could rise with its limit.

    That keeps the pod from needing more room on its node. It changes nothing if the manifest
    already has those values.
    """
    containers = {container_ref(item): item for item in (None, *pod.containers)}
    for change in changes:
        request = None
        if change.request is Move.KEEP and change.container in containers:
            request = _request_that_may_follow(pod, containers[change.container])
        if (
            request is not None
            and isinstance(change.new_limit, int)
            and request < change.new_limit
        ):
            yield evolve(change, new_request=str(bytes_quantity(request)))
        else:
            yield change


def raise_some_limit(pod: Pod | None) -> ResizeChange:
    """Return the change for a fix that raises a limit, but cannot say which one in the pod."""
    if pod is None:
        return RAISE_LIMIT
    limited: list[Container | None] = [item for item in pod.containers if item.limits.memory]
    if pod.limits and pod.limits.memory:
        limited.append(None)
    return (
        RAISE_LIMIT if any(may_lack_request(pod, item) for item in limited) else RAISE_LIMIT_ALONE
    )


def may_lack_request(pod: Pod, container: Container | None) -> bool:
    """Return whether the manifest may omit the memory request of a container, or of the pod.

    The API server copies the limit into such a request, and it does so before a LimitRange can
    supply one. A running pod shows only the result.
    """
    if container is None:
        requests, limits = pod.requests or NO_RESOURCES, pod.limits or NO_RESOURCES
        if requests.memory is None:  # The sum of the containers' requests takes precedence.
            return not any(item.requests.memory or item.limits.memory for item in pod.containers)
        return requests.memory == limits.memory
    request, limit = container.requests.memory, container.limits.memory
    has_default_sizes = any(
        item.default_request.get("memory") == request and item.default.get("memory") == limit
        for item in pod.limit_ranges
    )
    return (
        request in (None, limit) or container.name in pod.defaulted_requests or has_default_sizes
    )


def _request_that_may_follow(pod: Pod, container: Container | None) -> int | None:
    """Return the bytes of a request that the manifest may omit, or None if they are unknown."""
    if not may_lack_request(pod, container):
        return None
    owner = container or pod
    for resources in (owner.requests, owner.limits):
        if resources and resources.memory is not None:
            return to_bytes(resources.memory)
    # A container that only shared the pod-level limit requested nothing.
    return 0 if pod.limits and pod.limits.memory else None


def with_rejection(advice: Advice, edit: Edit, violation: str) -> Advice:
    """Return advice that gives a result of `limit_range_violation` instead of its edit."""
    explanation = (
        f"{advice.explanation} Choose a size that the namespace's LimitRange or quota allows, or "
        f"change that. The API server would reject the usual fix: {violation}."
    )
    return evolve(advice, explanation=explanation, steps=(), rejected_edit=edit)


def _definition(pod: Pod) -> str:
    """Say where a pod's spec comes from. The result is empty for a standalone pod."""
    owner = f"{pod.namespace}/{pod.owner}"
    if pod.owner_kind != STATIC_POD:
        return f"the pod template of {owner}" if pod.owner else ""
    source = "machine configuration" if pod.is_from_talos else "manifest"
    return f"the {source} of static pod {owner} on its node"


def scale_requests(
    pod: Pod, explanation: str, factor: float, only: Sequence[Container] = ()
) -> Advice:
    """Build a fix that multiplies a pod's memory requests, or `only` those of some containers."""
    requests = {
        container_ref(item): to_bytes(item.requests.memory)
        for item in only or pod.containers
        if item.requests.memory
    }
    sizes: dict[ContainerRef | None, int] = {}
    if pod.requests and pod.requests.memory and not only:
        sizes[None] = int(to_bytes(pod.requests.memory) * factor)
    sizes.update(_scale(requests, factor))
    largest_first = sorted(sizes.items(), key=lambda item: -item[1])  # the finding points to it
    changes = [
        evolve(LOWER_REQUEST, container=ref, new_request=size) for ref, size in largest_first
    ]
    return resize(pod, explanation, *(changes or [LOWER_REQUEST]))


def _scale(
    requests: Mapping[ContainerRef | None, int], factor: float
) -> dict[ContainerRef | None, int]:
    """Scale the memory requests down, and return the new sizes in bytes, by container.

    If the largest request is big enough to make up the difference, no request is reduced below
    1Mi, and the larger requests are reduced further instead. Otherwise, every request is
    multiplied by `factor`, even if the result is below 1Mi.
    """
    small = {ref: size for ref, size in requests.items() if size * factor < MIB}
    reduced_factor = factor - len(small) * MIB / max(requests.values(), default=1)
    if reduced_factor < factor / 2:  # No request is large enough to make room.
        return {ref: max(1, int(size * factor)) for ref, size in requests.items()}
    return {
        ref: MIB if ref in small else int(size * reduced_factor)
        for ref, size in requests.items()
        if size > MIB
    }


def apply_edit(pod: Pod, edit: Edit) -> Pod:
    """Return the pod as it would be if it were recreated with an edit from `resize`."""

    def edited(resources: Resources, container: Container | None, section: str) -> Resources:
        quantity = edit.fields.get(MemoryField(container_ref(container), section).path)
        if quantity is None:
            return resources
        return evolve(resources, memory=parse_exact_quantity(str(quantity)).nanos)

    containers = tuple(
        evolve(
            item,
            requests=edited(item.requests, item, "requests"),
            limits=edited(item.limits, item, "limits"),
        )
        for item in pod.containers
    )
    requests = pod.requests and edited(pod.requests, None, "requests")
    limits = pod.limits and edited(pod.limits, None, "limits")
    return evolve(
        pod, containers=containers, requests=requests, limits=limits, status_qos=None, resize=None
    )
