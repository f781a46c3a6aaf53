"""Tests that no peak is dropped in silence, and that an OK claims no more than the peaks show."""

import random
import re
from typing import Any

import pytest

from memqos import Plan, plan_cgroups
from memqos.formats.timestamps import format_timestamp
from memqos.manifests.node import parse_node
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import ClusterStatus, Proposal
from memqos.memory_qos.plan.usage.peaks import parse_peaks
from memqos.memory_qos.plan.usage.readings import NodeUsage, Usage
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from tests.support.cluster.objects import node_object, pod_object
from tests.support.cluster.screens import screen_lines
from tests.support.memory_qos.peaks import MIB, TIME, peak, response, workload


HALF = {"memoryThrottlingFactor": 0.5}  # With 100Mi and 300Mi, memory.high is 200Mi.
DB = peak("shop/db-0", 50)


def make_pod(name: str, kind: str = "", owner: str = "", phase: str = "Running") -> dict[str, Any]:
    pod = {"apiVersion": "v1", "kind": "Pod"} | pod_object(f"shop/{name}", "a", "100Mi", "300Mi")
    pod["metadata"]["uid"] = name
    if kind:
        reference = {"apiVersion": "v1", "kind": kind, "name": owner, "uid": "o"}
        pod["metadata"]["ownerReferences"] = [reference | {"controller": True}]
    return pod | {"status": {"phase": phase}}


def cron_run(minute: int, limit: str = "300Mi") -> dict[str, Any]:
    pod = make_pod(f"scan-{minute}-x2x7k", "Job", f"scan-{minute}", "Succeeded")
    pod["metadata"]["creationTimestamp"] = format_timestamp(minute * 60 * 10**9)
    pod["spec"]["containers"][0]["resources"]["limits"]["memory"] = limit
    return pod


def scaled_to_zero(name: str, *, is_exported: bool = True) -> dict[str, Any]:
    manifest = workload(name)
    manifest["metadata"] |= {"uid": name} if is_exported else {}
    manifest["spec"]["replicas"] = 0
    return manifest


def plan_with(pods: Any, *peaks: Any, hours: int = 168, **options: Any) -> Plan:
    return plan_cgroups(HALF, pods=pods, peaks=response(*peaks, hours=hours), **options)


def status_with(pods: Any, *peaks: Any, hours: int = 168, **options: Any) -> ClusterStatus:
    return cluster_status(
        [parse_node(node_object("a"))],
        {"a": {"kubeletconfig": HALF}},
        pods,
        peaks=parse_peaks(response(*peaks, hours=hours), "peaks"),
        **options,
    )


ROUTES = pytest.mark.parametrize("check", [plan_with, status_with])


def with_code(report: Report, code: str) -> list[Finding]:
    return [item for item in report.findings if item.code == code]


def named_peaks(report: Report) -> list[str]:
    lines = (item.description for item in report.skipped if item.check == "unmatched-peaks")
    return re.findall(r"\S+ \(.*?\)", "".join(lines))


@ROUTES
@pytest.mark.parametrize(("newest_limit", "stalls"), [("300Mi", 1), ("1Gi", 0)])
def test_cron_job_is_judged_once_by_its_newest_pod(
    check: Any, newest_limit: str, stalls: int
) -> None:
    pods = [cron_run(29000002, newest_limit), cron_run(29000001), cron_run(29000000)]

    result = check([make_pod("db-0"), *pods], DB, peak("shop/scan-28999000-bcdfg", 250))

    assert len(with_code(result.report, "would-stall")) == stalls
    assert [row["workload"] for row in result.to_dict()["workloadUsage"]].count(
        "CronJob/shop/scan"
    ) == 1
    assert not any("29000002" in note.message for note in result.report.notes)


@pytest.mark.parametrize("is_exported", [False, True])
@pytest.mark.parametrize(("mib", "status"), [(50, "OK"), (250, "FAIL")])
def test_workload_that_is_scaled_to_zero_is_judged_but_takes_no_room(
    mib: int, status: str, *, is_exported: bool
) -> None:
    manifest = scaled_to_zero("db", is_exported=is_exported)

    plan = plan_with([manifest], peak("shop/db-0", mib), colocated=True)

    assert (plan.report.status(), plan.burstable_bytes) == (status, 0)
    assert "pod-values" not in [item.check for item in plan.report.skipped]


@ROUTES
@pytest.mark.parametrize("owner", [(), ("Job", "once"), ("ReplicaSet", "once")])
def test_finished_pod_that_may_never_run_again_is_only_named(check: Any, owner: Any) -> None:
    finished = make_pod("once-x2x7k", *owner, phase="Succeeded")

    report = check([make_pod("db-0"), finished], DB, peak("shop/once-x2x7k", 250)).report

    assert (report.status(), named_peaks(report)) == ("OK", ["shop/once (app, 250Mi)"])


@ROUTES
def test_largest_unmatched_peaks_are_named_unless_the_input_lacks_their_namespace(
    check: Any,
) -> None:
    others = [peak(f"shop/job{mib}-0", mib) for mib in range(1, 8)]
    injected, foreign = peak("shop/db-0", 90, container="proxy"), peak("mail/relay-0", 900)

    result = check([make_pod("db-0")], DB, injected, foreign, *others)

    assert named_peaks(result.report)[:2] == ["shop/db (proxy, 90Mi)", "shop/job7 (app, 7Mi)"]
    assert (result.report.status(), result.to_dict()["peaks"]["unmatchedContainers"]) == ("OK", 9)


def test_jobs_alone_are_unknown_if_none_has_a_peak() -> None:
    assert plan_with([workload("scan", kind="CronJob")], DB).report.status() == "UNKNOWN"


def test_reading_is_no_peak_and_the_screen_names_the_missing_namespace() -> None:
    usage = {"a": NodeUsage(readings={("db-0", "app"): Usage(MIB, MIB)})}

    status = status_with(
        [make_pod("db-0")], peak("mail/db-0", 50), usage=usage, proposal=Proposal(patch=HALF)
    )

    assert (status.report.status(), status.to_dict()["suggestedFactor"]) == ("UNKNOWN", None)
    assert re.search(r"\(shop\).* plan-cgroups\s+-n", " ".join(screen_lines(status)))


@ROUTES
@pytest.mark.parametrize(("hours", "warnings"), [(0, 1), (22, 1), (23, 0)])
def test_period_below_a_day_gives_a_warning(check: Any, hours: int, warnings: int) -> None:
    report = check([make_pod("db-0")], DB, hours=hours).report

    assert (len(with_code(report, "missed-peak")), report.status()) == (warnings, "OK")


@pytest.mark.parametrize(
    ("check", "others"), [(plan_with, []), (plan_with, [workload("db")]), (status_with, [])]
)
@pytest.mark.parametrize(("days_ago", "warnings"), [(6, 1), (8, 0)])
def test_kill_during_the_period_gives_a_warning_without_a_size(
    check: Any, others: Any, days_ago: int, warnings: int
) -> None:
    pod = make_pod("db-0", "StatefulSet", "db")
    kill = {
        "reason": "OOMKilled",
        "finishedAt": format_timestamp((TIME - days_ago * 86400) * 10**9),
    }
    pod["status"]["containerStatuses"] = [{"name": "app", "lastState": {"terminated": kill}}]

    result = check([pod, *others], DB)

    fixes = [item.advice for item in with_code(result.report, "missed-peak")]
    assert [(fix.edits, "explain-oom" in str(fix.commands[0])) for fix in fixes] == [
        ((), True)
    ] * warnings
    assert (result.report.status(), result.to_dict()["suggestedFactor"]) == ("OK", 0.7)


@ROUTES
def test_row_ends_with_its_result_and_its_advised_limit(check: Any) -> None:
    peaks = peak("shop/a-0", 290), peak("shop/b-0", 50, 290), peak("shop/c-0", 40)

    rows = check([make_pod(f"{name}-0") for name in "abcd"], *peaks).to_dict()["workloadUsage"]

    assert [list(row.values())[-2:] for row in rows] == [
        ["would-stall", 539 * MIB],
        ["cache-above-high", None],
        ["ok", None],
        [None, None],
    ]


def random_input(rng: random.Random) -> tuple[list[Any], list[Any]]:
    """Return objects of each kind, and the peaks of their pods and of others."""
    objects, peaks = [make_pod("db-0")], []
    for name in rng.sample(["ant", "bee", "cat", "dog", "eel", "fox", "gnu"], rng.randint(1, 7)):
        pod, manifest = rng.choice([
            (f"{name}-0", workload(name)),
            (f"{name}-0", scaled_to_zero(name)),
            (f"{name}-0", scaled_to_zero(name, is_exported=False)),
            (f"{name}-1", make_pod(f"{name}-0", "StatefulSet", name)),
            (f"{name}-29000000-bcdfg", make_pod(f"{name}-x", "Job", f"{name}-29000009", "Failed")),
            (f"{name}-x2x7k", make_pod(f"{name}-x2x7k", "Job", name, "Succeeded")),
            (f"{name}-0", None),
        ])  # fmt: skip
        objects += [manifest] if manifest else []
        namespace = rng.choice(["shop", "shop", "shop", "mail"])
        for container in rng.sample(["app", "proxy"], rng.randint(1, 2)):
            mib = rng.choice([50, 190, 250, 400])
            peaks.append(peak(f"{namespace}/{pod}", mib, None, container))
    return objects, peaks


@pytest.mark.parametrize("seed", range(40))
def test_each_peak_is_judged_or_counted_and_one_more_never_ends_a_failure(seed: int) -> None:
    rng = random.Random(seed)
    objects, peaks = random_input(rng)
    colocated = rng.random() < 0.5

    plans = [
        plan_with(objects, DB, *peaks[:count], colocated=colocated)
        for count in range(len(peaks) + 1)
    ]

    for count, plan in enumerate(plans, start=1):
        coverage = plan.to_dict()["peaks"]
        assert coverage["containersWithPeak"] + coverage["unmatchedContainers"] == count
    failures = [plan.report.status() == "FAIL" for plan in plans]
    assert failures == sorted(failures)
