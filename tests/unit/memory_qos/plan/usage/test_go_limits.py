"""Tests for the warning about GOMEMLIMIT in a container whose usage is known."""

from typing import Any

import pytest

from memqos import NodeFacts, plan_cgroups
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import ClusterStatus, Proposal
from memqos.memory_qos.plan.usage.peaks import parse_peaks
from memqos.memory_qos.plan.usage.readings import NodeUsage, Usage
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Report, Status
from tests.support.cluster.objects import pod_object
from tests.support.memory_qos.go_limit import CODE, from_limit, go_controller, literal
from tests.support.memory_qos.peaks import peak, response
from tests.support.memory_qos.plans import FACTOR, resources, set_field


MIB = 1 << 20
LIMIT = "containers[manager].resources.limits.memory"
VALUE = "containers[manager].env[GOMEMLIMIT].value"


def with_peak(workload: Any, mebibytes: int, pod: str = "sync-5d8f7c9b6d-x2x7k") -> Report:
    peaks = response(peak(f"default/{pod}", mebibytes, container="manager"))
    return plan_cgroups(FACTOR, pods=workload, peaks=peaks).report


def about_containers(report: Report) -> list[Finding]:
    return [item for item in report.findings if item.container and item.severity != "info"]


def codes(report: Report) -> list[tuple[str, ...]]:
    return [tuple(finding.codes) for finding in about_containers(report)]


# memory.high is 928Mi, which leaves headroom for up to 843Mi.
@pytest.mark.parametrize(
    ("mebibytes", "expected"),
    [
        (200, []),
        (843, []),
        (844, [("near-memory-high", CODE)]),
        (950, [("would-stall", CODE)]),
    ],
)
def test_only_a_peak_with_headroom_ends_the_warning(mebibytes: int, expected: Any) -> None:
    assert codes(with_peak(go_controller(), mebibytes)) == expected


def test_peak_of_another_workload_does_not_end_the_warning() -> None:
    assert codes(with_peak(go_controller(), 200, "other-5d8f7c9b6d-x2x7k")) == [(CODE,)]


@pytest.mark.parametrize(("sidecars", "expected"), [([], []), ([{"name": "proxy"}], [(CODE,)])])
def test_peak_shows_no_headroom_below_a_shared_memory_high(sidecars: Any, expected: Any) -> None:
    workload = go_controller(resources={})
    spec = workload["spec"]["template"]["spec"]
    spec |= {"resources": resources("64Mi", "1Gi"), "containers": spec["containers"] + sidecars}

    assert codes(with_peak(workload, 200)) == expected


@pytest.mark.parametrize(
    ("variable", "value"),
    [(from_limit(), "993MiB"), (literal("2GiB"), "993MiB"), (literal("1000MiB"), None)],
)
def test_one_fix_sets_the_limit_and_a_go_limit_that_suits_it(
    variable: Any, value: str | None
) -> None:
    workload = go_controller(env=[variable])
    report = with_peak(workload, 950)

    (edit,) = {edit for item in expand_findings(report.findings) for edit in item.advice.edits}
    for path, new in edit.fields.items():
        set_field(workload["spec"]["template"]["spec"], path, new)

    assert (edit.fields[LIMIT], edit.fields.get(VALUE)) == ("1155Mi", value)
    assert codes(with_peak(workload, 950)) == []
    assert codes(plan_cgroups(FACTOR, pods=workload).report) == []


def test_warning_that_is_part_of_another_finding_can_still_fail_the_check() -> None:
    report = with_peak(go_controller(), 850)

    assert (report.status(), report.status([CODE])) == (Status.OK, Status.FAIL)


def status_with_readings(readings: list[tuple[str, int]], peaks: Any = None) -> ClusterStatus:
    """Preview the factor for the replicas of one workload, each with its node and its MiB."""
    pods = []
    usage: dict[str, dict[tuple[str, str | None], Usage]] = {}
    for number, (node, mebibytes) in enumerate(readings):
        pod = pod_object(f"flux/sync-{number}", node, "64Mi", "1Gi", "sync")
        pod["metadata"]["uid"] = str(number)
        pod["spec"]["containers"][0]["env"] = [from_limit()]
        pods.append(pod)
        usage.setdefault(node, {})[str(number), "app"] = Usage(mebibytes * MIB, mebibytes * MIB)
    return cluster_status(
        [
            NodeFacts(name=name, kubelet_version="v1.37.0", capacity_bytes=8 << 30)
            for name in usage
        ],
        {name: {"kubeletconfig": {"maxPods": 9}} for name in usage},
        pods,
        proposal=Proposal(patch=FACTOR),
        usage={name: NodeUsage(readings=items) for name, items in usage.items()},
        peaks=peaks and parse_peaks(peaks, "peaks"),
    )


def test_one_reading_is_no_peak() -> None:
    peaks = response(peak("flux/sync-0", 200))

    assert codes(status_with_readings([("a", 200)]).report) == [(CODE,)]
    assert codes(status_with_readings([("a", 200)], peaks).report) == []


@pytest.mark.parametrize("nodes", ["aaa", "abc"])
def test_replicas_with_different_usage_get_one_fix(nodes: str) -> None:
    status = status_with_readings(list(zip(nodes, (200, 850, 950), strict=True)))

    findings = list(expand_findings(about_containers(status.report)))
    fixes = {tuple(edit.fields.values()) for item in findings for edit in item.advice.edits}
    assert fixes == {("1155Mi", "993MiB", None)}
    assert (CODE,) not in codes(status.report)
