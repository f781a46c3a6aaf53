"""Audit what was read from a node, and decide which gaps make the result inconclusive."""

from __future__ import annotations

from attrs import evolve, frozen

from memqos.base.versions import NEWEST_KUBELET
from memqos.cgroup.tree import CgroupTree
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.memory_manager.checkpoint.loader import LoadFailure, load
from memqos.memory_qos.audit.auditor import draft_audit
from memqos.memory_qos.audit.pinning import NUMAAssignments
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.placement.site import Site
from memqos.placement.steps import place
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, MissingInputError
from memqos.reporting.report import Report
from memqos.reporting.rules.memory_qos import CODES
from memqos.reporting.suppressions import Suppressions, suppress_for_pods


_PAGE_SIZE_ASSUMED = Note("a page size of 4Ki is assumed", MissingInput.PAGE_SIZE)


@frozen(kw_only=True)
class AuditInput:
    """Everything that an audit reads from a node.

    Attributes:
        tree: The cgroups.
        config: The kubelet configuration, or None if none was found.
        node: The node's name, capacity and versions.
        pods: The running pods, or None if none were passed.
        names: The names of the pods and containers in `tree`.
        notes: What was assumed about the node.
        page_size_assumed: Whether the page size of `node` is a default.
        is_copy: Whether the files are not those of this machine.
        site: Where the fixes are made.
        assignments: The Memory Manager's assignments, or None if they are unknown.
        unchecked: Why the configuration or the assignments could not be used.
    """

    tree: CgroupTree
    config: KubeletConfig | None
    node: NodeFacts
    pods: tuple[Pod, ...] | None
    names: CgroupNames
    notes: tuple[Note, ...]
    page_size_assumed: bool
    is_copy: bool
    site: Site
    assignments: NUMAAssignments | None = None
    unchecked: tuple[Note, ...] = ()

    @property
    def needs_checkpoint(self) -> bool:
        """Whether the node may pin memory, so that its Memory Manager checkpoint matters."""
        return self.config is None or self.config.memory_manager_policy == "Static"

    def with_config_gap(self, reason: Note, *, is_given: bool) -> AuditInput:
        """Record why kubelet's configuration was not used.

        That is inconclusive if the user gave the configuration, or if some of its current files
        were not seen. Otherwise, the audit runs as if the node had no configuration.
        """
        if is_given or reason.needs in (MissingInput.DROP_INS, MissingInput.CURRENT_MOUNTS):
            return evolve(self, unchecked=(*self.unchecked, reason))
        return evolve(self, notes=(*self.notes, reason))

    def with_checkpoint_gap(self, reason: Note) -> AuditInput:
        """Record why a needed checkpoint is unusable, unless the node's policy is unknown."""
        return self if self.config is None else evolve(self, unchecked=(*self.unchecked, reason))

    def with_checkpoint(self, data: bytes, source: str) -> AuditInput:
        """Add the NUMA nodes of each container from the checkpoint in the file `source`.

        Raises:
            InputError: kubelet could not load the checkpoint.
        """
        version = self.node.minor_version or NEWEST_KUBELET
        loaded = load(data, minor_version=version, pod_level_gate=True)
        if isinstance(loaded, LoadFailure):
            raise InputError(f"cannot check NUMA pinning: {loaded.message}", source=source)
        containers = {
            uid: {
                name: frozenset(numa for block in blocks for numa in block.numa_affinity or ())
                for name, blocks in (in_pod or {}).items()
                if blocks
            }
            for uid, in_pod in (loaded.content.entries or {}).items()
        }
        nodes = frozenset(loaded.content.machine_state or ())
        is_static = loaded.policy_name == "Static"
        return evolve(self, assignments=NUMAAssignments(nodes, containers, is_static=is_static))

    def draft(
        self,
        *,
        reclaim_root: str,
        rollback: bool,
        resets: bool,
        second_reading: CgroupTree | None = None,
    ) -> Audit:
        """Run `draft_audit` on these inputs."""
        return draft_audit(
            evolve(self.tree, page_size=self.node.page_size),  # The user can override it.
            self.config,
            self.node,
            self.pods,
            reclaim_root=reclaim_root,
            rollback=rollback,
            resets=resets,
            second_reading=second_reading,
            names=self.names,
            assignments=self.assignments,
        )

    def suppress(self, audit: Audit, suppressions: Suppressions) -> Audit:
        """Suppress the findings of a draft that an ignore rule or a baseline accepts."""
        report = suppress_for_pods(
            audit.report, self.pods or (), CODES, suppressions, labels=self.names.labels
        )
        return evolve(audit, report=report)

    def finish(self, audit: Audit, *, shows_protection: bool) -> Audit:
        """Place the fixes of a draft, and add what was assumed or could not be read."""
        report = place(audit.report, self.site)
        notes = [*self.notes]
        if self.page_size_assumed and (self.pods is not None or shows_protection):
            notes.append(_PAGE_SIZE_ASSUMED)
        if self.is_copy and any(finding.advice.commands for finding in report.findings):
            notes.append(Note("this is a copy of a node's files, so apply any fix on the node"))
        report += Report(notes=notes, unchecked=() if audit.rollback else self.unchecked)
        return evolve(audit, report=report, labels=self.names.labels)


def require_conclusive(report: Report) -> None:
    """Raise an InputError for the first thing that an audit could not check, if there is one."""
    if report.is_conclusive:
        return
    reason = report.unchecked[0]
    if reason.needs is not None:
        raise MissingInputError(reason.needs, reason.message)
    raise InputError(reason.message)
