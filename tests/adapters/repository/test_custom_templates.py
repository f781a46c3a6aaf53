"""Plan the pod template of a custom resource whose operator memqos does not know."""

import json
from typing import Any

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import (
    CHART,
    deployment,
    errors,
    gaps,
    limits,
    plan,
    write_files,
)


pytestmark = pytest.mark.usefixtures("work_tree")

RUNNERS = "Runners.ci.example/ci/linux"
FIRST_BLOCK = "spec.template.spec.containers[0].resources"
HEALTHY = {"limits": {"memory": "200Mi"}}
WRONG_UNIT = {"limits": {"memory": "512m"}}
ABOVE_LIMIT = {"requests": {"memory": "2Gi"}, "limits": {"memory": "1Gi"}}


def template(*resources: object) -> dict[str, Any]:
    """Return a mapping with a pod template, which has a container for each block."""
    containers = [
        {"name": f"app-{index}", "image": "runner", "resources": block}
        for index, block in enumerate(resources)
    ]
    return {"template": {"spec": {"containers": containers}}}


def runners(spec: object, group: str = "ci.example", **metadata: str) -> str:
    """Return a custom resource."""
    metadata |= {"name": "linux", "namespace": "ci"}
    body = {"apiVersion": f"{group}/v1", "kind": "Runners", "metadata": metadata, "spec": spec}
    return json.dumps(body)


def write_baseline(**entry: str) -> None:
    """Accept one error."""
    baseline = {"kind": "Baseline", "findings": [{"severity": "error", **entry}]}
    write_files({"baseline.json": json.dumps(baseline), ".memqos.yaml": "baseline: baseline.json"})


def test_own_template_is_planned() -> None:
    write_files({"ci.yaml": runners(template(HEALTHY))})

    result = plan()

    assert (result.code, limits(result)) == (0, {"linux": 200})


@pytest.mark.parametrize(
    "spec",
    [
        {"worker": template(HEALTHY)},
        template("<< inputs.resources >>"),
        {**template(HEALTHY), "replicas": "auto"},
        {"template": {"spec": {"containers": [{"image": "runner", "resources": HEALTHY}]}}},
    ],
)
def test_template_that_is_deeper_or_no_pod_is_scope(spec: object) -> None:
    write_files({"ci.yaml": runners(spec), "web.yaml": deployment()})

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 200})
    assert "operators' pods" in memqos("plan-cgroups", ".").out


def test_own_template_does_not_hide_a_deeper_one() -> None:
    write_files({"ci.yaml": runners({**template(HEALTHY), "worker": template(HEALTHY)})})

    result = plan()

    assert (result.code, limits(result)) == (0, {"linux": 200})
    assert "operators' pods" in memqos("plan-cgroups", ".").out
    assert plan("--fail-on-unknown-kinds").code == 0


@pytest.mark.parametrize("block", [WRONG_UNIT, ABOVE_LIMIT])
def test_mistake_in_a_deeper_template_fails(block: object) -> None:
    write_files({"ci.yaml": runners({"worker": template(block)})})

    assert plan().code == 1


@pytest.mark.parametrize("version", ["app/v1", "Apps/v1"])
def test_workload_with_a_misspelled_group_is_no_custom_resource(version: str) -> None:
    write_files({"a.yaml": deployment().replace("apps/v1", version), "b.yaml": deployment()})

    result = plan()

    assert (result.code, len(gaps(result))) == (3, 1)
    assert "Set its apiVersion to apps/v1." in memqos("plan-cgroups", ".").out


def test_older_baseline_accepts_a_misspelled_group() -> None:
    entry = {
        "code": "not-checked",
        "pod": "Deployment.app/default/web@a.yaml",
        "severity": "warning",
        "file": "a.yaml",
        "cause": "unplanned-template",
    }
    baseline = {"apiVersion": "memqos/v1", "kind": "Baseline", "findings": [entry]}
    misspelled = deployment().replace("apps/v1", "app/v1")
    write_files({"a.yaml": misspelled, "b.yaml": deployment(), "old.json": json.dumps(baseline)})

    assert plan("--baseline", "old.json", "--fail-on", "warning").code == 0


def test_similar_kind_of_another_tool_is_no_misspelling() -> None:
    write_files({"ci.yaml": "apiVersion: tool/v1\nkind: Jobs\n", "web.yaml": deployment()})

    assert plan().code == 0


@pytest.mark.parametrize(
    "text",
    [
        runners({"template": {"spec": {"containers": [{"name": "a", "resources": HEALTHY}]}}}),
        runners(template(HEALTHY), group="policies.example"),
        runners(template(HEALTHY), uid="1"),
    ],
)
def test_template_without_image_or_of_a_policy_or_a_cluster_is_scope(text: str) -> None:
    write_files({"ci.yaml": text})

    result = memqos("plan-cgroups", "ci.yaml", "-o", "json")

    assert (result.code, limits(result)) == (0, {})


def test_request_above_its_limit_is_only_an_error() -> None:
    write_files({"ci.yaml": runners(template(ABOVE_LIMIT))})

    result = plan()

    assert (errors(result), gaps(result)) == ([("invalid-workload", "ci.yaml", 1)], {})


@pytest.mark.parametrize(
    ("block", "entry"),
    [
        (WRONG_UNIT, {"code": "limit-below-page"}),
        (ABOVE_LIMIT, {"code": "invalid-workload", "field": f"{FIRST_BLOCK}.requests.memory"}),
    ],
)
def test_baseline_entry_for_a_block_accepts_only_that_container(
    block: object, entry: dict[str, str]
) -> None:
    write_baseline(pod=RUNNERS, container=FIRST_BLOCK, file="ci.yaml", **entry)

    write_files({"ci.yaml": runners(template(block, HEALTHY))})
    assert plan().code == 0
    write_files({"ci.yaml": runners(template(HEALTHY, block))})
    assert plan().code == 1


@pytest.mark.usefixtures("renderers")
def test_baseline_entry_for_values_accepts_the_pod_that_gets_them() -> None:
    text = runners(template("BLOCK")).replace('"BLOCK"', "{{ toJson .Values.resources }}")
    write_files(
        {
            "ci/Chart.yaml": CHART,
            "ci/templates/ci.yaml": text,
            "ci/values.yaml": json.dumps({"resources": WRONG_UNIT}),
        }
    )
    assert errors(plan()) == [("limit-below-page", "ci/values.yaml", 1)]

    values = "ci/values.yaml"
    write_baseline(code="limit-below-page", pod=values, container="resources", file=values)

    assert plan().code == 0
