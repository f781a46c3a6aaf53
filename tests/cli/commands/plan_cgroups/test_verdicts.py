"""Tests for the verdicts and the skipped checks of ``memqos plan-cgroups``."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from memqos.memory_qos.advice import pod_command
from memqos.reporting.advice import no_action
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules
from tests.support.commands.program import CommandResult, memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet.header import KUBELET_HEADER, KUBELET_TYPE
from tests.support.memory_qos.audit_command import pod_list
from tests.support.memory_qos.plans import REFUSED
from tests.support.memory_qos.workloads import (
    BURSTABLE,
    FACTOR,
    GATE_OFF,
    TIERED,
    findings,
    node_object,
    plan,
    workload,
)


pytestmark = pytest.mark.usefixtures("in_tmp_path")


API_VERSION = "kubelet.config.k8s.io/v1beta1"
SWAP: dict[str, Any] = {"memorySwap": {"swapBehavior": "LimitedSwap"}, "failSwapOn": False}
STATIC: dict[str, Any] = {
    "memoryManagerPolicy": "Static",
    "reservedMemory": [{"numaNode": 0, "limits": {"memory": "100Mi"}}],
}
GUARANTEED = {"limits": {"cpu": "2", "memory": "4Gi"}}


def test_swap_fails_a_complete_configuration_that_does_not_allow_it() -> None:
    capacity = "--capacity=memory=8Gi,swap=1Gi"
    unknown = memqos("plan-cgroups", "-", capacity, "-o", "json", stdin=pod_list(workload()))

    assert plan({}, None, capacity).code == 1
    assert plan(SWAP, None, capacity).code == 0
    assert unknown.code == 0
    assert "swap-refused" in [item["check"] for item in unknown.json["skippedChecks"]]


def test_fix_edits_the_flag_that_overrides_a_field() -> None:
    """The fix edits the flag. Swap is not reported, because k3s allows it by default."""
    flags = ["memory-manager-policy=Static", "system-reserved=memory=2Gi"]
    options = ("--kubelet-config=k3s.json", "--capacity=memory=8Gi,swap=1Gi")
    results = []
    for size in ("1Gi", "2Gi"):
        arguments = [*flags, f"reserved-memory=0:memory={size}"]
        Path("k3s.json").write_text(json.dumps({"kubelet-arg": arguments}))
        results.append(memqos("plan-cgroups", *options))

    assert "reserved-memory=0:memory=2Gi" in results[0].out
    assert [result.code for result in results] == [1, 0]


def test_reserved_memory_on_more_numa_nodes_than_allowed_fails() -> None:
    entries = [{"numaNode": node, "limits": {"memory": "10Mi"}} for node in range(10)]
    config = STATIC | {"reservedMemory": entries}

    assert plan(config, None).code == 0
    assert plan(config | {"topologyManagerPolicy": "restricted"}, None).code == 1


def test_chart_that_renders_nothing_passes_only_with_allow_empty() -> None:
    rendered = b"# Source: chart/templates/disabled.yaml\n"
    result = memqos("plan-cgroups", "-", stdin=rendered)

    assert (result.code, "render" in result.err) == (3, True)
    assert memqos("plan-cgroups", "-", "--allow-empty", stdin=rendered).code == 0


def test_swap_of_a_running_node_fails_only_if_a_change_stops_allowing_it() -> None:
    status = {"capacity": {"memory": "8Gi"}, "nodeInfo": {"swap": {"capacity": 1 << 30}}}
    objects = [{"kind": "Node", "metadata": {"name": "a"}, "status": status}, workload()]
    Path("next.yaml").write_text(KUBELET_HEADER)

    unchanged = plan({}, objects, "--diff=next.yaml")
    changed_plan = plan(SWAP, objects, "--diff=next.yaml")

    assert (unchanged.code, findings(unchanged, "swap-refused")[0]["severity"]) == (0, "warning")
    assert (changed_plan.code, findings(changed_plan, "swap-refused")[0]["severity"]) == (
        1,
        "error",
    )


@pytest.mark.parametrize(
    ("kind", "nodes", "options", "exit_code"),
    [
        ("Deployment", [None], [], 0),
        ("Deployment", [None], ["--replicas"], 1),
        ("DaemonSet", [None], [], 1),
        ("Pod", ["a"], [], 1),
        ("Pod", ["a", "b"], [], 0),
    ],
)
def test_32_workloads_fail_only_if_they_share_a_node(
    kind: str, nodes: list[str | None], options: list[str], exit_code: int
) -> None:
    objects = [workload(kind, f"web{n}", nodeName=nodes[n % len(nodes)]) for n in range(32)]

    result = plan(TIERED | FACTOR, objects, "--capacity=memory=62Gi", "--fail-on=error", *options)

    assert result.code == exit_code
    assert len(findings(result, "throttled-without-swap")) == 1


@pytest.mark.parametrize(
    ("kind", "owner_kind", "owner_name", "count"),
    [
        ("Deployment", "ReplicaSet", "web-5d4f8", 1),
        ("Deployment", "ReplicaSet", "web-api-5d4f8", 2),
        ("Deployment", "ReplicaSet", "web-canary", 2),
        ("CronJob", "Job", "web-29345678", 1),
    ],
)
def test_pod_and_its_indirect_owner_count_once(
    kind: str, owner_kind: str, owner_name: str, count: int
) -> None:
    pod = workload(name="web-x")
    pod["metadata"]["labels"] = {"pod-template-hash": "5d4f8"}
    pod["metadata"]["ownerReferences"] = [
        {"kind": owner_kind, "name": owner_name, "controller": True}
    ]

    kubepods = plan(TIERED, [workload(kind), pod]).json["cgroups"][0]

    assert kubepods["files"]["memory.low"] == str(count * (2 << 30))


@pytest.mark.parametrize(
    ("config", "version", "state_line"),
    [
        ({}, "1.37", "inactive because neither"),
        ({}, "1.36", "inactive because the MemoryQoS feature gate is off by default"),
        (FACTOR, "1.37", "sets memoryThrottlingFactor to 0.9. Memory protection is off"),
        ({"featureGates": {"MemoryQoS": True}}, "1.36", "memoryThrottlingFactor defaults to 0.9"),
    ],
)
def test_plan_starts_with_the_effective_state(config: Any, version: str, state_line: str) -> None:
    result = plan(config, [workload()], "--kubelet-version", version, "-v", output="text")

    assert state_line in " ".join(result.out.partition("\n\n")[0].split())


def test_configuration_alone_passes_and_lists_skipped_checks() -> None:
    result = plan({}, None, "--fail-on=info")

    assert result.code == 0
    assert {item["needs"] for item in result.json["skippedChecks"]} == {"pods", "node-capacity"}
    assert "(pass manifests with -f)" in plan({}, None, output="text").out
    assert "Not checked: each pod's expected cgroup values" in plan({}, None, output="sarif").out


@pytest.mark.parametrize("objects", [[], [{"apiVersion": "v1", "kind": "Service"}]])
def test_manifests_without_pods_exit_3_unless_allowed(objects: list[Any]) -> None:
    result = plan({}, objects)

    assert result.code == 3
    assert "helm template" in result.err
    assert plan({}, objects, "--allow-empty").code == 0


@pytest.mark.parametrize("factor", [1e308, -1e308])
def test_rejected_factor_yields_no_values(factor: float) -> None:
    result = plan({"memoryThrottlingFactor": factor}, [workload()])

    assert (result.code, result.json["cgroups"]) == (1, [])


@pytest.mark.parametrize(
    ("config", "resources", "options", "warns"),
    [
        ({}, {}, [], True),
        ({}, GUARANTEED, [], False),
        ({"failSwapOn": False}, BURSTABLE, ["--capacity=memory=8Gi,swap=8Gi"], True),
        (SWAP, BURSTABLE, ["--capacity=memory=8Gi,swap=8Gi"], False),
        (SWAP, BURSTABLE, ["--capacity=memory=8Gi,swap=0"], True),
        (SWAP | {"failSwapOn": True}, BURSTABLE, [], True),
        (SWAP, {}, [], True),
    ],
)
def test_stall_warning_follows_the_container_swap_limit(
    config: Any, resources: Any, options: list[str], warns: bool
) -> None:
    result = plan(FACTOR | config, [workload(resources=resources)], *options)

    assert ("1 container may stall" in result.out) is warns


@pytest.mark.parametrize(
    ("config", "pod", "reason"),
    [
        (SWAP, workload(priorityClassName="system-node-critical"), "critical"),
        (SWAP, workload(resources=GUARANTEED), "Guaranteed"),
        (SWAP, workload(resources={"limits": {"memory": "1Gi"}}), "equals its limit"),
        (SWAP, workload(resources={"requests": {"cpu": "1"}}), "no memory request"),
        ({"failSwapOn": False}, workload(), "NoSwap"),
    ],
)
def test_container_without_swap_gets_the_reason(config: Any, pod: Any, reason: str) -> None:
    (finding,) = findings(plan(config, [pod], "--capacity=memory=8Gi,swap=8Gi"), "no-swap")

    assert reason in finding["message"]


@pytest.mark.parametrize(
    ("config", "capacity", "fitting"),
    [
        (GATE_OFF, "memory=4Gi,hugepages-1Gi=2Gi", "1.9Gi"),
        ({"evictionHard": {"memory.available": "3Gi"}}, "memory=4Gi", "1Gi"),
    ],
)
def test_schedulable_memory_excludes_eviction_and_hugepages(
    config: Any, capacity: str, fitting: str
) -> None:
    result = plan(config, [workload()], "--capacity", capacity)

    (finding,) = findings(result, "request-above-allocatable")
    assert f"only {fitting} is allocatable" in finding["message"]


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({}, []),
        (STATIC, ["NUMA"]),
        ({"cpuManagerPolicy": "static", "reservedSystemCPUs": "0"}, ["CPUs"]),
        (FACTOR, ["memory.high"]),
    ],
)
def test_lowering_a_request_names_only_this_nodes_side_effects(
    config: Any, expected: list[str]
) -> None:
    (finding,) = findings(
        plan(TIERED | config, [workload(resources=GUARANTEED)]), "min-equals-max"
    )

    effects = " ".join(finding["advice"]["sideEffects"])
    assert re.findall(r"Burstable|NUMA|CPUs|memory\.high", effects) == ["Burstable", *expected]


@pytest.mark.parametrize(
    ("reason", "code"), [("Deferred", "resize-pending"), ("Infeasible", "resize-infeasible")]
)
def test_pending_resize_is_reported_beside_one_in_progress(reason: str, code: str) -> None:
    pod = workload()
    pod["status"] = {
        "conditions": [
            {"type": "PodResizePending", "status": "True", "reason": reason},
            {"type": "PodResizeInProgress", "status": "True"},
        ],
        "containerStatuses": [
            {"name": "app", "resources": BURSTABLE | {"limits": {"memory": "3Gi"}}}
        ],
    }

    warnings = plan({}, [pod]).json["findings"]

    assert [finding["code"] for finding in warnings] == [code, "resize-in-progress"]
    assert "limit of container app from 3Gi to 4Gi" in warnings[0]["message"]


def test_finding_that_needs_no_action_cannot_be_a_warning() -> None:
    with pytest.raises(ValueError, match="needs no action"):
        Finding(rule=rules.NO_SWAP, severity=Severity.WARNING, message="", advice=no_action(""))


@pytest.mark.parametrize("name", ["--all", "db$(touch marker)"])
def test_invalid_pod_name_gets_no_command(name: str) -> None:
    assert pod_command("delete", "shop", name) is None


@pytest.mark.sweep(keep=6)
@pytest.mark.parametrize(("config", "codes"), REFUSED)
def test_validate_checkpoint_rejects_the_same_configurations(
    config: Any, codes: list[str]
) -> None:
    machine = {"memory_capacity": 16 << 30, "topology": [{"node_id": 0, "memory": 16 << 30}]}
    Path("machine.json").write_text(json.dumps(machine))
    inputs = ("--root=.", "--machine-info=machine.json", "--kubelet-config=kubelet.json")

    planned = plan({"apiVersion": API_VERSION, **config}, None, "--capacity=memory=16Gi")
    validated = memqos("validate-checkpoint", "--first-start", *inputs)

    assert planned.code == validated.code == (1 if codes else 0)


def test_side_effects_of_one_pod_are_not_reused_for_a_different_one() -> None:
    ordinary = workload(name="a", resources=GUARANTEED)
    critical = workload(name="b", resources=GUARANTEED, priorityClassName="system-node-critical")

    result = plan(TIERED | SWAP, [ordinary, critical], "--capacity=memory=16Gi,swap=8Gi")

    effects = [item["advice"]["sideEffects"] for item in findings(result, "min-equals-max")]
    assert ["swap out" in " ".join(item) for item in effects] == [True, False]


@pytest.mark.parametrize("output", ["sarif", "junit", "github"])
def test_oversized_pod_is_reported_once_in_ci_formats(output: str) -> None:
    result = plan(TIERED, [workload()], "--capacity=1Gi", output=output)

    assert result.code == 1
    assert "protection-exceeds-allocatable" in result.out
    assert "request-above-allocatable" not in result.out


def test_baseline_accepts_the_symptoms_of_its_findings() -> None:
    options = ("--capacity=1Gi", "--fail-on=request-above-allocatable")
    first = plan(TIERED, [workload()], *options)
    Path("baseline.json").write_text(first.out)

    second = plan(TIERED, [workload()], *options, "--baseline=baseline.json")

    assert (first.code, second.code, second.json["findings"]) == (1, 0, [])


def test_container_restart_is_not_said_to_update_the_pod_cgroup() -> None:
    Path("next.json").write_text(json.dumps({**KUBELET_TYPE, **TIERED}))

    result = plan(
        {}, [workload()], "--kubelet-version=1.38", "--diff=next.json", "-v", output="text"
    )

    (section,) = [text for text in result.out.split("\n\n") if "(whole pod)" in text]
    assert "when the pod is recreated or its memory is resized:" in section.splitlines()[0]


def test_symptom_has_its_own_entry_in_json() -> None:
    result = plan(TIERED, [workload()], "--capacity=1Gi")

    (symptom,) = findings(result, "request-above-allocatable")
    assert symptom["duplicateOf"] == "protection-exceeds-allocatable"


@pytest.mark.parametrize(("old", "new", "exit_code"), [("2Gi", "1Gi", 1), ("1Gi", "2Gi", 0)])
def test_baseline_does_not_accept_a_warning_that_became_an_error(
    old: str, new: str, exit_code: int
) -> None:
    Path("baseline.json").write_text(plan(TIERED, [workload()], f"--capacity={old}").out)
    options = (f"--capacity={new}", "--baseline=baseline.json", "--fail-on=warning")

    assert plan(TIERED, [workload()], *options).code == exit_code


@pytest.mark.parametrize(
    ("fail_on", "failures"), [("error", 0), ("warning", 1), ("protection-node-wide", 1)]
)
def test_junit_failures_agree_with_the_exit_code(fail_on: str, failures: int) -> None:
    result = plan(TIERED, [workload(resources=GUARANTEED)], f"--fail-on={fail_on}", output="junit")

    assert result.code == result.out.count("<failure ") == failures
    assert "min-equals-max" in result.out


def skipped(result: CommandResult) -> list[str]:
    return [item["check"] for item in result.json["skippedChecks"]]


@pytest.mark.parametrize("first", [node_object("a", "1Gi"), node_object("a", "64Gi", "windows")])
def test_pod_that_fits_one_of_several_nodes_passes(first: Any) -> None:
    objects = [first, node_object("b", "8Gi"), workload()]

    result = plan(TIERED, objects)

    assert (result.code, result.json["node"]) == (0, "b")
    assert "other-nodes" in skipped(result)
    assert "other-nodes" not in skipped(plan(TIERED, objects, "--node=b"))


@pytest.mark.parametrize(
    ("group", "checks"),
    [
        ("helm.toolkit.fluxcd.io", ["helm-releases", "unknown-kinds"]),
        ("example.com", ["unknown-kinds"]),
    ],
)
def test_unchecked_object_is_listed_as_skipped(group: str, checks: list[str]) -> None:
    release = {"apiVersion": f"{group}/v2", "kind": "HelmRelease"}

    assert skipped(plan({}, [release, workload()], "--capacity=8Gi")) == checks


def test_plan_without_a_configuration_lists_kubelet_startup_as_skipped() -> None:
    result = memqos("plan-cgroups", "-", "-o", "json", stdin=pod_list(workload()))

    assert "kubelet-startup" in skipped(result)


def test_change_that_stops_allowing_unknown_swap_is_listed_as_skipped() -> None:
    Path("next.yaml").write_text(KUBELET_HEADER)

    assert "swap-refused" in skipped(plan(SWAP, None, "--diff=next.yaml"))


def test_error_in_the_current_configuration_is_not_located_in_the_proposed_one() -> None:
    Path("next.yaml").write_text(KUBELET_HEADER + "memoryManagerPolicy: x\n")

    result = plan({"memoryThrottlingFactor": 90}, None, "--diff=next.yaml", output="github")

    assert result.out.startswith("::error file=kubelet.json,")


def test_running_pod_that_its_controller_stands_for_is_listed_as_skipped() -> None:
    pod = workload(name="web-0", nodeName="a")
    pod["metadata"]["ownerReferences"] = [
        {"kind": "StatefulSet", "name": "web", "controller": True}
    ]
    objects = [workload("StatefulSet"), pod]

    assert "running-pods" in skipped(plan({}, objects))
    assert "running-pods" not in skipped(plan({}, objects, "--node=a"))


def test_node_without_pods_is_not_blamed_on_unrendered_manifests() -> None:
    result = plan({}, [workload(nodeName="a")], "--node=b")

    assert result.code == 3
    assert "no pods on node b" in result.err


UNLIMITED = workload(resources={"requests": {"memory": "256Mi"}})
ALPHA = {"featureGates": {"MemoryQoS": True}, "memoryThrottlingFactor": 0.5}


def plan_on_eks(*options: str) -> CommandResult:
    """Plan a pod without a limit and a BestEffort pod. EKS adds a kubeReserved of its own."""
    spec = {"kubelet": {"config": ALPHA}}
    config = {"apiVersion": "node.eks.aws/v1alpha1", "kind": "NodeConfig", "spec": spec}
    Path("eks.json").write_text(json.dumps(config))
    node = ("--kubelet-config=eks.json", "--kubelet-version=1.34", "--capacity=16Gi")
    pods = pod_list(UNLIMITED, workload(name="idle", resources={}))
    return memqos("plan-cgroups", "-", *node, *options, stdin=pods)


@pytest.mark.parametrize(
    ("output", "throttled", "unthrottled"),
    [
        ("text", r"web +app +Burstable +256Mi +- +\? ", r"idle +app +BestEffort +- +- +- "),
        ("table", r"web/app +Burstable +\d+ +- +\? ", r"idle/app +BestEffort +- +- +- "),
        ("tree", r"web .*\n +app .* high=\?", r"idle\n(?!.*high)"),
    ],
)
def test_unknown_high_differs_from_no_throttling(
    output: str, throttled: str, unthrottled: str
) -> None:
    text = plan_on_eks("-o", output).out

    assert re.search(throttled, text)
    assert re.search(unthrottled, text)  # Before 1.37, kubelet does not throttle BestEffort pods.


def test_container_with_an_unknown_high_may_stall() -> None:
    (finding,) = findings(plan_on_eks("-o", "json"), "throttled-without-swap")

    assert finding["message"].startswith("1 container ")


@pytest.mark.parametrize(
    ("proposed", "expected"),
    [
        (ALPHA, []),
        (ALPHA | FACTOR, [("memory.high", "?", "15488724992")]),
        (GATE_OFF, [("memory.high", "?", "max")]),
    ],
)
def test_unknown_value_changes_only_if_throttling_does(proposed: Any, expected: Any) -> None:
    Path("next.json").write_text(json.dumps({**KUBELET_TYPE, **proposed}))

    result = plan_on_eks("--diff=next.json", "-o", "json")

    changes = [(item["file"], item["before"], item["after"]) for item in result.json["changes"]]
    assert [change for change in changes if change[0] != "memory.min"] == expected
    assert len(findings(result, "stale-throttling")) == len(expected)


@pytest.mark.parametrize("output", ["sarif", "junit"])
@pytest.mark.parametrize(("limit", "status"), [("512Mi", "OK"), ("512m", "FAIL")])
def test_report_for_a_file_logs_the_verdict(
    output: str, limit: str, status: str, tmp_path: Path
) -> None:
    (tmp_path / "values.yaml").write_text(f"limits: {{memory: {limit}}}")
    verdict = memqos("plan-cgroups", tmp_path).out.splitlines()[0]

    result = memqos("plan-cgroups", tmp_path, "-o", output)

    assert verdict.startswith(f"{status}: ")
    assert result.err.splitlines()[-1] == f"memqos: {verdict}"
    assert verdict not in memqos("plan-cgroups", tmp_path, "-o", output, "-q").err


@pytest.mark.parametrize(
    ("nodes", "options", "planned"),
    [("ab", [], "ab"), ("ab", ["--node=a"], "a"), ("b", [], "b")],
)
def test_pods_of_other_nodes_are_left_out_only_if_a_node_is_selected(
    nodes: str, options: list[str], planned: str
) -> None:
    # Each pod fits on its node, but no node could protect both.
    pods = [workload(name=name, nodeName=name) for name in "ab"]

    result = plan(TIERED, [*(node_object(name, "3Gi") for name in nodes), *pods], *options)

    found = [item["pod"] for item in result.json["cgroups"] if item["container"]]
    assert found == [f"Pod/default/{name}" for name in planned]
    assert not findings(result, "protection-exceeds-allocatable")


@pytest.mark.parametrize(("placement", "node"), [({"nodeName": "a"}, "a"), ({}, "b")])
def test_largest_node_is_used_unless_every_pod_is_on_one_node(placement: Any, node: str) -> None:
    pods = [workload(nodeName="a"), workload(name="other", **placement)]

    result = plan(TIERED, [node_object("a", "8Gi"), node_object("b", "16Gi"), *pods])

    assert result.json["node"] == node


def test_pending_pod_is_checked_if_the_others_share_one_of_several_nodes() -> None:
    pending = workload(name="pending", resources=GUARANTEED)
    pending["metadata"]["uid"] = "0a1b2c3d-0000-4000-8000-000000000000"
    objects = [node_object("a", "8Gi"), node_object("b", "16Gi"), workload(nodeName="a"), pending]

    (finding,) = findings(plan(TIERED, objects), "min-equals-max")

    assert finding["pod"] == "Pod/default/pending"


UNSET = {"apiVersion": API_VERSION, "kind": "KubeletConfiguration"}
CONFIGZ_1_34 = {"kubeletconfig": {"failCgroupV1": False}}


@pytest.mark.parametrize(
    ("config", "options", "code", "is_skipped"),
    [
        (UNSET, [], 0, True),
        (UNSET, ["--diff-version=1.37"], 0, True),
        (UNSET, ["--diff-version=1.34"], 0, False),
        (UNSET, ["--kubelet-version=1.35", "--diff-version=1.36"], 0, False),
        (UNSET, ["--cgroup-version=1"], 1, False),
        (UNSET, [f"--root={EXAMPLES}/worker-1/before.tar.gz"], 0, False),
        (UNSET | {"failCgroupV1": False}, [], 0, False),
        (CONFIGZ_1_34, [], 0, True),
        (CONFIGZ_1_34, ["--cgroup-version=2"], 0, False),
        (CONFIGZ_1_34, ["--cgroup-version=1"], 3, False),
    ],
)
def test_upgrade_past_1_34_depends_on_the_cgroup_version(
    config: Any, options: list[str], code: int, is_skipped: bool
) -> None:
    Path("kubelet.json").write_text(json.dumps(config))
    upgrade = ("--kubelet-config=kubelet.json", "--kubelet-version=1.34", "--diff-version=1.35")

    result = memqos("plan-cgroups", *upgrade, *options, "-o", "json")

    assert (result.code, "cgroup-v1-refused" in skipped(result)) == (code, is_skipped)
