"""Check the configuration and the DaemonSets on the nodes that a plan does not show.

If the input has several Nodes, a plan is for the largest, because the scheduler can put a pod
wherever it fits. The configuration and the DaemonSets have no such choice, so they must also suit
the smaller nodes, and those that run another version of kubelet. So must the peak of a container
without a limit, because its memory.high follows the node's size.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence

from attrs import evolve

from memqos.errors import InputError
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts, largest_first
from memqos.manifests.pods.affinity import NODE_NAME_FIELD
from memqos.manifests.pods.pod import Pod, node_terms
from memqos.manifests.pods.workload import Workload
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.throttled import NodeSize
from memqos.memory_qos.plan.node.values import node_allocatable
from memqos.reporting.findings import Finding, Note, expand_findings
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED


#: Plans some targets for a node, with the configuration and the options of the main plan.
type Planner = Callable[[NodeFacts, Mapping[str, ManifestSet]], Plan]


def check_other_nodes(
    report: Report, nodes: Sequence[NodeFacts], targets: Mapping[str, ManifestSet], plan: Planner
) -> Report:
    """Add the problems of `nodes` that the report of the main plan does not have yet."""
    for node, daemons in _smallest_of_each_kind(nodes, targets):
        narrowed = {name: _only(pods, targets[name]) for name, pods in daemons.items()}
        try:
            other = plan(node, narrowed).report
        except InputError as error:  # For example, the node's kubelet is too old for a setting.
            other = Report(unchecked=[Note.from_error(error)])
        known = set(map(_problem, expand_findings(report.findings)))
        findings = [
            _on_node(finding, node)
            for finding in expand_findings(other.findings)
            if _is_problem(finding) and _problem(finding) not in known
        ]
        unchecked = [
            evolve(note, message=f"on node {node.name}, {note.message}")
            for note in other.unchecked
            if note not in report.unchecked
        ]
        report += Report(findings=findings, unchecked=unchecked)
    return report


def find_smallest_nodes(
    plan: Plan, nodes: Sequence[NodeFacts], workloads: Iterable[Workload]
) -> dict[str, NodeSize]:
    """Return the smallest of `nodes` that each pod without a limit can run on, by its path."""
    sizes = {
        str(node.name): (node, allocatable)
        for node in reversed(largest_first(nodes))
        if node.system != "windows"
        and (allocatable := node_allocatable(plan.config, node).absolute)
    }
    smallest = {}
    for workload in workloads if sizes else ():
        pod = workload.pod
        if all(container.limits.memory for container in pod.containers):
            continue
        if pod.node in sizes:  # It stays there, whichever taints that node has by now.
            smallest[pod.path] = NodeSize(pod.node, sizes[pod.node][1])
        elif pod.node is None:
            request = plan.config.request_bytes(pod)
            for name, (node, allocatable) in sizes.items():
                if request < allocatable and _runs_on(workload, node):
                    smallest[pod.path] = NodeSize(name, allocatable)
                    break
    return smallest


def _smallest_of_each_kind(
    nodes: Sequence[NodeFacts], targets: Mapping[str, ManifestSet]
) -> Iterator[tuple[NodeFacts, Mapping[str, Sequence[Pod]]]]:
    """Yield one node for each version and set of DaemonSets, with those by target.

    What fits on the smallest node of a kind also fits on the others.
    """
    daemon_sets = {
        name: [item for item in target.definitions.values() if item.pod.kind == "DaemonSet"]
        for name, target in targets.items()
    }
    seen: set[Hashable] = set()
    for node in reversed(largest_first(nodes)):
        daemons = {
            name: [item.pod for item in items if _runs_on(item, node)]
            for name, items in daemon_sets.items()
        }
        paths = frozenset(pod.path for pods in daemons.values() for pod in pods)
        kind = (node.minor_version, node.capacity_bytes is None, paths)
        if kind not in seen:
            seen.add(kind)
            yield node, daemons


def _runs_on(workload: Workload, node: NodeFacts) -> bool:
    labels = {"kubernetes.io/os": "linux", **dict(node.labels), NODE_NAME_FIELD: node.name}
    is_selected = any(
        all(requirement.matches(labels.get(requirement.key)) for requirement in term)
        for term in node_terms(workload.pod)
    )
    return is_selected and all(
        any(toleration.tolerates(taint) for toleration in workload.tolerations)
        for taint in node.taints
    )


def _only(pods: Sequence[Pod], target: ManifestSet) -> ManifestSet:
    """Drop the other workloads, and what the main plan has checked without regard to a node."""
    return evolve(target.narrowed_to(pods), amounts=(), config_files={})


def _is_problem(finding: Finding) -> bool:
    # A node without DaemonSets has no pod to preview, but the main plan can have some.
    return finding.severity is not Severity.INFO and finding.rule is not NOTHING_PREVIEWED


def _problem(finding: Finding) -> Hashable:
    """Identify a problem apart from its message, which has the sizes of one node."""
    return finding.code, finding.severity, finding.subject, finding.setting


def _on_node(finding: Finding, node: NodeFacts) -> Finding:
    return evolve(
        finding,
        message=f"{finding.message} This occurs on node {node.name}.",
        short_message=None,
        evidence={**finding.evidence, "node": str(node.name)},
    )
