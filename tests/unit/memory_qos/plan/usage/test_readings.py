"""Tests for previews with measured usage, and for the convergence of advice."""

import json
from collections.abc import Mapping
from random import Random
from typing import Any

import pytest
from attrs import evolve

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.errors import HostIOError, InputError
from memqos.manifests.node import parse_node
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import Proposal
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.change.comparison import compare_plans
from memqos.memory_qos.plan.usage.checks import preview_usage
from memqos.memory_qos.plan.usage.readings import (
    NodeUsage,
    Usage,
    parse_summary,
    usage_from_cgroups,
)
from memqos.reporting.rules import Severity
from tests.support.cluster.objects import node_object, pod_object
from tests.support.memory_qos.plans import (
    FACTOR,
    GUARANTEED,
    ON,
    SWAP,
    SYSTEM,
    TIERED,
    follow,
    plan_of,
    planned,
    pod,
    resources,
)
from tests.support.paths import ROOT


MIB = 1 << 20
HALF = {"memoryThrottlingFactor": 0.5}
LIMIT = "containers[c0].resources.limits.memory"
WEB = pod(resources("100Mi", "300Mi"))  # memory.high is 200Mi with HALF.


def measured(plan: Plan, anon: int, total: int | None = None, **options: Any) -> Plan:
    """Preview a plan whose pod and containers each use the given number of Mi."""
    usage = Usage((total or anon) * MIB, anon * MIB)
    readings = {("u", name): usage for name in (None, "c0", "c1")}
    plan = evolve(plan, pods=tuple(evolve(item, uid="u") for item in plan.pods))
    return preview_usage(plan, NodeUsage(readings=readings), **options)


def usage_fixes(plan: Plan) -> dict[str, Mapping[str, object]]:
    """Return the fields that the fix for each usage finding sets, by code."""
    return {
        item.code: {key: value for edit in item.advice.edits for key, value in edit.fields.items()}
        for item in plan.report.findings
        if "anon_bytes" in item.evidence
    }


@pytest.mark.parametrize(
    ("anon", "total", "expected", "factor"),
    [
        (150, 200, {}, 0.33),
        (150, 280, {"cache-above-high": {}}, 0.33),
        (150, 201, {"cache-above-high": {}}, 0.33),
        (181, 181, {}, 0.5),  # 10% more is 199.1Mi.
        (182, 182, {"near-memory-high": {LIMIT: "301Mi"}}, 0.51),
        (201, 201, {"would-stall": {LIMIT: "343Mi"}}, 0.61),
        (270, 270, {"would-stall": {LIMIT: "495Mi"}}, 0.99),
        (272, 272, {"would-stall": {LIMIT: "499Mi"}}, None),  # 1.0 would end throttling.
        (190, 280, {"near-memory-high": {LIMIT: "319Mi"}}, 0.55),
        (200, 200, {"near-memory-high": {LIMIT: "341Mi"}}, 0.61),
        (250, 250, {"would-stall": {LIMIT: "451Mi"}}, 0.88),
        (290, 290, {"would-stall": {LIMIT: "539Mi"}}, None),
    ],
)
def test_usage_is_compared_with_the_planned_high(
    anon: int, total: int, expected: Any, factor: float | None
) -> None:
    plan = measured(planned(HALF, WEB), anon, total)

    assert usage_fixes(plan) == expected
    assert plan.usage is not None
    assert plan.workload_usage[0].lowest_factor == factor
    assert plan.usage.suggested_factor == (factor and max(factor, 0.7))
    assert bool(plan.report.failures()) == ("would-stall" in expected)


@pytest.mark.parametrize(
    ("swap_gib", "code"),
    [(16, "near-memory-high"), (8, "near-memory-high"), (7, "would-stall"), (1, "would-stall")],
)
def test_container_stalls_unless_its_swap_limit_covers_the_excess(
    swap_gib: int, code: str
) -> None:
    """With 8Gi of swap on a 16Gi node, a request of 100Mi gets exactly the missing 50Mi."""
    plan = planned(HALF | SWAP, WEB, swap_bytes=swap_gib << 30)

    assert list(usage_fixes(measured(plan, 250))) == [code]


def test_factor_one_never_stalls_even_if_the_limit_is_not_a_whole_page() -> None:
    plan = planned({"memoryThrottlingFactor": 1.0}, pod(resources("64M", "250M")))

    assert [item.code for item in measured(plan, 238).report.findings] == ["near-memory-limit"]


def test_pod_level_high_is_compared_with_the_usage_of_the_pod() -> None:
    plan = measured(planned(HALF, pod({}, resources=resources("100Mi", "300Mi"))), 250)

    assert [(item.code, item.container) for item in plan.report.failures()] == [
        ("would-stall", None)
    ]


@pytest.mark.parametrize(
    ("usage", "needs"), [(None, "usage"), (NodeUsage(readings={}), "container-usage")]
)
def test_missing_usage_is_a_skipped_check(usage: NodeUsage | None, needs: str) -> None:
    plan = preview_usage(planned(HALF, WEB), usage)

    assert ("would-stall", needs) in [(item.check, item.needs) for item in plan.report.skipped]
    assert plan.usage is None


def test_burstable_pod_inherits_memory_min_from_kubepods() -> None:
    plan = measured(planned(TIERED, WEB), 80, 250, current=planned({}, WEB))

    assert plan.usage is not None
    assert plan.usage.to_dict() == {
        "suggestedFactor": None,
        "neverReclaimedBytes": {"before": 0, "after": 100 * MIB},
        "spreadBytes": 100 * MIB,
    }


@pytest.mark.parametrize(("kernel", "code"), [(10, "near-memory-high"), (201, "would-stall")])
def test_swap_does_not_excuse_kernel_memory(kernel: int, code: str) -> None:
    usage = Usage(210 * MIB, 210 * MIB, unswappable_bytes=kernel * MIB)
    plan = planned(HALF | SWAP, WEB, swap_bytes=8 << 30)
    plan = evolve(plan, pods=(evolve(plan.pods[0], uid="u"),))

    checked = preview_usage(plan, NodeUsage(readings={("u", "c0"): usage}))

    (finding,) = (item for item in checked.report.findings if "anon_bytes" in item.evidence)
    assert (finding.code, "anonymous" in finding.message.lower()) == (code, False)


def test_shared_and_kernel_memory_are_not_page_cache() -> None:
    uid, identifier = "a" * 32, "b" * 64
    stat = "anon 100\nfile 700\nshmem 600\nactive_file 60\ninactive_file 40\nslab_reclaimable 30\n"
    files = {"memory.current": "900", "memory.stat": stat}
    tree = CgroupTree(cgroups=(CgroupFiles(f"/kubepods/pod{uid}/{identifier}", 0, files),))
    running = evolve(planned({}, WEB).pods[0], uid=uid, container_ids=(("c0", identifier),))

    expected = Usage(900, 770, unswappable_bytes=70)
    assert usage_from_cgroups(tree, [running]).readings == {(uid, "c0"): expected}
    with pytest.raises(InputError):
        usage_from_cgroups(tree, [evolve(running, uid="other")])


def test_real_summary_is_parsed() -> None:
    usage = parse_summary(json.loads((ROOT / "tests/data/usage/summary.json").read_text()))

    web = usage.readings["dfe26d53bb6ae86971c02f6ed0868ab6", "web"]
    assert web == Usage(273453056, 104910848, possible_tmpfs_bytes=105676800 - 104910848)
    assert len(usage.readings) == 8


@pytest.mark.parametrize(
    "response",
    [None, [], {}, {"pods": [1]}, {"pods": [{"memory": {"usageBytes": "1", "rssBytes": 1}}]}],
)
def test_malformed_summary_is_rejected(response: object) -> None:
    with pytest.raises(InputError):
        parse_summary(response)


@pytest.mark.parametrize(
    ("rss_mib", "working_set_mib", "accepted", "expected", "codes"),
    [
        (50, 200, "", "OK", ["cache-above-high"]),
        (50, 201, "", "UNKNOWN", ["cache-above-high"]),
        (50, 201, "cache-above-high: it has no tmpfs", "OK", []),
        (190, 201, "", "UNKNOWN", ["cache-above-high", "near-memory-high"]),
        (201, 250, "", "FAIL", ["would-stall"]),
    ],
)
def test_preview_is_unknown_if_tmpfs_decides_whether_a_container_stalls(
    rss_mib: int, working_set_mib: int, accepted: str, expected: str, codes: list[str]
) -> None:
    item = pod_object("shop/a", "a", "100Mi", "300Mi")  # memory.high will be 200Mi.
    item["metadata"] |= {"uid": "a", "annotations": {"memqos/ignore": accepted}}
    sizes = {"usageBytes": 280, "workingSetBytes": working_set_mib, "rssBytes": rss_mib}
    container = {"name": "app", "memory": {key: mib * MIB for key, mib in sizes.items()}}
    usage = parse_summary({"pods": [{"podRef": {"uid": "a"}, "containers": [container]}]})

    report = cluster_status(
        [parse_node(node_object("a"))],
        {"a": {"kubeletconfig": {"maxPods": 9}}},
        [item],
        proposal=Proposal(patch=HALF),
        usage={"a": usage},
    ).report

    assert report.status() == expected
    assert sorted(item.code for item in report.findings if item.container) == codes


def test_cluster_gets_one_factor_and_a_failed_request_is_unknown() -> None:
    pods = [pod_object(f"shop/{name}", name, "100Mi", "300Mi") for name in "abc"]
    for item in pods:
        item["metadata"]["uid"] = item["metadata"]["name"]
    usage = {
        name: NodeUsage(readings={(name, "app"): Usage(size * MIB, size * MIB)})
        for name, size in (("a", 210), ("b", 250))
    }

    status = cluster_status(
        [parse_node(node_object(name)) for name in "abc"],
        {name: {"kubeletconfig": TIERED} for name in "abc"},
        pods,
        proposal=Proposal(patch=HALF),
        usage={**usage, "c": HostIOError("stats/summary", "timed out")},
    )

    assert [node.report.status() for node in status.nodes] == ["FAIL", "FAIL", "UNKNOWN"]
    assert status.to_dict()["suggestedFactor"] == 0.88
    assert [item.advice.edits[0].fields for item in status.report.failures()] == [
        {"containers[app].resources.limits.memory": size} for size in ("363Mi", "451Mi")
    ]


@pytest.mark.parametrize(
    ("old", "new", "throttling", "protection"),
    [
        ((36, HALF), (37, HALF), [None, 0.5, "resize"], [None, None, None]),
        ((35, ON), (37, ON), [0.9, None, "container-restart"], ["Legacy", None, "kubelet-start"]),
        ((37, {}), (37, TIERED), [None] * 3, [None, "TieredReservation", "pod-recreate"]),
        # From 1.37, BestEffort containers are throttled too.
        ((36, ON | HALF), (37, HALF), [0.5, 0.5, "resize"], [None, None, None]),
    ],
)
def test_behavior_is_compared_without_pods(
    old: Any, new: Any, throttling: Any, protection: Any
) -> None:
    plans = (planned(settings, minor_version=version) for version, settings in (old, new))

    behavior = compare_plans(*plans).to_dict()["behavior"]

    assert list(behavior["throttling"].values()) == throttling
    assert list(behavior["protection"].values()) == protection


@pytest.mark.parametrize(("version", "qos"), [(37, "Burstable"), (38, "Guaranteed")])
def test_one_fix_resolves_min_equals_max_and_keeps_throttling(version: int, qos: str) -> None:
    inputs = {"pods": [pod(GUARANTEED)], "minor_version": version}
    (finding,) = plan_of(TIERED | FACTOR, inputs).report.failures(["warning"])

    fixed = plan_of(*follow(finding.advice, TIERED | FACTOR, inputs))

    assert not fixed.report.failures(["warning"])
    assert (fixed.config.factor, fixed.cgroups[-1].qos) == (0.9, qos)


def random_settings(rng: Random, version: int) -> dict[str, Any]:
    """Return Memory QoS settings, which kubelet may reject."""
    settings: dict[str, Any] = {}
    factor = {"memoryThrottlingFactor": rng.choice((0.1, 0.5, 0.8, 0.9, 0.99, 1.0))}
    policy = {"memoryReservationPolicy": rng.choice(("TieredReservation", "Hard", "Soft"))}
    for fields in (ON, ON, factor, factor, TIERED, SWAP, SYSTEM, policy if version > 37 else {}):
        if rng.random() < 0.5:
            settings |= fields
    return settings


def random_resources(rng: Random) -> Mapping[str, Any]:
    """Return the resources of a container in any QoS class."""
    limit = rng.randint(64, 2048)
    request = rng.choice((limit, limit * 97 // 100, rng.randint(1, limit)))
    burstable = resources(f"{request}Mi", f"{limit}Mi")
    return rng.choice((GUARANTEED, {}, resources(f"{request}Mi"), burstable, burstable))


#: These describe the rollout of a change, so no configuration or manifest removes them.
ROLLOUT = {"stale-throttling", "stale-protection", "protection-delayed"}


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(4))
def test_advice_converges_in_any_order(seed: int) -> None:
    rng = Random(seed)
    for _ in range(50):
        version = rng.randint(34, 38)
        old_version = rng.choice((version, max(34, version - 1)))
        old, settings = rng.choice(({}, ON)), random_settings(rng, version)
        workload = pod(*(random_resources(rng) for _ in range(rng.randint(1, 2))))
        inputs = {"pods": [workload], "minor_version": version, "swap_bytes": 0}
        inputs["kernel"] = rng.choice(("5.4.0", "6.12.0", "6.12.0"))
        anon = rng.randint(1, 1024)
        history: list[Any] = []
        while True:
            assert (settings, inputs) not in history, history
            assert len(history) < 12, history
            history.append((settings, inputs))
            current = plan_of(old, inputs | {"minor_version": old_version})
            plan = measured(compare_plans(current, plan_of(settings, inputs)), anon)
            problems = [
                item
                for item in plan.report.findings
                if item.severity >= Severity.WARNING and item.code not in ROLLOUT
            ]
            if not problems:
                break
            problem = rng.choice(problems)
            settings, inputs = follow(problem.advice, settings, inputs)
            if problem.code == "throttled-without-swap":  # It leaves the choice to the reader.
                settings["memoryThrottlingFactor"] = 1.0


def test_no_node_is_drained_while_a_container_on_another_would_stall() -> None:
    pods = [pod_object(f"shop/{name}", name, "100Mi", "300Mi") for name in "ab"]
    for item in pods:
        item["metadata"]["uid"] = item["metadata"]["name"]
    usage = {
        name: NodeUsage(readings={(name, "app"): Usage(size * MIB, size * MIB)})
        for name, size in (("a", 50), ("b", 250))
    }

    status = cluster_status(
        [parse_node(node_object(name)) for name in "ab"],
        {name: {"kubeletconfig": FACTOR} for name in "ab"},
        pods,
        proposal=Proposal(patch=HALF),
        usage=usage,
    )

    stale = [item for item in status.report.findings if item.code == "stale-throttling"]
    assert [item.advice.commands for item in stale] == [()]


@pytest.mark.parametrize(
    "workload",
    [
        pod(resources("100Mi", "300Mi"), resources=resources("500Mi", "500Mi")),
        pod({}, resources=resources("100Mi", "300Mi")),
    ],
)
def test_pod_with_pod_level_sizes_gets_its_limit_in_words(workload: Any) -> None:
    (finding,) = measured(planned(HALF, workload), 290).report.failures()

    assert (finding.advice.edits, "539Mi" in finding.advice.explanation) == ((), True)


def test_no_factor_is_suggested_if_it_helps_only_one_of_two_containers() -> None:
    workload = pod(resources("100Mi", "300Mi"), resources("100Mi", "400Mi"))

    usage = measured(planned(HALF, workload), 290).usage

    assert usage is not None
    assert usage.suggested_factor is None


@pytest.mark.parametrize(
    ("cgroup_root", "used", "protected"),
    [("/", 1023, 1023), ("/", 1025, 1024), ("/edge", 1023, 0)],
)
def test_memory_min_protects_the_usage_up_to_the_request(
    cgroup_root: str, used: int, protected: int
) -> None:
    workload = pod(resources("1Gi"))

    usage = measured(planned(TIERED | {"cgroupRoot": cgroup_root}, workload), used).usage

    assert usage is not None
    assert usage.never_reclaimed_after == protected * MIB
