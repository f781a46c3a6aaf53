"""Tests for planned cgroup values and plan findings."""

from collections.abc import Mapping
from typing import Any

import pytest

from memqos.cgroup.drivers import Driver
from memqos.errors import InputError
from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests.node import NodeFacts, resolve_node
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.plan.change.comparison import compare_plans
from memqos.memory_qos.plan.node.planner import draft_plan
from memqos.memory_qos.plan.pipeline import plan_cgroups
from memqos.reporting.rules import Severity
from memqos.reporting.rules.memory_qos import PLAN, USAGE_RULES
from tests.support.memory_qos.plans import (
    CASES,
    CHANGES,
    FACTOR,
    GUARANTEED,
    ON,
    PLAIN,
    POD_LEVEL_OFF,
    REFUSED,
    SMALL,
    SWAP,
    TIERED,
    findings,
    planned,
    pod,
    resources,
)


@pytest.mark.parametrize("case", CASES)
def test_finding_is_reported_only_for_its_trigger(case: Any) -> None:
    code, severity, (settings, options), *silent = case
    by_code = findings(settings, *options.get("pods", ()), **_without_pods(options))
    assert by_code[code].severity is Severity(severity)
    for settings, options in silent:
        assert code not in findings(settings, *options.get("pods", ()), **_without_pods(options))


@pytest.mark.parametrize(
    ("requested", "limit", "code", "severity"),
    [
        ("4Ki", "4Ki", "limit-too-small", "error"),
        ("4Ki", "1023Ki", "limit-too-small", "error"),
        ("4Ki", "1Mi", "limit-too-small", "warning"),
        ("4Ki", "12287Ki", "limit-too-small", "warning"),
        ("4Ki", "12Mi", "limit-too-small", None),
        ("4095", "4095", "limit-too-small", None),
        ("4095", "4095", "limit-below-page", "error"),
        ("4096", "4096", "limit-below-page", None),
        # The limit must be at least 64Gi, and at least 1,000 times the request.
        ("1Mi", "64Gi", "limit-far-above-request", "warning"),
        ("1Mi", "65535Mi", "limit-far-above-request", None),
        ("100Mi", "100000Mi", "limit-far-above-request", "warning"),
        ("100Mi", "99999Mi", "limit-far-above-request", None),
        ("4096", "64Gi", "limit-far-above-request", "warning"),
        ("4095", "64Gi", "limit-far-above-request", None),
        ("0", "64Gi", "limit-far-above-request", None),
        # The eviction threshold of 100Mi leaves 16284Mi of the node for requests.
        ("16284Mi", None, "request-above-allocatable", None),
        ("16285Mi", None, "request-above-allocatable", "warning"),
        ("16284Mi", None, "protection-exceeds-allocatable", None),
        ("16285Mi", None, "protection-exceeds-allocatable", "warning"),
        ("16384Mi", None, "protection-exceeds-allocatable", "warning"),
        ("16385Mi", None, "protection-exceeds-allocatable", "error"),
    ],
)
def test_severity_changes_exactly_at_the_bound_of_a_size(
    requested: str, limit: str | None, code: str, severity: str | None
) -> None:
    finding = findings(TIERED, pod(resources(requested, limit))).get(code)

    assert (finding.severity if finding else None) == severity


@pytest.mark.parametrize(
    ("second", "node", "severity"),
    [
        ("8092Mi", "a", None),
        ("8093Mi", "a", "warning"),
        ("8192Mi", "a", "warning"),
        ("8193Mi", "a", "error"),
        ("8193Mi", "b", None),
    ],
)
def test_requests_on_one_node_add_up_to_its_protection(
    second: str, node: str, severity: str | None
) -> None:
    specs = [pod(resources("8Gi"), nodeName="a"), pod(resources(second), nodeName=node)]
    pods = [
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"p{number}"}, **spec}
        for number, spec in enumerate(specs)
    ]

    plan = plan_cgroups(TIERED, NodeFacts(capacity_bytes=16 << 30), pods)

    severities = {item.code: item.severity for item in plan.report.findings}
    assert severities.get("protection-exceeds-allocatable") == severity


def _without_pods(options: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name != "pods"}


SIDECAR = {"restartPolicy": "Always"}
LATER_LIMITS = pod(
    resources("1Gi", "1Gi"),
    initContainers=[
        {"name": "a", "resources": resources("1Gi", "1Gi"), **SIDECAR},
        {"name": "b", **SIDECAR},
        {"name": "c", "resources": resources("1Gi", "1Gi")},
    ],
)

# Values derived from kubelet's source, which no vector or conformance recording covers. Each case
# has the settings, a pod, the node, and the expected (cgroup, file, value).
FILES: list[Any] = [
    # pod-level CPU alone enables the pod's memory.high: 64Mi + 0.9 * 192Mi, page-aligned
    (
        FACTOR,
        pod(resources("64Mi", "256Mi"), resources={"limits": {"cpu": "1"}}),
        {},
        ("pod", "memory.high", "248299520"),
    ),
    # before 1.37, a sidecar needs no limit if an earlier sidecar has one
    (ON, LATER_LIMITS, {"minor_version": 36}, ("pod", "memory.max", str(2 << 30))),
    (ON, LATER_LIMITS, {"minor_version": 37}, ("pod", "memory.max", None)),
    # without the gate, pod-level amounts count neither as a limit nor for the class
    (
        POD_LEVEL_OFF,
        pod(resources("1Gi", "1Gi"), resources("1Gi"), resources=resources("2Gi", "2Gi")),
        {},
        ("pod", "memory.max", None),
    ),
    (
        POD_LEVEL_OFF | TIERED,
        pod(resources("1Gi"), resources=GUARANTEED),
        {},
        ("pod", "memory.low", str(1 << 30)),
    ),
    # no pod has a cgroup of its own
    (
        {"cgroupsPerQOS": False, "enforceNodeAllocatable": []},
        SMALL,
        {},
        ("pod", "memory.max", None),
    ),
    # a share of swap, all of it, and none for a request above the node's capacity
    (SWAP, pod(resources("4Gi")), {"swap_bytes": 4096}, ("container", "memory.swap.max", "1024")),
    (SWAP, pod(resources("16Gi")), {"swap_bytes": 4096}, ("container", "memory.swap.max", "4096")),
    (SWAP, pod(resources("17Gi")), {"swap_bytes": 4096}, ("container", "memory.swap.max", "0")),
    (
        SWAP,
        pod(resources("4Gi"), resources=GUARANTEED),
        {"swap_bytes": 4096},
        ("container", "memory.swap.max", "0"),
    ),
    (
        SWAP,
        pod(resources("4Gi")),
        {"swap_bytes": 4096, "capacity_bytes": None},
        ("container", "memory.swap.max", None),
    ),
]


@pytest.mark.parametrize(("settings", "manifest", "node", "expected"), FILES)
def test_planned_file_has_the_value_from_kubelets_source(
    settings: Any, manifest: Any, node: Any, expected: tuple[str, str, str | None]
) -> None:
    role, name, value = expected
    (cgroup,) = [
        item for item in planned(settings, manifest, **node).cgroups if item.role.startswith(role)
    ]

    assert cgroup.files.get(name) == value


def test_node_without_memory_is_rejected() -> None:
    plan = planned(SWAP, pod(resources("0", "1Gi")), swap_bytes=4096, capacity_bytes=0)

    assert [item.code for item in plan.report.findings] == ["reservation-exceeds-capacity"]


def test_hugepages_are_not_allocatable() -> None:
    allocatable = planned({}, hugepage_bytes=1 << 30).allocatable

    assert allocatable.status == (15 << 30) - (100 << 20)
    assert allocatable.absolute == 16 << 30


def test_finished_pod_has_no_cgroup() -> None:
    plan = planned({}, pod(GUARANTEED, status={"phase": "Succeeded"}), SMALL)

    assert [cgroup.role for cgroup in plan.cgroups[3:]] == [
        "pod:Pod/default/p",
        "container:Pod/default/p/c0",
    ]
    assert (plan.guaranteed_bytes, plan.burstable_bytes) == (0, 64 << 20)


def test_cgroup_root_prefixes_every_path() -> None:
    plan = planned({"cgroupRoot": "/edge"}, SMALL, driver=Driver.CGROUPFS)

    assert [cgroup.path for cgroup in plan.cgroups] == [
        "edge/kubepods",
        "edge/kubepods/burstable",
        "edge/kubepods/besteffort",
        "edge/kubepods/burstable/pod?",
        "edge/kubepods/burstable/pod?/?",
    ]


@pytest.mark.parametrize(("code", "before", "after", "fires"), CHANGES)
def test_comparison_reports_dropped_delayed_and_stale_values(
    code: str, before: Any, after: Any, *, fires: bool
) -> None:
    current, proposed = (
        planned(settings, SMALL, minor_version=minor_version)
        for minor_version, settings in (before, after)
    )

    assert (
        code in {item.code for item in compare_plans(current, proposed).report.findings}
    ) is fires


def test_stale_protection_names_no_size_because_the_pods_may_not_share_a_node() -> None:
    current = planned(ON | TIERED, pod(resources("10Gi")), minor_version=36)
    proposed = planned({}, pod(resources("10Gi")), minor_version=36)

    found = compare_plans(current, proposed).report.findings
    messages = [item.message for item in found if item.code == "stale-protection"]

    assert any("memory.min" in message for message in messages)
    assert not any("Gi" in message for message in messages)


@pytest.mark.parametrize(("factor", "has_edit"), [(80, True), (0, True), (1.5, False)])
def test_factor_out_of_range_gets_an_edit_only_if_it_is_a_percentage_or_zero(
    factor: float, *, has_edit: bool
) -> None:
    (error,) = planned({"memoryThrottlingFactor": factor}).report.findings

    assert (error.code, bool(error.advice.edits)) == ("factor-range", has_edit)


@pytest.mark.parametrize(("settings", "codes"), REFUSED)
def test_rejected_configuration_yields_errors_and_no_cgroups(
    settings: Any, codes: list[str]
) -> None:
    plan = planned(settings, SMALL)

    if codes:
        assert [item.code for item in plan.report.findings] == codes
    assert plan.kubelet_starts is not bool(codes)
    assert bool(plan.cgroups) is not bool(codes)


def test_every_plan_code_has_a_test_case() -> None:
    refused = {code for _, codes in REFUSED for code in codes}
    measured = {rule.code for rule in USAGE_RULES}  # See test_usage.py and test_peaks.py.
    workload_codes = {"invalid-workload", "unknown-resources-field"}  # See test_workloads.py.
    # See tests/adapters/repository.
    workload_codes |= {"invalid-ignore", "not-checked", "not-rendered", "unread-value"}
    workload_codes.add("nothing-previewed")  # See test_change.py.
    workload_codes.add("empty-shared-pool")  # See test_shared_pool.py.
    workload_codes.add("running-pods-do-not-fit")  # See test_room_checks.py.
    workload_codes.add("invalid-kubelet-config")  # See test_found_configs.py.
    workload_codes |= {"quota-blocks-update", "quota-requires-size"}  # See test_quotas.py.
    workload_codes.add("faulty-oom-config")  # See tests/unit/oom/test_found_configs.py.
    # See test_mistakes.py.
    workload_codes |= {"invalid-embedded-yaml", "limit-far-above-request", "limit-too-small"}
    assert {case[0] for case in (*CASES, *CHANGES)} | refused | workload_codes | measured >= {
        rule.code for rule in PLAN
    }


@pytest.mark.parametrize(
    ("version", "minor_version"),
    [("v1.36.2", 36), ("v1.35.0-eks-1", 35), (None, 37), ("weird", 37)],
)
def test_kubelet_version_defaults_to_that_of_the_node(
    version: str | None, minor_version: int
) -> None:
    node = NodeFacts(kubelet_version=version)

    assert plan_cgroups(parse_kubelet_config({}), node).config.minor_version == minor_version
    assert (
        plan_cgroups(parse_kubelet_config({}), node, kubelet_version=34).config.minor_version == 34
    )


def test_memory_qos_before_1_34_is_unsupported() -> None:
    with pytest.raises(InputError, match=r"kubelet 1\.33"):
        planned(ON, minor_version=33)


def test_unsupported_version_gets_no_advice_about_memory_qos_fields() -> None:
    fields = {"memoryThrottlingFactor": 0.9, "memoryReservationPolicy": "TieredReservation"}

    plan = planned(fields, minor_version=33)

    assert not plan.config.enabled
    assert not plan.report.findings


@pytest.mark.parametrize("version", ["1.3", "1.4"])
def test_version_that_lost_its_last_zero_is_refused(version: str) -> None:
    with pytest.raises(InputError, match="too old"):
        plan_cgroups({}, kubelet_version=version)


def test_newer_version_gets_the_newest_rules_and_a_warning() -> None:
    plan = planned(ON, minor_version=99)

    assert plan.cgroups == planned(ON, minor_version=38).cgroups
    assert "newer than the versions" in plan.config.notes[0].message


def test_finding_names_its_container_and_sizes() -> None:
    finding = findings(FACTOR, pod(resources("95Mi", "100Mi")))["request-near-limit"]

    assert finding.subject == "Pod/default/p/c0"
    # 100Mi - (95Mi + 0.9 * 5Mi), page-aligned
    assert "The request is 95% of the limit" in finding.message
    assert "throttling starts only 512Ki below the limit" in finding.message
    # a gap of less than a page has no memory.high at all
    near = findings(FACTOR, pod(resources("1048570", "1Mi")))["request-near-limit"]
    assert "sets no memory.high" in near.message


def test_pods_with_the_same_name_are_accepted() -> None:
    assert "besteffort-throttled" in findings(FACTOR, PLAIN, PLAIN, PLAIN)


@pytest.mark.parametrize(
    "sizes", [resources("100Mi", "200Mi"), resources("100Mi"), resources("0", "200Mi")]
)
def test_besteffort_container_with_resources_is_not_throttled_at_a_share_of_the_node(
    sizes: dict[str, Any],
) -> None:
    stored = pod(sizes, status={"qosClass": "BestEffort"}, resources={})

    assert "besteffort-throttled" not in findings(FACTOR, stored)


def test_besteffort_memory_low_from_a_request_is_not_blamed_on_overhead() -> None:
    stored = pod(resources("100Mi"), status={"qosClass": "BestEffort"}, resources={})

    assert "overhead" not in findings(TIERED, stored)["besteffort-overhead"].message


RESIZING = {"conditions": [{"type": "PodResizeInProgress", "status": "True"}]}


@pytest.mark.parametrize(("state", "reported_limit"), [("running", "3Gi"), ("waiting", "2Gi")])
def test_device_memory_counts_once_during_a_resize(state: str, reported_limit: str) -> None:
    device = resources("1Gi", "1Gi")
    container = {"name": "c0", "state": {state: {}}, "resources": resources("1Gi", reported_limit)}
    status = {
        **RESIZING,
        "containerStatuses": [container],
        "extraNodeAllocatableResources": [device, {"containerName": "c0", **device}],
    }
    settings = {"featureGates": {"DRANodeAllocatableResources": True}}

    plan = planned(settings, pod(resources("1Gi", "8Gi"), status=status), minor_version=38)

    assert [cgroup.files["memory.max"] for cgroup in plan.cgroups[-2:]] == [str(3 << 30)] * 2


def test_overhead_counts_once_during_a_pod_level_resize() -> None:
    status = {**RESIZING, "resources": resources("2Gi", "3Gi")}
    resizing = pod(
        {}, status=status, resources=resources("1Gi", "8Gi"), overhead={"memory": "1Gi"}
    )

    assert planned({}, resizing).cgroups[-2].files["memory.max"] == str(3 << 30)


def test_status_with_a_request_above_its_limit_is_planned() -> None:
    status = {
        **RESIZING,
        "containerStatuses": [{"name": "c0", "resources": resources("2Gi", "1Gi")}],
    }

    assert "resize-in-progress" in findings(FACTOR, pod(resources("1Gi", "1Gi"), status=status))


@pytest.mark.parametrize("size", ["100Ei", "1e30", "9223372036854775808"])
def test_limit_beyond_int64_does_not_prevent_the_plan(size: str) -> None:
    assert planned(FACTOR | TIERED, pod(resources("1Gi", size))).kubelet_starts


@pytest.mark.parametrize(
    "invalid", [{"kubeReserved": {"memory": "1GB"}}, {"evictionHard": {"memory.available": "1GB"}}]
)
def test_invalid_amount_with_an_oversized_reservation_is_a_finding(invalid: Any) -> None:
    assert not planned(invalid | {"systemReserved": {"memory": "99Gi"}}).kubelet_starts


@pytest.mark.parametrize(
    ("other", "is_reported"),
    [({"pool": "b"}, False), ({"pool": "a"}, True), ({"gpu": "yes"}, True), ({}, True)],
)
def test_daemonsets_add_up_unless_their_selectors_conflict(
    other: dict[str, str], is_reported: bool
) -> None:
    daemons = [
        parse_pod(
            "DaemonSet", {"name": name}, pod(resources("9Gi"), nodeSelector=selector)["spec"]
        )
        for name, selector in (("first", {"pool": "a"}), ("second", other))
    ]

    plan = draft_plan(parse_kubelet_config(TIERED), NodeFacts(capacity_bytes=16 << 30), daemons)

    assert (
        any(item.code == "protection-exceeds-allocatable" for item in plan.report.findings)
        is is_reported
    )


def affinity(*terms: str, field: str = "matchExpressions") -> dict[str, Any]:
    """Build a required node affinity from terms such as ``pool In a b``."""
    selector = {
        "nodeSelectorTerms": [
            {field: [{"key": key, "operator": operator, "values": values}]}
            for key, operator, *values in map(str.split, terms)
        ]
    }
    required = {"requiredDuringSchedulingIgnoredDuringExecution": selector}
    return {"affinity": {"nodeAffinity": required}}


@pytest.mark.parametrize(
    ("first", "second", "is_reported"),
    [
        (affinity("pool In a b"), affinity("pool In c"), False),
        (affinity("pool In a b"), affinity("pool In b c"), True),
        (affinity("pool NotIn a"), {"nodeSelector": {"pool": "a"}}, False),
        (affinity("pool NotIn a"), affinity("pool Exists"), True),
        (affinity("pool NotIn a"), affinity("pool DoesNotExist"), True),
        (affinity("gpu Exists"), affinity("gpu DoesNotExist"), False),
        (affinity("cpus Gt 8"), affinity("cpus Lt 9"), False),
        (affinity("cpus Gt 8"), affinity("cpus Lt 10"), True),
        (affinity("pool In a", "pool In b"), affinity("pool In b"), True),
        (affinity("pool In a"), {}, True),
        (affinity("kubernetes.io/os In windows"), {}, False),
        (affinity("metadata.name In a", field="matchFields"), {"nodeName": "b"}, False),
    ],
)
def test_daemonsets_add_up_unless_their_node_affinities_conflict(
    first: Any, second: Any, is_reported: bool
) -> None:
    daemons = [
        parse_pod("DaemonSet", {"name": name}, pod(resources("9Gi"), **placement)["spec"])
        for name, placement in (("first", first), ("second", second))
    ]

    plan = draft_plan(parse_kubelet_config(TIERED), NodeFacts(capacity_bytes=16 << 30), daemons)

    codes = {item.code for item in plan.report.findings}
    assert ("protection-exceeds-allocatable" in codes) is is_reported


def test_only_a_daemonset_needs_a_readable_node_affinity() -> None:
    spec = pod(resources("1Gi"), affinity={"nodeAffinity": "gpu"})["spec"]

    assert parse_pod("Deployment", {"name": "web"}, spec).name == "web"
    with pytest.raises(InputError, match="nodeAffinity"):
        parse_pod("DaemonSet", {"name": "agent"}, spec)


@pytest.mark.parametrize(
    ("placement", "fails"),
    [
        ({"nodeSelector": {"pool": "gpu"}}, False),
        ({"nodeSelector": {"pool": "gpu"}, "affinity": "unreadable"}, False),
        (affinity("pool In a", "size In b"), False),
        ({"nodeSelector": {"pool": "gpu"}, "nodeName": "a"}, True),
        ({"nodeSelector": {"beta.kubernetes.io/arch": "arm64"}}, True),
        (affinity("pool In a", "kubernetes.io/os In linux"), True),
        (affinity("pool NotIn a"), True),
        (affinity("pool Exists"), True),
        (affinity("metadata.name In a", field="matchFields"), True),
        ({"affinity": "unreadable"}, True),
    ],
)
def test_oversized_pod_fails_unless_it_selects_its_own_pool(placement: Any, fails: bool) -> None:
    large = parse_pod("Job", {"name": "large"}, pod(resources("20Gi"), **placement)["spec"])

    plan = draft_plan(parse_kubelet_config(TIERED), NodeFacts(capacity_bytes=16 << 30), [large])

    assert any("request-above-allocatable" in item.codes for item in plan.report.findings)
    assert bool(plan.report.failures()) is fails


def test_largest_node_is_chosen_without_counting_hugepages() -> None:
    nodes = [
        NodeFacts(name="dpdk", capacity_bytes=64 << 30, hugepage_bytes=56 << 30),
        NodeFacts(name="general", capacity_bytes=16 << 30),
    ]

    node, _ = resolve_node(nodes, NodeFacts())

    assert node.name == "general"


@pytest.mark.parametrize(("phase", "is_skipped"), [("Running", True), ("Succeeded", False)])
def test_pod_of_a_controller_is_a_skipped_check_only_while_it_runs(
    phase: str, is_skipped: bool
) -> None:
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "a", "controller": True}
    job = {"kind": "Job", "metadata": {"name": "a"}, "spec": {"template": {"spec": SMALL["spec"]}}}
    owned = {"kind": "Pod", "metadata": {"name": "a-1", "ownerReferences": [owner]}}
    owned |= pod({}, nodeName="worker", status={"phase": phase})

    plan = plan_cgroups(TIERED, NodeFacts(), [job, owned])

    assert any(item.check == "running-pods" for item in plan.report.skipped) is is_skipped


@pytest.mark.parametrize(
    ("limit", "code", "severity"),
    [
        (None, "request-below-page", "warning"),
        ("4095", "limit-below-page", "error"),
        ("1Mi", "limit-too-small", None),
    ],
)
def test_existing_pod_fails_only_for_a_limit_below_a_page(
    limit: str | None, code: str, severity: str | None
) -> None:
    existing = parse_pod("Pod", {"name": "p", "uid": "u"}, pod(resources("4095", limit))["spec"])

    report = draft_plan(None, NodeFacts(), [existing]).report

    assert {item.code: item.severity for item in report.findings}.get(code) == severity


@pytest.mark.parametrize(
    ("requested", "limit", "can_stall"), [("988Mi", "1012Mi", False), ("986Mi", "1014Mi", True)]
)
def test_stall_needs_a_limit_more_than_1_3_percent_above_memory_high(
    requested: str, limit: str, can_stall: bool
) -> None:
    """memory.high is 1000Mi in both cases."""
    by_code = findings({"memoryThrottlingFactor": 0.5}, pod(resources(requested, limit)))

    assert ("throttled-without-swap" in by_code) is can_stall


RESERVED = {"kubeReserved": {"memory": "1Gi"}}


@pytest.mark.parametrize(
    ("old", "new", "pods", "severity"),
    [
        ({}, {"memoryThrottlingFactor": 0.89}, [], "warning"),
        ({}, {"memoryThrottlingFactor": 0.91}, [], "info"),
        ({}, RESERVED, [], "warning"),
        (RESERVED, {}, [], "info"),
        # A reservation changes memory.high only for a container without a limit.
        ({}, RESERVED, [PLAIN], "warning"),
        (RESERVED, {}, [PLAIN], "info"),
        ({}, RESERVED, [SMALL], "info"),
        (SWAP, {}, [PLAIN], "warning"),
        ({}, SWAP, [PLAIN], "info"),
    ],
)
def test_stall_is_a_warning_only_in_the_direction_that_tightens_throttling(
    old: Any, new: Any, pods: list[Any], severity: str
) -> None:
    report = compare_plans(planned(FACTOR | old, *pods), planned(FACTOR | new, *pods)).report

    assert {item.code: item.severity for item in report.findings}[
        "throttled-without-swap"
    ] == severity


@pytest.mark.parametrize(
    ("kind", "colocated", "severity"),
    [("DaemonSet", False, "warning"), ("Pod", False, None), ("Pod", True, "warning")],
)
def test_unscheduled_pod_adds_to_a_node_only_if_it_must_run_there(
    kind: str, colocated: bool, severity: str | None
) -> None:
    pods = [
        parse_pod("Pod", {"name": "a"}, pod(resources("8Gi"), nodeName="a")["spec"]),
        parse_pod(kind, {"name": "b"}, pod(resources("8093Mi"))["spec"]),
    ]

    plan = draft_plan(
        parse_kubelet_config(TIERED), NodeFacts(capacity_bytes=16 << 30), pods, colocated=colocated
    )

    severities = {item.code: item.severity for item in plan.report.findings}
    assert severities.get("protection-exceeds-allocatable") == severity


@pytest.mark.parametrize(("version", "severity"), [(35, None), (36, "warning"), (37, None)])
def test_ineffective_burstable_protection_is_only_a_warning_without_pods(
    version: int, severity: str | None
) -> None:
    finding = findings(TIERED | ON, minor_version=version).get("burstable-protection-void")

    assert (finding.severity if finding else None) == severity
