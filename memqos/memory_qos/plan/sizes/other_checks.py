"""Check the memory sizes that a pod states besides its requests and limits.

These are the sizes in the options of a runtime such as the JVM, and those of volumes in memory.
How much memory a program needs beside its heap is not in a manifest, so no check estimates that.
"""

from __future__ import annotations

from collections.abc import Iterator

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted, sentence
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.pods.amounts import UNUSABLE_LIMIT_BYTES
from memqos.manifests.pods.pod import Container, Pod, to_bytes
from memqos.manifests.runtimes.jvm import JVM
from memqos.manifests.runtimes.sizes import RuntimeSize
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.sizes.pod_edits import may_lack_request, resize
from memqos.memory_qos.plan.sizes.unit_checks import CORRECT_UNIT, UNITS, in_mebibytes
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding
from memqos.reporting.resize import RAISE_LIMIT, RAISE_LIMIT_ALONE
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


def runtime_findings(plan: Plan, pod: Pod, container: Container) -> Iterator[Finding]:
    """Report the sizes that a container's runtime rejects, and a heap that reaches its limit."""
    for size in container.runtime_sizes:
        heap_finding = heap_at_limit(
            pod, container, size, has_pod_level=plan.config.pod_level_resources
        )
        if size.requirement is None:
            if heap_finding:
                yield heap_finding
        elif not pod.runs_or_succeeded:  # Otherwise, the size has evidently stopped no program.
            yield _rejected_size(pod, container, size, reaches_limit=heap_finding is not None)


def heap_at_limit(
    pod: Pod, container: Container, heap: RuntimeSize, *, has_pod_level: bool = True
) -> Finding | None:
    """Return a finding if a heap is at or above the limit of its container, or else of its pod.

    `has_pod_level` is whether kubelet applies pod-level resources.
    """
    limit = to_bytes(container.limits.memory)
    is_pod_level = not limit and has_pod_level
    if is_pod_level and pod.limits:
        limit = to_bytes(pod.limits.memory)
    # A smaller limit is either not set or reported as a wrong unit.
    if not UNUSABLE_LIMIT_BYTES <= limit <= heap.heap_bytes:
        return None

    whose = "pod-level" if is_pod_level else "container's"
    may_copy_limit = may_lack_request(pod, None if is_pod_level else container)
    premise = f"With {_describe(heap)}"
    if not heap.is_certain:
        premise = f"If {_describe(heap)} takes effect"
    relation = "all of" if heap.heap_bytes == limit else "more than"
    explanation = (
        "Lower the heap's size or raise the memory limit, so that the rest of the process has "
        "room."
    )
    if heap.runtime == JVM.name:
        explanation += " If -Xms is set, keep it within the heap, or the JVM will not start."
    return Finding(
        rule=rules.HEAP_REACHES_LIMIT,
        message=f"{premise}, the heap can use {relation} the {whose} memory limit of "
        f"{format_bytes(limit)}. The container can be OOM-killed before the heap is full, because "
        f"{heap.runtime} needs other memory too.",
        pod=pod.path,
        container=container.name,
        location=heap.location,
        evidence={"actual": heap.text, "limit_bytes": limit},
        advice=resize(pod, explanation, RAISE_LIMIT if may_copy_limit else RAISE_LIMIT_ALONE),
    )


def _rejected_size(
    pod: Pod, container: Container, size: RuntimeSize, *, reaches_limit: bool
) -> Finding:
    effect = "so the program will exit when it starts"
    if not size.is_certain:
        effect += ", if it gets this option"
    intended = size.correction or "the size that you meant"
    cautions = []
    if reaches_limit:
        cautions.append(
            "A heap of that size will be able to use the whole memory limit "
            f"[{rules.HEAP_REACHES_LIMIT.code}]."
        )
    return Finding(
        rule=rules.RUNTIME_REJECTS_SIZE,
        severity=Severity.ERROR if size.is_certain and not pod.is_admitted else Severity.WARNING,
        message=sentence(f"{size.runtime} rejects {_describe(size)}, {effect}"),
        predicate=f"has a size that {size.runtime} rejects",
        pod=pod.path,
        container=container.name,
        location=size.location,
        evidence={"actual": size.text},
        advice=fix(
            f"Write {intended} instead. The size must be {size.requirement}.",
            side_effects=cautions,
        ),
    )


def _describe(size: RuntimeSize) -> str:
    # The mistake can be a space or a line break, which only quotes make visible.
    option = repr(size.option) if size.option.split() != [size.option] else size.option
    if size.variable:
        option += f" in {size.variable}"
    if size.config_map and is_object_name(size.config_map):
        option += f" from ConfigMap {size.config_map}"
    return option


def volume_findings(plan: Plan, pod: Pod) -> Iterator[Finding]:
    """Report each emptyDir in memory whose sizeLimit is less than a page."""
    for volume in pod.small_volumes:
        if volume.size_bytes >= plan.node.page_size:
            continue
        correction = in_mebibytes({"sizeLimit": volume.text}, {}).get("sizeLimit")
        yield Finding(
            rule=rules.LIMIT_BELOW_PAGE,
            severity=Severity.WARNING if pod.is_admitted else Severity.ERROR,
            message=f"The sizeLimit {volume.text} of volume {volume.name} is "
            f"{counted(volume.size_bytes, 'byte')}, so the volume holds at most one page.",
            summary="a volume in memory has a sizeLimit of less than one page",
            predicate="has a volume of less than one page",
            pod=pod.path,
            evidence={
                "actual": volume.text,
                "field": f"volumes[{volume.name}].emptyDir.sizeLimit",
            },
            advice=fix(f"Write {correction} instead. {UNITS}" if correction else CORRECT_UNIT),
        )
