"""The audit: what kubelet should have written against what is there, and what that is worth.

"The gate is on" proves nothing; values, the ancestors' sums and the deltas under load do.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from attrs import evolve, frozen

from memqos._util import counted
from memqos.cgroup import CgroupTree, is_below, parse_pressure
from memqos.errors import InputError, require_type
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import Reading, event_delta, measure_events
from memqos.memory_qos.audit.expected import (
    AuditedNode,
    audited_node,
    expect_nothing,
    expect_plan,
    expect_rollback,
    is_sandboxed,
)
from memqos.memory_qos.audit.node_checks import cgroup_v1, environment_findings
from memqos.memory_qos.audit.protection_checks import protection_findings
from memqos.memory_qos.audit.value_checks import value_findings
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.findings import Finding, FindingCode, NextStep, Severity
from memqos.memory_qos.hierarchy import Identity, identify, is_kubepods, pods_of_node
from memqos.memory_qos.model import (
    KUBEPODS,
)
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.planner import UNKNOWN_NODE, draft
from memqos.memory_qos.protection import Protected
from memqos.versions import (
    DEFAULT_KUBELET,
)


_GATE_OFF = KubeletConfig(feature_gates={"MemoryQoS": False})


@frozen(kw_only=True)
class Audit:
    """What an audit says.

    Attributes:
        config: Memory QoS of the kubelet that the values were compared with.
        findings: the node's first, then in the order of the tree.
        protected: what the protection of each cgroup is worth under global pressure, by path.
        notes: what was not judged, and why.
    """

    config: MemoryQOSConfig
    findings: tuple[Finding, ...]
    protected: Mapping[str, Protected]
    notes: tuple[str, ...] = ()

    def below(self, tops: Collection[str]) -> Audit:
        """Return the part about some cgroups, what is below them, and the node."""
        return evolve(
            self,
            findings=tuple(
                item for item in self.findings if item.path is None or is_below(item.path, tops)
            ),
            protected={
                path: item for path, item in self.protected.items() if is_below(path, tops)
            },
        )


_NO_PODS = "no pods given: only what the tree itself shows is judged"


def _uncompared(found: Audit, why: str) -> Audit:
    """Say why the values of an audit without pods are not compared with a plan."""
    others = [note for note in found.notes if note != _NO_PODS]
    return evolve(found, notes=(f"{why}: values are not compared with a plan", *others))


def audit_cgroups(
    tree: CgroupTree,
    kubelet: KubeletConfig | None = None,
    node: NodeFacts = UNKNOWN_NODE,
    pods: Sequence[Pod] | None = None,
    *,
    release: int | None = None,
    before: CgroupTree | None = None,
    rollback: bool = False,
    reread: Callable[[], CgroupTree] | None = None,
) -> Audit:
    """Judge a live cgroup tree.

    With pods, every value is compared with the plan for those of them that are this node's.
    Without, the tree speaks for itself: protection that an ancestor voids, over-commitment, values
    that contradict one another, pressure.

    Args:
        tree: as it was read.
        kubelet: its configuration. None: not known, so that no value is compared with a plan; with
            `rollback`, the gate off.
        node: what is known of the node; its name chooses its pods.
        pods: with their UIDs and container ids, of this node or of many; None: not known.
        release: NN of kubelet 1.NN; by default the node's own, else the newest that is released.
        before: an earlier reading of the tree: judge what the counters did since.
        rollback: Memory QoS was turned off; report only what is left of it.
        reread: reads the tree again. Usage moves while a tree is read, so protection is called
            ineffective only if it is so both times.

    Raises:
        InputError: a file of the tree cannot be understood, the tree is kubepods alone, or
            memqos does not know the release.

    Example:
        >>> from memqos.cgroup import CgroupFiles, CgroupTree
        >>> files = {"memory.min": "4096", "memory.max": "4096"}
        >>> tree = CgroupTree(cgroups=(CgroupFiles("/kubepods", 0, files),))
        >>> [str(finding.code) for finding in audit_cgroups(tree).findings]
        ['min-equals-max']
    """
    require_type(tree, CgroupTree, "tree")
    tree = tree.ordered()
    if kubelet is None and pods is not None and not rollback:
        found = audit_cgroups(tree, None, node, release=release, before=before, reread=reread)
        return _uncompared(found, "no kubelet configuration was found or given")
    kubelet = kubelet or (_GATE_OFF if rollback else KubeletConfig())
    require_type(kubelet, KubeletConfig, "kubelet")
    config = resolve_config(kubelet, release=release or node.release or DEFAULT_KUBELET)
    if tree.version != 2:
        return Audit(config=config, findings=(cgroup_v1(tree),), protected={})
    if (
        pods is not None
        and not pods
        and any(
            identity.uid for identity in identify(cgroup.path for cgroup in tree.cgroups).values()
        )
    ):
        found = audit_cgroups(
            tree, kubelet, node, release=release, before=before, rollback=rollback
        )
        return _uncompared(found, "the list has no pods, and the tree has some")
    found = _audit(tree, config, node, pods, before, rollback=rollback)
    doubtful = _ineffective(found)
    if reread is None or not doubtful:
        return found
    again = _audit(reread(), config, node, pods, before, rollback=rollback)
    passing = _ineffective(again) - doubtful
    return evolve(
        again,
        findings=tuple(
            item
            for item in again.findings
            if item.code is not FindingCode.INEFFECTIVE_ANCESTOR
            or (item.path, item.file) not in passing
        ),
    )


def _ineffective(found: Audit) -> set[tuple[str | None, str | None]]:
    return {
        (item.path, item.file)
        for item in found.findings
        if item.code is FindingCode.INEFFECTIVE_ANCESTOR
    }


def _audit(
    tree: CgroupTree,
    config: MemoryQOSConfig,
    node: NodeFacts,
    pods: Sequence[Pod] | None,
    before: CgroupTree | None,
    *,
    rollback: bool,
) -> Audit:
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    if is_kubepods(identities):
        raise InputError("this is kubepods alone: give the cgroup tree that it is in")
    listed = [pod for pod in pods or () if pod.uid is not None]
    own = pods_of_node(listed, identities, node.name)
    is_systemd = any(path.endswith("kubepods.slice") for path in identities)
    driver = Driver.SYSTEMD if is_systemd else Driver.CGROUPFS
    plan = draft(_turned_off(config) if rollback else config, node, own, driver)
    sandboxed = [pod for pod in own if is_sandboxed(pod, identities)]
    if rollback:
        cgroups = expect_rollback(tree, identities, plan)
    elif pods is None or not plan.kubelet_starts:
        cgroups = expect_nothing(tree, identities, plan)
    else:
        cgroups = expect_plan(tree, identities, plan, own, sandboxed)
    audited = audited_node(tree, plan, cgroups)
    findings = list(_judge(audited, before))
    if rollback:
        notes = _rollback_notes(config)
        findings = [_after_rollback(item) for item in findings if _is_left(item)]
    elif pods is None:
        notes = [_NO_PODS]
    else:
        notes = list(_pod_notes(pods, own, sandboxed, identities, node))
        if node.capacity_bytes is None:
            high = " and memory.high of containers without a limit" if config.factor else ""
            notes.append(f"not compared: memory.max of kubepods{high}: no capacity is known")
        # This node's kubelet cannot run with what it refuses, so nothing was compared.
        findings = [*plan.findings, *findings]
    if rollback or pods is None:
        notes += [item.message for item in plan.findings]
    if not any(item.role == KUBEPODS for item in identities.values()):
        notes.append("there is no kubepods cgroup: no kubelet manages pods in this tree")
    return Audit(
        config=config,
        findings=tuple(findings),
        protected=audited.protected,
        notes=(*notes, *tree.notes),
    )


def _turned_off(config: MemoryQOSConfig) -> MemoryQOSConfig:
    """Return the configuration after a rollback, on which depends who clears what is left."""
    kubelet = config.kubelet.with_fields(config.turned_off())
    return resolve_config(kubelet, release=config.release)


def _judge(node: AuditedNode, before: CgroupTree | None) -> Iterator[Finding]:
    found: list[Finding] = []
    for cgroup in node.cgroups:
        found += value_findings(cgroup, node)
        if cgroup.actual is not None:
            found += protection_findings(cgroup, node)
    found += _event_findings(node.tree, before)
    yield from environment_findings(node, found)
    yield from found


def _event_findings(tree: CgroupTree, before: CgroupTree | None) -> Iterator[Finding]:
    """Judge the counters since an earlier reading; without one, only pressure is known."""
    if before is not None:
        old = evolve(before, local_events=tree.local_events)
        deltas = measure_events(old, tree)
    else:
        pressures = {
            item.path: item.value("memory.pressure", parse_pressure) for item in tree.cgroups
        }
        deltas = {
            path: event_delta(Reading(), Reading(pressure=pressure))
            for path, pressure in pressures.items()
            if pressure is not None and pressure.full and pressure.full.avg10
        }
    deltas = {path: delta for path, delta in deltas.items() if path != "/"}
    return event_findings(deltas, mount=tree.mount)


def _is_left(finding: Finding) -> bool:
    """Return whether a finding is about what Memory QoS leaves, or makes the question void."""
    return finding.code.startswith("stale-") or (
        finding.code is FindingCode.MIN_EQUALS_MAX and finding.severity is Severity.WARNING
    )


def _after_rollback(finding: Finding) -> Finding:
    """Let nothing but what clears a value be run: no room is to be left below a limit."""
    if finding.code is not FindingCode.MIN_EQUALS_MAX:
        return finding
    return evolve(
        finding, next=NextStep(explanation="clear memory.min, which Memory QoS has left")
    )


def _rollback_notes(config: MemoryQOSConfig) -> list[str]:
    is_on = config.tiered or (config.enabled and config.factor is not None)
    return ["the kubelet configuration still has Memory QoS on: no rollback yet"] if is_on else []


def _pod_notes(
    pods: Sequence[Pod],
    own: Sequence[Pod],
    sandboxed: Sequence[Pod],
    identities: Mapping[str, Identity],
    node: NodeFacts,
) -> Iterator[str]:
    """Say which pods were not compared, and why."""
    listed = [pod for pod in pods if pod.uid is not None]
    if len(listed) < len(pods):
        yield f"left out {counted(len(pods) - len(listed), 'object')} without the UID of a pod"
    if listed and not own and node.name is None:
        yield "none of the pods is in the tree; give --node to say which should be"
    elif len(own) < len(listed):
        yield f"left out {counted(len(listed) - len(own), 'pod')} of other nodes"
    unknown = {item.uid for item in identities.values() if item.uid} - {pod.uid for pod in own}
    if unknown:
        yield (
            f"not compared: {counted(len(unknown), 'pod')} of the tree without an entry in the "
            "list, and the protection that kubelet sums up over all pods"
        )
    if (kubelets := [item.role for item in identities.values()].count(KUBEPODS)) > 1:
        yield f"not compared: the protection of kubepods, of which the tree has {kubelets}"
    running = {item.uid for item in identities.values() if item.container_id}
    nameless = [
        pod
        for pod in own
        if pod.uid in running
        and not (pod.container_ids or pod.ended_ids)  # one that crashes leaves its sandbox
        and pod not in sandboxed
    ]
    if nameless:
        yield (
            f"not compared: the containers of {counted(len(nameless), 'pod')} without container "
            "IDs in status.containerStatuses"
        )
    if sandboxed:
        names = ", ".join(sorted({pod.runtime_class or "" for pod in sandboxed}))
        yield (
            f"not compared: the containers of {counted(len(sandboxed), 'pod')}, for which "
            f"runtimeClassName {names} makes a sandbox"
        )
