"""What goes wrong with a pod although kubelet writes just what it should."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from shlex import join

from attrs import evolve

from memqos._util import counted, parse_int
from memqos.manifests.pod import (
    Container,
    ContainerRole,
    Pod,
    QOSClass,
    Resources,
    largest_phase,
    pod_request,
    to_bytes,
)
from memqos.memory_qos.findings import (
    Finding,
    FindingCode,
    NextStep,
    Severity,
    amount_text,
    configure,
    set_memory,
)
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.quantity import NANO, Quantity, QuantityFormat


# A request this near its limit leaves memory.high next to no room to throttle in.
_NEAR_LIMIT = 0.95
_ROOMY = 0.9
_MIB = 1 << 20


def pod_findings(plan: Plan, pods: Iterable[Pod]) -> Iterator[Finding]:
    """Yield each pod's findings; of a workload's replicas, those of the first."""
    has_effect = plan.node.cgroup_version == 2 and plan.config.enabled
    cgroups: dict[str, list[PlannedCgroup]] = {}
    for cgroup in plan.cgroups:
        if cgroup.pod is not None:
            cgroups.setdefault(cgroup.pod, []).append(cgroup)
    seen = set()
    for pod in pods:
        name, mark, _ = pod.name.partition("#")
        template = (pod.kind, pod.namespace, name, pod.containers)
        if pod.path in cgroups and not (mark and template in seen):
            own = cgroups[pod.path][: 1 + len(pod.containers)]
            for container, cgroup in zip(pod.containers, own[1:]):
                yield from _limit_below_page(plan, container, cgroup)
            if has_effect:
                yield from _pod(plan, pod, own)
        seen.add(template)


def _scaled(pod: Pod, share: float, explanation: str) -> NextStep:
    """Set all memory requests of a pod to a share of what they are."""
    amounts = {
        item.name: int(to_bytes(item.requests.memory) * share)
        for item in pod.containers
        if item.requests.memory
    }
    step = set_memory(pod.path, explanation, amounts)
    if pod.requests is None or not pod.requests.memory:
        return step
    own = amount_text(int(to_bytes(pod.requests.memory) * share))
    return evolve(step, fields={"resources.requests.memory": own, **step.fields})


def _pod(plan: Plan, pod: Pod, cgroups: list[PlannedCgroup]) -> Iterator[Finding]:
    own = cgroups[0]
    request = to_bytes(pod_request(pod, pod_level=plan.config.pod_level_resources))
    absolute = plan.allocatable.absolute
    if absolute is not None and request > absolute:
        overhead = to_bytes(pod.overhead.memory)
        share = max(0, absolute - overhead) / (request - overhead)
        yield Finding(
            code=FindingCode.REQUEST_ABOVE_ALLOCATABLE,
            severity=Severity.WARNING,
            message=f"requests {request} bytes, more than the node's {absolute} allocatable",
            pod=pod.path,
            next=_scaled(pod, share, "it needs a larger node, or requests that fit"),
        )
    limit = parse_int(own.files.get("memory.max", "0"))
    # Init containers have ended when the others run: what counts is the largest phase.
    claimed = to_bytes(largest_phase(pod.containers, requests=True))
    if "memory.min" in own.files and plan.node.page_size <= limit <= claimed:
        yield Finding(
            code=FindingCode.MIN_EQUALS_MAX,
            severity=Severity.WARNING,
            message=f"its containers' memory.min ({claimed}) reaches the pod's memory.max "
            f"({limit}): page cache cannot be reclaimed there, and filling it ends in an OOM kill "
            "(kubernetes/kubernetes#126485)",
            pod=pod.path,
            next=_scaled(
                pod,
                _ROOMY,
                "requests below the limits leave room, and make the pod Burstable; "
                "RuntimeClass overhead leaves room, too",
            ),
        )
    yield from _notes(plan, pod, own, request)
    for container, cgroup in zip(pod.containers, cgroups[1:]):
        yield from _container(plan, container, cgroup)


def _notes(plan: Plan, pod: Pod, own: PlannedCgroup, request: int) -> Iterator[Finding]:
    def info(code: FindingCode, message: str, step: NextStep) -> Finding:
        return Finding(code=code, severity=Severity.INFO, message=message, pod=pod.path, next=step)

    config = plan.config
    pod_level = config.pod_level_resources and pod.requests is not None
    later = (item for item in pod.containers if item.role is not ContainerRole.INIT)
    running = to_bytes(largest_phase(later, requests=True) + (pod.overhead.memory or 0))
    if config.tiered and not pod_level and running < request:
        yield info(
            FindingCode.INIT_PEAK,
            f"{request} bytes stay protected for as long as the pod lives, for an init container; "
            f"the containers after it request {running}",
            _without_peak(pod, running - to_bytes(pod.overhead.memory)),
        )
    if "memory.high" in own.files:
        yield info(
            FindingCode.POD_LEVEL_HIGH,
            f"memory.high={own.files['memory.high']} comes from pod-level resources; its formula "
            "is an assumption (kubernetes/kubernetes#140262, not in KEP-2570)",
            configure(
                "compare it with the node's file; without throttling there is none",
                **config.unthrottled(),
            ),
        )
    if pod.resize:
        yield info(
            FindingCode.RESIZE_PENDING,
            "kubelet has not applied the resize in the pod's spec; the plan has the values of its "
            "status",
            _take_back_resize(pod),
        )
    if own.qos is QOSClass.BEST_EFFORT and own.files.get("memory.low"):
        yield info(
            FindingCode.BESTEFFORT_OVERHEAD,
            "a BestEffort pod gets memory.low from its overhead; it has no effect, as the "
            "besteffort cgroup has none",
            NextStep(
                explanation="any request makes the pod Burstable, where its memory.low counts",
                place=pod.path,
                fields={f"containers[{pod.containers[0].name}].resources.requests.cpu": "1m"},
            ),
        )


def _without_peak(pod: Pod, running: int) -> NextStep:
    """Lower the requests of the init containers to what the others request together."""
    sidecars, amounts = 0, {}
    for item in pod.containers:
        request = to_bytes(item.requests.memory)
        if item.role is ContainerRole.SIDECAR:
            sidecars += request
        elif item.role is ContainerRole.INIT and request + sidecars > running:
            amounts[item.name] = running - sidecars
    return set_memory(pod.path, "its limit can stay as it is", amounts)


def _take_back_resize(pod: Pod) -> NextStep:
    """Write the resources that the containers have into the pod's spec."""
    containers = [
        {
            "name": item.name,
            "resources": {
                name: _amounts(amounts)
                for name, amounts in (("requests", item.requests), ("limits", item.limits))
                if any(amounts)
            },
        }
        for item in pod.containers
        if item.role in (ContainerRole.APP, ContainerRole.SIDECAR)
    ]
    patch = json.dumps({"spec": {"containers": containers}}, separators=(",", ":"))
    words = ["kubectl", "-n", pod.namespace, "patch", "pod", pod.name, "--subresource", "resize"]
    return NextStep(
        explanation="kubelet applies it when the node has room; this undoes it",
        command=join([*words, "--patch", patch]),
    )


def _amounts(amounts: Resources) -> dict[str, str]:
    found = {}
    if amounts.cpu is not None:
        found["cpu"] = str(Quantity(amounts.cpu, QuantityFormat.DECIMAL))
    if amounts.memory is not None:
        found["memory"] = str(Quantity(amounts.memory, QuantityFormat.BINARY))
    return found


def _limit_below_page(
    plan: Plan, container: Container, cgroup: PlannedCgroup
) -> Iterator[Finding]:
    limit = to_bytes(container.limits.memory)
    if 0 < limit < plan.node.page_size:
        yield Finding(
            code=FindingCode.LIMIT_BELOW_PAGE,
            severity=Severity.ERROR,
            message=f"a memory limit of {counted(limit, 'byte')} is less than a page: "
            "the container cannot start",
            pod=cgroup.pod,
            container=cgroup.container,
            next=_in_mebibytes(cgroup, container),
        )


def _container(plan: Plan, container: Container, cgroup: PlannedCgroup) -> Iterator[Finding]:
    def finding(code: FindingCode, severity: Severity, message: str, step: NextStep) -> Finding:
        return Finding(
            code=code,
            severity=severity,
            message=message,
            pod=cgroup.pod,
            container=cgroup.container,
            next=step,
        )

    config, files = plan.config, cgroup.files
    high, limit = parse_int(files.get("memory.high", "0")), parse_int(files.get("memory.max", "0"))
    protected = parse_int(files.get("memory.min", "0")) or parse_int(files.get("memory.low", "0"))
    unthrottled = configure(
        "harmless unless it fills the node; without throttling there is no memory.high",
        **config.unthrottled(),
    )
    if high and container.role is ContainerRole.EPHEMERAL:
        yield finding(
            FindingCode.EPHEMERAL_THROTTLED,
            Severity.INFO,
            f"an ephemeral container is throttled at {high} bytes, whatever its pod's class",
            unthrottled,
        )
    elif high and cgroup.qos is QOSClass.BEST_EFFORT:
        yield finding(
            FindingCode.BESTEFFORT_THROTTLED,
            Severity.INFO,
            f"throttled at {high} bytes, {config.factor:g} of what the whole node can allocate",
            unthrottled,
        )
    page_size = plan.node.page_size
    if config.tiered and 0 < protected < page_size and not 0 < limit < page_size:
        yield finding(
            FindingCode.REQUEST_BELOW_PAGE,
            Severity.WARNING,
            f"a request of {counted(protected, 'byte')} is less than a page and protects nothing",
            _in_mebibytes(cgroup, container),
        )
    request = to_bytes(container.requests.memory)
    if config.factor is not None and limit and _NEAR_LIMIT * limit <= request < limit:
        yield finding(
            FindingCode.REQUEST_NEAR_LIMIT,
            Severity.INFO,
            f"the request is {request / limit:.0%} of the limit: "
            + (
                f"throttling starts {limit - high} bytes below it"
                if high
                else "too near for a memory.high"
            ),
            set_memory(
                cgroup.pod or "",
                "a lower request or a higher limit gives throttling room",
                {container.name: int(limit * _ROOMY)},
            ),
        )


def _in_mebibytes(cgroup: PlannedCgroup, container: Container) -> NextStep:
    """Take the number for MiB: ``128m`` is an eighth of a byte, and ``128`` are bytes."""
    fields = {}
    for name, amounts in (("requests", container.requests), ("limits", container.limits)):
        nanos = amounts.memory
        if nanos and to_bytes(nanos) < _MIB:
            count = nanos // NANO or -(-nanos * 1000 // NANO)
            fields[f"containers[{container.name}].resources.{name}.memory"] = f"{count}Mi"
    return NextStep(
        explanation="a number without Mi is bytes, and m is a thousandth",
        place=cgroup.pod,
        fields=fields,
    )
