"""Tests that apply the result of `Edit.json_patch` with an independent RFC 6902 library."""

import json
from types import MappingProxyType
from typing import Any

import jsonpatch
import pytest
import yaml
from kubernetes import client
from lightkube.resources.core_v1 import Pod

from memqos import plan_cgroups
from memqos.errors import InputError
from memqos.reporting.advice import KUBELET_CONFIGURATION, NODE, Edit


POD = "Pod/default/web"
REQUEST = "resources.requests.memory"
SIZE = {"cpu": "1", "memory": "4Gi"}
NEW = {"memory": "1Gi"}


def pod_with(section: str | None, fields: dict[str, Any]) -> dict[str, Any]:
    """Build a pod that has `fields` in the second container of `section`, or in its spec."""
    if section:
        fields = {section: [{"name": "proxy"}, {"name": "app", **fields}]}
    spec = {"containers": [{"name": "main"}], **fields}
    return {"kind": "Pod", "metadata": {"name": "web"}, "spec": spec}


def apply(edit: Edit, pod: dict[str, Any]) -> Any:
    before = json.dumps(pod)
    patch = json.dumps(edit.json_patch(pod))
    assert json.dumps(pod) == before
    return jsonpatch.apply_patch(json.loads(before), patch)


@pytest.mark.parametrize("section", ["containers", "initContainers", None])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"resources": {"requests": SIZE}}, {"requests": {"cpu": "1", "memory": "1Gi"}}),
        ({"resources": {"limits": SIZE}}, {"limits": SIZE, "requests": NEW}),
        ({"resources": {"requests": None}}, {"requests": NEW}),
        ({"resources": None}, {"requests": NEW}),
        ({}, {"requests": NEW}),
    ],
)
def test_patch_changes_only_the_request(section: str | None, before: Any, after: Any) -> None:
    edit = Edit(POD, {f"{section}[app].{REQUEST}" if section else REQUEST: "1Gi"})

    assert apply(edit, pod_with(section, before)) == pod_with(section, {"resources": after})


def test_path_from_the_root_of_a_pod_selects_the_container_by_index() -> None:
    edit = Edit(POD, {f"spec.containers[1].{REQUEST}": "1Gi"})

    patched = apply(edit, pod_with("containers", {}))

    assert patched == pod_with("containers", {"resources": {"requests": NEW}})


@pytest.mark.parametrize(
    "target", ["Pod/shop/web.json", "Job/shop/web.json", "Job/shop/web@apps/web.yaml"]
)
def test_object_whose_name_ends_like_a_file_is_patched(target: str) -> None:
    patched = apply(Edit(target, {REQUEST: "1Gi"}), pod_with(None, {}))

    assert patched["spec"]["resources"] == {"requests": NEW}


def test_two_fields_in_a_missing_block_are_both_set() -> None:
    edit = Edit(POD, {REQUEST: "1Gi", "resources.limits.memory": "1Gi"})

    assert apply(edit, pod_with(None, {}))["spec"]["resources"] == {"requests": NEW, "limits": NEW}


def test_containers_that_share_a_yaml_anchor_each_get_the_missing_block() -> None:
    shared = {"limits": SIZE}
    pod = pod_with(None, {"containers": [{"name": name, "resources": shared} for name in "ab"]})
    edit = Edit(POD, {f"containers[{name}].{REQUEST}": "1Gi" for name in "ab"})

    containers = apply(edit, pod)["spec"]["containers"]

    assert [item["resources"]["requests"] for item in containers] == [NEW, NEW]


@pytest.mark.parametrize("before", [{"resources": {}}, {}])
def test_none_removes_a_field_if_it_exists(before: Any) -> None:
    edit = Edit(POD, {"resources": None, REQUEST: None})

    assert apply(edit, pod_with(None, before)) == pod_with(None, {})


@pytest.mark.parametrize(
    "spec",
    [
        {"containers": [{"name": "app", "resources": {"limits": SIZE}}]},
        {"containers": [{"name": "app", "resources": {"limits": {"memory": "512m"}}}]},
        {"initContainers": [{"name": "app", "resources": {"requests": {"memory": "512m"}}}]},
        {"resources": {"limits": {"memory": "512m"}}},
    ],
)
@pytest.mark.parametrize(
    "kind", ["Pod", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"]
)
def test_patch_of_a_fix_removes_its_finding(kind: str, spec: Any) -> None:
    config = {"memoryReservationPolicy": "TieredReservation"}
    spec = pod_with(None, spec)["spec"]
    if kind != "Pod":
        spec = {"template": {"spec": spec}}
    if kind == "CronJob":
        spec = {"jobTemplate": {"spec": spec}}
    version = {"Pod": "v1", "Job": "batch/v1", "CronJob": "batch/v1"}.get(kind, "apps/v1")
    pod = {"apiVersion": version, "kind": kind, "metadata": {"generateName": "web-"}, "spec": spec}
    findings = plan_cgroups(config, pods=pod).report.findings
    finding = next(item for item in findings if item.pod and item.advice.edits)

    plan = plan_cgroups(config, pods=apply(finding.advice.edits[0], pod))

    assert len(plan.pods) == 1
    assert finding.code not in [item.code for item in plan.report.findings]


@pytest.mark.parametrize(
    "edit",
    [
        Edit(KUBELET_CONFIGURATION, {"memoryThrottlingFactor": 0.9}),
        Edit(NODE, {"kernel": "5.9"}),
        Edit("charts/shop/values.yaml", {REQUEST: "1Gi"}),
        Edit("Apps/shop/values.yaml", {REQUEST: "1Gi"}),
        # An injected sidecar can give the pod other indexes than its template has.
        Edit("Deployment/shop/web", {f"spec.template.spec.containers[0].{REQUEST}": "1Gi"}),
        Edit("Cluster.postgresql.cnpg.io/shop/db", {f"spec.{REQUEST}": "1Gi"}),
        Edit("Tenant.minio.min.io/shop/files", {f"spec.pools[0].{REQUEST}": "1Gi"}),
    ],
)
def test_edit_that_is_not_about_a_pod_is_refused(edit: Edit) -> None:
    with pytest.raises(InputError, match=edit.target):
        edit.json_patch(pod_with(None, {}))


@pytest.mark.parametrize(
    "pod",
    [
        {},
        "",
        "pod.yaml",
        [pod_with("containers", {})] * 2,
        {"kind": "Rollout", "spec": {"template": pod_with("containers", {})}},
        {"kind": "CronJob", "spec": {"template": pod_with("containers", {})}},
        pod_with("initContainers", {}),
        pod_with("containers", {"resources": "large"}),
        pod_with(None, {"containers": 1}),
        pod_with(None, {"containers": [None]}),
    ],
)
def test_object_that_does_not_fit_the_edit_is_refused(pod: Any) -> None:
    with pytest.raises(InputError):
        Edit(POD, {f"containers[app].{REQUEST}": "1Gi"}).json_patch(pod)


def test_index_applies_only_to_the_kind_that_was_checked() -> None:
    job = {"kind": "Job", "spec": {"template": pod_with("containers", {})}}
    edit = Edit("Job/shop/web", {f"spec.template.spec.containers[1].{REQUEST}": "1Gi"})

    template = apply(edit, job)["spec"]["template"]

    assert template == pod_with("containers", {"resources": {"requests": NEW}})
    with pytest.raises(InputError, match=POD):
        Edit(POD, {f"spec.containers[1].{REQUEST}": "1Gi"}).json_patch(job)


def official_pod(pod: dict[str, Any]) -> Any:
    containers = [client.V1Container(name=item["name"]) for item in pod["spec"]["containers"]]
    metadata = client.V1ObjectMeta(name="web")
    return client.V1Pod(metadata=metadata, spec=client.V1PodSpec(containers=containers))


@pytest.mark.parametrize(
    "convert",
    [MappingProxyType, json.dumps, yaml.safe_dump, official_pod, Pod.from_dict, lambda pod: [pod]],
)
def test_each_form_of_a_pod_that_can_be_planned_can_be_patched(convert: Any) -> None:
    pod = pod_with("containers", {})
    assert len(plan_cgroups(None, pods=convert(pod)).pods) == 1

    patch = Edit(POD, {f"containers[app].{REQUEST}": "1Gi"}).json_patch(convert(pod))

    expected = pod_with("containers", {"resources": {"requests": NEW}})
    assert jsonpatch.apply_patch(pod, patch) == expected
