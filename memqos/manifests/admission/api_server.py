"""Apply defaults to a new pod's resources and validate them, as the API server does.

Only rules about CPU, memory and hugepages are modeled, with the default feature gates.
Source: pkg/apis/core/v1/defaults.go, pkg/api/pod/util.go, pkg/apis/core/validation, and the
LimitRanger, ResourceQuota and RuntimeClass admission plugins.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.quantity import NANO, Quantity, is_hugepages, parse_exact_quantity, shortest_text
from memqos.base.versions import DEFAULT_KUBELET, Feature, first_kubelet, kubelet_has
from memqos.errors import (
    InputError,
    QuantityError,
    RequestAboveDefaultLimitError,
    RequestAboveLimitError,
)
from memqos.formats import fields
from memqos.manifests.pods.owners import STATIC_POD
from memqos.manifests.pods.pod import (
    NO_RESOURCES,
    Container,
    ContainerRole,
    LimitRangeItem,
    Pod,
    Resources,
    qos_class,
    to_bytes,
)
from memqos.manifests.pods.resource_lists import (
    Requirements,
    ResourceList,
    aggregate_containers,
    regular_containers,
    requirements_of,
    resource_list,
)
from memqos.manifests.pods.spec import NULL_AMOUNT_HINT, parse_amounts


#: The kind of a quota, and the `LimitRangeItem.type` that stands for one.
QUOTA = "ResourceQuota"
# This is enough for the request and the limit of both CPU and memory.
_MAX_JOINED_VIOLATIONS = 4


class _RequestAboveLimit(str):
    """A violation that `admit_pod` raises as a `RequestAboveLimitError`."""

    __slots__ = ()


class _WrittenAmount(int):
    """An amount of a policy that keeps its text, even after it has become a pod's default."""

    text: str


def admit_pod(
    pod: Pod,
    limit_ranges: Sequence[LimitRangeItem],
    overheads: Mapping[str, Resources],
    *,
    minor_version: int = DEFAULT_KUBELET,
) -> Pod:
    """Return a new pod as the API server would store it.

    Args:
        pod: The pod in the manifest.
        limit_ranges: The items of the LimitRanges in its namespace.
        overheads: The overhead of each known RuntimeClass, by name.
        minor_version: The minor version of the API server.

    Raises:
        InputError: The API server would reject the pod.
    """
    written = pod
    pod = default_requests(written, limit_ranges, minor_version=minor_version)
    overhead = overheads.get(pod.runtime_class or "", pod.overhead)
    if overhead != pod.overhead:
        pod = evolve(pod, overhead=overhead)
    violation = next(_violations(pod, limit_ranges, minor_version), None)
    if written.overhead not in (NO_RESOURCES, overhead):
        violation = (
            f"the pod's overhead differs from the overhead of RuntimeClass {pod.runtime_class}"
        )
    if violation is not None:
        # A limit from a LimitRange is not in the pod's manifest, so an error that names it wins.
        _check_default_limits(written, pod)
        is_above_limit = isinstance(violation, _RequestAboveLimit)
        error_type = RequestAboveLimitError if is_above_limit else InputError
        raise error_type(_rejection_message(pod, violation))
    if not kubelet_has(minor_version, Feature.POD_LIMIT_DEFAULTS):
        # These versions set the pod-level defaults before LimitRanges add container requests, and
        # again whenever they load the stored pod. The second pass can add a pod-level request, but
        # the pod keeps the QoS class that it got when it was created.
        loaded = _default_pod_level(pod, minor_version)
        if loaded.requests != pod.requests:
            pod = evolve(loaded, status_qos=qos_class(pod))
    return pod


def _check_default_limits(written: Pod, defaulted: Pod) -> None:
    """Raise a specific error if a request exceeds a limit that came from a LimitRange."""
    for original, container in zip(written.containers, defaulted.containers, strict=True):
        own_limits = resource_list(original.limits)
        default_limits = {
            name: amount
            for name, amount in resource_list(container.limits).items()
            if name not in own_limits
        }
        label = f"the request of container {container.name}"
        requests = resource_list(container.requests)
        for excess in excesses(label, requests, "a LimitRange's default limit", default_limits):
            message = _rejection_message(defaulted, excess)
            raise RequestAboveDefaultLimitError(message, container=container.name)


def _rejection_message(pod: Pod, violation: str) -> str:
    hint = f". {NULL_AMOUNT_HINT}" if pod.has_null_amount else ""
    return f"the API server rejects {pod.path} after applying defaults: {violation}{hint}"


def limit_range_violation(pod: Pod) -> str | None:
    """Return why the API server would reject a pod under its `Pod.limit_ranges`, if it has any."""
    if not pod.limit_ranges or pod.owner_kind == STATIC_POD:  # kubelet runs a static pod anyway.
        return None
    pod = default_requests(pod, pod.limit_ranges)
    return next(_size_violations(pod, pod.limit_ranges, DEFAULT_KUBELET), None)


def default_requests(
    pod: Pod, limit_ranges: Sequence[LimitRangeItem] = (), *, minor_version: int = DEFAULT_KUBELET
) -> Pod:
    """Fill in missing requests and limits, as the given API server version does."""
    pod = _with_containers(pod, [_copy_limits(container) for container in pod.containers])
    if pod.uid is not None and pod.status_qos is not None:
        return pod  # already stored, possibly by an older API server with other defaults
    if kubelet_has(minor_version, Feature.POD_LIMIT_DEFAULTS):
        return _default_pod_level(_apply_limit_ranges(pod, limit_ranges), minor_version)
    if pod.has_empty_resources:
        # These versions derive the class from an empty pod-level `resources: {}`, and ignore the
        # containers' requests (kubernetes/kubernetes#135082).
        pod = evolve(pod, status_qos=pod.status_qos or QOSClass.BEST_EFFORT)
    pod = _default_pod_level(pod, minor_version)
    return _apply_limit_ranges(pod, limit_ranges)


def parse_limit_range(spec: object, path: str) -> tuple[LimitRangeItem, ...]:
    """Parse the Container and Pod items of ``LimitRange.spec``, in order."""
    items = []
    limits = fields.mapping(spec, path).get("limits")
    for index, value in enumerate(fields.items(limits, f"{path}.limits")):
        item_path = f"{path}.limits[{index}]"
        item = fields.mapping(value, item_path)
        fields.require_literal(item.get("type"), f"{item_path}.type", hint=fields.HELM_HINT)
        if item.get("type") not in ("Container", "Pod"):
            continue
        amounts = {
            name: _parse_written_amounts(item.get(name), f"{item_path}.{name}")
            for name in ("default", "defaultRequest", "max", "min", "maxLimitRequestRatio")
        }
        default = amounts["default"]
        default_request = default | amounts["defaultRequest"]
        if item["type"] == "Container":
            # The last operand of | wins. The default limit falls back to max. The default request
            # falls back to the default limit, and then to min.
            default = amounts["max"] | default
            default_request = amounts["min"] | default | default_request
        items.append(
            LimitRangeItem(
                type=str(item["type"]),
                default=default,
                default_request=default_request,
                minimum=amounts["min"],
                maximum=amounts["max"],
                max_ratio=amounts["maxLimitRequestRatio"],
            )
        )
    return tuple(items)


def _parse_written_amounts(value: object, path: str) -> dict[str, int]:
    amounts = resource_list(parse_amounts(value, path))
    return {name: as_written(nanos, fields.lookup(value, name)) for name, nanos in amounts.items()}


def as_written(nanos: int, value: object) -> int:
    """Return an amount that a violation quotes as the `value` that it was parsed from.

    The unit is often the whole mistake: a request of 256Mi exceeds a limit of 256M.
    """
    if not isinstance(value, str):
        return nanos
    amount = _WrittenAmount(nanos)
    amount.text = value.strip()
    return amount


def parse_overhead(runtime_class: Mapping[str, object], path: str) -> Resources:
    """Parse ``overhead.podFixed`` of a RuntimeClass."""
    overhead = fields.mapping(runtime_class.get("overhead"), f"{path}.overhead")
    return parse_amounts(overhead.get("podFixed"), f"{path}.overhead.podFixed")


def _fill(amounts: Resources, defaults: ResourceList) -> Resources:
    return evolve(
        amounts,
        cpu=defaults.get("cpu") if amounts.cpu is None else amounts.cpu,
        memory=defaults.get("memory") if amounts.memory is None else amounts.memory,
    )


def _hugepages(amounts: ResourceList) -> dict[str, int]:
    return {name: amount for name, amount in amounts.items() if is_hugepages(name)}


def _with_containers(pod: Pod, containers: Sequence[Container]) -> Pod:
    if tuple(containers) == pod.containers:
        return pod
    return evolve(pod, containers=tuple(containers))


def _copy_limits(container: Container) -> Container:
    """Set each missing request to the container's limit for the same resource."""
    if container.role is ContainerRole.EPHEMERAL:
        return container
    requests, limits = container.requests, container.limits
    lacks_cpu = requests.cpu is None and limits.cpu is not None
    lacks_memory = requests.memory is None and limits.memory is not None
    if not (lacks_cpu or lacks_memory or container.hugepage_limits):
        return container
    hugepages = dict(container.hugepage_limits + container.hugepage_requests)
    return evolve(
        container,
        requests=_fill(requests, resource_list(limits)),
        hugepage_requests=tuple(hugepages.items()),
    )


def _apply_limit_ranges(pod: Pod, items: Sequence[LimitRangeItem]) -> Pod:
    for item in items:
        if item.type != "Container":
            continue
        containers = [
            container
            if container.role is ContainerRole.EPHEMERAL
            else evolve(
                container,
                requests=_fill(container.requests, item.default_request),
                limits=_fill(container.limits, item.default),
            )
            for container in pod.containers
        ]
        pod = _with_containers(pod, containers)
    return pod


def _default_pod_level(pod: Pod, minor_version: int) -> Pod:
    """Fill in missing pod-level requests and limits from the containers' totals."""
    if pod.requests is None or pod.limits is None:
        return pod
    own = requirements_of(pod)
    totals = aggregate_containers(pod)
    requests, limits = dict(own.requests), dict(own.limits)
    for name, total in _hugepages(totals.limits).items():
        if name not in requests:
            limits.setdefault(name, total)
    derives_limits = kubelet_has(minor_version, Feature.POD_LIMIT_DEFAULTS)
    if limits or derives_limits:
        sums = {name: total for name, total in totals.requests.items() if not is_hugepages(name)}
        # A missing request is the containers' total, or else the pod's limit.
        requests = limits | sums | requests
    if derives_limits:
        for name, request in requests.items():
            if _all_containers_limit(pod, name, minor_version):
                limits.setdefault(name, max(request, totals.limits[name]))
    return evolve(
        pod,
        requests=_fill(pod.requests, requests),
        limits=_fill(pod.limits, limits),
        hugepage_requests=tuple(_hugepages(requests).items()),
        hugepage_limits=tuple(_hugepages(limits).items()),
    )


def _all_containers_limit(pod: Pod, resource: str, minor_version: int) -> bool:
    limits = [requirements_of(container).limits.get(resource) for container in pod.containers]
    return (
        all(limits)
        if kubelet_has(minor_version, Feature.ZERO_LIMIT_IS_UNSET)
        else None not in limits
    )


def _unsupported_limits(pod: Pod, minor_version: int) -> Iterator[str]:
    swap_limits = [pod.swap_limit_bytes, *(item.swap_limit_bytes for item in pod.containers)]
    for name, is_set, feature in (
        ("swap", any(limit is not None for limit in swap_limits), Feature.WORKLOAD_SWAP),
        ("pids", pod.has_pids_limit, Feature.POD_PIDS_LIMIT),
    ):
        if is_set and not kubelet_has(minor_version, feature):
            first = first_kubelet(feature)
            yield f"limits.{name} requires Kubernetes 1.{first}, not 1.{minor_version}"


def _violations(
    pod: Pod, limit_ranges: Sequence[LimitRangeItem], minor_version: int
) -> Iterator[str]:
    """Yield each reason why the API server would reject a pod.

    The pod must already have its default requests and limits.
    """
    yield from _unsupported_limits(pod, minor_version)
    yield from _size_violations(pod, limit_ranges, minor_version)


def _size_violations(
    pod: Pod, limit_ranges: Sequence[LimitRangeItem], minor_version: int
) -> Iterator[str]:
    container_items = [item for item in limit_ranges if item.type == "Container"]
    for container in regular_containers(pod):
        subject = f"container {container.name}"
        requirements = requirements_of(container)
        yield from _requirement_violations(subject, requirements)
        yield from _joint_violation(subject, requirements, container_items)
    if pod.requests is not None:
        yield from _pod_level_violations(pod, minor_version)
    if pod_items := [item for item in limit_ranges if item.type == "Pod"]:
        yield from _joint_violation("the pod", _effective_requirements(pod), pod_items)
    for item in limit_ranges:
        if item.type == QUOTA:
            yield from excesses("one pod", quota_usage(pod), "a ResourceQuota", item.maximum)


def _effective_requirements(pod: Pod) -> Requirements:
    own, totals = requirements_of(pod), aggregate_containers(pod)
    return Requirements({**totals.requests, **own.requests}, {**totals.limits, **own.limits})


def quota_usage(pod: Pod) -> ResourceList:
    """Return what a pod counts toward a quota, by keys such as ``requests.memory``."""
    effective, overhead = _effective_requirements(pod), resource_list(pod.overhead)
    return {
        f"{side}.{name}": amount + overhead.get(name, 0)
        for side, amounts in (("requests", effective.requests), ("limits", effective.limits))
        for name, amount in amounts.items()
    }


def _requirement_violations(subject: str, requirements: Requirements) -> Iterator[str]:
    requests, limits = requirements.requests, requirements.limits
    for name, amount in requests.items():
        for excess in excesses(f"the request of {subject}", {name: amount}, "its limit", limits):
            yield _RequestAboveLimit(excess) if name in ("cpu", "memory") else excess
    for name, amount in _hugepages(requests).items():
        if limits.get(name) != amount:
            yield (f"{subject} needs a limit for {name}, and the limit must equal the request")
        if not _is_page_multiple(name, amount):
            yield f"the {name} request of {subject} is not a multiple of the page size"
        if all(map(is_hugepages, [*requests, *limits])):
            yield f"{subject} uses hugepages, so it must also set cpu or memory"


def _is_page_multiple(resource: str, amount: int) -> bool:
    try:
        page_size = parse_exact_quantity(resource.removeprefix("hugepages-"))
    except QuantityError:
        return False
    return page_size.nanos > 0 and page_size.is_integer and to_bytes(amount) % page_size.value == 0


def _pod_level_violations(pod: Pod, minor_version: int) -> Iterator[str]:
    own, totals = requirements_of(pod), aggregate_containers(pod)
    yield from excesses("the containers' request", totals.requests, "the pod's", own.requests)
    yield from _requirement_violations("the pod", own)
    includes_init = kubelet_has(minor_version, Feature.INIT_LIMIT_WITHIN_POD)
    for container in regular_containers(pod):
        if includes_init or container.role is ContainerRole.APP:
            label = f"the limit of container {container.name}"
            yield from excesses(label, requirements_of(container).limits, "the pod's", own.limits)


def _joint_violation(
    subject: str, requirements: Requirements, items: Sequence[LimitRangeItem]
) -> Iterator[str]:
    """Yield the violations of LimitRanges as one, so that one edit can correct them all."""
    violations = dict.fromkeys(
        text for item in items for text in _limit_range_violations(subject, requirements, item)
    )
    if violations:
        yield ", and ".join(islice(violations, _MAX_JOINED_VIOLATIONS))


def _limit_range_violations(
    subject: str, requirements: Requirements, item: LimitRangeItem
) -> Iterator[str]:
    requests, limits = requirements.requests, requirements.limits
    for side, amounts, required in (
        ("limit", limits, item.maximum),
        ("request", requests, item.minimum),
    ):
        for name in sorted(required.keys() - amounts.keys()):
            yield f"a LimitRange requires a {name} {side} for {subject}"
        label = f"the {side} of {subject}"
        yield from excesses(label, amounts, "a LimitRange's max", item.maximum)
        yield from excesses("a LimitRange's min", item.minimum, label, amounts)
    for name, ratio in item.max_ratio.items():
        rule = f"a LimitRange's maxLimitRequestRatio of {ratio / NANO:g}"
        if not requests.get(name) or not limits.get(name):
            yield f"{rule} requires a {name} request and limit for {subject}"
        elif limits[name] * NANO > requests[name] * ratio:
            yield f"the {name} limit of {subject} exceeds {rule}"


def excesses(
    label: str, amounts: ResourceList, bound_label: str, bounds: ResourceList
) -> Iterator[str]:
    """Yield an error message for each resource whose amount exceeds its maximum."""
    for name, nanos in amounts.items():
        if nanos > bounds.get(name, nanos):
            amount, bound = _text_of(nanos), _text_of(bounds[name])
            yield f"for {name}, {label} ({amount}) is more than {bound_label} ({bound})"


def _text_of(nanos: int) -> str:
    return nanos.text if isinstance(nanos, _WrittenAmount) else shortest_text(Quantity(nanos))
