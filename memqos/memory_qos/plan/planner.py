"""Planning a node's cgroups, and comparing two plans."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from memqos.errors import require_type
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.calculator import plan_files
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.model import Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.diff import change_findings, changes_between
from memqos.memory_qos.plan.node_checks import node_findings, refusals
from memqos.memory_qos.plan.pod_checks import pod_findings
from memqos.versions import (
    DEFAULT_KUBELET,
)


UNKNOWN_NODE = NodeFacts()


def plan_cgroups(
    kubelet: KubeletConfig,
    node: NodeFacts = UNKNOWN_NODE,
    pods: Iterable[Pod] = (),
    *,
    release: int | None = None,
    driver: Driver | None = None,
) -> Plan:
    """Plan what kubelet writes into every memory cgroup of a node, and say what is wrong with it.

    A configuration that kubelet refuses is not planned on: `Plan.kubelet_starts` is False then,
    and `Plan.findings` has the reasons. The rules are those of KEP-2570 and of kubelet's source.

    Args:
        kubelet: its configuration.
        node: what is known of the node.
        pods: the node's pods, as the API server stores them.
        release: NN of kubelet 1.NN; by default the node's own, else the newest that is released.
        driver: by default that of the configuration, else systemd.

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
    config = resolve_config(kubelet, release=release or node.release or DEFAULT_KUBELET)
    pods = tuple(pods)
    found = draft(config, node, pods, driver or Driver(kubelet.cgroup_driver or Driver.SYSTEMD))
    if not found.kubelet_starts:
        return found
    return evolve(found, findings=(*node_findings(found), *pod_findings(found, pods)))


def draft(config: MemoryQOSConfig, node: NodeFacts, pods: Iterable[Pod], driver: Driver) -> Plan:
    """Plan the files alone; none, and the reasons, where kubelet does not start."""
    found = plan_files(config, node, pods, driver)
    reasons = tuple(refusals(found))
    if not reasons:
        return found
    return evolve(found, cgroups=(), guaranteed_bytes=0, burstable_bytes=0, findings=reasons)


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
    found = change_findings(now.config, then.config, changes, node=then.node.name)
    return evolve(then, changes=changes, findings=(*found, *then.findings))
