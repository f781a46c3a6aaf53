"""Checks of the planned node: its kernel, its configuration and its totals."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.qos import ALPHA_FACTOR
from memqos.base.quantity import format_bytes
from memqos.base.subjects import Subject
from memqos.base.versions import Feature, kubelet_has
from memqos.base.wording import counted
from memqos.cgroup.drivers import Driver, kubepods_path
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.features import DRA_GATE
from memqos.kubelet.validation.node import (
    active_swap_error,
    cgroup_v1_errors,
    requires_cgroup_v2,
    systemd_driver_errors,
)
from memqos.kubelet.validation.rejections import confirm_rejections
from memqos.kubelet.validation.review import Hardware, combine_stages, review_config
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.affinity import NodeRequirement, NodeTerms, can_match
from memqos.manifests.pods.pod import Pod, node_terms
from memqos.memory_qos.advice import configure, enable_cgroup_v2, unit_changes, while_drained
from memqos.memory_qos.model import KUBE_RESERVED, SYSTEM_RESERVED, Plan, PlannedCgroup
from memqos.memory_qos.plan.node.pod_checks import (
    allocatable_bound,
    describe_bound,
    describe_more_room,
    fits_node,
)
from memqos.memory_qos.plan.node.swap_checks import stall_findings, unused_swap_findings
from memqos.memory_qos.plan.node.values import counts_on_node
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    NODE,
    Advice,
    Edit,
    Step,
    edited_fields,
    fix,
    no_action,
    with_changes,
)
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.resize import LOWER_REQUEST, SET_MEMORY_MIN_AND_LOW
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules import memory_qos as rules


# Alpha feature gates whose cgroups and values are not modeled.
_NOT_PLANNED = ("QOSReserved", DRA_GATE, "NodeSystemPartition")
_FIRST_KERNEL = (5, 9)  # memory.high can livelock on older kernels (commit b3ff92916af3)


def kernel_livelock(node: NodeFacts, severity: Severity) -> Finding | None:
    """Return a warning that memory.high can livelock processes on a kernel before 5.9.

    Return None if the kernel is 5.9 or later, or if its version is unknown.
    """
    if node.kernel_version is None or node.kernel_version >= _FIRST_KERNEL:
        return None
    advice = no_action("Upgrade the kernel before any container is throttled.")
    if severity is not Severity.INFO:
        upgrade = Step("Reboot into kernel 5.9 or later.", edit=Edit(NODE, {"kernel": "5.9"}))
        advice = while_drained("Upgrade the kernel.", node.name, upgrade)
    return Finding(
        rule=rules.KERNEL_LIVELOCK,
        severity=severity,
        message="Throttling at memory.high can hang (livelock) processes on kernel "
        f"{node.kernel}, unless the fix from 5.9 was backported.",
        evidence={"actual": str(node.kernel)},
        advice=advice,
    )


def startup_errors(plan: Plan, *, is_running: bool) -> Report:
    """Return the reasons why kubelet does not start on this node, or may not.

    `confirm_rejections` tells the two apart. `swap_rejection` checks swap separately.
    `review_config` describes `is_running`.
    """
    config, node = plan.config, plan.node
    if config.is_undecodable:
        return config.validation
    hardware = Hardware(
        capacity_bytes=node.capacity_bytes,
        hugepages=dict(node.hugepages_by_size or ()) or None,
        numa_nodes=node.numa_nodes,
        online_cpus=node.online_cpus,
    )
    review = review_config(
        config.kubelet,
        config.minor_version,
        hardware,
        kep_6232=config.may_have_kep_6232,
        is_running=is_running,
    )
    others = confirm_rejections(
        config.kubelet, _cgroup_errors(plan, review.corrected), config.minor_version
    )
    # `config.validation` also says whether the errors depend on the assumed version.
    return combine_stages(config.validation, *review.settings, review.totals, others)


def _cgroup_errors(plan: Plan, corrected: KubeletConfig) -> Iterator[Finding]:
    config, node = plan.config, plan.node
    if node.cgroup_version == 1 and requires_cgroup_v2(config.kubelet, config.minor_version):
        yield _finding(
            kubelet_rules.CGROUP_V1_REFUSED,
            Severity.ERROR,
            f"kubelet 1.{config.minor_version} does not start on cgroup v1 unless failCgroupV1 "
            "is false.",
            enable_cgroup_v2(node.name),
        )
    elif node.cgroup_version == 1:
        yield from cgroup_v1_errors(corrected, config.minor_version)
    if plan.driver is Driver.SYSTEMD:
        yield from systemd_driver_errors(config.kubelet)


def swap_rejection(plan: Plan, *, may_have_flag: bool) -> Iterator[Finding]:
    """Report a node that has swap although ``failSwapOn`` is true.

    The finding is an error, or a warning if a kubelet flag might override the field.
    """
    finding = active_swap_error(plan.config.kubelet)
    if finding is None or not plan.node.swap_bytes:
        return
    if may_have_flag:
        message = (
            "The Node reports swap, but failSwapOn is true in this configuration. kubelet "
            "starts only if it also has the flag --fail-swap-on=false."
        )
        finding = evolve(finding, severity=Severity.WARNING, message=message)
    yield finding


def node_findings(plan: Plan, pods: Sequence[Pod]) -> Iterator[Finding]:
    """Check node-level settings and cgroups."""
    yield from _check_platform(plan)
    if kubelet_has(plan.config.minor_version, Feature.MEMORY_QOS):
        yield from _check_ignored_settings(plan)
    yield from _check_unplanned_gates(plan)
    yield from _check_cgroup_root(plan)
    for cgroup in _reserved_cgroups(plan):
        yield from _check_reserved_cgroup(plan, cgroup)
    # This fix also replaces enforceNodeAllocatable. It comes after those of the reserved cgroups
    # and includes their edits, so that applying the fixes in order loses none.
    yield from _check_pods_enforced(plan)
    if plan.node.cgroup_version != 2:
        return
    yield from unused_swap_findings(plan)
    yield from stall_findings(plan, pods)
    if plan.config.protects:
        yield from _check_protected_total(plan, pods)
        yield from _check_protection(plan, has_pods=bool(pods))


def _finding(
    rule: Rule, severity: Severity, message: str, advice: Advice, setting: str | None = None
) -> Finding:
    """Build a finding about `setting`, which defaults to the field that the advice changes."""
    setting = setting or next(iter(edited_fields(advice)), None)
    return Finding(rule=rule, severity=severity, message=message, advice=advice, setting=setting)


def _reserved_cgroups(plan: Plan) -> list[PlannedCgroup]:
    return [cgroup for cgroup in plan.cgroups if cgroup.role in (SYSTEM_RESERVED, KUBE_RESERVED)]


def _check_platform(plan: Plan) -> Iterator[Finding]:
    config, node = plan.config, plan.node
    if config.enabled and node.cgroup_version != 2:
        message = "The node uses cgroup v1, so kubelet cannot set any Memory QoS values."
        yield _finding(rules.CGROUP_V1, Severity.WARNING, message, enable_cgroup_v2(node.name))
    elif config.enabled:
        livelock = kernel_livelock(node, Severity.WARNING if config.throttles else Severity.INFO)
        if livelock is not None:
            yield livelock
    yield from swap_rejection(plan, may_have_flag=node.runs_with_swap)


def _check_ignored_settings(plan: Plan) -> Iterator[Finding]:
    config, kubelet = plan.config, plan.config.kubelet
    if kubelet.memory_throttling_factor is not None and not config.enabled:
        yield _finding(
            rules.SETTING_IGNORED,
            Severity.INFO,
            "memoryThrottlingFactor has no effect because the MemoryQoS feature gate is off.",
            configure(
                "Remove the field, or enable the feature gate.", memoryThrottlingFactor=None
            ),
        )
    if kubelet.memory_reservation_policy not in ("", "None") and not config.has_policy:
        yield _finding(
            rules.SETTING_IGNORED,
            Severity.INFO,
            f"kubelet 1.{config.minor_version} ignores memoryReservationPolicy.",
            configure("Remove the field until you upgrade to 1.37.", memoryReservationPolicy=None),
        )


def _check_unplanned_gates(plan: Plan) -> Iterator[Finding]:
    config = plan.config
    for gate in _NOT_PLANNED:
        # `dra_memory` means that this kubelet version adds the memory of DRA devices to requests
        # and limits. The plan does model that.
        if gate in config.gates.on and not (gate == DRA_GATE and config.dra_memory):
            yield _finding(
                rules.GATE_NOT_PLANNED,
                Severity.INFO,
                f"The plan omits the effects of the feature gate {gate}.",
                no_action("Values on the node can differ from the plan."),
                f"featureGates.{gate}",
            )


def _check_pods_enforced(plan: Plan) -> Iterator[Finding]:
    allocatable, kubelet = plan.allocatable, plan.config.kubelet
    pods_can_use_reserved_memory = allocatable.kubepods_max not in (None, allocatable.absolute)
    if not (kubelet.cgroups_per_qos and pods_can_use_reserved_memory):
        return
    keys, side_effects = _enforce_only_cpu(plan)
    yield _finding(
        rules.PODS_NOT_ENFORCED,
        Severity.INFO,
        'enforceNodeAllocatable does not include "pods", so the limit of the kubepods cgroup '
        "(memory.max) is the node's whole capacity. Pods can use the memory that is reserved for "
        "the system.",
        configure(
            "Limit the pods to the node's allocatable memory.",
            "Pods will be evicted or OOM-killed if their total usage exceeds the node's "
            "allocatable memory.",
            *side_effects,
            enforceNodeAllocatable=["pods", *keys],
        ),
    )


def _check_cgroup_root(plan: Plan) -> Iterator[Finding]:
    root = plan.config.kubelet.cgroup_root.rstrip("/")
    if plan.driver is Driver.SYSTEMD and root.endswith(".slice"):
        yield _finding(
            rules.CGROUP_ROOT_SLICE,
            Severity.WARNING,
            f"cgroupRoot {root} becomes {root.lstrip('/')}.slice with the systemd driver.",
            _move_root(
                plan,
                "Remove the .slice suffix, because kubelet adds it.",
                root.removesuffix(".slice"),
            ),
        )
    if root and plan.config.protects and plan.node.cgroup_version == 2:
        parent = kubepods_path(plan.driver, root).rpartition("/")[0]
        explanation = (
            f"Use the default cgroupRoot, or set memory.min and memory.low of {parent} yourself."
        )
        changes = unit_changes(parent, SET_MEMORY_MIN_AND_LOW)
        yield _finding(
            rules.CGROUP_ROOT_UNPROTECTED,
            Severity.WARNING,
            "The memory protection of pods has no effect, because cgroupRoot puts them below "
            f"{parent}, and kubelet leaves that cgroup's memory.min and memory.low at 0.",
            with_changes(_move_root(plan, explanation, "/"), *changes),
        )


def _move_root(plan: Plan, explanation: str, root: str) -> Advice:
    if plan.config.kubelet.source.distribution.rollout_resets_checkpoints:  # it also drains
        return configure(explanation, cgroupRoot=root)
    edit = Edit(KUBELET_CONFIGURATION, {"cgroupRoot": root})
    return while_drained(
        explanation, plan.node.name, Step("Restart kubelet with this setting:", edit=edit)
    )


def _enforce_only_cpu(plan: Plan) -> tuple[list[str], list[str]]:
    """Return an enforceNodeAllocatable list that limits only the CPU of the reserved cgroups.

    Also return the side effects of using that list. The list covers all reserved cgroups at once,
    because each edit replaces the whole list and would undo an earlier edit.
    """
    paths = {cgroup.role: cgroup.path for cgroup in _reserved_cgroups(plan)}
    keys = [
        f"{key}-compressible" if key in paths else key
        for key in plan.config.kubelet.enforce_node_allocatable
        if key != "none"
    ]
    side_effects = [
        f"kubelet will stop managing the memory of {path}, and will not reset the values that it "
        "has already set."
        for path in paths.values()
    ]
    return keys, side_effects


def _check_reserved_cgroup(plan: Plan, cgroup: PlannedCgroup) -> Iterator[Finding]:
    keys, side_effects = _enforce_only_cpu(plan)
    advice = configure(
        "Enforce only the CPU reservation.", *side_effects, enforceNodeAllocatable=keys
    )
    limit = format_bytes(parse_int(cgroup.files["memory.max"]))
    if "memory.min" not in cgroup.files:
        yield _finding(
            rules.RESERVED_LIMITED,
            Severity.INFO,
            f"kubelet sets memory.max of {cgroup.path} to the {limit} reservation. System "
            "processes in that cgroup are OOM-killed if they use more.",
            advice,
        )
        return
    is_nested = "/" in cgroup.path
    effect = "" if is_nested else ", so all of that cgroup's memory is protected from reclaim"
    yield _finding(
        rules.RESERVED_PROTECTED,
        Severity.WARNING,
        f"kubelet sets both memory.min and memory.max of {cgroup.path} to the {limit} "
        f"reservation{effect}. This happens whenever the MemoryQoS feature gate is on (the "
        "default since 1.37). Turning off the feature gate does not reset the value.",
        advice,
    )
    if is_nested:
        yield _finding(
            rules.RESERVED_NESTED,
            Severity.WARNING,
            f"memory.min of {cgroup.path} has no effect, because kubelet does not protect its "
            "parent.",
            advice,
        )


def _requests_on_one_node(plan: Plan, pods: Sequence[Pod]) -> int:
    """Return the highest total memory request that a single node must hold, in bytes.

    Unscheduled pods can run on different nodes, so their requests are not added together. Of
    several definitions of one object, only the largest counts.
    """
    request_of = plan.config.request_bytes
    # `Pod.definition` is set if several files define an object. Only the largest counts.
    defined_once = [pod for pod in pods if not pod.definition]
    smallest_first = sorted((pod for pod in pods if pod.definition), key=request_of)
    # Of the pods with the same key, the last wins.
    largest_by_object = {Subject.parse(pod.path).object_path: pod for pod in smallest_first}
    pods = [*defined_once, *largest_by_object.values()]
    requests = [request_of(pod) for pod in pods]
    if plan.colocated:
        return sum(requests)
    by_node: Counter[str] = Counter()
    by_selector: Counter[NodeTerms] = Counter()
    for pod, request in zip(pods, requests, strict=True):
        if pod.kind == "DaemonSet":
            by_selector[node_terms(pod)] += request
        elif pod.node:
            by_node[pod.node] += request
    daemons = max((_daemon_requests(selector, by_selector) for selector in by_selector), default=0)
    bound = max(by_node.values(), default=0)
    return max([daemons + bound, *requests])


def _daemon_requests(first: NodeTerms, by_selector: Counter[NodeTerms]) -> int:
    """Add up the requests of DaemonSets that can run together on a node that matches `first`.

    The search is greedy. It can miss the largest total, but it never combines DaemonSets whose
    node requirements conflict.
    """
    requirements = {NodeRequirement("kubernetes.io/os", "In", ("linux",))}
    others = [terms for terms, _ in by_selector.most_common() if terms != first]
    total = 0
    for terms in (first, *others):
        for term in terms:
            combined = requirements.union(term)
            if all(can_match(combined, item.key) for item in term):
                requirements = combined
                total += by_selector[terms]
                break
    return total


def _check_protected_total(plan: Plan, pods: Sequence[Pod]) -> Iterator[Finding]:
    node_pods = [pod for pod in pods if counts_on_node(pod, plan.node)]
    # A pod that is too large by itself has its own finding.
    fitting_pods = [pod for pod in node_pods if fits_node(plan, pod)]
    protected = _requests_on_one_node(plan, fitting_pods)
    # `absolute` is the capacity less the reservations. The scheduler's figure also excludes the
    # eviction threshold and hugepages.
    allocatable = allocatable_bound(plan)
    absolute, schedulable = allocatable.absolute, allocatable.status
    if absolute is not None and schedulable is not None and protected > schedulable:
        message = (
            f"The pods on one node would protect {format_bytes(protected)} from reclaim, but "
            f"{describe_bound(plan, schedulable)} of the node's memory is allocatable."
        )
        if omitted := len(node_pods) - len(fitting_pods):
            message += (
                f" This total leaves out {counted(omitted, 'pod')} that would not fit even on "
                "an empty node."
            )
        yield _finding(
            rules.PROTECTION_EXCEEDS_ALLOCATABLE,
            Severity.ERROR if protected > absolute else Severity.WARNING,
            message,
            fix(
                f"Lower the requests, run fewer pods on the node, or {describe_more_room(plan)}.",
                changes=[LOWER_REQUEST],
            ),
        )


def _check_protection(plan: Plan, *, has_pods: bool) -> Iterator[Finding]:
    if plan.guaranteed_bytes or plan.burstable_bytes:
        yield _finding(
            rules.PROTECTION_NODE_WIDE,
            Severity.INFO,
            "Every pod's memory request is protected, including page cache. No pod can opt out.",
            no_action("Protection is a node-wide setting."),
            "memoryReservationPolicy",
        )
    leaves_kubepods_low_unset = plan.config.has_policy and not plan.config.is_beta
    may_have_burstable_pods = plan.burstable_bytes or not has_pods
    if leaves_kubepods_low_unset and may_have_burstable_pods:
        # /configz shows the old default of 0.9 as if it were set, and 1.37 has no default.
        may_be_default = plan.config.kubelet.memory_throttling_factor in (None, ALPHA_FACTOR)
        ending = "After the upgrade, throttling will be off unless you set memoryThrottlingFactor."
        yield _finding(
            rules.BURSTABLE_PROTECTION_INEFFECTIVE,
            Severity.ERROR if has_pods else Severity.WARNING,
            f"kubelet 1.{plan.config.minor_version} leaves memory.low of kubepods at 0, so the "
            "memory.low of every Burstable pod has no effect (kubernetes/kubernetes#140267).",
            fix(
                "Upgrade to kubelet 1.37, which sets memory.low of kubepods.",
                Step(edit=Edit(NODE, {"kubelet": "1.37"})),
                side_effects=[ending] if may_be_default else [],
            ),
            "memoryReservationPolicy",
        )
