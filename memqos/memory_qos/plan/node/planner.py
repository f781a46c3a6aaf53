"""Plan a node's cgroups from whichever inputs the user has, and note what had to be assumed.

The configuration, the kubelet version, the cgroup driver and the pods are all optional. Here,
`config` is the KubeletConfiguration as it is written, and `settings` is what it means for Memory
QoS in one kubelet version. A plan keeps the settings in `Plan.config`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.base.qos import ALPHA_FACTOR
from memqos.base.quantity import format_bytes
from memqos.base.versions import Feature, first_kubelet, unsupported_config
from memqos.cgroup.drivers import Driver
from memqos.errors import InputError
from memqos.kubelet.config import QOS_GATE, KubeletConfig, with_source
from memqos.kubelet.talos_hugepages import hugepage_bytes
from memqos.kubelet.validation import misspellings
from memqos.kubelet.validation.millibytes import millibyte_warnings
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.config import known_minor_version, source_notes
from memqos.memory_qos.model import Plan, with_stall_severity
from memqos.memory_qos.plan.node.assumed_version import resolve_settings
from memqos.memory_qos.plan.node.checks import checked_plan
from memqos.memory_qos.plan.node.config_findings import complete_config_finding
from memqos.placement.site import assume_driver, with_distribution
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity


#: Stands in for a configuration that was not supplied.
DEFAULT_CONFIG = with_source(KubeletConfig(), is_partial=True)
DEFAULTS_ASSUMED = Note(
    "this plan assumes kubelet's default configuration", MissingInput.KUBELET_CONFIG
)
HIGH_ESTIMATED = Note(
    "memory.high of containers without a limit is an estimate from the Node's allocatable "
    "memory. The real value is higher, because kubelet calculates memory.high without "
    "subtracting the eviction threshold and hugepages",
    MissingInput.KUBELET_CONFIG,
    is_essential=True,
)
_GATE_ALONE = Note(
    f"on a kubelet before 1.{first_kubelet(Feature.MEMORY_QOS_BETA)}, the {QOS_GATE} feature "
    f"gate alone turns on throttling, because memoryThrottlingFactor defaults to {ALPHA_FACTOR}",
    MissingInput.KUBELET_VERSION,
    is_essential=True,
)


def draft_plan(
    config: KubeletConfig | None,
    node: NodeFacts,
    pods: Sequence[Pod],
    *,
    kubelet_version: int | None = None,
    driver: Driver | None = None,
    colocated: bool = False,
    has_manifests: bool = False,
) -> Plan:
    """Calculate and check the cgroup values of a node and its admitted pods.

    The plan is a draft: its fixes do not yet say which file to edit, and no finding is suppressed.

    Args:
        config: The kubelet configuration, or None for the defaults.
        node: Facts about the node.
        pods: The pods, with the API server's defaults applied.
        kubelet_version: A minor version that overrides those of `node` and `config`.
        driver: A cgroup driver that overrides the configured one.
        colocated: Whether all of the pods run on this node.
        has_manifests: Whether the user passed manifests, even if none of them became a pod.

    Raises:
        InputError: The node or the kubelet version is not supported.
    """
    requested_version = known_minor_version(kubelet_version)
    if node.system == "windows":
        raise InputError(f"node {node.name} runs Windows, which has no cgroups")
    minor_version = requested_version or node.minor_version
    if config is not None:
        minor_version = minor_version or config.source.minor_version
        if problem := unsupported_config(minor_version):
            raise InputError(problem)

    node_config = _config_on_node(config or DEFAULT_CONFIG, node, minor_version, driver)
    settings = resolve_settings(node_config, minor_version)
    driver = Driver(driver or assume_driver(node_config))
    if node.hugepage_bytes is None:
        node = evolve(node, hugepage_bytes=hugepage_bytes(node_config.source.talos_pools))
    plan = checked_plan(settings, node, pods, driver, colocated=colocated)
    if not pods:
        plan = _allow_for_no_pods(plan, has_manifests=has_manifests)

    typos = (*misspellings(node_config, minor_version), *millibyte_warnings(node_config))
    findings = [
        complete_config_finding(finding, plan, pods) for finding in (*plan.report.findings, *typos)
    ]
    notes = _assumptions(plan, requested_version, has_config=config is not None)
    report = evolve(plan.report, findings=findings, notes=notes)
    return evolve(plan, pods=tuple(pods), version_assumed=settings.version_assumed, report=report)


def _config_on_node(
    config: KubeletConfig, node: NodeFacts, minor_version: int | None, driver: Driver | None
) -> KubeletConfig:
    """Add what the node and the user's arguments say about a configuration."""
    config = with_distribution(config, node.distribution, minor_version=minor_version)
    if driver:
        # Validation allows for an unseen file that sets an omitted field. That cannot apply to a
        # driver that the user has named.
        config = with_source(config, stated=config.source.stated | {"cgroupDriver"})
    return config


def _allow_for_no_pods(plan: Plan, *, has_manifests: bool) -> Plan:
    """Adapt the report of a plan that has only the node's own cgroups."""
    if not has_manifests:
        # The author of a workload cannot act on the risk of stalls, so it is usually only
        # informational. This user is checking the configuration itself.
        plan = with_stall_severity(plan, Severity.WARNING)
    if not (plan.kubelet_starts and plan.has_values):
        return plan  # The configuration must be fixed before pods would help.
    needs = MissingInput.VALID_WORKLOADS if has_manifests else MissingInput.PODS
    return evolve(plan, report=Report(skipped=[SkippedCheck("pod-values", needs)]) + plan.report)


def _assumptions(plan: Plan, requested_version: int | None, *, has_config: bool) -> Iterator[Note]:
    """Yield the notes of a plan, in the order in which they are shown."""
    settings, node = plan.config, plan.node
    config = settings.kubelet
    yield from settings.notes
    yield from source_notes(config, node_version=None if requested_version else node.minor_version)
    if not has_config:
        yield DEFAULTS_ASSUMED
    if configured := hugepage_bytes(config.source.talos_pools):
        yield _hugepages_note(configured, node)
    if _has_estimated_memory_high(plan):
        yield HIGH_ESTIMATED
    has_gate_without_factor = config.feature_gates.get(QOS_GATE) and settings.factor is None
    if settings.version_assumed and has_gate_without_factor and node.cgroup_version == 2:
        yield _GATE_ALONE
    if requested_version is None and node.kubelet_version is not None:
        yield _version_note(node)


def _has_estimated_memory_high(plan: Plan) -> bool:
    if not (plan.allocatable.is_estimate and plan.config.throttles):
        return False
    return any(
        "memory.high" in item.files and "memory.max" not in item.files for item in plan.cgroups
    )


def _hugepages_note(configured_bytes: int, node: NodeFacts) -> Note:
    message = f"the machine configuration sets aside {format_bytes(configured_bytes)} of hugepages"
    if node.hugepage_bytes == configured_bytes:
        return Note(message, is_detail=True)
    size = format_bytes(node.hugepage_bytes or 0)
    return Note(f"{message}, but this plan uses the {size} that the node has", is_essential=True)


def _version_note(node: NodeFacts) -> Note:
    if node.minor_version:
        return Note(f"the node reports kubelet {node.kubelet_version}", is_detail=True)
    message = f"cannot parse the node's kubelet version {node.kubelet_version}"
    return Note(message, MissingInput.KUBELET_VERSION)
