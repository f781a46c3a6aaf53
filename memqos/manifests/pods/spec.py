"""Parse the metadata, spec and status of a pod."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, cast

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.quantity import is_hugepages
from memqos.base.wording import nearest
from memqos.errors import InputError, RequestAboveLimitError, UnrenderedError
from memqos.formats import fields
from memqos.formats.timestamps import parse_timestamp
from memqos.manifests.documents.events import EVICTED, LOW_ON_RESOURCE
from memqos.manifests.documents.names import parse_name
from memqos.manifests.pods.affinity import ANY_NODE, NodeTerms, parse_node_affinity
from memqos.manifests.pods.owners import (
    MIRROR_ANNOTATION,
    TALOS_ANNOTATION,
    is_static_pod,
    owner_of,
)
from memqos.manifests.pods.pod import (
    NO_DRA_MEMORY,
    NO_RESOURCES,
    Container,
    ContainerRole,
    DRAMemory,
    Hugepages,
    Pod,
    Resize,
    ResizeState,
    Resources,
    to_bytes,
)
from memqos.manifests.pods.resource_lists import Requirements, ResourceList
from memqos.manifests.pods.volumes import small_volumes
from memqos.manifests.runtimes.sizes import read_runtime_settings


NULL_AMOUNT_HINT = (
    "memqos reads a null quantity as 0, but client-side kubectl apply treats it as unset. Set a "
    "value or remove the key"
)
SIGKILL_EXIT_CODE = 137
#: What a container in gVisor reports if the kernel has killed its sandbox.
LOST_SANDBOX_EXIT_CODE = 128
#: Go trims these from a quantity's JSON text. Other whitespace, such as a tab, is escaped there.
_TRIMMED = " \x85\xa0\u1680\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
#: The API server rounds every amount up to a thousandth, which is this many 10^-9 units.
_MILLI = 10**6
#: A plain number below this is plausible as a size in Mi.
_PLAUSIBLE_MIB = 100_000
_CRITICAL_PRIORITY = 2_000_000_000
_CRITICAL_CLASSES = ("system-node-critical", "system-cluster-critical")
_STATUS_FIELDS = (
    "containerStatuses",
    "initContainerStatuses",
    "ephemeralContainerStatuses",
)
#: The container name of an entry in the status that is about the whole pod.
_WHOLE_POD = ""
_QOS_CLASSES = tuple(QOSClass)
_RESOURCES = ("cpu", "memory", "ephemeral-storage")
# Resources that have a limit but no request.
_CONTAINER_LIMITS_ONLY = ("swap",)
_POD_LIMITS_ONLY = ("swap", "pids")
CONTAINER_FIELDS = (
    ("containers", ContainerRole.APP),
    ("initContainers", ContainerRole.INIT),
    ("ephemeralContainers", ContainerRole.EPHEMERAL),
)


def parse_pod(
    kind: str, metadata: object, spec: object, status: object = None, path: str = "$"
) -> Pod:
    """Parse a pod from plain data, without applying defaults.

    Args:
        kind: The kind of the pod or its controller.
        metadata: The metadata of that object, with the labels and annotations of the pod itself.
        spec: The PodSpec.
        status: The PodStatus, if any.
        path: The JSON path of the mapping that contains `spec`, for error messages.

    Raises:
        InputError: A field has the wrong type, or a name or quantity is invalid.
    """
    metadata = fields.mapping(metadata, f"{path}.metadata")
    spec = fields.mapping(spec, f"{path}.spec")
    status = fields.mapping(status, f"{path}.status")
    if status and not spec:
        raise UnrenderedError("the object has no containers, only a status", path=f"{path}.spec")

    resources = _parse_pod_requirements(spec.get("resources"), f"{path}.spec.resources")
    # Hugepages alone count as pod-level resources, but swap and pids do not.
    has_pod_level = bool(resources.requests or resources.limits.keys() - _POD_LIMITS_ONLY)
    is_empty = not resources.requests and not resources.limits

    annotations = metadata.get("annotations")
    own_uid = _optional_name(metadata.get("uid"), f"{path}.metadata.uid")
    static_uid = _static_uid(annotations)
    mirror_uid = None
    if static_uid is not None:
        mirror_uid = own_uid or ""  # None would mean that it is not a mirror pod.
    owner = owner_of(metadata)
    containers = _parse_containers(spec, f"{path}.spec")
    namespace, name = namespace_of(metadata, path), name_of(metadata, path)
    node = _optional_name(spec.get("nodeName"), f"{path}.spec.nodeName")
    priority = spec.get("priority")
    created = metadata.get("creationTimestamp")

    status_path = f"{path}.status"
    dra = _dra_memory(status, status_path)
    running_ids, ended_ids = _container_ids(status, status_path)
    qos = status.get("qosClass")

    pod = Pod(
        kind=shared(kind),
        containers=containers,
        namespace=shared(namespace),
        name=name,
        owner=shared(owner.name),
        owner_kind=shared(owner.kind),
        node=shared(node),
        node_selector=shared(_node_selector(spec.get("nodeSelector"))),
        node_affinity=_node_affinity(kind, node, spec, f"{path}.spec"),
        has_scheduling_gates=bool(spec.get("schedulingGates")),
        uid=static_uid or own_uid,
        mirror_uid=mirror_uid,
        is_from_talos=fields.lookup(annotations, TALOS_ANNOTATION) is not None,
        requests=_cpu_and_memory(resources.requests) if has_pod_level else None,
        limits=_cpu_and_memory(resources.limits) if has_pod_level else None,
        swap_limit_bytes=_swap_bytes(resources.limits),
        has_pids_limit="pids" in resources.limits,
        overhead=parse_amounts(spec.get("overhead"), f"{path}.spec.overhead"),
        runtime_class=_optional_name(
            spec.get("runtimeClassName"), f"{path}.spec.runtimeClassName"
        ),
        active=status.get("phase") not in ("Succeeded", "Failed") and not _is_for_windows(spec),
        is_being_deleted=metadata.get("deletionTimestamp") is not None,
        created=parse_timestamp(created) if isinstance(created, str) else None,
        runs_or_succeeded=_runs_or_succeeded(status, status_path),
        critical=_is_critical(spec, annotations),
        priority=priority if isinstance(priority, int) else 0,
        hugepage_requests=_hugepages(resources.requests),
        hugepage_limits=_hugepages(resources.limits),
        has_empty_resources=is_empty and spec.get("resources") is not None,
        has_null_amount=_has_null_amount(spec),
        small_volumes=tuple(small_volumes(spec.get("volumes"), f"{path}.spec.volumes")),
        dra=dra.get(_WHOLE_POD, NO_DRA_MEMORY),
        status_qos=QOSClass(str(qos)) if qos in _QOS_CLASSES else None,
        is_at_admission=_is_at_admission(status, status_path),
        runtime=shared(_runtime(status, status_path)),
        container_ids=tuple(running_ids),
        ended_ids=tuple(ended_ids),
        oom_kill_times=tuple(_oom_kill_times(status, status_path)),
        defaulted_requests=_defaulted_requests(annotations),
    )
    # Copying a Pod is slow, so only the rare resize and DRA device do it.
    pod = _apply_resize(pod, status, dra, status_path)
    if not dra:
        return pod
    with_dra = (evolve(item, dra=dra.get(item.name, NO_DRA_MEMORY)) for item in pod.containers)
    return evolve(pod, containers=tuple(with_dra))


def shared[T](value: T) -> T:
    """Return an earlier, equal value if there is one, so that replicas take less memory."""
    return cast("T", _first_seen(value))


@lru_cache(maxsize=16384)  # The names of 5,000 nodes must stay while the workloads pass through.
def _first_seen(value: object) -> object:
    return value


# The metadata


def namespace_of(metadata: Mapping[str, object], path: str) -> str:
    """Return the namespace in an object's metadata, or ``default`` if none is set."""
    return _optional_name(metadata.get("namespace"), f"{path}.metadata.namespace") or "default"


def name_of(metadata: Mapping[str, object], path: str) -> str:
    """Return the name in an object's metadata. A generated name ends in ``*``."""
    name = metadata.get("name")
    if not name and "generateName" in metadata:
        return parse_name(metadata["generateName"], f"{path}.metadata.generateName") + "*"
    return parse_name(name, f"{path}.metadata.name")


def _optional_name(value: object, path: str) -> str | None:
    return None if value in (None, "") else parse_name(value, path)


def _static_uid(annotations: object) -> str | None:
    mirror = fields.lookup(annotations, MIRROR_ANNOTATION)
    # Anyone who can create a pod can set this annotation, and it becomes part of a path.
    # kubelet writes a hash of 32 hexadecimal digits.
    if isinstance(mirror, str) and re.fullmatch("[0-9A-Za-z-]{1,64}", mirror):
        return mirror
    return None


def _defaulted_requests(annotations: object) -> tuple[str, ...]:
    """Return the names of the containers whose memory request came from a LimitRange.

    The annotation reads "LimitRanger plugin set: cpu, memory request for container app; memory
    limit for init container setup". Source: mergeContainerResources in the admission plugin.
    """
    text = fields.lookup(annotations, "kubernetes.io/limit-ranger")
    if not isinstance(text, str):
        return ()
    names = []
    for change in text.split(";"):
        resources, _, container = change.partition(" request for ")
        if container and "memory" in resources.replace(",", " ").split():
            names.append(container.rpartition(" ")[2])
    return tuple(names)


# The spec


def _node_selector(selector: object) -> tuple[tuple[str, str], ...]:
    if not isinstance(selector, dict):
        return ()
    return tuple((label, value) for label, value in selector.items() if isinstance(value, str))


def _node_affinity(kind: str, node: str | None, spec: Mapping[str, Any], path: str) -> NodeTerms:
    """Parse the required node affinity of a DaemonSet, or of a pod that has no node yet."""
    if "affinity" in spec and (kind == "DaemonSet" or node is None):
        try:
            return shared(parse_node_affinity(spec["affinity"], f"{path}.affinity"))
        except InputError:
            # The affinities of DaemonSets decide which of their requests add up on one node. No
            # total depends on that of another workload, so it may be unreadable.
            if kind == "DaemonSet":
                raise
    return ANY_NODE


def _is_for_windows(spec: Mapping[str, object]) -> bool:
    selected_system = fields.lookup(spec, "nodeSelector", "kubernetes.io/os")
    return "windows" in (fields.lookup(spec, "os", "name"), selected_system)


def _is_critical(spec: Mapping[str, object], annotations: object) -> bool:
    priority = spec.get("priority")
    if isinstance(priority, int) and priority >= _CRITICAL_PRIORITY:
        return True
    if spec.get("priorityClassName") in _CRITICAL_CLASSES:
        return True
    return is_static_pod(annotations)


def _parse_containers(spec: Mapping[str, object], path: str) -> tuple[Container, ...]:
    containers: dict[str, Container] = {}
    for field, role in CONTAINER_FIELDS:
        for index, item in enumerate(fields.items(spec.get(field) or None, f"{path}.{field}")):
            container = _parse_container(item, role, f"{path}.{field}[{index}]")
            if container.name in containers:
                raise InputError(f"duplicate container name {container.name}", path=path)
            containers[container.name] = container
    if not spec.get("containers"):
        raise UnrenderedError(
            "the pod spec has no containers; if this is a patch, apply it with kustomize",
            path=path,
        )
    return shared(tuple(containers.values()))


def _parse_container(value: object, role: ContainerRole, path: str) -> Container:
    container = fields.mapping(value, path)
    if role is ContainerRole.INIT:
        policy = container.get("restartPolicy")
        fields.require_literal(policy, f"{path}.restartPolicy", hint=fields.HELM_HINT)
        if policy == "Always":
            role = ContainerRole.SIDECAR
    resources = _parse_requirements(
        container.get("resources"), f"{path}.resources", _CONTAINER_LIMITS_ONLY
    )
    runtime_settings = read_runtime_settings(container)
    return Container(
        name=parse_name(container.get("name"), f"{path}.name"),
        role=role,
        requests=_cpu_and_memory(resources.requests),
        limits=_cpu_and_memory(resources.limits),
        swap_limit_bytes=_swap_bytes(resources.limits),
        hugepage_requests=_hugepages(resources.requests),
        hugepage_limits=_hugepages(resources.limits),
        max_ram_percentage=runtime_settings.max_ram_percentage,
        runtime_sizes=runtime_settings.sizes,
        small_amounts=tuple(_small_amounts(container.get("resources"), resources)),
    )


# The status


def _container_statuses(
    status: Mapping[str, object], path: str
) -> Iterator[tuple[Mapping[str, object], str]]:
    """Yield each ContainerStatus with its JSON path."""
    for field in _STATUS_FIELDS:
        for index, entry in enumerate(fields.items(status.get(field), f"{path}.{field}")):
            entry_path = f"{path}.{field}[{index}]"
            yield fields.mapping(entry, entry_path), entry_path


def _is_at_admission(status: Mapping[str, object], path: str) -> bool:
    """Return whether a status is still the one from the API server's ``PrepareForCreate``."""
    if status.get("phase") != "Pending" or any(_container_statuses(status, path)):
        return False
    conditions = fields.items(status.get("conditions"), f"{path}.conditions")
    return all(fields.lookup(item, "reason") == "SchedulingGated" for item in conditions)


def _runs_or_succeeded(status: Mapping[str, object], path: str) -> bool:
    if status.get("phase") == "Succeeded":
        # An evicted pod can end in this phase too, and must not pass for proof that a fix works.
        message = termination_by_kubelet(status).get("message")
        return not (isinstance(message, str) and message.startswith(LOW_ON_RESOURCE))
    if status.get("phase") != "Running":
        return False
    # A pod in a crash loop stays in the Running phase.
    for name in ("containerStatuses", "initContainerStatuses"):
        for entry in fields.items(status.get(name), f"{path}.{name}"):
            state = fields.lookup(entry, "state")
            if fields.lookup(state, "waiting") or fields.lookup(state, "terminated", "exitCode"):
                return False
    return True


def _container_ids(
    status: Mapping[str, object], path: str
) -> tuple[list[tuple[str, str]], list[tuple[str, str]]]:
    """Return the (name, ID) pairs of running containers, and those of terminated ones."""
    running: list[tuple[str, str]] = []
    ended: list[tuple[str, str]] = []
    for entry, entry_path in _container_statuses(status, path):
        state = entry.get("state")
        has_ended = isinstance(state, dict) and bool(state) and "running" not in state
        for pairs, container_id in (
            (ended if has_ended else running, entry.get("containerID")),
            # A container gets a new ID on every restart.
            (ended, fields.lookup(state, "terminated", "containerID")),
            (ended, fields.lookup(entry.get("lastState"), "terminated", "containerID")),
        ):
            if isinstance(container_id, str) and container_id:
                name = parse_name(entry.get("name"), f"{entry_path}.name")
                pairs.append((shared(name), container_id.rpartition("/")[2]))
    return running, ended


def _oom_kill_times(status: Mapping[str, object], path: str) -> Iterator[tuple[str, float | None]]:
    for entry, entry_path in _container_statuses(status, path):
        for state in entry.get("lastState"), entry.get("state"):
            if fields.lookup(state, "terminated", "reason") == "OOMKilled":
                time = parse_timestamp(str(fields.lookup(state, "terminated", "finishedAt")))
                yield parse_name(entry.get("name"), f"{entry_path}.name"), time


def _runtime(status: Mapping[str, object], path: str) -> str | None:
    for container in fields.items(status.get("containerStatuses"), f"{path}.containerStatuses"):
        container_id = fields.lookup(container, "containerID")
        if isinstance(container_id, str) and "://" in container_id:
            return container_id.partition("://")[0]
    return None


def termination_by_kubelet(status: Mapping[str, object]) -> Mapping[str, object]:
    """Return the condition in a PodStatus that says why kubelet ended the pod, or else ``{}``.

    kubelet sets it if the node is low on a resource, but also if the node shuts down or a critical
    pod needs the room. Only its message tells these apart.
    """
    conditions = status.get("conditions")
    for condition in conditions if isinstance(conditions, list) else ():
        is_from_kubelet = fields.lookup(condition, "reason") == "TerminationByKubelet"
        if is_from_kubelet and condition.get("status") == "True":
            return cast("Mapping[str, object]", condition)
    return {}


def may_record_kill(status: Mapping[str, object]) -> bool:
    """Return whether `parse_api_objects` could find a kill or an eviction in a valid PodStatus."""
    if "message" in status or status.get("reason") == EVICTED or termination_by_kubelet(status):
        return True
    states = (
        fields.lookup(entry, key, phase)
        for entry, _ in _container_statuses(status, "$.status")
        for key in ("state", "lastState")
        for phase in ("terminated", "waiting")
    )
    return any(
        "message" in state
        or state.get("reason") == "OOMKilled"
        or state.get("exitCode") in (SIGKILL_EXIT_CODE, LOST_SANDBOX_EXIT_CODE)
        for state in states
        if isinstance(state, dict)
    )


def _dra_memory(status: Mapping[str, object], path: str) -> dict[str, DRAMemory]:
    """Return the DRA device memory by container name, and the total under `_WHOLE_POD`."""
    field = "extraNodeAllocatableResources"
    memory: dict[str, DRAMemory] = {}
    for index, item in enumerate(fields.items(status.get(field), f"{path}.{field}")):
        location = f"{path}.{field}[{index}]"
        entry = fields.mapping(item, location)
        name = fields.string(entry.get("containerName") or _WHOLE_POD, f"{location}.containerName")
        requests, limits = _status_resources(entry, location)
        memory.setdefault(name, DRAMemory(requests.memory or 0, limits.memory or 0))
    return memory


def _apply_resize(
    pod: Pod, status: Mapping[str, object], dra: Mapping[str, DRAMemory], path: str
) -> Pod:
    """Return the pod with the requests and limits that kubelet uses.

    During an unfinished in-place resize, these come from the pod's status instead of its spec.
    Otherwise, the pod is returned unchanged.
    """
    states = _resize_states(status, path)
    if not states:
        return pod
    resize = Resize(
        states=states, containers=pod.containers, requests=pod.requests, limits=pod.limits
    )
    containers = {container.name: container for container in pod.containers}
    for entry, entry_path in _container_statuses(status, path):
        if entry.get("resources"):
            name = parse_name(entry.get("name"), f"{entry_path}.name")
            requests, limits = _status_resources(entry["resources"], f"{entry_path}.resources")
            state = entry.get("state")
            if name in dra and isinstance(state, dict) and "running" in state:
                # The runtime reports the cgroup's limit, which includes the memory of devices.
                limits = _subtract_memory(limits, dra[name].limit)
            if name in containers:
                containers[name] = evolve(containers[name], requests=requests, limits=limits)
    if pod.requests is not None and status.get("resources"):
        requests, limits = _status_resources(status["resources"], f"{path}.resources")
        # Unlike the spec, the status includes the overhead (getEffectiveAllocatedResources).
        overhead = pod.overhead.memory or 0
        pod = evolve(
            pod,
            requests=_subtract_memory(requests, overhead),
            limits=_subtract_memory(limits, overhead),
        )
    return evolve(pod, containers=tuple(containers.values()), resize=resize)


def _resize_states(status: Mapping[str, object], path: str) -> tuple[tuple[ResizeState, str], ...]:
    states = {}
    for condition in fields.items(status.get("conditions"), f"{path}.conditions"):
        if not isinstance(condition, dict) or condition.get("status") != "True":
            continue
        message = str(condition.get("message") or "")
        if condition.get("type") == "PodResizeInProgress":
            states[ResizeState.IN_PROGRESS] = message
        elif condition.get("type") == "PodResizePending":
            states[_resize_state(condition.get("reason"))] = message
    if not states and status.get("resize"):  # The conditions replaced this field in 1.33.
        states[_resize_state(status["resize"])] = ""
    return tuple(states.items())


def _resize_state(reason: object) -> ResizeState:
    return next((state for state in ResizeState if state == reason), ResizeState.DEFERRED)


def _status_resources(value: object, path: str) -> tuple[Resources, Resources]:
    body = fields.mapping(value, path)
    return (
        parse_amounts(body.get("requests"), f"{path}.requests"),
        parse_amounts(body.get("limits"), f"{path}.limits"),
    )


def _subtract_memory(resources: Resources, amount: int) -> Resources:
    if resources.memory is None or resources.memory <= amount:
        return resources
    return evolve(resources, memory=resources.memory - amount)


# Requests and limits


def _parse_pod_requirements(value: object, path: str) -> Requirements:
    resources = _parse_requirements(value, path, _POD_LIMITS_ONLY)
    for field, amounts in (("requests", resources.requests), ("limits", resources.limits)):
        for name in amounts:
            if name == "ephemeral-storage" or "/" in name:
                raise InputError(
                    "this resource is not supported at the pod level; set it on a container",
                    path=fields.member(f"{path}.{field}", name),
                )
    return resources


def _parse_requirements(value: object, path: str, limits_only: tuple[str, ...]) -> Requirements:
    """Parse ``resources``, rejecting unknown resource names and requests above their limits."""
    if value is None:
        return Requirements({}, {})
    body = fields.mapping(value, path)
    requests = fields.mapping(body.get("requests"), f"{path}.requests")
    limits = fields.mapping(body.get("limits"), f"{path}.limits")
    requested = _parse_resource_list(requests, f"{path}.requests")
    limited = _parse_resource_list(limits, f"{path}.limits", _RESOURCES + limits_only)
    for name, amount in requested.items():
        if amount > limited.get(name, amount):
            limit = f"0. {NULL_AMOUNT_HINT}" if limits[name] is None else limits[name]
            # `RequestAboveLimitError` gets the advice to lower the request or raise the limit.
            # That does not suit a null limit, or hugepages and GPUs, whose request must equal the
            # limit.
            is_adjustable = name in ("cpu", "memory") and limits[name] is not None
            error_type = RequestAboveLimitError if is_adjustable else InputError
            raise error_type(
                f"the request of {requests[name]} is more than the {name} limit of {limit}",
                path=fields.member(f"{path}.requests", name),
            )
    return Requirements(requested, limited)


def resource_errors(resources: object, path: str) -> Iterator[InputError]:
    """Yield an error for each invalid request and limit of a container. A field can repeat."""
    for side in ("requests", "limits"):
        amounts = fields.lookup(resources, side)
        for name, amount in amounts.items() if isinstance(amounts, dict) else ():
            alone = {side: {name: amount}}
            if (limit := fields.lookup(resources, "limits", name)) is not None:
                alone["limits"] = {name: limit}
            try:
                _parse_requirements(alone, path, _CONTAINER_LIMITS_ONLY)
            except UnrenderedError:  # A placeholder is not a mistake.
                continue
            except InputError as error:
                yield error


def _parse_resource_list(
    body: Mapping[str, object], path: str, known: tuple[str, ...] = _RESOURCES
) -> dict[str, int]:
    amounts = {}
    for name in body:
        if name not in known and "/" not in name and not is_hugepages(name):
            similar = nearest(name, known)
            hint = f"; did you mean {similar}?" if similar else ""
            raise InputError(f"unknown resource name{hint}", path=fields.member(path, name))
        if (amount := _amount(body, name, path)) is not None:
            amounts[name] = amount
    return amounts


def parse_amounts(value: object, path: str) -> Resources:
    """Parse the CPU and memory of a ResourceList, such as ``requests`` or ``overhead``."""
    if not value:
        return NO_RESOURCES
    body = fields.mapping(value, path)
    return Resources(_amount(body, "cpu", path), _amount(body, "memory", path))


def _amount(body: Mapping[str, object], name: str, path: str) -> int | None:
    """Parse an amount to 10^-9 units, rounded up to a thousandth. An explicit null is 0."""
    value = body.get(name)
    if value is None:
        return 0 if name in body else None
    nanos = _cached_nanos(value.strip(_TRIMMED)) if isinstance(value, str) else None
    if nanos is None:  # parse again to raise an error that includes the path
        nanos = fields.quantity(value, fields.member(path, name)).nanos
    if nanos < 0:
        raise InputError(f"{value} is negative", path=fields.member(path, name))
    return nanos + -nanos % _MILLI


@lru_cache(maxsize=4096)
def _cached_nanos(text: str) -> int | None:
    """Parse a quantity to 10^-9 units, with caching. Return None if it is invalid."""
    try:
        return fields.quantity(text, "").nanos
    except InputError:
        return None


def _small_amounts(written: Any, parsed: Requirements) -> Iterator[tuple[str, str]]:
    """Yield `Container.small_amounts`. Only the text tells 16000m from 16."""
    for side, amounts in (("requests", parsed.requests), ("limits", parsed.limits)):
        if 0 < to_bytes(amounts.get("memory")) < _PLAUSIBLE_MIB:
            value = written[side]["memory"]
            yield side, value if isinstance(value, str) else fields.number_text(value)


def _has_null_amount(spec: Mapping[str, Any]) -> bool:
    """Return whether a validated PodSpec has a request or limit without a value."""
    for owner in (spec, *spec["containers"], *(spec.get("initContainers") or ())):
        resources = owner.get("resources") or {}
        if any(None in (resources.get(side) or {}).values() for side in ("requests", "limits")):
            return True
    return False


def _cpu_and_memory(amounts: ResourceList) -> Resources:
    return Resources(amounts.get("cpu"), amounts.get("memory"))


def _swap_bytes(limits: ResourceList) -> int | None:
    return to_bytes(limits["swap"]) if "swap" in limits else None


def _hugepages(amounts: ResourceList) -> Hugepages:
    return tuple((name, amount) for name, amount in amounts.items() if is_hugepages(name))
