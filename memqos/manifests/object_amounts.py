"""Find the requests and limits that an object states."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import NANO
from memqos.formats.documents import Document
from memqos.manifests.amounts import (
    HUGE_LIMIT_BYTES,
    RUNTIME_MINIMUM_BYTES,
)
from memqos.manifests.kustomization import iterate_containers
from memqos.manifests.objects import APIObject
from memqos.manifests.pod import Container, Pod
from memqos.manifests.pod_spec import resource_errors
from memqos.manifests.workload import Workload


_LARGEST_PAGE_NANOS = (1 << 20) * NANO
_USUAL_LIMIT_NANOS = range(RUNTIME_MINIMUM_BYTES * NANO, HUGE_LIMIT_BYTES * NANO)


def has_unusual_amount(pod: Pod) -> bool:
    """Return whether a memory request or limit is so small or large that its unit may be wrong."""
    owners: tuple[Pod | Container, ...] = (pod, *pod.containers)
    for owner in owners:
        if owner.requests and 0 < (owner.requests.memory or 0) < _LARGEST_PAGE_NANOS:
            return True
        if owner.limits and owner.limits.memory and owner.limits.memory not in _USUAL_LIMIT_NANOS:
            return True
    return False


def with_other_errors(workload: Workload, item: APIObject, document: Document) -> Workload:
    """Add the errors after the first one, which would hide them if a baseline accepted it."""
    if workload.error is None:
        return workload
    covered = {workload.error.path}
    for stated in workload.amounts:
        covered.update(".".join([item.path, stated.field, *key]) for key in stated.amounts)
    errors = {
        error.path: error.locate(line=document.locate(error.path))
        for path, body in iterate_containers(item.body)
        for error in resource_errors(body.get("resources"), f"{item.path}{path[1:]}.resources")
        if error.path and error.path not in covered
    }
    return evolve(workload, other_errors=tuple(errors.values()))
