"""Tests for matching peaks with workloads, judging them, and the rows and factors they give."""

from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from memqos import NodeFacts, Plan, plan_cgroups
from memqos.manifests.node import parse_node
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import ClusterStatus, Proposal
from memqos.memory_qos.plan.usage.peaks import parse_peaks
from memqos.memory_qos.plan.usage.readings import NodeUsage, Usage
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules.memory_qos import USAGE_RULES
from tests.support.cluster.objects import node_object, pod_object
from tests.support.memory_qos.peaks import MIB, peak, response, sized, workload


HALF = {"memoryThrottlingFactor": 0.5}  # With 100Mi and 300Mi, memory.high is 200Mi.
LIMIT = "containers[app].resources.limits.memory"
LONG = "monitoring-kube-prometheus-stack-admission-webhook-certificate-renewal"

type Series = list[dict[str, Any]]


def plan_with(pods: Sequence[Any], *peaks: Series, config: Any = HALF, **options: Any) -> Plan:
    return plan_cgroups(config, pods=pods, peaks=response(*peaks), **options)


def about_usage(report: Report) -> list[Finding]:
    return [item for item in report.findings if item.rule in USAGE_RULES]


def skipped_checks(report: Report) -> set[str]:
    return {item.check for item in report.skipped}


def running(name: str, kind: str, owner: str, node: str = "a") -> dict[str, Any]:
    pod = {"apiVersion": "v1", "kind": "Pod"} | pod_object(f"shop/{name}", node, "100Mi", "300Mi")
    reference = {"apiVersion": "v1", "kind": kind, "name": owner, "uid": "o", "controller": True}
    pod["metadata"] |= {"uid": name, "ownerReferences": [reference]}
    return pod


# Matching


@pytest.mark.parametrize(
    ("kind", "name", "pod", "matches"),
    [
        ("Deployment", "web", "shop/web-5d8f7c9b6d-x2x7k", True),
        ("Deployment", "web", "shop/web-api-5d8f7c9b6d-x2x7k", False),
        ("Deployment", "web", "shop/web-0", False),
        ("Deployment", "scan", "shop/scan-29456789-x2x7k", False),  # This is a CronJob's.
        ("Deployment", "web", "staging/web-5d8f7c9b6d-x2x7k", False),
        ("StatefulSet", "db", "shop/db-12", True),
        ("StatefulSet", "db", "shop/db-1-0", False),
        ("DaemonSet", "agent", "shop/agent-x2x7k", True),
        ("DaemonSet", "agent", "shop/agent-5d8f7c9b6d-x2x7k", False),
        ("CronJob", "scan", "shop/scan-29345678-x2x7k", True),
        ("Job", "migrate", "shop/migrate-x2x7k", True),
        # The API server cuts the start of a generated name to 58 characters.
        ("Deployment", LONG, f"shop/{LONG[:58]}x2x7k", True),
        ("Deployment", LONG[:57], f"shop/{LONG[:57]}-x2x7k", True),
        ("Deployment", LONG[:54], f"shop/{LONG[:54]}-5d8x2x7k", True),
        ("Deployment", LONG[:47], f"shop/{LONG[:47]}-5d8f7c9b6dx2x7k", True),
        ("Deployment", LONG[:50], f"shop/{LONG[:58]}x2x7k", False),
        ("CronJob", LONG[:52], f"shop/{LONG[:52]}-29345x2x7k", True),
        ("DaemonSet", LONG[:63], f"shop/{LONG[:58]}x2x7k", True),
    ],
)
def test_manifest_gets_the_peaks_of_its_own_pods(
    kind: str, name: str, pod: str, matches: bool
) -> None:
    (row,) = plan_with([workload(name, kind=kind)], peak(pod, 50)).workload_usage

    assert row.anon_bytes == (50 * MIB if matches else None)


@pytest.mark.parametrize(
    ("pod", "former", "matches"),
    [
        (
            running("web-5d8f7c9b6d-x2x7k", "ReplicaSet", "web-5d8f7c9b6d"),
            "web-7c9b6d5d8f-k2x7x",
            True,
        ),
        (running("pg-2", "Cluster", "pg"), "pg-1", True),
        (running("train-0-x2x7k", "Job", "train"), "train-0-x2x7k", True),
        (running("flow-build-1", "Workflow", "flow"), "flow-build-1", True),
        (running("flow-build-1", "Workflow", "flow"), "flow-build-2", False),
    ],
)
def test_running_pod_gets_its_own_peak_and_those_of_its_workload(
    pod: Any, former: str, matches: bool
) -> None:
    (row,) = plan_with([pod], peak(f"shop/{former}", 50)).workload_usage

    assert row.pod == (former if matches else None)


def test_static_pod_gets_only_its_own_peak_and_shares_a_row() -> None:
    pods = [running(f"etcd-{node}", "Node", node, node) for node in "ab"]
    for pod in pods:
        pod["metadata"]["annotations"] = {"kubernetes.io/config.mirror": pod["metadata"]["uid"]}

    plan = plan_with(pods, peak("shop/etcd-a", 50), peak("shop/etcd-b", 250))

    assert [item.pod for item in plan.report.failures()] == ["Pod/shop/etcd-b"]
    assert [(row.workload, row.pod) for row in plan.workload_usage] == [
        ("Pod/shop/etcd", "etcd-b")
    ]


def test_every_replica_of_a_template_is_checked() -> None:
    template = workload("db")
    template["spec"]["replicas"] = 2

    plan = plan_with([template], peak("shop/db-0", 250), colocated=True)

    assert (len(plan.report.failures()), len(plan.workload_usage)) == (2, 1)


# Coverage


@pytest.mark.parametrize(("found", "status"), [("abcd", "OK"), ("ab", "OK"), ("a", "UNKNOWN")])
def test_result_is_unknown_if_most_containers_have_no_peak(found: str, status: str) -> None:
    peaks = (peak(f"shop/{name}-0", 50) for name in found)

    report = plan_with([workload(name) for name in "abcd"], *peaks).report

    assert report.status() == status
    assert ("peaks" in skipped_checks(report)) is (found != "abcd")


def test_init_containers_and_jobs_are_only_counted_but_a_sidecar_is_named() -> None:
    init = [sized("100Mi", "300Mi", name) for name in ("fetch", "unpack", "proxy")]
    init[-1]["restartPolicy"] = "Always"
    pods = [workload("db", initContainers=init), workload("scan", kind="CronJob")]

    plan = plan_with(pods, peak("shop/db-0", 50))

    (skipped,) = (item for item in plan.report.skipped if item.check == "peaks")
    assert plan.report.status() == "OK"
    assert [name in skipped.description for name in ("proxy", "fetch", "scan")] == [
        True,
        False,
        False,
    ]
    assert plan.to_dict()["peaks"].items() >= {"containers": 5, "containersWithPeak": 1}.items()


def test_container_without_a_limit_is_listed_if_the_nodes_size_is_unknown() -> None:
    report = plan_with([workload("db", limit=None)], peak("shop/db-0", 50)).report

    assert "would-stall" in skipped_checks(report)


@pytest.mark.parametrize(
    ("config", "mib", "found", "status"),
    [
        (HALF, 50, [], "OK"),
        (HALF, 190, ["near-memory-high"], "OK"),
        (HALF, 210, ["would-stall"], "FAIL"),
        (None, 310, ["near-memory-limit"], "UNKNOWN"),
    ],
)
def test_only_container_is_compared_with_the_values_of_its_pod(
    config: Any, mib: int, found: list[str], status: str
) -> None:
    pod = workload(
        "db",
        None,
        None,
        resources=sized("100Mi", "300Mi")["resources"],
        initContainers=[sized(None, None, "setup")],
    )

    report = plan_with([pod], peak("shop/db-0", mib), config=config).report

    assert ([item.code for item in about_usage(report)], report.status()) == (found, status)
    assert "pod-level-peak" not in skipped_checks(report)


@pytest.mark.parametrize(("largest", "codes"), [(190, []), (210, ["would-stall"])])
def test_peaks_do_not_add_up_for_a_pod_but_one_alone_can_stall_it(
    largest: int, codes: list[str]
) -> None:
    containers = [sized(None, None), sized(None, None, "proxy")]
    pod = workload("db", containers=containers, resources=sized("100Mi", "300Mi")["resources"])

    plan = plan_with([pod], peak("shop/db-0", largest), peak("shop/db-0", 90, container="proxy"))

    assert [item.code for item in about_usage(plan.report)] == codes
    assert "pod-level-peak" in skipped_checks(plan.report)
    assert plan.to_dict()["peaks"]["containersWithPeak"] == 2


def test_peaks_are_not_dropped_silently_on_cgroup_v1() -> None:
    config, node = {"failCgroupV1": False}, NodeFacts(cgroup_version=1)

    plan = plan_with([workload("db")], peak("shop/db-0", 50), config=config, node=node)

    assert plan.report.status() == "UNKNOWN"


# Findings


@pytest.mark.parametrize(
    ("config", "sizes", "status", "codes"),
    [
        (HALF, [(180, 200)], "OK", []),
        (HALF, [(190, 200)], "OK", ["near-memory-high"]),
        (HALF, [(50, 201)], "UNKNOWN", ["cache-above-high"]),
        (HALF, [(190, 201)], "UNKNOWN", ["near-memory-high", "cache-above-high"]),
        (HALF, [(201, 290)], "FAIL", ["would-stall"]),
        (HALF, [(301, 301)], "UNKNOWN", ["near-memory-limit"]),
        (HALF, [(301, 301), (250, 250), (50, 50)], "FAIL", ["would-stall"]),
        (HALF, [(100, 100), (50, 250)], "UNKNOWN", ["cache-above-high"]),
        ({}, [(270, 300)], "OK", []),
        ({}, [(271, 271)], "OK", ["near-memory-limit"]),
        ({}, [(50, 301)], "OK", ["near-memory-limit"]),
        ({}, [(301, 301)], "UNKNOWN", ["near-memory-limit"]),
    ],
)
def test_worst_peak_decides_and_the_advised_limit_settles_it(
    config: Any, sizes: list[tuple[int, int]], status: str, codes: list[str]
) -> None:
    peaks = [peak(f"shop/db-{number}", *pair) for number, pair in enumerate(sizes)]

    report = plan_with([workload("db")], *peaks, config=config).report

    assert (report.status(), [item.code for item in about_usage(report)]) == (status, codes)
    limits = [edit.fields[LIMIT] for item in about_usage(report) for edit in item.advice.edits]
    assert len(limits) == len(set(codes) - {"cache-above-high"})
    for limit in limits:
        fixed = plan_with([workload("db", limit=str(limit))], *peaks, config=config)
        assert about_usage(fixed.report) == []


@pytest.mark.parametrize(("used", "is_capped"), [(210, False), (295, True)])
def test_limit_is_called_a_minimum_only_if_the_old_one_capped_the_peak(
    used: int, is_capped: bool
) -> None:
    (finding,) = plan_with([workload("db")], peak("shop/db-0", used)).report.failures()

    assert ("minimum" in finding.advice.explanation) is is_capped


def test_container_that_requests_its_limit_keeps_doing_so() -> None:
    report = plan_with([workload("db", "300Mi", "300Mi")], peak("shop/db-0", 288)).report

    (finding,) = about_usage(report)
    assert list(finding.advice.edits[0].fields.values()) == ["320Mi", "320Mi"]


def test_limit_with_a_wrong_unit_gets_no_second_fix() -> None:
    report = plan_with([workload("db", None, "512m")], peak("shop/db-0", 288)).report

    assert ([item.code for item in report.failures()], about_usage(report)) == (
        ["limit-below-page"],
        [],
    )


def test_fix_for_an_old_pod_does_not_lower_the_limit_of_the_template() -> None:
    pods = [running(name, "StatefulSet", "db") for name in ("db-0", "db-1")]
    pods[1]["spec"]["containers"] = [sized("100Mi", "1Gi")]

    (finding,) = plan_with(pods, peak("shop/db-0", 250)).report.failures()

    assert finding.advice.edits[0].fields == {LIMIT: "1Gi"}


def test_working_sets_share_one_finding_that_changes_no_pod() -> None:
    peaks = (peak(f"shop/{name}-0", 50, 290) for name in "abc")

    (finding,) = about_usage(plan_with([workload(name) for name in "abc"], *peaks).report)

    assert (finding.is_open, len(finding.symptoms), finding.advice.edits) == (True, 2, ())


# Rows and factors


def test_rows_start_with_the_tightest_and_one_does_not_hide_the_factor_of_the_others() -> None:
    sizes = {"cached": (50, 298), "small": (120, 140), "tight": (290, 290), "web": (230, 230)}
    pods = [*map(workload, sizes), workload("new"), workload("whole", "300Mi")]
    peaks = (peak(f"shop/{name}-0", *pair) for name, pair in {**sizes, "whole": (9, 9)}.items())

    plan = plan_with(pods, *peaks)

    assert [
        (row.workload.rpartition("/")[2], row.lowest_factor or row.no_factor_reason)
        for row in plan.workload_usage
    ] == [
        ("tight", "limit"),
        ("web", 0.77),  # 10% more than 230Mi is 153Mi above the request.
        ("small", 0.2),  # A little cache makes it 0.2 instead of 0.17.
        ("cached", "cache"),
        ("whole", "no-memory-high"),
        ("new", "no-usage"),
    ]
    assert [tuple(risk.values()) for risk in plan.to_dict()["factorRisks"]] == [
        *((0.5, 2, 1), (0.7, 2, 1)),
        *((0.8, 1, 1), (0.9, 1, 1), (0.95, 1, 1)),
    ]
    assert plan.usage_table is not None
    assert (plan.usage_table.best_factor, plan.usage_table.suggested_factor) == (0.77, None)


@pytest.mark.parametrize("config", [{}, HALF, {"memoryThrottlingFactor": 0.99}])
def test_best_factor_does_not_depend_on_the_planned_one(config: Any) -> None:
    peaks = peak("shop/db-0", 50, 290), peak("shop/web-0", 230)

    plan = plan_with([workload("db"), workload("web")], *peaks, config=config)

    assert plan.to_dict()["suggestedFactor"] == 0.77


def test_no_factor_is_named_if_page_cache_decides_for_all_containers() -> None:
    plan = plan_with([workload("db")], peak("shop/db-0", 50, 290))

    assert plan.to_dict()["suggestedFactor"] is None


def test_all_findings_offer_the_same_factor_which_settles_them() -> None:
    pods, peaks = (
        [workload("a"), workload("b")],
        [peak("shop/a-0", 210), peak("shop/b-0", 230, 260)],
    )

    (offer,) = {item.advice.alternative for item in plan_with(pods, *peaks).report.failures()}

    assert offer is not None
    assert offer.edit is not None
    assert offer.edit.fields == {"memoryThrottlingFactor": 0.8}
    assert about_usage(plan_with(pods, *peaks, config=offer.edit.fields).report) == []


def unlimited_on(node: str) -> dict[str, Any]:
    pod = running("db-0", "StatefulSet", "db", node)
    pod["spec"]["containers"] = [sized(None, None)]
    return pod


@pytest.mark.parametrize(
    ("pod", "stalls"),
    [
        (workload("db", None, None, "DaemonSet"), True),
        (workload("db", None, None), True),
        (workload("db", None, None, nodeSelector={"size": "large"}), False),
        (workload("db", "3Gi", None), False),
        (unlimited_on("small"), True),
        (unlimited_on("large"), False),
    ],
)
def test_container_without_a_limit_has_the_row_of_the_smallest_node_that_it_can_run_on(
    pod: Any, stalls: bool
) -> None:
    nodes = [{"apiVersion": "v1", "kind": "Node"} | node_object(n) for n in ("large", "small")]
    nodes[0]["metadata"]["labels"] = {"size": "large"}
    nodes[1]["status"]["capacity"]["memory"] = "2Gi"

    plan = plan_with([*nodes, pod], peak("shop/db-x2x7k", 1500), peak("shop/db-0", 1500))

    assert [row.high_bytes == 1024 * MIB for row in plan.workload_usage] == [stalls]
    assert [item.code for item in plan.report.failures()] == (["would-stall"] if stalls else [])


# A cluster


def status_with(
    readings: Mapping[str, int], *peaks: Series, last_limit: str = "300Mi"
) -> ClusterStatus:
    """Preview HALF for one replica on each node, which now uses the given MiB."""
    pods = [running(f"db-{n}", "StatefulSet", "db", node) for n, node in enumerate(readings)]
    pods[-1]["spec"]["containers"] = [sized("100Mi", last_limit)]
    usage = {
        node: NodeUsage(readings={(f"db-{number}", "app"): Usage(mib * MIB, mib * MIB)})
        for number, (node, mib) in enumerate(readings.items())
    }
    return cluster_status(
        [parse_node(node_object(name)) for name in readings],
        {name: {"kubeletconfig": {"maxPods": 9}} for name in readings},
        pods,
        proposal=Proposal(patch=HALF),
        usage=usage,
        peaks=parse_peaks(response(*peaks), "peaks") if peaks else None,
    )


@pytest.mark.parametrize(
    ("now", "past", "words"),
    [
        (50, peak("shop/db-7", 250), {"peak", "db-7)"}),
        (250, peak("shop/db-7", 50), {"reading", "db-0)"}),
        (250, peak("shop/db-7", 900), {"reading", "db-0)"}),
        (250, peak("mail/db-0", 50), {"reading", "db-0)"}),
        (320, peak("shop/db-7", 900), {"reading", "db-0)"}),  # Both are above the limit.
    ],
)
def test_worse_of_a_reading_and_a_peak_counts(now: int, past: Series, words: set[str]) -> None:
    report = status_with({"a": now}, past).report

    (finding,) = report.failures()
    assert words <= set(finding.message.split())
    assert bool(report.unchecked) == (past[0]["metric"]["namespace"] == "mail")


@pytest.mark.parametrize("readings", [{"a": 290, "b": 260}, {"a": 190, "b": 290}])
def test_replicas_on_several_nodes_get_one_limit_and_one_row(readings: dict[str, int]) -> None:
    status = status_with(readings)

    edits = {repr(edit) for item in about_usage(status.report) for edit in item.advice.edits}
    assert len(edits) == 1
    assert about_usage(status.report)[0].advice.edits[0].fields == {LIMIT: "539Mi"}
    assert [row["anonBytes"] for row in status.to_dict()["workloadUsage"]] == [290 * MIB]


def test_fix_does_not_lower_the_limit_that_a_rollout_has_reached_on_another_node() -> None:
    (finding,) = status_with({"a": 250, "b": 250}, last_limit="1Gi").report.failures()

    assert finding.advice.edits[0].fields == {LIMIT: "1Gi"}
