"""The reservation policies side by side: what each protects on a node with its pods."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from attrs import evolve, frozen

from memqos._util import parse_int
from memqos.cgroup import MAX
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.features import GATED_POLICIES, Policy
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod, QOSClass
from memqos.memory_qos.calculator import plan_files
from memqos.memory_qos.config import known_minor_version
from memqos.memory_qos.findings import Finding, FindingCode
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS, Plan, PlannedCgroup
from memqos.memory_qos.plan.planner import plan_cgroups
from memqos.memory_qos.protection import CgroupMemory, protect
from memqos.results import MissingInput, SkippedCheck
from memqos.versions import (
    DEFAULT_KUBELET,
    Feature,
    first_kubelet,
    kubelet_has,
)


_ROOMS = {
    QOSClass.GUARANTEED: "/kubepods",
    QOSClass.BURSTABLE: "/kubepods/burstable",
    QOSClass.BEST_EFFORT: "/kubepods/besteffort",
}
_PATHS = {
    KUBEPODS: _ROOMS[QOSClass.GUARANTEED],
    BURSTABLE: _ROOMS[QOSClass.BURSTABLE],
    BESTEFFORT: _ROOMS[QOSClass.BEST_EFFORT],
}


class Share(NamedTuple):
    """What a policy protects for the pods of one class, or for a reserved cgroup; bytes.

    Attributes:
        owner: the QoS class, or the role of the reserved cgroup.
        used_bytes: what they use.
        hard_bytes: what the kernel never takes back, however short the node is.
        soft_bytes: what it takes back only when there is nothing else.
    """

    owner: str
    used_bytes: int
    hard_bytes: int
    soft_bytes: int


@frozen(kw_only=True)
class PolicyEffect:
    """What one policy does.

    Attributes:
        policy: value of ``memoryReservationPolicy``.
        needs_upgrade: this kubelet version lacks it; the rules of a later one are shown.
        shares: who is protected.
    """

    policy: str
    needs_upgrade: bool
    shares: tuple[Share, ...]

    @property
    def hard_bytes(self) -> int:
        """What the kernel can never take back."""
        return sum(share.hard_bytes for share in self.shares)


@frozen(kw_only=True)
class PolicyComparison:
    """The policies side by side.

    Attributes:
        minor_version: NN of kubelet 1.NN.
        effects: one for each policy.
        throttled: containers, and pods with pod-level resources, that use more than their
            memory.high; the same under each policy.
        startup_errors: why kubelet does not start; there is nothing else then.
        notes: assumptions, and why no policy protects anything.
        skipped: the checks that lacked their input.
    """

    minor_version: int
    effects: tuple[PolicyEffect, ...] = ()
    throttled: tuple[str, ...] = ()
    startup_errors: tuple[Finding, ...] = ()
    notes: tuple[str, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()


def compare_policies(
    kubelet: KubeletConfig,
    node: NodeFacts,
    pods: Iterable[Pod],
    *,
    kubelet_version: str | int | None = None,
    usage: Mapping[str, int] | None = None,
    recursive: bool = True,
) -> PolicyComparison:
    """Work out what each ``memoryReservationPolicy`` protects when the node runs short of memory.

    Args:
        kubelet: its configuration; the gate MemoryQoS counts as on.
        node: what is known of the node.
        pods: those that run there.
        kubelet_version: Such as ``"1.38"``. Defaults to the version of `node`, then to 1.37.
        usage: what each pod and container uses in bytes, by UID and by container id. None where it
            is not known: each container uses its limit then, or else its request.
        recursive: the mount option memory_recursiveprot.

    Raises:
        InputError: this kubelet has no such policies.
    """
    known_version = known_minor_version(kubelet_version, node)
    minor_version = known_version or DEFAULT_KUBELET
    if not kubelet_has(minor_version, Feature.RESERVATION_POLICY):
        first = first_kubelet(Feature.RESERVATION_POLICY)
        raise InputError(
            f"kubelet 1.{minor_version} has no memoryReservationPolicy; use 1.{first} or later"
        )
    pods = tuple(pod for pod in pods if pod.active)
    gates = {**kubelet.feature_gates, "MemoryQoS": True}
    kubelet = evolve(kubelet, memory_reservation_policy=Policy.TIERED, feature_gates=gates)
    tiered = plan_cgroups(kubelet, node, pods, kubelet_version=known_version)
    if not tiered.kubelet_starts:
        return PolicyComparison(
            minor_version=minor_version, startup_errors=tiered.findings, skipped=tiered.skipped
        )
    void = [item for item in tiered.findings if item.code is FindingCode.CGROUP_ROOT_UNPROTECTED]
    used = _assumed_usage(tiered) if usage is None else _measured_usage(pods, usage)
    effects = []
    for policy in Policy:
        needs_upgrade = policy in GATED_POLICIES and not kubelet_has(
            minor_version, Feature.HARD_AND_SOFT
        )
        version = first_kubelet(Feature.HARD_AND_SOFT) if needs_upgrade else minor_version
        config = evolve(tiered.config, policy=policy, minor_version=version)
        cgroups = plan_files(config, node, pods, tiered.driver).cgroups
        if void:  # Pods cannot be protected more than kubepods is.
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
    return PolicyComparison(
        minor_version=minor_version,
        effects=tuple(effects),
        throttled=tuple(throttled),
        skipped=tuple(item for item in tiered.skipped if item.needs is MissingInput.NODE_CAPACITY),
        notes=(*tiered.config.warnings, *(item.message for item in void)),
    )


def _measured_usage(pods: Iterable[Pod], usage: Mapping[str, int]) -> Mapping[str, int]:
    """Return what pods and containers use, by role; those without a cgroup use nothing."""
    found = {}
    for pod in pods:
        found[f"pod:{pod.path}"] = usage.get(pod.uid or "", 0)
        for name, identifier in pod.container_ids:
            found[f"container:{pod.path}/{name}"] = usage.get(identifier, 0)
    return found


def _assumed_usage(tiered: Plan) -> Mapping[str, int]:
    """Let everybody use the limit, or without one the request."""
    return {
        cgroup.role: parse_int(cgroup.files.get("memory.max") or str(_request(cgroup)))
        for cgroup in tiered.cgroups
        if cgroup.pod is not None
    }


def _request(cgroup: PlannedCgroup) -> int:
    """Return what a plan with TieredReservation protects, hard or soft; it is the request."""
    return max(parse_int(cgroup.files.get(file, "0")) for file in ("memory.min", "memory.low"))


def _unprotect_kubepods(cgroup: PlannedCgroup) -> PlannedCgroup:
    return cgroup._replace(files={}) if cgroup.role == KUBEPODS else cgroup


def _shares(
    cgroups: Iterable[PlannedCgroup], used: Mapping[str, int], *, recursive: bool, page_size: int
) -> tuple[Share, ...]:
    """Sum up by class what the kernel leaves the pods when the whole node is short."""
    owners: dict[str, str] = {}
    memory = []
    for number, cgroup in enumerate(cgroups):
        if cgroup.container is not None:
            continue
        path = _PATHS.get(cgroup.role, f"/{cgroup.role}")
        usage = parse_int(cgroup.files.get("memory.max", "0"))
        if cgroup.qos is not None:
            path, usage = f"{_ROOMS[cgroup.qos]}/{number}", used.get(cgroup.role, 0)
        if cgroup.role in _PATHS:
            usage = 0  # the sum of what is in it
        else:
            owners[path] = cgroup.qos or cgroup.role
        low, hard = (
            parse_int(cgroup.files.get(file, "0")) for file in ("memory.low", "memory.min")
        )
        memory.append(CgroupMemory(path, usage, hard, low))
    sums: dict[str, Share] = {}
    for item in protect(memory, recursive=recursive, page_size=page_size):
        owner = owners.get(item.cgroup.path)
        if owner is None:
            continue
        usage = item.cgroup.usage or 0
        hard = min(usage, item.effective_min or 0)
        soft = max(0, min(usage, item.effective_low or 0) - hard)
        before = sums.get(owner, Share(owner, 0, 0, 0))
        sums[owner] = Share(
            owner, before.used_bytes + usage, before.hard_bytes + hard, before.soft_bytes + soft
        )
    order = [*QOSClass, *sums]
    return tuple(sorted(sums.values(), key=lambda share: order.index(share.owner)))
