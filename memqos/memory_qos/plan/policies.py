"""Compare how much memory each reservation policy protects on a node."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import evolve, frozen

from memqos._util import parse_int
from memqos.cgroup import MAX
from memqos.errors import InputError
from memqos.findings import Finding
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos import rules
from memqos.memory_qos.config import known_minor_version, resolve_config
from memqos.memory_qos.inputs import ConfigInput, PodsInput, as_config, pods_to_plan
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS, Plan, PlannedCgroup
from memqos.memory_qos.plan.planner import plan_cgroups
from memqos.memory_qos.plan.values import plan_files
from memqos.memory_qos.protection import CgroupMemory, protect
from memqos.qos import GATED_POLICIES, Policy, QOSClass
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import DEFAULT_KUBELET, Feature, first_kubelet, kubelet_has


_CLASS_PATHS = {
    QOSClass.GUARANTEED: "/kubepods",
    QOSClass.BURSTABLE: "/kubepods/burstable",
    QOSClass.BEST_EFFORT: "/kubepods/besteffort",
}
_ROLE_PATHS = {
    KUBEPODS: _CLASS_PATHS[QOSClass.GUARANTEED],
    BURSTABLE: _CLASS_PATHS[QOSClass.BURSTABLE],
    BESTEFFORT: _CLASS_PATHS[QOSClass.BEST_EFFORT],
}


@frozen
class ProtectedShare:
    """The memory that a policy protects for one QoS class or reserved cgroup.

    Attributes:
        owner: The QoS class, or the role of the reserved cgroup.
        used_bytes: The memory in use.
        hard_bytes: The part that the kernel never reclaims.
        soft_bytes: The part that the kernel reclaims only after all unprotected memory.
    """

    owner: str
    used_bytes: int
    hard_bytes: int
    soft_bytes: int


@frozen(kw_only=True)
class PolicyEffect:
    """The memory that one reservation policy protects.

    Attributes:
        policy: The value of ``memoryReservationPolicy``.
        needs_upgrade: Whether the policy requires a later kubelet. If so, `shares` is calculated
            for the first version that supports the policy.
        shares: The protection for each QoS class and reserved cgroup.
    """

    policy: str
    needs_upgrade: bool
    shares: tuple[ProtectedShare, ...]

    @property
    def hard_bytes(self) -> int:
        """The total memory that the kernel never reclaims."""
        return sum(share.hard_bytes for share in self.shares)


@frozen(kw_only=True)
class PolicyComparison:
    """The result of `compare_policies`.

    Attributes:
        minor_version: The kubelet minor version.
        version_assumed: Whether `minor_version` is the default version instead of the node's.
        effects: One entry per policy. Empty if kubelet does not start.
        throttled: The containers and pods whose usage exceeds memory.high. The list is the same
            for every policy.
        startup_errors: The reasons why kubelet does not start.
        notes: Assumptions, and conditions that make protection ineffective.
        skipped: The checks that lacked their input.
    """

    minor_version: int
    version_assumed: bool = False
    effects: tuple[PolicyEffect, ...] = ()
    throttled: tuple[str, ...] = ()
    startup_errors: tuple[Finding, ...] = ()
    notes: tuple[str, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()


def compare_policies(
    kubelet: ConfigInput,
    node: NodeFacts | None,
    pods: PodsInput,
    *,
    kubelet_version: str | int | None = None,
    usage: Mapping[str, int] | None = None,
    recursive: bool = True,
) -> PolicyComparison:
    """Calculate the memory that each ``memoryReservationPolicy`` protects under node pressure.

    Source: KEP-2570 for the values, and the kernel's ``mm/page_counter.c`` for their effect.

    Args:
        kubelet: The kubelet configuration. The MemoryQoS gate is treated as enabled.
        node: Facts about the node.
        pods: The pods on the node, in any form that `plan_cgroups` accepts.
        kubelet_version: Such as ``"1.38"``. Defaults to the version of `node`, then to 1.37.
        usage: Memory usage in bytes, by pod UID and by container ID. By default, each container
            is assumed to use its limit, or its request if it has no limit.
        recursive: Whether the mount option memory_recursiveprot is set.

    Returns:
        The bytes that each policy protects, by QoS class and reserved cgroup.

    Raises:
        InputError: There are no pods, or the kubelet version has no reservation policies.
    """
    kubelet = as_config(kubelet)
    inputs = pods_to_plan(pods, node, known_minor_version(kubelet_version), replicas=False)
    pods = inputs.pods
    node = inputs.node
    if not pods:
        raise InputError(
            "the manifests define no pods to compare; render them with 'helm template' or "
            "'kustomize build'"
        )
    known_version = known_minor_version(kubelet_version, node)
    minor_version = known_version or DEFAULT_KUBELET
    if not kubelet_has(minor_version, Feature.RESERVATION_POLICY):
        first = first_kubelet(Feature.RESERVATION_POLICY)
        raise InputError(
            f"kubelet 1.{minor_version} has no memoryReservationPolicy; use 1.{first} or later"
        )
    is_enabled = resolve_config(kubelet, minor_version=known_version).enabled
    gates = {**kubelet.feature_gates, "MemoryQoS": True}
    kubelet = evolve(kubelet, memory_reservation_policy=Policy.TIERED, feature_gates=gates)
    kubelet = evolve(kubelet, fail_swap_on=False)  # swap does not affect protection
    tiered = plan_cgroups(kubelet, node, pods, kubelet_version=known_version)
    if not tiered.kubelet_starts:
        return PolicyComparison(
            minor_version=minor_version,
            version_assumed=known_version is None,
            startup_errors=tiered.report.findings,
            skipped=tiered.report.skipped,
        )
    root_findings = [
        item for item in tiered.report.findings if item.rule == rules.CGROUP_ROOT_UNPROTECTED
    ]
    used = _assumed_usage(tiered) if usage is None else _measured_usage(pods, usage)
    effects = []
    for policy in Policy:
        needs_upgrade = policy in GATED_POLICIES and not kubelet_has(
            minor_version, Feature.HARD_AND_SOFT
        )
        version = first_kubelet(Feature.HARD_AND_SOFT) if needs_upgrade else minor_version
        config = evolve(tiered.config, policy=policy, minor_version=version)
        cgroups = plan_files(config, node, pods, tiered.driver).cgroups
        if root_findings:  # Pods cannot be protected more than kubepods is.
            cgroups = tuple(map(_unprotect_kubepods, cgroups))
        shares = _shares(cgroups, used, recursive=recursive, page_size=node.page_size)
        effects.append(
            PolicyEffect(policy=str(policy), needs_upgrade=needs_upgrade, shares=shares)
        )
    throttled = (
        cgroup.role.partition(":")[2]
        for cgroup in tiered.cgroups
        if used.get(cgroup.role, 0) > parse_int(cgroup.files.get("memory.high", str(MAX)))
    )
    notes = [item.message for item in (*inputs.report.notes, *tiered.config.notes)]
    notes += [item.message for item in root_findings]
    if not is_enabled:
        notes.append("assuming that you enable the MemoryQoS feature gate, which is currently off")
    if usage is None and any(not pod.node for pod in pods):
        notes.append("assuming one pod of each workload runs on the same node")
    return PolicyComparison(
        minor_version=minor_version,
        version_assumed=known_version is None,
        effects=tuple(effects),
        throttled=tuple(throttled),
        skipped=tuple(
            item for item in tiered.report.skipped if item.needs is MissingInput.NODE_CAPACITY
        ),
        notes=tuple(notes),
    )


def _measured_usage(pods: Iterable[Pod], usage: Mapping[str, int]) -> Mapping[str, int]:
    """Return the measured memory usage of pods and containers, keyed by `PlannedCgroup.role`.

    A cgroup that was not measured has a usage of 0.
    """
    by_role = {}
    for pod in pods:
        by_role[f"pod:{pod.path}"] = usage.get(pod.uid or "", 0)
        for name, identifier in pod.container_ids:
            by_role[f"container:{pod.path}/{name}"] = usage.get(identifier, 0)
    return by_role


def _assumed_usage(tiered: Plan) -> Mapping[str, int]:
    """Assume that each pod and container uses its limit, or its request if it has no limit."""
    return {
        cgroup.role: parse_int(cgroup.files.get("memory.max") or str(_request(cgroup)))
        for cgroup in tiered.cgroups
        if cgroup.pod is not None
    }


def _request(cgroup: PlannedCgroup) -> int:
    """Return a cgroup's memory request, which TieredReservation writes to memory.min or low."""
    return max(parse_int(cgroup.files.get(file, "0")) for file in ("memory.min", "memory.low"))


def _unprotect_kubepods(cgroup: PlannedCgroup) -> PlannedCgroup:
    return evolve(cgroup, files={}) if cgroup.role == KUBEPODS else cgroup


def _shares(
    cgroups: Iterable[PlannedCgroup], used: Mapping[str, int], *, recursive: bool, page_size: int
) -> tuple[ProtectedShare, ...]:
    """Add up the effective protection under node pressure by QoS class and reserved cgroup."""
    owners: dict[str, str] = {}
    memory = []
    for number, cgroup in enumerate(cgroups):
        if cgroup.container is not None:
            continue
        path = _ROLE_PATHS.get(cgroup.role, f"/{cgroup.role}")
        usage = parse_int(cgroup.files.get("memory.max", "0"))
        if cgroup.qos is not None:
            path, usage = f"{_CLASS_PATHS[cgroup.qos]}/{number}", used.get(cgroup.role, 0)
        if cgroup.role in _ROLE_PATHS:
            usage = 0  # protect() raises it to the sum of the children.
        else:
            owners[path] = cgroup.qos or cgroup.role
        minimum = parse_int(cgroup.files.get("memory.min", "0"))
        low = parse_int(cgroup.files.get("memory.low", "0"))
        memory.append(CgroupMemory(path, usage, minimum, low))
    sums: dict[str, ProtectedShare] = {}
    for item in protect(memory, recursive=recursive, page_size=page_size):
        owner = owners.get(item.cgroup.path)
        if owner is None:
            continue
        usage = item.cgroup.usage or 0
        hard = min(usage, item.effective_min or 0)
        soft = max(0, min(usage, item.effective_low or 0) - hard)
        before = sums.get(owner, ProtectedShare(owner, 0, 0, 0))
        sums[owner] = ProtectedShare(
            owner, before.used_bytes + usage, before.hard_bytes + hard, before.soft_bytes + soft
        )
    order = [*QOSClass, *sums]
    return tuple(sorted(sums.values(), key=lambda share: order.index(share.owner)))
