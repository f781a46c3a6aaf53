"""Report the pods that kubelet rejected because they did not fit on the NUMA nodes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from memqos.base.qos import QOSClass
from memqos.base.quantity import bytes_quantity
from memqos.base.wording import counted
from memqos.manifests.documents.events import OUT_OF_MEMORY
from memqos.manifests.pods.owners import workload_name
from memqos.manifests.pods.pod import Pod, qos_class, to_bytes, workload_of
from memqos.reporting.advice import Command, Step, fix
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.postmortem import NUMA_REJECTION
from memqos.triage.postmortem.parsing.api_objects import parse_manifest, status_messages


_TOPOLOGY_REASON = "TopologyAffinityError"


def find_rejections(
    files: Iterable[tuple[str, Sequence[Mapping[str, Any]]]],
    nodes: Collection[str],
    *,
    may_be_static: bool,
) -> Iterator[Finding]:
    """Yield one warning for each workload and reason, from the pods that are bound to `nodes`.

    `files` has the name and the API objects of each file.
    """
    seen = set()  # Several files can list a pod.
    rejected: dict[tuple[str, str, str], list[Pod]] = defaultdict(list)
    for source, items in files:
        for item, reason, message in status_messages(items):
            # Other components also report UnexpectedAdmissionError and OutOfmemory.
            is_from_memory_manager = "[memorymanager]" in message
            if not is_from_memory_manager and reason != _TOPOLOGY_REASON:
                continue
            pod = parse_manifest(item)
            if pod is None or pod.node not in nodes or pod.path in seen:
                continue
            seen.add(pod.path)
            if is_from_memory_manager or (may_be_static and qos_class(pod) is QOSClass.GUARANTEED):
                rejected[workload_of(pod), reason, source].append(pod)
    for (_, reason, source), replicas in rejected.items():
        yield _describe(replicas, reason, source)


def _describe(replicas: Sequence[Pod], reason: str, source: str) -> Finding:
    pod = replicas[-1]
    workload = workload_name(f"{pod.namespace}/{pod.name}", pod.owner or pod.name)
    cause = "The Memory Manager found no usable set of NUMA nodes with enough free memory."
    if reason == _TOPOLOGY_REASON:
        cause = (
            "The pod's memory might not fit on the permitted NUMA nodes, but CPUs or devices can "
            "also cause this error."
        )
    elif reason == OUT_OF_MEMORY:
        cause = f"That status is not an OOM kill. {cause}"
    argv = "memqos", "reserve-memory", "--pod-size", _pod_size(pod)
    on_talos = Step(
        "Collect the node's files as memqos' guide docs/any-node.md describes, and run:",
        Command((*argv, "--root", "DIR")),
    )
    step = Step("Run this on the node:", Command(argv, needs_root=True), on_talos=on_talos)
    return Finding(
        rule=NUMA_REJECTION,
        pod=pod.path,
        location=Location(source),
        summary=f"workload {workload} was rejected with {reason}",
        message=f"kubelet rejected {counted(len(replicas), 'pod')} of workload {workload} with "
        f"{reason}. {cause}",
        advice=fix(
            "See whether the pod's memory request fits now.", step, Step(NUMA_REJECTION.fix)
        ),
        evidence={"workload": workload, "count": len(replicas), "reason": reason},
    )


def _pod_size(pod: Pod) -> str:
    """Return the value for a check of a single container, or a placeholder for any other pod."""
    if len(pod.containers) != 1 or pod.limits:
        return "SIZE"
    (container,) = pod.containers
    if container.hugepage_limits:
        return "SIZE,hugepages-PAGE_SIZE=SIZE"
    return str(bytes_quantity(to_bytes(container.limits.memory)))
