"""Audit a node's cgroups against the values that kubelet should have written.

An audit starts as a *draft*, which has every finding. A second reading of the cgroups may have to
confirm some of them. Then the findings that pods ignore are suppressed, and the fixes are
*placed*: each learns where its setting is configured on this node's distribution.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from attrs import evolve

from memqos.base.arguments import require_booleans, require_optional, require_type
from memqos.cgroup.tree import CgroupTree
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.sources.files.loader import ConfigInput, as_config
from memqos.kubelet.validation import misspellings
from memqos.kubelet.validation.millibytes import millibyte_warnings
from memqos.manifests.clients import NodeInput, as_node
from memqos.manifests.node import NodeFacts, merge_node_facts
from memqos.manifests.pods.pod import Pod, ignore_false_mirrors
from memqos.memory_qos.audit.audited import SIZES
from memqos.memory_qos.audit.checks import audit_with_config
from memqos.memory_qos.audit.node_checks import cgroup_v1
from memqos.memory_qos.audit.pinning import NUMAAssignments
from memqos.memory_qos.audit.result import Audit
from memqos.memory_qos.audit.rollback import audit_rollback
from memqos.memory_qos.audit.survey import Survey, survey_node
from memqos.memory_qos.audit.version_match import audit_with_best_version, set_by_other_versions
from memqos.memory_qos.config import (
    MemoryQOSConfig,
    known_minor_version,
    resolve_config,
    source_notes,
)
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups
from memqos.memory_qos.inputs import PodsInput, pods_to_audit
from memqos.memory_qos.protection import effective_protection
from memqos.placement.site import site_of, with_distribution
from memqos.placement.steps import place
from memqos.reporting.findings import expand_findings
from memqos.reporting.missing_inputs import MissingInput, MissingInputError
from memqos.reporting.report import Report
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.suppressions import suppress_for_pods


_GATE_OFF = KubeletConfig(feature_gates={"MemoryQoS": False})


def audit_cgroups(
    tree: CgroupTree,
    config: ConfigInput | None = None,
    node: NodeInput | None = None,
    pods: PodsInput | None = None,
    *,
    kubelet_version: str | int | None = None,
    reclaim_root: str = "/",
    rollback: bool = False,
    resets: bool = False,
    use_ignores: bool = True,
    reread: Callable[[], CgroupTree] | None = None,
    names: CgroupNames | None = None,
    assignments: NUMAAssignments | None = None,
) -> Audit:
    """Find wrong, outdated and ineffective memory values in a node's cgroup tree.

    The tree alone shows ineffective protection, contradictory values, throttling and OOM kills. A
    configuration also reveals imminent evictions, reservations that are too small, and values that
    the current configuration does not set. With a configuration and pods, every value is compared
    with the result of `plan_cgroups`.

    Source: KEP-2570, and the memory controller in the kernel's ``admin-guide/cgroup-v2.rst``.

    Args:
        tree: The node's cgroups.
        config: The kubelet configuration, as YAML or JSON text, a mapping or a `KubeletConfig`.
        node: The Node object, or facts about the node. Its name selects its pods. The tree's page
            size and swap capacity replace the defaults of `NodeFacts`.
        pods: The pods from the API server, as text, mappings, client objects or `Manifests`.
            Pods of other nodes are skipped.
        kubelet_version: Such as ``"1.38"``. Defaults to the version of `node`, then to 1.37. If
            the version is unknown and the values show errors under 1.37, the audit tries the other
            supported versions. If one matches better, the audit assumes that version and adds a
            note and a skipped check. Values that 1.37 would not set still get a warning. A
            `rollback` audit never assumes another version, and skips the values that one would
            set.
        reclaim_root: The cgroup whose limit `Audit.effective` simulates. The findings always
            assume node-wide pressure.
        rollback: Report only the values that the configuration no longer sets, with the commands
            that reset them. Without a configuration, the MemoryQoS feature gate is assumed to be
            off. If there are no such values and Memory QoS is still on, preview what turning it
            off would leave, without commands. A value that still throttles or protects is an
            error, and a skipped check makes the status UNKNOWN.
        resets: Without `rollback`, also advise the commands that reset the values that the
            configuration no longer sets.
        use_ignores: Whether to move the findings that a ``memqos/ignore`` annotation covers to
            `Report.suppressed`. Pass False if the pods' authors must not override the checks.
        reread: A function that reads the tree again. If it is given, ineffective protection is
            reported only if both readings show it. This avoids false findings caused by usage that
            changes while the tree is being read.
        names: The names of the pods and containers. By default, they come from `pods`.
        assignments: The Memory Manager's assignments, to compare with each cpuset.mems.

    Returns:
        The findings, each container's values, and the checks that lacked their input.

    Raises:
        InputError: An input is malformed, the tree starts at kubepods or lacks `reclaim_root`,
            or the kubelet version is not supported.
        TypeError: An argument has the wrong type.

    Example:
        >>> from memqos import CgroupFiles, CgroupTree
        >>> files = {"memory.min": "4096", "memory.max": "4096"}
        >>> tree = CgroupTree(cgroups=(CgroupFiles("/kubepods", 0, files),))
        >>> [finding.code for finding in audit_cgroups(tree).report.findings]
        ['min-equals-max']
    """
    require_type(tree, CgroupTree, "tree")
    require_type(reclaim_root, str, "reclaim_root")
    require_booleans(rollback=rollback, resets=resets, use_ignores=use_ignores)
    require_optional(names, CgroupNames, "names")
    require_optional(assignments, NUMAAssignments, "assignments")
    if reread is not None and not callable(reread):
        raise TypeError(f"reread is of type {type(reread).__name__}; expected a function")

    facts = NodeFacts() if node is None else as_node(node)
    kubelet = None if config is None else as_config(config)
    running = None if pods is None else ignore_false_mirrors(pods_to_audit(pods), facts.name)
    names = names or name_cgroups((cgroup.path for cgroup in tree.cgroups), running)

    draft = partial(
        draft_audit,
        tree,
        kubelet,
        facts,
        running,
        kubelet_version=kubelet_version,
        reclaim_root=reclaim_root,
        rollback=rollback,
        resets=resets,
        names=names,
        assignments=assignments,
    )
    audit = draft()
    if reread is not None and needs_second_reading(audit):
        audit = confirm_ineffective_protection(audit, draft(second_reading=reread().ordered()))

    report, labels = audit.report, names.labels
    if use_ignores:
        report = suppress_for_pods(report, running or (), rules.CODES, labels=labels)
    site = site_of(
        kubelet, tree.distribution, facts.distribution, minor_version=audit.config.minor_version
    )
    return evolve(audit, report=place(report, site), labels=labels)


def draft_audit(
    tree: CgroupTree,
    config: KubeletConfig | None,
    node: NodeFacts,
    pods: Sequence[Pod] | None,
    *,
    kubelet_version: str | int | None = None,
    reclaim_root: str = "/",
    rollback: bool = False,
    resets: bool = False,
    second_reading: CgroupTree | None = None,
    names: CgroupNames | None = None,
    assignments: NUMAAssignments | None = None,
) -> Audit:
    """Run the checks of `audit_cgroups`. No fix is placed, and no finding is suppressed.

    If there is a `second_reading`, its cgroups are audited. The facts about the node, such as its
    page size, still come from `tree`.
    """
    node = _complete_node_facts(node, tree)
    settings = _resolve_settings(config, tree, node, kubelet_version, rollback=rollback)
    reclaim_root = tree.locate(reclaim_root)
    reading = (second_reading or tree).ordered()
    is_config_given = config is not None

    if reading.version != 2:
        report = Report(findings=[cgroup_v1(reading, node.name)])
        audit = Audit(config=settings, report=report, protected={})
    else:
        survey = survey_node(reading, node, pods, names, is_config_given=is_config_given)
        if rollback:
            audit = audit_rollback(survey, settings)
        else:
            audit = _audit_all_values(survey, settings, assignments, resets=resets)

    # The rest is the same for all three kinds of audit.
    config_notes = (*source_notes(settings.kubelet, node.minor_version), *audit.config.notes)
    typos = (*misspellings(settings.kubelet, is_node=True), *millibyte_warnings(settings.kubelet))
    return evolve(
        audit,
        report=Report(notes=config_notes) + audit.report + Report(findings=typos),
        effective=effective_protection(reading, node.page_size, reclaim_root),
        reclaim_root=reclaim_root,
        page_size=node.page_size,
        cgroup_version=tree.version,
        recursive=tree.recursive,
        has_config=is_config_given and settings.is_modeled,
        version_assumed=settings.version_assumed,
        rollback=bool(rollback),  # A caller can pass NumPy's boolean.
    )


def _complete_node_facts(node: NodeFacts, tree: CgroupTree) -> NodeFacts:
    """Add what the tree knows about the node, and drop what is only a guess."""
    # A Node object does not report the page size.
    detected = NodeFacts(swap_bytes=tree.swap_bytes).with_page_size(tree.page_size)
    node = merge_node_facts(detected, node)
    if node.is_assumed:  # It is one of several Node objects, and the user did not name one.
        raise MissingInputError(
            MissingInput.NODE_NAME, "cannot tell which Node these cgroups belong to"
        )
    # Without known reservations, a plan would calculate memory.high from the Node's allocatable
    # memory. kubelet uses a higher figure, which includes the eviction threshold and hugepages, so
    # correct values would be reported as wrong.
    return evolve(node, allocatable_bytes=None)


def _resolve_settings(
    config: KubeletConfig | None,
    tree: CgroupTree,
    node: NodeFacts,
    kubelet_version: str | int | None,
    *,
    rollback: bool,
) -> MemoryQOSConfig:
    """Return the Memory QoS settings for the node's kubelet version and distribution."""
    if config is None:
        config = _GATE_OFF if rollback else KubeletConfig()
    minor_version = known_minor_version(kubelet_version, node)
    config = with_distribution(
        config, tree.distribution, node.distribution, minor_version=minor_version
    )
    return resolve_config(config, minor_version=minor_version)


def _audit_all_values(
    survey: Survey, settings: MemoryQOSConfig, assignments: NUMAAssignments | None, *, resets: bool
) -> Audit:
    reset_files: set[str] = set()
    if resets:
        # If the kubelet version is unknown, a value that another version sets may be correct, so
        # it gets no command that clears it.
        reset_files = set(SIZES) - set_by_other_versions(settings)
    audit_with = partial(
        audit_with_config, survey, assignments=assignments, reset_files=reset_files
    )
    return audit_with_best_version(settings, audit_with)


def needs_second_reading(audit: Audit) -> bool:
    """Return whether a finding could be due to usage that changed while the tree was read."""
    return bool(_files_limited_by_ancestor(audit))


def confirm_ineffective_protection(first: Audit, second: Audit) -> Audit:
    """Return the second audit, with only the ineffective protection that both readings show."""
    limited_files = _files_limited_by_ancestor(first)
    report = second.report.select(
        lambda finding: (
            finding.rule != rules.INEFFECTIVE_ANCESTOR
            or (finding.path, finding.file) in limited_files
        )
    )
    return evolve(second, report=report)


def _files_limited_by_ancestor(audit: Audit) -> set[tuple[str | None, str | None]]:
    return {
        (finding.path, finding.file)
        for finding in expand_findings(audit.report.findings)
        if finding.rule == rules.INEFFECTIVE_ANCESTOR
    }
