"""Audit the cgroups of a node's root directory or snapshot."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial

from attrs import evolve, frozen

from memqos.adapters.errors import describe_error
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.cgroup.tree import (
    AUDIT_FILES,
    EVENT_FILES,
    read_cgroups,
    read_facts,
    read_log_names,
)
from memqos.adapters.node.distribution import read_distribution
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir
from memqos.adapters.node.memory import (
    NOT_A_NODE,
    is_live_node,
    locate_checkpoint,
    read_checkpoint,
)
from memqos.adapters.node.startup_fixes import complete_fixes
from memqos.base.arguments import require_booleans
from memqos.cgroup.tree import CgroupTree
from memqos.errors import MemqosError
from memqos.kubelet.config import KubeletConfig, require_settings, unread_file_notes
from memqos.kubelet.sources.files.loader import ConfigInput, as_config
from memqos.manifests.clients import NodeInput, as_node
from memqos.manifests.node import NodeChoice, NodeFacts
from memqos.manifests.pods.pod import Pod, ignore_false_mirrors
from memqos.memory_manager.checkpoint.detect import extract_checkpoint
from memqos.memory_qos.audit.auditor import confirm_ineffective_protection, needs_second_reading
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.config import known_minor_version
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.memory_qos.inputs import PodsInput, pods_to_audit
from memqos.memory_qos.model import KUBEPODS
from memqos.placement.site import site_of
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, MissingInputError
from memqos.reporting.suppressions import ANNOTATIONS, Suppressions
from memqos.triage.node_audit import AuditInput, require_conclusive


@frozen(kw_only=True)
class NodeAuditor:
    """Audits what was read from a node, and reads more only if a finding calls for it.

    Attributes:
        host: The node.
        inputs: What every audit needs.
        kubelet: The reader for the startup checks, or None if they cannot run.
        read_tree: Reads the cgroups again.
    """

    host: Host
    inputs: AuditInput
    kubelet: KubeletReader | None
    read_tree: Callable[[], CgroupTree]

    def audit(
        self,
        *,
        reclaim_root: str = "/",
        rollback: bool = False,
        resets: bool = False,
        subtrees: Collection[str] | None = None,
        hidden_pods: Collection[str] = (),
        shows_protection: bool = False,
        suppressions: Suppressions = ANNOTATIONS,
    ) -> Audit:
        """Run the checks, suppress the ignored findings, and adapt the fixes to this node.

        Args:
            reclaim_root: See `audit_cgroups`.
            rollback: See `audit_cgroups`.
            resets: See `audit_cgroups`.
            subtrees: The cgroups to report on, with their descendants. Defaults to all.
            hidden_pods: The UIDs of pods to leave out.
            shows_protection: Whether the caller shows the effective protection, which depends on
                the page size.
            suppressions: Defaults to the ``memqos/ignore`` annotations of the pods.
        """
        inputs = self.inputs
        draft = partial(inputs.draft, reclaim_root=reclaim_root, rollback=rollback, resets=resets)
        audit = draft()
        # The cgroups are read one by one while their usage changes, so an ancestor can falsely
        # seem to limit a cgroup's protection. Report that only if a second reading agrees.
        if needs_second_reading(audit):
            audit = confirm_ineffective_protection(audit, draft(second_reading=self.read_tree()))
        if subtrees is not None:
            audit = audit.below(subtrees)
        audit = inputs.suppress(audit.without_pods(hidden_pods), suppressions)
        if self.kubelet is not None:
            distribution = inputs.site.distribution
            report = complete_fixes(self.host, self.kubelet, distribution, audit.report)
            audit = evolve(audit, report=report)
        return inputs.finish(audit, shows_protection=shows_protection)

    def audit_for_metrics(self) -> Audit:
        """Run `audit` for metrics, in which an absent finding must mean that there is no problem.

        An unreadable checkpoint or unseen drop-ins are no error here: the checkpoint's metrics
        report them.

        Raises:
            InputError: The audit is not conclusive.
        """
        audit = self.with_unchecked(()).audit()
        require_conclusive(audit.report)
        return audit

    def with_unchecked(self, unchecked: tuple[Note, ...]) -> NodeAuditor:
        """Return a copy in which these notes replace `AuditInput.unchecked`."""
        return evolve(self, inputs=evolve(self.inputs, unchecked=unchecked))


def prepare_audit(
    host: Host,
    kubelet: KubeletReader,
    *,
    config: KubeletConfig | None = None,
    feature_gates: Mapping[str, bool] | None = None,
    node: NodeChoice | None = None,
    pods: tuple[Pod, ...] | None = None,
    cgroup_root: str | None = None,
    recursive: bool | None = None,
    events: bool = False,
) -> NodeAuditor:
    """Read a node's cgroups, kubelet configuration and version, capacity and pod names.

    Args:
        host: The node.
        kubelet: Reads the configuration and version.
        config: Replaces the whole configuration.
        feature_gates: Overrides for the configuration's feature gates.
        node: Selects a Node object. Its facts and a stated capacity only fill gaps.
        pods: The running pods. Without them, the names come from kubelet's log directories.
        cgroup_root: A directory with a cgroup tree. If it is given, the cgroups, capacity and pod
            names are not read from `host`, but the distribution still is.
        recursive: Replaces the detected memory_recursiveprot mount option.
        events: Whether to also read the event counters, which the metrics need.

    Raises:
        HostIOError: The tree or the configuration cannot be read.
        InputError: The configuration is malformed, or `node` describes a different machine.
    """
    reads_host = cgroup_root is None
    if reads_host:
        host.check()
    kubelet = kubelet.for_audit()
    is_config_replaced = config is not None
    # The gap is a note that says why the node's configuration could not be read.
    config, config_gap = (config, None) if is_config_replaced else kubelet.config_or_gap()
    require_settings(config, kubelet.version)
    files = {*AUDIT_FILES, *EVENT_FILES} if events else AUDIT_FILES

    def read_tree() -> CgroupTree:
        tree = read_cgroups(host, files, root=cgroup_root)
        return tree if recursive is None else evolve(tree, recursive=recursive)

    tree = read_tree()
    logs = read_log_names(host) if pods is None and reads_host else ([], [])
    node = node or NodeChoice()
    detected = read_facts(host) if reads_host else NodeFacts()
    if pods is not None:
        # Any pod can claim to mirror a static pod with an annotation, and would then be matched
        # with that pod's cgroup. Disregard the claims that cannot be true.
        pods = ignore_false_mirrors(pods, detected.name)
    names = name_cgroups((cgroup.path for cgroup in tree.cgroups), pods, logs)
    facts, notes = node.complete(detected, pod_node=names.node)
    if kubelet.version is not None:
        facts = evolve(facts, kubelet_version=f"v1.{kubelet.version}")
    if config is not None and feature_gates:
        config = config.with_fields({"featureGates": {**config.feature_gates, **feature_gates}})

    # A fix can name the node's files, and the startup checks can run, only if the audited
    # configuration is the one that memqos read from those files.
    is_config_from_node = kubelet.host is not None and not (is_config_replaced or config_gap)
    distribution_signs = (read_distribution(host), tree.distribution, facts.distribution)
    site = site_of(
        config,
        *distribution_signs,
        files=kubelet.config_files if is_config_from_node else None,
        minor_version=facts.minor_version,
    )
    reader = kubelet.with_version(facts.minor_version)
    inputs = AuditInput(
        tree=tree,
        config=config,
        node=facts,
        pods=pods,
        names=names,
        notes=notes,
        unchecked=unread_file_notes(config),
        page_size_assumed=tree.page_size is None and not node.overrides.knows_page_size,
        is_copy=not reads_host or not host.is_local,
        site=site,
    )
    if config_gap:
        inputs = inputs.with_config_gap(config_gap, is_given=bool(kubelet.files))
    if reads_host and inputs.needs_checkpoint:
        inputs = _add_checkpoint(host, inputs)
    # With cgroup v1, the audit would only advise draining and rebooting the machine to switch to
    # v2. Make sure first that it is a node, and not the user's workstation.
    if tree.version != 2:
        require_node(host, inputs)
    return NodeAuditor(
        host=host,
        inputs=inputs,
        kubelet=reader if is_config_from_node else None,
        read_tree=read_tree,
    )


def require_node(host: Host, inputs: AuditInput) -> None:
    """Refuse to take the cgroups of a workstation for those of a node.

    Raises:
        MissingInputError: No kubelet has run on the local machine.
    """
    if inputs.is_copy or any(item.role == KUBEPODS for item in inputs.names.identities.values()):
        return
    root_dir = find_root_dir(host, inputs.config.root_dir if inputs.config else None)
    if not host.exists(root_dir.lstrip("/")):
        raise MissingInputError(MissingInput.NODE_ROOT, NOT_A_NODE)


def _add_checkpoint(host: Host, inputs: AuditInput) -> AuditInput:
    try:
        root_dir = find_root_dir(host, inputs.config.root_dir if inputs.config else None)
        location = locate_checkpoint(root_dir)
        data = read_checkpoint(host, location=location, directory_required=False)
        if data is None:
            return inputs
        is_live = is_live_node(host, root_dir)
        data, _ = extract_checkpoint(data, has_other_name=False, is_live=is_live)
        return inputs.with_checkpoint(data, host.display(location))
    except MemqosError as error:
        return inputs.with_checkpoint_gap(describe_error(error))


def audit_node(
    root: Root = "/",
    *,
    config: ConfigInput | None = None,
    node: NodeInput | None = None,
    pods: PodsInput | None = None,
    kubelet_version: str | int | None = None,
    rollback: bool = False,
    use_ignores: bool = True,
) -> Audit:
    """Audit a node's cgroups, with the same result as ``memqos audit-cgroups ROOT``.

    Reads the cgroups, the kubelet configuration and version, the capacity and the pod names from
    the node. See `audit_cgroups` for the checks.

    Args:
        root: The node's root directory or snapshot; this machine by default.
        config: Replaces the node's whole kubelet configuration, including its flags.
        node: The Node object, or facts about the node. They fill gaps in the detected ones.
        pods: The running pods, from the API server. With them, every value is checked.
        kubelet_version: Such as ``"1.38"``. Replaces the detected version.
        rollback: Report only the values that remain after Memory QoS is turned off.
        use_ignores: Whether to honor the ``memqos/ignore`` annotations of `pods`.

    Returns:
        The findings, each container's values, and the checks that lacked their input.

    Raises:
        HostIOError: The cgroups or the configuration cannot be read.
        InputError: An input is malformed, `node` describes a different machine, or the kubelet
            version is not supported.
        TypeError: An argument has the wrong type.
    """
    require_booleans(rollback=rollback, use_ignores=use_ignores)
    host = open_host(root)
    auditor = prepare_audit(
        host,
        KubeletReader(host, version=known_minor_version(kubelet_version)),
        config=None if config is None else as_config(config),
        pods=None if pods is None else pods_to_audit(pods),
        node=None if node is None else NodeChoice(nodes=[as_node(node)]),
    )
    return auditor.audit(
        rollback=rollback, suppressions=Suppressions(reads_annotations=use_ignores)
    )
