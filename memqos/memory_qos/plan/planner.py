"""Planning a node's cgroups, and comparing two plans."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from memqos.errors import require_type
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.calculator import plan_files
from memqos.memory_qos.config import MemoryQOSConfig, known_minor_version, resolve_config
from memqos.memory_qos.findings import Finding
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.diff import change_findings, changes_between
from memqos.memory_qos.plan.node_checks import node_findings, startup_errors
from memqos.memory_qos.plan.pod_checks import pod_findings
from memqos.memory_qos.plan.side_effects import SideEffectCache, with_side_effects
from memqos.results import MissingInput, SkippedCheck


UNKNOWN_NODE = NodeFacts()


def plan_cgroups(
    kubelet: KubeletConfig,
    node: NodeFacts = UNKNOWN_NODE,
    pods: Iterable[Pod] = (),
    *,
    kubelet_version: str | int | None = None,
    driver: Driver | None = None,
    colocated: bool = False,
) -> Plan:
    """Plan what kubelet writes into every memory cgroup of a node, and say what is wrong with it.

    A configuration that kubelet refuses is not planned on: `Plan.kubelet_starts` is False then,
    and `Plan.findings` has the reasons. The rules are those of KEP-2570 and of kubelet's source.

    Args:
        kubelet: its configuration.
        node: what is known of the node.
        pods: the node's pods, as the API server stores them.
        kubelet_version: Such as ``"1.38"``. Defaults to the version of `node`, then to 1.37.
        driver: by default that of the configuration, else systemd.
        colocated: whether all pods run on this one node. By default, only bound pods and
            DaemonSets count toward findings about node totals.

    Raises:
        InputError: memqos does not know this release.

    Example:
        >>> from memqos.kubelet.config import KubeletConfig
        >>> from memqos.manifests import NodeFacts
        >>> node = NodeFacts(capacity_bytes=8 << 30)
        >>> plan_cgroups(KubeletConfig(), node).cgroups[0].files["memory.max"]
        '8589934592'
    """
    require_type(kubelet, KubeletConfig, "kubelet")
    config = resolve_config(kubelet, minor_version=known_minor_version(kubelet_version, node))
    pods = tuple(pod for pod in pods if pod.active)
    plan = validate_and_calculate(
        config, node, pods, driver or Driver(kubelet.cgroup_driver or Driver.SYSTEMD)
    )
    plan = evolve(plan, version_assumed=config.version_assumed)
    if not plan.kubelet_starts:
        return plan
    return evolve(
        plan,
        findings=(*node_findings(plan, pods, colocated=colocated), *_check_pods(plan, pods)),
        skipped=tuple(_skipped_checks(plan, pods, colocated=colocated)),
    )


def validate_and_calculate(
    config: MemoryQOSConfig, node: NodeFacts, pods: Iterable[Pod], driver: Driver
) -> Plan:
    """Plan the files without checking them, or report why kubelet does not start."""
    # A rejected value, such as an infinite factor, must not reach the formulas for pods.
    empty = plan_files(config, node, (), driver)
    if reasons := tuple(startup_errors(empty)):
        skipped = SkippedCheck("cgroup-values", MissingInput.VALID_KUBELET_CONFIG)
        return evolve(empty, cgroups=(), findings=reasons, skipped=(skipped,))
    return plan_files(config, node, pods, driver)


def _check_pods(plan: Plan, pods: Sequence[Pod]) -> Iterator[Finding]:
    """Check each pod, but only the first replica of a workload."""
    cgroups: dict[str | None, list[PlannedCgroup]] = {}
    for cgroup in plan.cgroups:
        cgroups.setdefault(cgroup.pod, []).append(cgroup)
    templates = set()
    cache: SideEffectCache = {}
    for pod in pods:
        name, _, replica = pod.name.partition("#")
        template = (pod.kind, pod.namespace, name, pod.containers)
        if replica and template in templates:
            continue
        templates.add(template)
        for finding in pod_findings(plan, pod, cgroups[pod.path]):
            yield evolve(finding, advice=with_side_effects(finding.advice, plan, pod, cache))


def _skipped_checks(plan: Plan, pods: Sequence[Pod], *, colocated: bool) -> Iterator[SkippedCheck]:
    config, node = plan.config, plan.node
    if not pods:
        yield SkippedCheck("pod-values", MissingInput.PODS)
    if node.capacity_bytes is None:
        yield SkippedCheck("node-allocatable", MissingInput.NODE_CAPACITY)
        if config.throttles:
            yield SkippedCheck("memory-high-without-limit", MissingInput.NODE_CAPACITY)
    if config.throttles and node.kernel_version is None:
        yield SkippedCheck("kernel-livelock", MissingInput.KERNEL_VERSION)
    if config.allows_swap and not config.kubelet.fail_swap_on and node.swap_bytes is None:
        yield SkippedCheck("swap-limits", MissingInput.SWAP_CAPACITY)
        if config.throttles:
            yield SkippedCheck("throttled-without-swap", MissingInput.SWAP_CAPACITY)
    if config.kubelet.memory_manager_policy == "Static":
        yield SkippedCheck("reserved-memory-nodes", MissingInput.NUMA_TOPOLOGY)
        if config.kubelet.unspecified_fields:
            yield SkippedCheck("reserved-memory-total", MissingInput.KUBELET_CONFIG)
        elif config.kubelet.has_relative_threshold and node.capacity_bytes is None:
            yield SkippedCheck("reserved-memory-total", MissingInput.NODE_CAPACITY)
    has_unbound_pods = any(not pod.node and pod.kind != "DaemonSet" for pod in pods)
    if config.protects and has_unbound_pods and not colocated:
        yield SkippedCheck("node-totals", MissingInput.POD_PLACEMENT)


def compare_plans(now: Plan, then: Plan) -> Plan:
    """Say what changes, and when, on a node that runs under one plan and gets another.

    Args:
        now: the plan under which every running pod was started.
        then: the plan of the kubelet that starts next, for the same pods.

    Returns:
        The second plan with its `changes`, and with what they leave behind before its own
        findings. Where kubelet refuses either configuration, there are no changes.
    """
    if not now.kubelet_starts:
        reasons = tuple(
            evolve(item, message=f"the configuration to compare with: {item.message}")
            for item in now.findings
        )
        return evolve(then, findings=(*reasons, *then.findings))
    if not then.kubelet_starts:
        return then
    changes = changes_between(now, then)
    found = change_findings(now, then, changes)
    return evolve(then, changes=changes, findings=(*found, *then.findings))
