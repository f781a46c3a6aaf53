"""Reading a pod from plain data."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from memqos._util import nearest
from memqos.errors import InputError
from memqos.formats import fields
from memqos.manifests.names import parse_name
from memqos.manifests.owners import owner_name
from memqos.manifests.pod import (
    NO_DRA_MEMORY,
    NOTHING,
    Container,
    ContainerRole,
    DRAMemory,
    Hugepages,
    Pod,
    QOSClass,
    Resize,
    ResizeState,
    Resources,
    to_bytes,
)
from memqos.manifests.resource_lists import is_hugepages


NULL_AMOUNT_HINT = (
    "an amount without a value (null) is read as 0, as by kubectl create and server-side apply; "
    "client-side apply drops it, so set a value or remove the key"
)
#: The API server rounds every amount up to a thousandth, which is this many 10^-9 units.
_MILLI = 10**6
_MIRROR = "kubernetes.io/config.mirror"
_SOURCE = "kubernetes.io/config.source"
_CRITICAL_PRIORITY = 2_000_000_000
_CRITICAL_CLASSES = ("system-node-critical", "system-cluster-critical")
_STATUS_FIELDS = (
    "containerStatuses",
    "initContainerStatuses",
    "ephemeralContainerStatuses",
)
_QOS_CLASSES = tuple(QOSClass)
_RESOURCES = ("cpu", "memory", "ephemeral-storage")
# Resources that have a limit but no request.
_CONTAINER_LIMITS_ONLY = ("swap",)
_POD_LIMITS_ONLY = ("swap", "pids")
_CONTAINER_FIELDS = (
    ("containers", ContainerRole.APP),
    ("initContainers", ContainerRole.INIT),
    ("ephemeralContainers", ContainerRole.EPHEMERAL),
)


def parse_pod(
    kind: str, metadata: object, spec: object, status: object = None, path: str = "$"
) -> Pod:
    """Read a pod from plain data.

    Args:
        kind: the kind of the object that has it.
        metadata: of the object, not of its template.
        spec: the PodSpec.
        status: the PodStatus, where there is one.
        path: JSON path of the object that holds `spec`, for errors.

    Raises:
        InputError: a field has the wrong type, or a quantity is malformed.
    """
    meta = fields.mapping(metadata, f"{path}.metadata")
    body = fields.mapping(spec, f"{path}.spec")
    state = fields.mapping(status, f"{path}.status")
    annotations = meta.get("annotations") or {}
    own = fields.mapping(body.get("resources"), f"{path}.spec.resources")
    requests, limits = _pod_resources(own, f"{path}.spec.resources")
    _check_pod_level_names(own, f"{path}.spec.resources")
    containers: list[Container] = []
    for name, role in _CONTAINER_FIELDS:
        if body.get(name):
            containers += _containers(body[name], role, f"{path}.spec.{name}")
    if not any(container.role is ContainerRole.APP for container in containers):
        hint = (
            "only a status is there"
            if state and not body
            else "build a patch first, as kustomize does"
        )
        raise InputError(f"no containers; {hint}", path=f"{path}.spec")
    names = [container.name for container in containers]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise InputError(f"two containers are called {repeated[0]}", path=f"{path}.spec")
    resize = None
    if states := _resize_states(state, f"{path}.status"):
        resize = Resize(
            states=states, containers=tuple(containers), requests=requests, limits=limits
        )
        containers = _as_they_run(containers, state, f"{path}.status")
        if requests is not None and state.get("resources"):
            requests, limits = _resources(state.get("resources"), f"{path}.status.resources")
    dra = _dra_memory(state, f"{path}.status")
    if dra:
        containers = [item._replace(dra=dra.get(item.name, NO_DRA_MEMORY)) for item in containers]
    qos = state.get("qosClass")
    running, ended = _container_ids(state, f"{path}.status")
    return Pod(
        kind=kind,
        namespace=namespace_of(meta, path),
        name=_name(meta, path),
        owner=owner_name(meta),
        node=_optional_name(body.get("nodeName"), f"{path}.spec.nodeName"),
        uid=_uid(meta, annotations, path),
        containers=tuple(containers),
        requests=requests,
        limits=limits,
        swap_limit_bytes=_swap_limit(own, f"{path}.spec.resources"),
        has_pids_limit="pids"
        in fields.mapping(own.get("limits"), f"{path}.spec.resources.limits"),
        dra=dra.get("", NO_DRA_MEMORY),
        overhead=parse_amounts(body.get("overhead"), f"{path}.spec.overhead"),
        runtime_class=_optional_name(
            body.get("runtimeClassName"), f"{path}.spec.runtimeClassName"
        ),
        status_qos=QOSClass(str(qos)) if qos in _QOS_CLASSES else None,
        active=state.get("phase") not in ("Succeeded", "Failed") and not _is_for_windows(body),
        critical=_is_critical(body, annotations),
        resize=resize,
        runtime=_runtime(state, f"{path}.status"),
        container_ids=tuple(running),
        ended_ids=tuple(ended),
        hugepage_requests=_hugepages(own, "requests", f"{path}.spec.resources"),
        hugepage_limits=_hugepages(own, "limits", f"{path}.spec.resources"),
        has_empty_resources=body.get("resources") is not None
        and not (own.get("requests") or own.get("limits")),
        has_null_amount=_has_null_amount(body),
    )


def _pod_resources(
    resources: Mapping[str, object], path: str
) -> tuple[Resources, Resources] | tuple[None, None]:
    """Return pod-level requests and limits. Hugepages alone count, but swap and pids do not."""
    if not resources:
        return None, None
    amounts = _checked_resources(resources, path, _POD_LIMITS_ONLY)
    limits = fields.mapping(resources.get("limits"), f"{path}.limits")
    if resources.get("requests") or limits.keys() - _POD_LIMITS_ONLY:
        return amounts
    return None, None


def _swap_limit(resources: object, path: str) -> int | None:
    limits = fields.mapping(fields.mapping(resources, path).get("limits"), f"{path}.limits")
    amount = _amount(limits, "swap", f"{path}.limits")
    return None if amount is None else to_bytes(amount)


def _dra_memory(status: Mapping[str, object], path: str) -> dict[str, DRAMemory]:
    """Return the memory of devices by container name. The empty name holds the pod's total."""
    field = "extraNodeAllocatableResources"
    memory: dict[str, DRAMemory] = {}
    for index, item in enumerate(fields.items(status.get(field), f"{path}.{field}")):
        location = f"{path}.{field}[{index}]"
        entry = fields.mapping(item, location)
        name = fields.string(entry.get("containerName") or "", f"{location}.containerName")
        requests, limits = _resources(entry, location)
        memory.setdefault(name, DRAMemory(requests.memory or 0, limits.memory or 0))
    return memory


def _container_ids(
    state: Mapping[str, object], path: str
) -> tuple[list[tuple[str, str]], list[tuple[str, str]]]:
    """Return names and IDs of the containers that run, and of those that have ended."""
    running: list[tuple[str, str]] = []
    ended: list[tuple[str, str]] = []
    for name in _STATUS_FIELDS:
        for index, item in enumerate(fields.items(state.get(name), f"{path}.{name}")):
            place = f"{path}.{name}[{index}]"
            status = fields.mapping(item, place)
            now = status.get("state")
            has_ended = isinstance(now, dict) and bool(now) and "running" not in now
            found = [
                (ended if has_ended else running, status.get("containerID")),
                # A container that was restarted has another ID.
                (ended, _last_id(now)),
                (ended, _last_id(status.get("lastState"))),
            ]
            for ids, full in found:
                if isinstance(full, str) and full:
                    owner = parse_name(status.get("name"), f"{place}.name")
                    ids.append((owner, full.rpartition("/")[2]))
    return running, ended


def _last_id(state: object) -> object:
    terminated = state.get("terminated") if isinstance(state, dict) else None
    return terminated.get("containerID") if isinstance(terminated, dict) else None


def namespace_of(metadata: Mapping[str, object], path: str) -> str:
    """Return the namespace in an object's metadata; `path` is the object's, for errors."""
    return _optional_name(metadata.get("namespace"), f"{path}.metadata.namespace") or "default"


def _name(meta: Mapping[str, object], path: str) -> str:
    name = meta.get("name")
    if not name and "generateName" in meta:
        return parse_name(meta["generateName"], f"{path}.metadata.generateName") + "*"
    return parse_name(name, f"{path}.metadata.name")


def _optional_name(value: object, path: str) -> str | None:
    return None if value in (None, "") else parse_name(value, path)


def _uid(meta: Mapping[str, object], annotations: object, path: str) -> str | None:
    mirror = annotations.get(_MIRROR) if isinstance(annotations, dict) else None
    # Anyone who can create a pod can set this annotation, and it becomes part of a path.
    if isinstance(mirror, str) and re.fullmatch("[0-9A-Za-z-]{1,64}", mirror):
        return mirror
    return _optional_name(meta.get("uid"), f"{path}.metadata.uid")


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


def _runtime(status: Mapping[str, object], path: str) -> str | None:
    for container in fields.items(status.get("containerStatuses"), f"{path}.containerStatuses"):
        container_id = container.get("containerID") if isinstance(container, dict) else None
        if isinstance(container_id, str) and "://" in container_id:
            return container_id.partition("://")[0]
    return None


def _as_they_run(
    containers: list[Container], state: Mapping[str, object], path: str
) -> list[Container]:
    """Take the resources of ``containerStatuses``: kubelet works with what it has allocated."""
    running = {}
    for field in ("containerStatuses", "initContainerStatuses"):
        for index, item in enumerate(fields.items(state.get(field), f"{path}.{field}")):
            place = f"{path}.{field}[{index}]"
            body = fields.mapping(item, place)
            if body.get("resources"):
                name = parse_name(body.get("name"), f"{place}.name")
                running[name] = _resources(body["resources"], f"{place}.resources")
    return [
        item._replace(requests=running[item.name][0], limits=running[item.name][1])
        if item.name in running
        else item
        for item in containers
    ]


def _is_for_windows(body: Mapping[str, object]) -> bool:
    """Return whether a pod never runs on a node that has cgroups."""
    system, selector = body.get("os"), body.get("nodeSelector")
    return (isinstance(system, dict) and system.get("name") == "windows") or (
        isinstance(selector, dict) and selector.get("kubernetes.io/os") == "windows"
    )


def _is_critical(body: Mapping[str, object], annotations: object) -> bool:
    priority = body.get("priority")
    if isinstance(priority, int) and priority >= _CRITICAL_PRIORITY:
        return True
    if body.get("priorityClassName") in _CRITICAL_CLASSES:
        return True
    return isinstance(annotations, dict) and (
        _MIRROR in annotations or annotations.get(_SOURCE, "api") != "api"
    )


def _containers(value: object, role: ContainerRole, path: str) -> list[Container]:
    found = []
    for index, item in enumerate(fields.items(value, path)):
        place = f"{path}[{index}]"
        body = fields.mapping(item, place)
        actual = role
        if role is ContainerRole.INIT and body.get("restartPolicy") == "Always":
            actual = ContainerRole.SIDECAR
        requests, limits = _checked_resources(body.get("resources"), f"{place}.resources")
        swap_limit = _swap_limit(body.get("resources"), f"{place}.resources")
        found.append(
            Container(
                parse_name(body.get("name"), f"{place}.name"),
                actual,
                requests,
                limits,
                swap_limit_bytes=swap_limit,
                hugepage_requests=_hugepages(
                    body.get("resources"), "requests", f"{place}.resources"
                ),
                hugepage_limits=_hugepages(body.get("resources"), "limits", f"{place}.resources"),
            )
        )
    return found


def _hugepages(resources: object, side: str, path: str) -> Hugepages:
    """Return the hugepages in the ``requests`` or ``limits`` of validated resources."""
    amounts = resources.get(side) if isinstance(resources, dict) else None
    if not amounts:
        return ()
    names = filter(is_hugepages, amounts)
    return tuple((name, _amount(amounts, name, f"{path}.{side}") or 0) for name in names)


def _has_null_amount(spec: Mapping[str, Any]) -> bool:
    """Return whether a validated PodSpec has a request or limit without a value."""
    for owner in (spec, *spec["containers"], *(spec.get("initContainers") or ())):
        resources = owner.get("resources") or {}
        if any(None in (resources.get(side) or {}).values() for side in ("requests", "limits")):
            return True
    return False


def _check_pod_level_names(resources: Mapping[str, object], path: str) -> None:
    for side in ("requests", "limits"):
        for name in fields.mapping(resources.get(side), f"{path}.{side}"):
            if name == "ephemeral-storage" or "/" in name:
                raise InputError(
                    "not supported at the pod level; set it on a container",
                    path=fields.member(f"{path}.{side}", name),
                )


def _resources(value: object, path: str) -> tuple[Resources, Resources]:
    if not value:
        return NOTHING, NOTHING
    body = fields.mapping(value, path)
    return (
        parse_amounts(body.get("requests"), f"{path}.requests"),
        parse_amounts(body.get("limits"), f"{path}.limits"),
    )


def _checked_resources(
    value: object, path: str, limits_only: tuple[str, ...] = _CONTAINER_LIMITS_ONLY
) -> tuple[Resources, Resources]:
    """Read requests and limits; refuse what the API server does, as far as memory and names go."""
    body = fields.mapping(value, path)
    requests = fields.mapping(body.get("requests"), f"{path}.requests")
    limits = fields.mapping(body.get("limits"), f"{path}.limits")
    requested = _checked_amounts(requests, f"{path}.requests")
    limited = _checked_amounts(limits, f"{path}.limits", _RESOURCES + limits_only)
    for name, amount in requested.items():
        if amount > limited.get(name, amount):
            limit = f"0; {NULL_AMOUNT_HINT}" if limits[name] is None else limits[name]
            raise InputError(
                f"{requests[name]} is more than the {name} limit of {limit}",
                path=fields.member(f"{path}.requests", name),
            )
    return (
        Resources(requested.get("cpu"), requested.get("memory")),
        Resources(limited.get("cpu"), limited.get("memory")),
    )


def _checked_amounts(
    body: Mapping[str, object], path: str, known: tuple[str, ...] = _RESOURCES
) -> dict[str, int]:
    found = {}
    for name in body:
        if name not in known and "/" not in name and not name.startswith("hugepages-"):
            near = nearest(name, known)
            hint = f"; did you mean {near}?" if near else ""
            message = f"not a resource that Kubernetes knows{hint}"
            raise InputError(message, path=fields.member(path, name))
        if (amount := _amount(body, name, path)) is not None:
            found[name] = amount
    return found


def parse_amounts(value: object, path: str) -> Resources:
    """Read requests, limits or others of their kind: resource name to quantity."""
    if not value:
        return NOTHING
    body = fields.mapping(value, path)
    return Resources(_amount(body, "cpu", path), _amount(body, "memory", path))


def _amount(body: Mapping[str, object], name: str, path: str) -> int | None:
    value = body.get(name)
    if value is None:
        return 0 if name in body else None
    nanos = _parse(value.strip(" ")) if isinstance(value, str) else None
    if nanos is None:  # not a string, or not a quantity, which raises with the path
        nanos = fields.quantity(value, fields.member(path, name)).nanos
    if nanos < 0:
        raise InputError(f"{value} is negative", path=fields.member(path, name))
    return nanos + -nanos % _MILLI


@lru_cache(maxsize=4096)
def _parse(text: str) -> int | None:
    """Parse a quantity; manifests repeat a few of them thousands of times."""
    try:
        return fields.quantity(text, "").nanos
    except InputError:
        return None
