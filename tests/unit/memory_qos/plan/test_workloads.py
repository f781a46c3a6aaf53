"""Tests for invalid workloads, custom resources, and what a workload's author is told."""

from typing import Any

import pytest

from memqos.base.versions import NEWEST_KUBELET
from memqos.errors import InputError
from memqos.kubelet.sources.files.loader import parse_kubelet
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.change.comparison import compare_plans
from memqos.memory_qos.plan.pipeline import plan_cgroups
from memqos.reporting.rules import Severity


FACTOR = {"memoryThrottlingFactor": 0.9}
TIERED = {**FACTOR, "memoryReservationPolicy": "TieredReservation"}
NODE = NodeFacts(capacity_bytes=16 << 30)


def pod(kind: str = "Pod", **resources: Any) -> dict[str, Any]:
    spec: Any = {"containers": [{"name": "c", "resources": resources}]}
    spec = spec if kind == "Pod" else {"template": {"spec": spec}}
    return {"kind": kind, "metadata": {"name": "p"}, "spec": spec}


def custom(**spec: Any) -> dict[str, Any]:
    return {"apiVersion": "a.io/v1", "kind": "DB", "metadata": {"name": "db"}, "spec": spec}


def severities(plan: Plan) -> dict[str, Severity]:
    return {finding.code: finding.severity for finding in plan.report.findings}


@pytest.mark.parametrize(
    ("resources", "code", "severity", "planned"),
    [
        ({"limits": {"memory": "1GB"}}, "invalid-workload", "error", 1),
        (
            {"requests": {"memory": "2Gi"}, "limits": {"memory": "1Gi"}},
            "invalid-workload",
            "error",
            1,
        ),
        ({"limit": {"memory": "1Gi"}}, "unknown-resources-field", "error", 2),
    ],
)
def test_invalid_workload_does_not_stop_the_others(
    resources: Any, code: str, severity: str, planned: int
) -> None:
    plan = plan_cgroups({}, NODE, [pod("Deployment", **resources), pod()])

    (finding,) = plan.report.findings
    assert (finding.code, finding.severity) == (code, severity)
    assert (finding.subject, len(plan.pods)) == ("Deployment/default/p/c", planned)


def test_variable_in_a_workload_is_not_judged() -> None:
    with pytest.raises(InputError):
        plan_cgroups({}, NODE, pod(limits={"memory": "${MEMORY}"}))


def test_definitions_of_one_daemon_set_are_not_added_up() -> None:
    definitions = [pod("DaemonSet", requests={"memory": size}) for size in ("9Gi", "10Gi")]

    plan = plan_cgroups(TIERED, NODE, definitions)

    assert (len(plan.pods), plan.report.failures(["warning"])) == (2, ())


@pytest.mark.parametrize(
    ("version", "config", "setting"),
    [
        (34, {"featureGates": {"MemoryQoS": True}}, "MemoryQoS feature gate"),
        (37, TIERED, "memoryReservationPolicy: None"),
        (38, TIERED, "Soft"),
    ],
)
def test_equal_amounts_get_the_node_wide_fix_of_the_version(
    version: int, config: Any, setting: str
) -> None:
    resources: Any = {side: {"memory": "200Mi", "cpu": 1} for side in ("requests", "limits")}
    objects = [pod(**resources), custom(resources=resources)]

    plan = plan_cgroups(config, NODE, objects, kubelet_version=version)

    planned, stated = (item for item in plan.report.findings if item.code == "min-equals-max")
    assert (planned.severity, stated.severity, len(plan.pods)) == ("warning", "info", 1)
    assert "If the pod is Guaranteed" in stated.message
    assert stated.advice.edits == ()
    assert stated.advice.alternative is not None
    assert setting in stated.advice.alternative.description
    options = "--rollback -v" if version == 34 else "-v"
    assert str(stated.advice.alternative.command) == f"memqos audit-cgroups {options}"
    if setting == "Soft":
        assert planned.advice.edits[0].fields["memoryReservationPolicy"] == "Soft"
        assert planned.advice.steps[-1].command == stated.advice.alternative.command
    else:
        assert planned.advice.alternative == stated.advice.alternative


@pytest.mark.parametrize(
    "config",
    [
        FACTOR,
        {"memoryReservationPolicy": "Soft", "featureGates": {"NodeMemoryReservationPolicy": True}},
    ],
)
def test_equal_amounts_are_harmless_without_memory_min(config: Any) -> None:
    resources = {side: {"memory": "200Mi"} for side in ("requests", "limits")}

    plan = plan_cgroups(config, NODE, custom(resources=resources), kubelet_version=38)

    assert "min-equals-max" not in severities(plan)
    assert plan.report.status() == "OK"


def test_custom_resource_advice_names_its_field_and_skips_status_and_patterns() -> None:
    def limit(amount: str) -> Any:
        return {"resources": {"limits": {"memory": amount}}}

    pools = [limit("512m"), limit("1Gi"), limit("?*"), limit("1Gi-2Gi"), limit("1${UNIT}")]
    plan = plan_cgroups({}, NODE, {**custom(pools=pools), "status": limit("1m")})

    (finding,) = plan.report.findings
    assert (plan.pods, plan.mapping_count) == ((), 2)
    assert finding.advice.edits[0].fields == {"spec.pools[0].resources.limits.memory": "512Mi"}
    assert finding.advice.annotation == 'memqos/ignore: "limit-below-page: REASON"'


def test_stall_is_a_warning_only_if_the_configuration_is_the_subject() -> None:
    code = "throttled-without-swap"
    pods = pod(requests={"memory": "1Gi"}, limits={"memory": "2Gi"})
    plan = plan_cgroups(FACTOR, NODE, pods)

    assert severities(plan)[code] == "info"
    assert severities(compare_plans(plan, plan))[code] == "info"
    assert severities(plan_cgroups(FACTOR, NODE, allow_empty=True))[code] == "info"
    assert severities(plan_cgroups(FACTOR))[code] == "warning"
    assert severities(compare_plans(plan_cgroups({}, NODE, pods), plan))[code] == "warning"
    assert severities(plan.escalate([code]))[code] == "warning"


@pytest.mark.parametrize(
    "text",
    [
        "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: v1.34",
        "{version: v1alpha1, machine: {kubelet: {image: 'ghcr.io/siderolabs/kubelet:v1.34.1'}}}",
        "{apiVersion: eksctl.io/v1alpha5, kind: ClusterConfig, metadata: {version: '1.34'}}",
    ],
)
def test_stated_version_applies_unless_another_is_given(text: str) -> None:
    assert plan_cgroups(text).to_dict()["kubeletVersion"] == "1.34"
    assert plan_cgroups(text, kubelet_version="1.36").to_dict()["kubeletVersion"] == "1.36"


def test_misplaced_setting_is_not_replaced_by_defaults() -> None:
    with pytest.raises(InputError):
        parse_kubelet("cluster-init: true\nkubelet-args: [feature-gates=MemoryQoS=true]\n")


@pytest.mark.parametrize(
    ("resource", "requested", "limit", "expected"),
    [
        ("memory", "0", "1Gi", {}),
        ("memory", "4095", "1Gi", {"request-below-page": "error"}),
        ("memory", "4096", "1Gi", {"request-below-page": "warning"}),
        ("memory", "999999", "1Gi", {"request-below-page": "warning"}),
        ("memory", "1M", "1Gi", {}),
        ("memory", "4096", "64Gi", {"limit-far-above-request": "warning"}),
        ("memory", "1023Mi", "1Gi", {}),
        ("memory", "1024Mi", "1Gi", {"min-equals-max": "info"}),
        ("memory", "1025Mi", "1Gi", {"invalid-workload": "error"}),
        ("memory", "0", "0", {}),
        ("memory", "1Mi", "1Mi", {"limit-too-small": "warning"}),
        ("cpu", "1000m", "1", {}),
        ("cpu", "1001m", "1", {"invalid-workload": "error"}),
    ],
)
def test_request_in_a_custom_resource_must_lie_between_a_page_and_its_limit(
    resource: str, requested: str, limit: str, expected: dict[str, str]
) -> None:
    resources = {"requests": {"memory": "1Gi", resource: requested}, "limits": {resource: limit}}

    plan = plan_cgroups(TIERED, NODE, custom(resources=resources))

    assert {item.code: item.severity for item in plan.report.findings if item.pod} == expected


@pytest.mark.parametrize(
    ("version", "severity"), [(NEWEST_KUBELET, "error"), (NEWEST_KUBELET + 1, "warning")]
)
def test_unknown_resources_field_is_a_warning_for_an_unverified_version(
    version: int, severity: str
) -> None:
    plan = plan_cgroups({}, NODE, pod(limit={"memory": "1Gi"}), kubelet_version=version)

    assert severities(plan) == {"unknown-resources-field": severity}


@pytest.mark.parametrize(
    ("condition", "status", "planned"),
    [("Complete", "True", 0), ("Failed", "True", 0), ("Failed", "False", 1)],
)
def test_finished_job_is_not_planned(condition: str, status: str, planned: int) -> None:
    job = pod("Job") | {"status": {"conditions": [{"type": condition, "status": status}]}}

    assert len(plan_cgroups(None, NODE, [job]).pods) == planned
