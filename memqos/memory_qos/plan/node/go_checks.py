"""Check a container's GOMEMLIMIT against its memory.high.

Go collects garbage early enough to stay below GOMEMLIMIT, and does not read memory.high. If that
is the lower of the two, the heap grows past it, and without swap the program can stall there. The
rule's page has the measurements.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import MIB, format_bytes, format_compared
from memqos.cgroup.values import parse_size
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.pods.amounts import UNUSABLE_LIMIT_BYTES
from memqos.manifests.pods.pod import Container, ContainerRole, Pod, to_bytes
from memqos.manifests.runtimes.go_limit import GO_VARIABLE, GoLimit, format_go_size
from memqos.manifests.runtimes.sizes import RuntimeSize
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.plan.node.swap_checks import can_stall, can_swap
from memqos.memory_qos.plan.sizes.pod_edits import container_ref, may_lack_request, pod_step
from memqos.reporting.advice import Advice, Edit, fix
from memqos.reporting.cautions import GO_COLLECTS_MORE, GO_LIMIT_IS_FIXED
from memqos.reporting.findings import Evidence, Finding
from memqos.reporting.resize import RAISE_LIMIT, RAISE_LIMIT_ALONE
from memqos.reporting.rules import memory_qos as rules


# GOMEMLIMIT does not count the program's own code or the kernel's memory, but memory.high does.
_SHARE_OF_HIGH = 0.95
_IN_A_PATCH = "If the manifest is generated, as Flux's is, use a strategic merge patch."


def go_limit_findings(
    plan: Plan, pod: Pod, container: Container, cgroup: PlannedCgroup, pod_cgroup: PlannedCgroup
) -> Iterator[Finding]:
    """Report a GOMEMLIMIT above the memory.high of a container that has a limit and no swap."""
    if not container.runtime_sizes or container.role is ContainerRole.EPHEMERAL:
        return
    throttled = min(filter(can_stall, (cgroup, pod_cgroup)), key=_high_bytes, default=None)
    limit = parse_size(cgroup.files.get("memory.max", "0"))
    # A smaller limit is either not set or reported as a wrong unit.
    if throttled is None or limit <= max(_high_bytes(throttled), UNUSABLE_LIMIT_BYTES):
        return
    high = _high_bytes(throttled)
    for size in container.runtime_sizes:
        size_bytes = size.go_limit and _size_bytes(plan, pod, container, size.go_limit)
        if not size_bytes or size_bytes <= high or can_swap(plan, pod, container):
            continue
        size_text, high_text = format_compared(size_bytes, high)
        whose = "the pod's " if throttled is pod_cgroup else ""
        evidence: Evidence = {"high_bytes": high, "limit_bytes": limit}
        if not size.config_map:  # The fix is made in the container, so point there.
            evidence["actual"] = size.text
        yield Finding(
            rule=rules.GO_LIMIT_ABOVE_HIGH,
            message=f"{GO_VARIABLE}{_origin(size)} is {size_text}, but {whose}memory.high is "
            f"{high_text}. Go will let its heap grow past memory.high, where the container can "
            "stall, because it cannot swap.",
            pod=pod.path,
            container=container.name,
            evidence=evidence,
            advice=_lower_go_limit(pod, container, size, high, is_shared=throttled is pod_cgroup),
        )
        return


def _high_bytes(cgroup: PlannedCgroup) -> int:
    return parse_size(cgroup.files.get("memory.high", "max"))


def _size_bytes(plan: Plan, pod: Pod, container: Container, go_limit: GoLimit) -> int:
    """Return the size that Go gets, or 0 if it follows a limit that is unknown."""
    name = go_limit.limit_of or container.name
    source = next((item for item in pod.containers if item.name == name), None)
    if source is None:
        return 0
    # For a container without a limit, kubelet uses that of the pod, or else of the node.
    limit = to_bytes(source.limits.memory)
    if not limit and pod.limits and plan.config.pod_level_resources:
        limit = to_bytes(pod.limits.memory)
    return go_limit.bytes_with(limit or plan.allocatable.status or 0)


def _origin(size: RuntimeSize) -> str:
    if size.go_limit and size.go_limit.limit_of is not None:
        return " from limits.memory"
    if size.config_map and is_object_name(size.config_map):
        return f" from ConfigMap {size.config_map}"
    return ""


def _lower_go_limit(
    pod: Pod, container: Container, size: RuntimeSize, high: int, *, is_shared: bool
) -> Advice:
    """Build the fix. With `is_shared`, `high` is that of the whole pod."""
    value = format_go_size(max(1, int(high * _SHARE_OF_HIGH / MIB)))
    cautions: list[str] = [GO_COLLECTS_MORE]
    if is_shared and len(pod.containers) > 1:
        cautions.append(
            f"The pod's other containers will share the {format_bytes(high)}, so subtract what "
            "they use."
        )
    follows_limit = size.go_limit is not None and size.go_limit.limit_of is not None
    if follows_limit:
        cautions.append(GO_LIMIT_IS_FIXED)
    share = f"{_SHARE_OF_HIGH:.0%} of memory.high"
    advice = fix(
        f"Set {GO_VARIABLE} to {value} in the container's command, which is {share}.",
        side_effects=cautions,
        changes=[RAISE_LIMIT if may_lack_request(pod, container) else RAISE_LIMIT_ALONE],
    )
    if size.go_limit and size.go_limit.is_in_command:
        return advice

    # The container's own variable also overrides a ConfigMap, which other containers may share.
    variable = f"{container_ref(container)}.env[{GO_VARIABLE}]"
    fields: dict[str, object] = {f"{variable}.value": value}
    sentences = [f"Set {GO_VARIABLE} to {share}."]
    if follows_limit or size.config_map:
        fields[f"{variable}.valueFrom"] = None
        sentences += [
            "Remove any valueFrom, or the API server will reject the change.",
            _IN_A_PATCH,
        ]
    if pod.is_admitted and pod.owner_kind in (None, "Job"):
        sentences.append("The pod or its Job must be created again to get a new variable.")
    step = pod_step(pod, Edit(pod.path, fields))
    return evolve(advice, explanation=" ".join(sentences), steps=(step,))
