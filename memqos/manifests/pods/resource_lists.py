"""Represent requests and limits as maps by resource name, as the API server does."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import evolve, frozen

from memqos.manifests.pods.pod import (
    NO_RESOURCES,
    Container,
    ContainerRole,
    Pod,
    Resources,
    largest_phase,
)


#: Amounts in 10^-9 units, for ``cpu``, ``memory`` and ``hugepages-SIZE``.
type ResourceList = Mapping[str, int]


@frozen
class Requirements:
    """The requests and limits of a container or a pod."""

    requests: ResourceList
    limits: ResourceList


def requirements_of(owner: Container | Pod) -> Requirements:
    """Return a container's requests and limits. For a pod, return the pod-level values."""
    return Requirements(
        resource_list(owner.requests or NO_RESOURCES) | dict(owner.hugepage_requests),
        resource_list(owner.limits or NO_RESOURCES) | dict(owner.hugepage_limits),
    )


def resource_list(amounts: Resources) -> dict[str, int]:
    """Return the CPU and memory amounts that are set."""
    pairs = (("cpu", amounts.cpu), ("memory", amounts.memory))
    return {name: amount for name, amount in pairs if amount is not None}


def regular_containers(pod: Pod) -> list[Container]:
    """Return the containers that can have resources, which excludes ephemeral ones."""
    return [item for item in pod.containers if item.role is not ContainerRole.EPHEMERAL]


def aggregate_containers(pod: Pod) -> Requirements:
    """Combine the containers' resources into the pod's effective requests and limits."""
    containers = regular_containers(pod)
    requirements = [requirements_of(container) for container in containers]
    return Requirements(
        _peaks(containers, [item.requests for item in requirements]),
        _peaks(containers, [item.limits for item in requirements]),
    )


def _peaks(containers: Sequence[Container], lists: Sequence[ResourceList]) -> ResourceList:
    """Return each resource's largest total among the containers that run at the same time."""
    peaks = {}
    for name in sorted({name for amounts in lists for name in amounts}):
        # Every resource is aggregated like memory.
        as_memory = tuple(
            evolve(container, requests=Resources(memory=amounts.get(name)))
            for container, amounts in zip(containers, lists, strict=True)
        )
        peaks[name] = largest_phase(as_memory, requests=True)
    return peaks
