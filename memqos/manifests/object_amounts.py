"""Find the requests and limits that a Kubernetes object states, as they are written.

A parsed pod has only valid numbers. To report a mistake such as ``memory: 512m`` at its line, even
in a custom resource or in YAML inside a string, the checks need these *amounts* as text. A *block*
is a mapping that states some, such as a container's ``resources``.

`is_rendered` says that memqos produced the object with Helm or kustomize. It then also reads the
files that the object was made from.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.base.quantity import NANO
from memqos.formats.api_fields import has_type
from memqos.formats.documents import Document
from memqos.formats.fields import strings_in
from memqos.manifests.documents.kinds import DATA_KINDS, is_supported
from memqos.manifests.documents.objects import APIObject, iterate_containers
from memqos.manifests.pods.amounts import (
    HUGE_LIMIT_BYTES,
    RUNTIME_MINIMUM_BYTES,
    ResourcesBlock,
    find_resources,
)
from memqos.manifests.pods.pod import Container, Pod
from memqos.manifests.pods.spec import resource_errors
from memqos.manifests.pods.workload import Workload, identify, origin_of


#: A memory request below this can be less than one page.
_LARGEST_PAGE_NANOS = (1 << 20) * NANO
_USUAL_LIMIT_NANOS = range(RUNTIME_MINIMUM_BYTES * NANO, HUGE_LIMIT_BYTES * NANO)


def find_blocks(
    item: APIObject, source: str, document: Document, *, is_rendered: bool
) -> tuple[ResourcesBlock, ...]:
    """Return the blocks under any key of an object. `source` is the name of its file."""
    if is_rendered and item.kind in DATA_KINDS:
        return ()  # It repeats the files that it was generated from.
    body = {**item.body, "status": None}  # The status repeats the spec.
    return tuple(
        find_resources(body, lambda path: document.locate(item.path_in_document(path)), source)
    )


def with_owner(
    blocks: Iterable[ResourcesBlock], item: APIObject, document: Document, *, is_rendered: bool
) -> Iterator[ResourcesBlock]:
    """Name the object in each of its blocks, so that they can be reported without a workload."""
    for block in blocks:
        yield evolve(
            block,
            owner=identify(item),
            origin=origin_of(item, document),
            is_workload=is_supported(item.kind, item.group),
            is_rendered=is_rendered,
        )


def needs_blocks(
    workload: Workload, item: APIObject, *, is_rendered: bool, has_memory_in_string: bool
) -> bool:
    """Return whether a workload is worth the cost of `find_blocks`, which is slow.

    `has_memory_in_string` says that a string in its document has a ``memory:`` key, as an
    annotation or an environment variable with YAML can.
    """
    # A pod that the API server is only now admitting already has a UID too.
    if "uid" in item.metadata and not workload.pod.is_at_admission:
        return False  # It is in a cluster, and no file states its amounts.
    if is_rendered:
        return True  # Its blocks connect a finding with the value in a chart or a base.
    if workload.error or workload.unknown_fields:
        return True  # The parsed pod lacks the amounts that are invalid or under a wrong key.
    has_known_schema = has_type(item.kind)
    if has_memory_in_string or not has_known_schema:
        return True  # It can state amounts outside of its containers.
    return _has_unusual_amount(workload.pod) or _has_stray_memory_key(item, workload.pod)


def _has_stray_memory_key(item: APIObject, pod: Pod) -> bool:
    """Return whether an object has the word ``memory`` more often than its pod has amounts."""
    owners: tuple[Pod | Container, ...] = (pod, *pod.containers)
    sides = [side for owner in owners for side in (owner.requests, owner.limits) if side]
    amount_count = sum(side.memory is not None for side in sides)
    return sum(text == "memory" for text in strings_in(item.body)) > amount_count


def _has_unusual_amount(pod: Pod) -> bool:
    """Return whether a request or limit is so small or large that its unit may be wrong."""
    owners: tuple[Pod | Container, ...] = (pod, *pod.containers)
    for owner in owners:
        if owner.requests and 0 < (owner.requests.memory or 0) < _LARGEST_PAGE_NANOS:
            return True
        if owner.limits and owner.limits.memory and owner.limits.memory not in _USUAL_LIMIT_NANOS:
            return True
    return False


def with_other_errors(workload: Workload, item: APIObject, document: Document) -> Workload:
    """Add the invalid amounts after the first error, at which the parsing of a workload stops.

    Otherwise, a user who accepts that error in a baseline would never see the others. Set
    `Workload.amounts` first, because those have their own check and are left out here.
    """
    if workload.error is None:
        return workload
    reported_paths = {workload.error.path}
    for block in workload.amounts:
        for side, resource in block.amounts:  # such as ("limits", "memory")
            reported_paths.add(f"{item.path}.{block.field}.{side}.{resource}")

    errors_by_path = {}
    for container_path, container in iterate_containers(item.body):
        resources_path = item.path_in_document(f"{container_path}.resources")
        for error in resource_errors(container.get("resources"), resources_path):
            if error.path and error.path not in reported_paths:
                errors_by_path[error.path] = error.locate(line=document.locate(error.path))
    return evolve(workload, other_errors=tuple(errors_by_path.values()))
