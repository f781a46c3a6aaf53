"""Tests for the containers that the status of a cluster finds stalled."""

import json
import re
from typing import Any, NamedTuple

import pytest

from memqos.errors import InputError, NodeRequestError
from memqos.manifests.node import NodeFacts, parse_node
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import ClusterStatus, Proposal
from memqos.memory_qos.plan.node.what_if import WhatIf
from memqos.memory_qos.plan.usage.peaks import parse_peaks
from memqos.memory_qos.plan.usage.readings import parse_summary
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Status
from memqos.reporting.suppressions import IgnoreRule
from tests.support.cluster.objects import pod_object
from tests.support.cluster.screens import screen_lines
from tests.support.commands.program import CommandResult
from tests.support.memory_qos.go_limit import from_limit
from tests.support.memory_qos.peaks import peak, response
from tests.support.paths import DATA


MIB = 1 << 20
CAPTURES = DATA / "inputs" / "real-stalls"
LIMIT = "containers[app].resources.limits.memory"
LIVELOCK, WOULD_STALL, PRESSURE, CACHE = CODES = (
    "livelock-suspected",
    "would-stall",
    "pressure",
    "cache-above-high",
)


class Reading(NamedTuple):
    """Sizes in MiB, and the pressure over 10 and 60 seconds. With 0.9, memory.high is 924Mi."""

    anon: float
    working_set: float
    total: float
    waiting: tuple[float, float] | None = (0, 0)

    def stats(self, uid: str) -> dict[str, Any]:
        """Return a pod in the Summary."""
        names = "rssBytes", "workingSetBytes", "usageBytes"
        memory: dict[str, Any] = {
            name: int(size * MIB) for name, size in zip(names, self[:3], strict=True)
        }
        if self.waiting:
            some = dict(zip(("avg10", "avg60"), self.waiting, strict=True))
            memory["psi"] = {"some": some, "full": {"avg10": 0, "avg60": 0}}
        containers = [{"name": "app", "memory": memory}]
        return {"podRef": {"uid": uid}, "memory": memory, "containers": containers}


STUCK = Reading(930, 930, 931, (60, 60))
IDLE = Reading(50, 50, 50)


def make_pod(name: str, node: str = "a", limit: str = "1Gi") -> dict[str, Any]:
    pod = pod_object(f"shop/{name}", node, "24Mi", limit, name.partition("-")[0])
    pod["metadata"]["uid"] = name
    return pod


def evaluate(
    summary: object, factor: float | None = 0.9, pods: Any = None, **options: Any
) -> ClusterStatus:
    """Evaluate one node. `summary` is the response, an error, or the reading of its only pod."""
    if isinstance(summary, Reading):
        summary = {"pods": [summary.stats("web")]}
    usage = summary if isinstance(summary, Exception) else parse_summary(summary)
    node = NodeFacts(name="a", kubelet_version="v1.37.0", kernel="6.12.9", capacity_bytes=16 << 30)
    config = {"memoryThrottlingFactor": factor} if factor else {"maxPods": 110}
    configz = {"a": {"kubeletconfig": config}}
    pods = pods or [make_pod("web")]
    return cluster_status([node], configz, pods, usage={"a": usage}, **options)


def about_usage(status: ClusterStatus) -> list[Finding]:
    return [item for item in status.report.findings if item.code in CODES]


def advised_limit(finding: Finding) -> object:
    return next((edit.fields[LIMIT] for edit in finding.advice.edits), None)


@pytest.mark.parametrize(
    ("capture", "expected", "result"),
    [
        ("stalled", {"heap": LIVELOCK, "scratchpad": LIVELOCK}, Status.FAIL),
        ("mixed", {"heap": LIVELOCK, "scratchpad": PRESSURE}, Status.FAIL),
        ("restarted", {}, Status.OK),
        ("before", {}, Status.OK),
        ("before-mglru", {}, Status.OK),
    ],
)
def test_real_stalls_are_named_and_healthy_page_cache_is_not(
    capture: str, expected: dict[str, str], result: Status
) -> None:
    node, pods, summary = (
        json.loads((CAPTURES / capture / f"{name}.json").read_text())
        for name in ("node", "pods", "summary")
    )
    configz = {"node-1": json.loads((CAPTURES / "configz.json").read_text())}

    status = cluster_status(
        [parse_node(node)], configz, pods["items"], usage={"node-1": parse_summary(summary)}
    )

    assert {item.about.name: item.code for item in about_usage(status)} == expected
    assert (status.report.status(), status.report.skipped) == (result, ())
    assert CommandResult(0, json.dumps(status.to_dict()), "").json["status"] == result


@pytest.mark.parametrize(
    ("factor", "reading", "code", "limit", "result"),
    [
        (0.9, Reading(930, 930, 931, (10.1, 0)), LIVELOCK, "1135Mi", Status.FAIL),
        (0.9, Reading(1023, 1023, 1024, (60, 60)), LIVELOCK, "1248Mi", Status.FAIL),
        (0.9, Reading(50, 940, 941, (90, 90)), LIVELOCK, "1147Mi", Status.FAIL),  # tmpfs
        (0.9, Reading(50, 1022, 1022.9, (90, 90)), LIVELOCK, "1247Mi", Status.FAIL),
        (0.9, Reading(930, 930, 931, (10, 90)), WOULD_STALL, "1135Mi", Status.FAIL),
        (0.9, Reading(930, 930, 931, None), WOULD_STALL, "1135Mi", Status.FAIL),
        (0.9, Reading(50, 500, 924, (30, 30)), PRESSURE, "2Gi", Status.OK),
        (0.9, Reading(50, 935, 935, (30, 30)), PRESSURE, "2Gi", Status.OK),
        # Page cache fills the limit, so the container is older than the factor.
        (0.9, Reading(50, 1000, 1023, (30, 30)), PRESSURE, "2Gi", Status.OK),
        (None, Reading(1010, 1015, 1023, (99, 99)), PRESSURE, "2Gi", Status.OK),
        (0.9, Reading(50, 50, 50, (30, 30)), PRESSURE, None, Status.OK),
        (0.9, Reading(50, 940, 941, None), CACHE, None, Status.UNKNOWN),
    ],
)
def test_first_matching_rule_gives_the_only_finding(
    factor: float | None, reading: Reading, code: str, limit: str | None, result: Status
) -> None:
    status = evaluate(reading, factor)

    assert [(item.code, advised_limit(item)) for item in about_usage(status)] == [(code, limit)]
    assert status.report.status() is result
    assert "shop/web" in screen_lines(status)[0]


@pytest.mark.parametrize(
    "reading",
    [
        Reading(50, 500, 924, (30, 10)),
        Reading(50, 500, 924, (10, 30)),
        Reading(50, 1000, 1010),
        Reading(900, 900, 900),  # Only a preview or a peak judges the headroom.
        Reading(50, 935, 935, None),
        Reading(50, 1000, 1023, None),
    ],
)
def test_page_cache_and_brief_pressure_are_not_reported(reading: Reading) -> None:
    status = evaluate(reading)

    assert screen_lines(status)[0].startswith("OK:")
    assert status.usage_table is None


@pytest.mark.parametrize(
    ("total", "words"), [(924, ["memory.high"]), (1023, ["limit"]), (500, [])]
)
def test_warning_names_only_the_bound_that_the_usage_is_near(total: int, words: list[str]) -> None:
    (finding,) = about_usage(evaluate(Reading(50, 50, total, (30, 30))))

    assert re.findall(r"memory\.high|limit", finding.message) == words
    assert ("memqos doctor" in finding.advice.explanation) == (not words)


@pytest.mark.parametrize("reading", [STUCK, Reading(930, 930, 931), Reading(50, 940, 941, None)])
def test_finding_says_that_an_older_container_can_have_another_value(reading: Reading) -> None:
    (finding,) = about_usage(evaluate(reading))

    assert "older container" in finding.message


def test_advised_limit_ends_the_finding() -> None:
    (finding,) = about_usage(evaluate(STUCK))

    resized = make_pod("web", limit=str(advised_limit(finding)))

    assert about_usage(evaluate(Reading(930, 930, 931), pods=[resized])) == []


def test_fix_for_a_go_program_also_sets_its_limit() -> None:
    pod = make_pod("web")
    pod["spec"]["containers"][0]["env"] = [from_limit()]

    (finding,) = about_usage(evaluate(STUCK, pods=[pod]))

    assert finding.codes == (LIVELOCK, "go-limit-above-high")
    assert any("GOMEMLIMIT" in field for field in finding.advice.edits[0].fields)


def test_new_container_on_a_node_that_measures_pressure_is_not_in_doubt() -> None:
    summary = {"pods": [Reading(50, 940, 941, None).stats("web"), IDLE.stats("db")]}

    status = evaluate(summary, pods=[make_pod("web"), make_pod("db")])

    assert (about_usage(status), status.report.skipped) == ([], ())


@pytest.mark.parametrize(
    ("factor", "summary"),
    [
        (0.9, {"node": {"cpu": {"psi": {"some": {"total": 0}}}}, "pods": [IDLE.stats("web")]}),
        (0.9, IDLE._replace(waiting=None)),
        (0.9, {"pods": [IDLE.stats("web") | {"containers": None}]}),
        (None, NodeRequestError("stats/summary", "timed out", "timed out")),
    ],
)
def test_node_that_measures_no_pressure_is_named(factor: float | None, summary: object) -> None:
    status = evaluate(summary, factor)

    (skipped,) = status.report.skipped
    assert (skipped.needs, skipped.description.split()[-1]) == (MissingInput.PRESSURE, "a")
    assert status.report.status() is Status.OK


def test_node_that_throttles_is_unknown_without_a_summary() -> None:
    status = evaluate(NodeRequestError("stats/summary", "timed out", "timed out"))

    text = " ".join(screen_lines(status))
    assert (status.report.status(), status.report.skipped) == (Status.UNKNOWN, ())
    assert re.search("node a: stats/summary: timed out.*--timeout", text, re.IGNORECASE)


@pytest.mark.parametrize("percent", ["90", None, float("nan"), -1, []])
def test_malformed_pressure_is_refused(percent: Any) -> None:
    with pytest.raises(InputError):
        parse_summary({"pods": [Reading(1, 1, 1, (percent, 0)).stats("web")]})


def test_preview_that_ends_a_stall_passes() -> None:
    status = evaluate(
        Reading(770, 771, 772, (90, 90)), 0.7, proposal=Proposal(what_if=WhatIf(factor=0.95))
    )

    assert (about_usage(status), status.report.status()) == ([], Status.OK)


def test_stall_gets_the_limit_that_a_higher_peak_needs() -> None:
    peaks = parse_peaks(response(peak("shop/web-5d8f7c9b6-x2x7k", 1000)), "peaks")

    status = evaluate(STUCK, peaks=peaks)

    assert [(item.code, advised_limit(item)) for item in about_usage(status)] == [
        (LIVELOCK, "1220Mi")
    ]


@pytest.mark.parametrize(
    ("reading", "peak_mib", "code", "is_accepted"),
    [
        (Reading(50, 50, 50, (30, 30)), 50, PRESSURE, True),
        (IDLE, 1000, WOULD_STALL, True),
        (IDLE, 900, "near-memory-high", True),
        (Reading(930, 930, 931), 1000, WOULD_STALL, False),
        (STUCK, 1000, LIVELOCK, False),
    ],
)
def test_rules_accept_pressure_and_peaks_but_no_present_stall(
    reading: Reading, peak_mib: int, code: str, *, is_accepted: bool
) -> None:
    peaks = parse_peaks(response(peak("shop/web-5d8f7c9b6-x2x7k", peak_mib)), "peaks")
    rule = IgnoreRule(
        code=code, reason="known", source=".memqos.yaml", pattern="Deployment/shop/web"
    )

    report = evaluate(reading, peaks=peaks, ignore_rules=(rule,)).report

    assert [item.code for item in report.suppressed] == [code] * is_accepted
    assert (code in [item.code for item in report.findings]) != is_accepted


def test_container_that_is_above_memory_high_now_precedes_one_whose_peak_is() -> None:
    peaks = response(peak("shop/ads-5d8f7c9b6-x2x7k", 1000), peak("shop/web-5d8f7c9b6-x2x7k", 50))
    summary = {"pods": [IDLE.stats("ads"), Reading(930, 930, 931).stats("web")]}

    status = evaluate(
        summary, pods=[make_pod("ads"), make_pod("web")], peaks=parse_peaks(peaks, "")
    )

    assert "shop/web" in screen_lines(status)[0]


def test_stall_at_the_memory_high_of_a_pod_is_reported_once() -> None:
    pod = make_pod("web")
    pod["spec"]["resources"] = pod["spec"]["containers"][0].pop("resources")

    status = evaluate(STUCK, pods=[pod])

    assert [(item.code, item.container) for item in about_usage(status)] == [(LIVELOCK, None)]


def test_every_stalled_workload_is_on_the_screen_with_its_limit() -> None:
    names = [f"app{number}" for number in range(30)]

    status = evaluate({"pods": list(map(STUCK.stats, names))}, pods=list(map(make_pod, names)))

    text = "\n".join(screen_lines(status))
    assert set(re.findall(r"suspected\] Deployment/shop/(\w+)", text)) == set(names)
    assert text.count(LIMIT) == len(names)
