"""A finding names the variable that its own size came from. These tests use the real tools."""

import re

import pytest

from tests.support.repository.gitops import (
    SHOP,
    chart_at,
    config_map,
    flux_folder,
    helm_release,
    to_yaml,
)
from tests.support.repository.repositories import deployment, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

CHART = SHOP | {
    "values.yaml": "{web: {resources: {limits: {memory: 1Gi}}}, worker: {resources: {}}}",
    "templates/worker.yaml": deployment("SIZES", "worker").replace(
        "{limits: {memory: SIZES}}", "{{ toJson .Values.worker.resources }}"
    ),
}


def named_variables(text, chart=CHART):
    variables = {"A": "1Gi", "B": "1Gi", "LARGE": "2Gi", "TINY": "512m", "CPU": "1"}
    deployer = flux_folder("apps", postBuild={"substitute": variables})
    write_files(chart_at("charts/shop", chart))
    write_files({"apps/all.yaml": text, "flux.yaml": to_yaml(deployer)})
    result = plan()
    assert result.code == 1
    return {
        item["pod"]: set(re.findall(r"variable (\w+)", item["message"]))
        for item in result.json["findings"]
    }


def sizes(request=None, limit=None):
    sides = {"requests": request, "limits": limit}
    return {"resources": {side: {"memory": size} for side, size in sides.items() if size}}


def test_workloads_with_the_same_size_each_name_their_own_variable():
    texts = {"a": "'${TINY}'", "b": "'${OTHER:=512m}'", "c": "512m"}
    workloads = (
        deployment(size).replace("{name: web}", f"{{name: web, namespace: {namespace}}}")
        for namespace, size in texts.items()
    )

    assert named_variables("---\n".join(workloads)) == {
        "Deployment/a/web": {"TINY"},
        "Deployment/b/web": {"OTHER"},
        "Deployment/c/web": set(),
    }


@pytest.mark.parametrize(
    ("web", "worker", "expected"),
    [
        (sizes("${LARGE}", "${A}"), sizes("${B}", "4Gi"), {"LARGE", "A"}),
        (sizes("${LARGE}", "${A}"), sizes(limit="${B}"), {"LARGE", "A"}),
        (sizes("${LARGE}", "1Gi"), sizes(limit="${B}"), {"LARGE"}),
        (sizes("${LARGE}"), sizes(limit="${B}"), {"LARGE"}),
        (sizes("2Gi", "${A}"), sizes("${LARGE}", "4Gi"), {"A"}),
    ],
)
def test_pod_of_a_release_names_no_variable_of_another_pod(web, worker, expected):
    release = helm_release(values={"web": web, "worker": worker})

    assert named_variables(to_yaml(release)) == {"Deployment/shop/web": expected}


def test_line_with_several_variables_names_the_one_for_memory():
    text = "web: {resources: {limits: {memory: ${TINY}, cpu: ${CPU}}}}\n"
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "values"}])
    objects = to_yaml(release, config_map("values", **{"values.yaml": text}))

    assert named_variables(objects) == {"Deployment/shop/web": {"TINY"}}


def test_variable_under_a_key_of_the_chart_is_named():
    chart = SHOP | {"templates/web.yaml": deployment("{{ .Values.memory }} ")}
    release = helm_release(values={"memory": "${TINY}"})

    assert named_variables(to_yaml(release), chart | {"values.yaml": ""}) == {
        "Deployment/shop/web": {"TINY"}
    }
