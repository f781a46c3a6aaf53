"""Audit a node's cgroups against the values that kubelet should have written."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from attrs import evolve, field, frozen

from memqos.base.arguments import require_booleans, require_optional, require_type
from memqos.base.wording import counted
from memqos.cgroup.paths import is_below
from memqos.cgroup.tree import CgroupTree, tree_notes
from memqos.cgroup.values import MAX
from memqos.errors import InputError
from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation import misspellings
from memqos.manifests.clients import NodeInput, as_node
from memqos.manifests.node import NodeFacts, merge_node_facts
from memqos.manifests.pod import Pod, ignore_false_mirrors
from memqos.memory_qos.audit.expected import (
    PROTECTION,
    SIZES,
    AuditedNode,
    audited_node,
    expect_config,
    expect_nothing,
    expect_plan,
    has_departed_pod,
    is_sandboxed,
)
from memqos.memory_qos.audit.gaps import skipped_for_gaps
from memqos.memory_qos.audit.headroom import NodeMemory, check_headroom, explain_shortage
from memqos.memory_qos.audit.node_checks import cgroup_v1, environment_findings
from memqos.memory_qos.audit.pinning import NUMAAssignments, check_pinning
from memqos.memory_qos.audit.protection_checks import protection_findings
from memqos.memory_qos.audit.usage_checks import has_unexplained_stall, usage_findings
from memqos.memory_qos.audit.value_checks import (
    LEFTOVERS,
    oom_group_findings,
    reset_advice,
    value_findings,
)
from memqos.memory_qos.audit.version_match import (
    count_mismatches,
    matches_better,
    may_throttle_by_default,
    other_versions,
    possibly_stale,
    set_by_other_versions,
)
from memqos.memory_qos.config import (
    MemoryQOSConfig,
    known_minor_version,
    resolve_config,
    source_notes,
)
from memqos.memory_qos.hierarchy import (
    CgroupNames,
    Identity,
    identify,
    name_cgroups,
    node_of,
    pods_of_node,
    starts_at_kubepods,
)
from memqos.memory_qos.inputs import ConfigInput, PodsInput, as_config, pods_to_audit
from memqos.memory_qos.model import KUBEPODS, Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.assumed_version import soften_uncertain_refusal
from memqos.memory_qos.plan.checks import skipped_for_allocatable, validate_and_calculate
from memqos.memory_qos.plan.resize_checks import resize_findings
from memqos.memory_qos.protection import EffectiveProtection, effective_protection
from memqos.placement.site import site_of, with_distribution
from memqos.placement.steps import place
from memqos.reporting.advice import MissingInput, MissingInputError, SkippedCheck, fix
from memqos.reporting.findings import Finding, Note, Report, Severity, expand_findings
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.serialize import document, pick
from memqos.reporting.suppressions import suppress_for_pods


_GATE_OFF = KubeletConfig(feature_gates={"MemoryQoS": False})
# The files that each check needs from every cgroup.
_AUDIT_NEEDS = {
    rules.EVICTION_HEADROOM.code: ("memory.max", "memory.current", "memory.stat"),
    "cgroup-values": (*SIZES, "memory.oom.group"),
    "stalls": ("memory.pressure",),
    rules.THROTTLED.code: ("memory.current", "memory.high", "memory.stat"),
    rules.OOM_KILL.code: ("memory.events",),
}
_ROLLBACK_NEEDS = {"cgroup-values": (*PROTECTION, "memory.high")}
_VERSION_DEPENDENT = SkippedCheck("version-dependent-values", MissingInput.KUBELET_VERSION)
PREVIEW = Note(
    "the kubelet configuration still enables Memory QoS, so this is a preview of a rollback"
)
_OTHER_PODS = Note("none of the listed pods has a cgroup here, so pass the pods of this node")
_NO_CGROUPS = Note("there are no cgroups to audit", MissingInput.NODE_ROOT)


@frozen(kw_only=True)
class AuditedContainer:
    """A container's memory usage and settings, in bytes.

    Attributes:
        path: The container's cgroup.
        usage: memory.current, or None if it is unknown.
        min: memory.min.
        low: memory.low.
        high: memory.high, or None if there is no limit.
        max: memory.max, or None if there is no limit.
    """

    path: str
    usage: int | None
    min: int
    low: int
    high: int | None
    max: int | None


@frozen(kw_only=True)
class Audit:
    """The result of `audit_cgroups`.

    Attributes:
        config: The Memory QoS settings that the values were compared with.
        report: The findings of the node, then those of each cgroup, and what was not checked.
        protected: The effective protection under node-wide pressure, by cgroup path. A cgroup
            whose usage is unknown is assumed to use all of its protection.
        effective: The effective protection when `reclaim_root` reaches its limit, with parents
            before their children.
        reclaim_root: The cgroup that `effective` starts at, or ``/`` for node-wide pressure.
        page_size: The page size that the calculations used, in bytes.
        containers: The usage and settings of each container.
        memory: The available and the reserved memory. A rollback audit does not measure them.
        labels: ``namespace/pod`` or ``namespace/pod container``, by cgroup path.
        cgroup_version: The tree's cgroup version.
        recursive: Whether the tree is mounted with memory_recursiveprot, or None if unknown.
        has_config: Whether the kubelet configuration was provided.
        version_assumed: Whether the kubelet version is an assumption instead of the node's.
        rollback: Whether this is a rollback audit.
        is_preview: Whether it shows what a future rollback would leave.
    """

    config: MemoryQOSConfig = field(repr=False)
    report: Report
    protected: Mapping[str, EffectiveProtection] = field(repr=False)
    effective: tuple[EffectiveProtection, ...] = ()
    reclaim_root: str = "/"
    page_size: int = DEFAULT_PAGE_SIZE
    containers: tuple[AuditedContainer, ...] = ()
    memory: NodeMemory = field(factory=NodeMemory)
    labels: Mapping[str, str] = field(factory=dict, repr=False)
    cgroup_version: int = 2
    recursive: bool | None = None
    has_config: bool = False
    version_assumed: bool = False
    rollback: bool = False
    is_preview: bool = False

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the CgroupAudit document. `fail_on` selects the findings that set its status."""
        fields = {
            "kubeletVersion": f"1.{self.config.minor_version}",
            "kubeletVersionAssumed": self.version_assumed,
            "state": self.config.state(self.cgroup_version) if self.has_config else None,
            "cgroupVersion": self.cgroup_version,
            "memoryRecursiveprot": self.recursive,
            "containers": [
                {"name": self.labels.get(item.path), **pick(item, "path usage min low high max")}
                for item in self.containers
            ],
            "memory": self.memory.to_dict(),
            **pick(self, "page_size reclaim_root"),
            "effective": [item.to_dict() for item in self.effective],
        }
        return document("CgroupAudit", self.report.to_dict(fail_on), fields)

    def below(self, roots: Collection[str]) -> Audit:
        """Limit the audit to the given subtrees. Findings about the node are kept.

        `effective` also keeps the ancestors of the subtrees, because they limit the protection.

        Raises:
            InputError: The subtrees are outside `reclaim_root`.
        """
        if not any(_is_related(self.reclaim_root, root) for root in roots):
            raise InputError(f"the selected cgroups are not below {self.reclaim_root}")
        effective = tuple(
            item
            for item in self.effective
            if any(_is_related(item.cgroup.path, root) for root in roots)
        )
        return evolve(self._select(lambda path: is_below(path, roots)), effective=effective)

    def without_pods(self, uids: Collection[str]) -> Audit:
        """Return the audit without the cgroups of the given pods.

        The expected protection of their parent cgroups still includes these pods' requests.
        """
        identities = identify(sorted(self.protected)) if uids else {}
        omitted = {path for path, identity in identities.items() if identity.uid in uids}
        return self._select(lambda path: not is_below(path, omitted))

    def _select(self, keep: Callable[[str], bool]) -> Audit:
        return evolve(
            self,
            report=self.report.select(lambda item: item.path is None or keep(item.path)),
            containers=tuple(item for item in self.containers if keep(item.path)),
            protected={path: item for path, item in self.protected.items() if keep(path)},
            effective=tuple(item for item in self.effective if keep(item.cgroup.path)),
        )


def _is_related(first: str, second: str) -> bool:
    """Return whether one of two cgroups contains the other."""
    return is_below(first, [second]) or is_below(second, [first])


@frozen(kw_only=True)
class _Survey:
    """One reading of a node: what an audit and a rollback know, whatever the configuration.

    Attributes:
        tree: The cgroups.
        node: The facts about the node.
        listed: All pods of the pod list, or None if there is no usable list.
        pods: Those that belong to this node.
        names: The identities of the cgroups, and the names of their pods and containers.
        has_config: Whether the kubelet configuration was provided.
        notes: The input that was ignored.
    """

    tree: CgroupTree
    node: NodeFacts
    listed: Sequence[Pod] | None
    pods: Sequence[Pod]
    names: CgroupNames
    has_config: bool
    notes: Sequence[Note]

    @property
    def kubepods(self) -> list[str]:
        """The paths of the kubepods cgroups."""
        return [path for path, item in self.names.identities.items() if item.role == KUBEPODS]

    @property
    def has_foreign_list(self) -> bool:
        """Whether the node has pods, but all of the listed ones belong to other nodes."""
        has_pods = any(item.uid for item in self.names.identities.values())
        return has_pods and not self.pods and any(pod.node for pod in self.listed or ())

    def plan(self, config: MemoryQOSConfig) -> Plan:
        """Return what kubelet writes for the node's pods under a configuration."""
        is_systemd = any(path.endswith(".slice") for path in self.kubepods)
        driver = Driver.SYSTEMD if is_systemd else Driver.CGROUPFS
        return validate_and_calculate(config, self.node, self.pods, driver, is_running=True)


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
    report = place(
        report,
        site_of(
            kubelet,
            tree.distribution,
            facts.distribution,
            minor_version=audit.config.minor_version,
        ),
    )
    return evolve(audit, report=report, labels=labels)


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
    detected = NodeFacts(page_size=tree.page_size or DEFAULT_PAGE_SIZE, swap_bytes=tree.swap_bytes)
    # A Node object does not report the page size, whether it is parsed or not.
    node = merge_node_facts(detected, node)
    node = evolve(node, allocatable_bytes=None)  # An estimate cannot show that a value is wrong.
    if node.is_assumed:
        raise MissingInputError(
            MissingInput.NODE_NAME, "cannot tell which Node these cgroups belong to"
        )
    has_config = config is not None
    if config is None:
        config = _GATE_OFF if rollback else KubeletConfig()
    minor_version = known_minor_version(kubelet_version, node)
    config = with_distribution(
        config, tree.distribution, node.distribution, minor_version=minor_version
    )
    settings = resolve_config(config, minor_version=minor_version)
    reclaim_root = tree.locate(reclaim_root)

    reading = (second_reading or tree).ordered()
    if reading.version != 2:
        report = Report(findings=[cgroup_v1(reading, node.name)])
        audit = Audit(config=settings, report=report, protected={})
    else:
        survey = _survey(reading, node, pods, names, has_config=has_config)
        if rollback:
            audit = _rollback_or_preview(survey, settings)
        else:
            files = set(SIZES).difference(set_by_other_versions(settings)) if resets else ()
            audit_with = partial(_audit, survey, assignments=assignments, reset_files=files)
            audit = _match_version(audit_with(settings), audit_with)
    notes = (*source_notes(settings.kubelet, node.minor_version), *audit.config.notes)
    return evolve(
        audit,
        report=Report(notes=notes)
        + audit.report
        + Report(findings=misspellings(settings.kubelet, is_node=True)),
        effective=effective_protection(reading, node.page_size, reclaim_root),
        reclaim_root=reclaim_root,
        page_size=node.page_size,
        cgroup_version=tree.version,
        recursive=tree.recursive,
        has_config=has_config and settings.is_modeled,
        version_assumed=settings.version_assumed,
        rollback=bool(rollback),  # It can be NumPy's boolean.
    )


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


def _match_version(assumed: Audit, audit_with: Callable[[MemoryQOSConfig], Audit]) -> Audit:
    """Repeat the audit assuming other kubelet versions, and return the best-matching result."""
    others = map(audit_with, other_versions(assumed.config, assumed.report.findings))
    better = [
        audit for audit in others if matches_better(audit.report.findings, assumed.report.findings)
    ]
    if not better:
        if not may_throttle_by_default(assumed.config, assumed.report.findings):
            return assumed
        note = (
            "the kubelet version is unknown, and versions before 1.37 set memory.high by "
            "default, so check the version before you reset memory.high"
        )
        return evolve(
            assumed,
            report=Report(notes=[Note(note)], skipped=[_VERSION_DEPENDENT]) + assumed.report,
        )
    fewest = min(count_mismatches(audit.report.findings) for audit in better)
    matches = [audit for audit in better if count_mismatches(audit.report.findings) == fewest]
    versions = " or ".join(f"1.{audit.config.minor_version}" for audit in matches)
    note = (
        f"the kubelet version is unknown, and the cgroup values match {versions}, but not "
        f"1.{assumed.config.minor_version}"
    )
    audit = matches[0]
    warnings = possibly_stale(
        assumed.report.findings, audit.report.findings, versions, assumed.protected
    )
    report = Report(findings=warnings, notes=[Note(note)], skipped=[_VERSION_DEPENDENT])
    return evolve(audit, report=report + audit.report)


def _may_have_stale_values(report: Report) -> bool:
    return _VERSION_DEPENDENT in report.skipped or any(
        item.rule in rules.STALE or item.prevents_startup
        for item in expand_findings(report.findings)
    )


def _survey(
    tree: CgroupTree,
    node: NodeFacts,
    pods: Sequence[Pod] | None,
    names: CgroupNames | None,
    *,
    has_config: bool,
) -> _Survey:
    """Identify the cgroups of a tree, and select the pods of its node."""
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    if starts_at_kubepods(identities):
        raise InputError("the tree starts at kubepods; pass the complete cgroup tree")
    notes = []
    if pods is not None and not pods and any(item.uid for item in identities.values()):
        notes.append(Note("ignored the empty pod list, because the node has pod cgroups"))
        pods = None
    live_pods = [pod for pod in pods or () if pod.uid is not None]
    node = evolve(node, name=node.name or node_of(live_pods, identities))
    node_pods = pods_of_node(live_pods, identities, node.name)
    return _Survey(
        tree=tree,
        node=node,
        listed=pods,
        pods=node_pods,
        # The tree may have been read again since it was named.
        names=evolve(names or name_cgroups(identities, node_pods), identities=identities),
        has_config=has_config,
        notes=notes,
    )


def _audit(
    survey: _Survey,
    config: MemoryQOSConfig,
    assignments: NUMAAssignments | None,
    reset_files: Collection[str],
) -> Audit:
    """Run every check against a configuration. Advise resetting leftovers in `reset_files`."""
    tree, names, pods = survey.tree, survey.names, survey.pods
    plan = survey.plan(config)
    notes: list[str] = []
    # A kubelet cannot be running with a configuration that it rejects.
    is_comparable = survey.has_config and plan.has_values
    if not is_comparable:
        cgroups = expect_nothing(tree, names.identities, plan)
    elif survey.listed is None:
        cgroups = expect_config(tree, names.identities, plan, rollback=False)
    else:
        sandboxed = [pod for pod in pods if is_sandboxed(pod, names.identities)]
        cgroups = expect_plan(tree, names.identities, plan, pods, sandboxed)
        if not survey.has_foreign_list:
            notes += _pod_notes(survey.listed, pods, sandboxed, names.identities, survey.node)
    audited = audited_node(tree, plan, cgroups, pods, has_config=is_comparable)
    findings = [
        evolve(item, advice=reset_advice(item, audited))
        if item.cause == LEFTOVERS and item.rule in rules.STALE and item.file in reset_files
        else item
        for item in _run_checks(audited, names)
    ]
    memory, resources = check_headroom(audited, names)
    resources += check_pinning(audited, names, assignments)
    findings += resources.findings
    # A kill at an unknown time is the least useful warning, and the first one leads the report.
    findings.sort(key=lambda it: it.rule is rules.OOM_KILL and it.severity is Severity.WARNING)
    has_pods = survey.listed is not None
    report = _report(
        survey,
        soften_uncertain_refusal(plan, is_running=True),
        findings=explain_shortage(findings, memory, audited, names),
        skipped=[
            *_skipped_checks(audited, has_config=survey.has_config, has_pods=has_pods),
            *resources.skipped,
            *skipped_for_gaps(_AUDIT_NEEDS, tree),
        ],
        notes=map(Note, notes),
    )
    if survey.has_foreign_list:
        report += Report(unchecked=[_OTHER_PODS])
    if not (cgroups or report.findings):
        report = evolve(report, skipped=()) + Report(unchecked=[_NO_CGROUPS])
    return Audit(
        config=config,
        report=report,
        protected=audited.protected,
        containers=tuple(_containers(audited)),
        memory=memory,
    )


def _rollback_or_preview(survey: _Survey, config: MemoryQOSConfig) -> Audit:
    """Audit a rollback. If none seems to have happened, show what one would leave."""
    audit = _rollback(survey, config, is_preview=False)
    if config.is_on and not _may_have_stale_values(audit.report):
        return _rollback(survey, config, is_preview=True)
    return audit


def _rollback(survey: _Survey, config: MemoryQOSConfig, *, is_preview: bool) -> Audit:
    """Find the values that a configuration no longer sets, or that a preview would leave."""
    tree, identities = survey.tree, survey.names.identities
    plan = survey.plan(_turned_off(config) if is_preview else config)
    if plan.has_values:
        cgroups = expect_config(tree, identities, plan, rollback=True)
    else:
        cgroups = expect_nothing(tree, identities, plan)
    audited = audited_node(tree, plan, cgroups, survey.pods, has_config=plan.has_values)
    findings = list(_rollback_findings(audited, survey.names, is_preview=is_preview))
    undecided = set_by_other_versions(plan.config)
    skipped = [_VERSION_DEPENDENT] if any(item.file in undecided for item in findings) else []
    report = _report(
        survey,
        plan,
        findings=[item for item in findings if item.file not in undecided],
        skipped=[*skipped, *skipped_for_gaps(_ROLLBACK_NEEDS, tree)],
        notes=_rollback_notes(config, has_config=survey.has_config, is_preview=is_preview),
    )
    if not (survey.kubepods or report.findings):
        report = evolve(report, skipped=()) + Report(unchecked=[_NO_CGROUPS])
    elif report.skipped:
        report += Report(unchecked=[Note("a rollback can be verified only if every check runs")])
    return Audit(
        config=config,
        report=report,
        protected=audited.protected,
        containers=tuple(_containers(audited)),
        is_preview=is_preview,
    )


def _report(
    survey: _Survey,
    plan: Plan,
    *,
    findings: Iterable[Finding],
    skipped: Iterable[SkippedCheck],
    notes: Iterable[Note],
) -> Report:
    """Combine the results of the checks with what the survey and the plan have to report."""
    skipped = [*plan.report.skipped, *skipped]
    if survey.has_config:
        needs = _config_need(plan)
        skipped = [
            evolve(item, needs=needs) if item.needs is MissingInput.KUBELET_CONFIG else item
            for item in skipped
        ]
    if not survey.kubepods:
        skipped.append(SkippedCheck("pod-cgroups", MissingInput.POD_CGROUPS))
    return Report(
        findings=(*plan.report.findings, *map(survey.names.add_subject, findings)),
        skipped=skipped,
        notes=(*survey.notes, *notes, *tree_notes(survey.tree)),
        unchecked=plan.report.unchecked,
    )


def _config_need(plan: Plan) -> MissingInput:
    """Return what a check lacks if it could not use the configuration that was read."""
    reasons = (item.needs for item in plan.report.skipped if item.check == "cgroup-values")
    return next(reasons, MissingInput.COMPLETE_KUBELET_CONFIG)


def _containers(node: AuditedNode) -> Iterator[AuditedContainer]:
    for cgroup in node.cgroups:
        if cgroup.kind == "container" and cgroup.actual is not None:
            high, limit = cgroup.sizes["memory.high"], cgroup.sizes["memory.max"]
            yield AuditedContainer(
                path=cgroup.path,
                usage=cgroup.usage,
                min=cgroup.sizes["memory.min"],
                low=cgroup.sizes["memory.low"],
                high=high if high < MAX else None,
                max=limit if limit < MAX else None,
            )


def _skipped_checks(
    node: AuditedNode, *, has_config: bool, has_pods: bool
) -> Iterator[SkippedCheck]:
    if not has_config:
        yield SkippedCheck("stale-values", MissingInput.KUBELET_CONFIG)
        yield SkippedCheck("pod-values", MissingInput.KUBELET_CONFIG)
    if not has_pods:
        yield SkippedCheck("pod-values", MissingInput.PODS)
    elif node.has_config and any(item.kind == "pod" and not item.pod for item in node.cgroups):
        yield SkippedCheck("unlisted-pod-values", MissingInput.CURRENT_PODS)
    if node.is_resizing:
        yield SkippedCheck("protection-totals", MissingInput.FINISHED_RESIZE)
        yield SkippedCheck("resizing-pod-values", MissingInput.FINISHED_RESIZE)
    elif node.plan.config.protects and has_departed_pod(node.pods.values(), node.cgroups):
        yield SkippedCheck("protection-totals", MissingInput.CURRENT_PODS)
    yield from skipped_for_allocatable(node.plan)
    has_high = any(cgroup.sizes["memory.high"] < MAX for cgroup in node.cgroups)
    if (node.plan.config.throttles or has_high) and node.plan.node.kernel_version is None:
        yield SkippedCheck("kernel-livelock", MissingInput.KERNEL_VERSION)
    if not any(cgroup.files.get("memory.pressure") for cgroup in node.tree.cgroups):
        yield SkippedCheck("stalls", MissingInput.PRESSURE)
    if not any(cgroup.files.get("memory.events") for cgroup in node.tree.cgroups):
        yield SkippedCheck(rules.OOM_KILL.code, MissingInput.MEMORY_STATISTICS)
    if has_unexplained_stall(node):
        yield SkippedCheck(rules.THROTTLED.code, MissingInput.CGROUP_FILES)


def _turned_off(config: MemoryQOSConfig) -> MemoryQOSConfig:
    """Return the configuration with Memory QoS disabled, to preview a rollback."""
    kubelet = config.kubelet.with_fields(config.rollback_fields())
    return resolve_config(
        kubelet, minor_version=None if config.version_assumed else config.minor_version
    )


def _run_checks(node: AuditedNode, names: CgroupNames) -> Iterator[Finding]:
    findings: list[Finding] = []
    for cgroup in node.cgroups:
        findings += value_findings(cgroup, node)
        if cgroup.actual is not None:
            findings += protection_findings(cgroup, node)
        if cgroup.kind == "pod" and cgroup.pod is not None:
            resizes = resize_findings(node.pods[cgroup.pod])
            findings += (evolve(item, path=cgroup.path) for item in resizes)
    findings += oom_group_findings(node)
    findings += usage_findings(node, names)
    yield from environment_findings(node, findings)
    yield from findings


def _rollback_notes(
    config: MemoryQOSConfig, *, has_config: bool, is_preview: bool
) -> Iterator[Note]:
    if is_preview:
        yield PREVIEW
    elif config.is_on:
        yield Note(
            "the values that the kubelet configuration still sets are not listed", is_detail=True
        )
    elif not has_config:
        yield Note(
            "this result assumes that the MemoryQoS feature gate is off, which affects which old "
            "values a pod resize clears"
        )


def _rollback_findings(
    node: AuditedNode, names: CgroupNames, *, is_preview: bool
) -> Iterator[Finding]:
    """Report each stale value separately. A value that is in effect is an error."""
    for finding in _run_checks(node, names):
        is_value = finding.rule in rules.STALE
        if finding.cause != LEFTOVERS or not (is_value or finding.severity > Severity.INFO):
            continue
        message, path = finding.message, finding.path or "/"
        if is_preview:
            message = f"This problem would remain after a rollback: {message}"
        if not is_value:
            action = "After the rollback, clear" if is_preview else "Clear"
            advice = fix(f"{action} the old memory.min of the containers, or restart them.")
            children = node.children.get(path, ())  # Their values cause it, not the pod's own.
            path = next((item.path for item in children if item.sizes["memory.min"]), path)
        elif is_preview:
            advice = fix(
                "Change nothing yet. After the rollback, audit the node again to list the "
                "commands that clear the old values."
            )
        else:
            advice = reset_advice(finding, node)
        yield evolve(
            finding,
            severity=Severity.ERROR if finding.rule in rules.ACTIVE_STALE else finding.severity,
            message=message,
            advice=advice,
            cause=(path, finding.evidence["file"]),
        )


def _pod_notes(
    pods: Sequence[Pod],
    node_pods: Sequence[Pod],
    sandboxed: Sequence[Pod],
    identities: Mapping[str, Identity],
    node: NodeFacts,
) -> Iterator[str]:
    """Explain which pods were skipped, and why."""
    listed = [pod for pod in pods if pod.uid is not None]
    if len(listed) < len(pods):
        yield f"skipped {counted(len(pods) - len(listed), 'object')} without a pod UID"
    if listed and not node_pods and node.name is None:
        yield _OTHER_PODS.message
    elif len(node_pods) < len(listed):
        others = counted(len(listed) - len(node_pods), "pod")
        yield f"skipped {others} on other nodes or not yet scheduled"
    present = {identity.uid for identity in identities.values() if identity.uid}
    if unlisted := present - {pod.uid for pod in node_pods}:
        yield (
            f"skipped {counted(len(unlisted), 'pod')} missing from the pod list, so the node's "
            "total protected memory was not checked"
        )
    kubelets = sum(identity.role == KUBEPODS for identity in identities.values())
    if kubelets > 1:
        yield (
            f"did not check the node's total protected memory, because the tree has {kubelets} "
            "kubepods cgroups"
        )
    running = {identity.uid for identity in identities.values() if identity.container_id}
    without_ids = [
        pod
        for pod in node_pods
        if pod.uid in running
        and not (pod.container_ids or pod.ended_ids)  # A crashed pod still has its sandbox.
        and pod not in sandboxed
    ]
    if without_ids:
        yield (
            f"skipped the containers of {counted(len(without_ids), 'pod')} without container IDs "
            "in status.containerStatuses"
        )
    if sandboxed:
        names = ", ".join(sorted({pod.runtime_class or "" for pod in sandboxed}))
        yield (
            f"skipped the containers of {counted(len(sandboxed), 'sandboxed pod')} "
            f"(runtimeClassName {names})"
        )
