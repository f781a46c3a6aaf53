"""Tests for the misspelled and misplaced keys that keep a size from reaching its container."""

import json

import pytest

from tests.support.repository.repositories import plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

SIZES = {"limits": {"memory": "1Gi"}}
BLOCK = {"resources": SIZES}


def findings_for(document):
    write_files({"a.yaml": json.dumps(document)})
    result = plan()
    return result.code, [
        (item["code"], item["evidence"]["field"]) for item in result.json["findings"]
    ]


def application(**helm):
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": "db"},
        "spec": {"source": {"chart": "db", "helm": helm}},
    }


@pytest.mark.parametrize(
    ("values", "field"),
    [
        ({"resouces": SIZES}, "resouces"),
        ({"db": {"Resources": SIZES}}, "db.Resources"),
        ({"resources": {"limits": {"memroy": "1Gi"}}}, "resources.limits.memroy"),
        ({"resources": {"requests": {"cpu": 1, **SIZES}}}, "resources.requests.limits"),
        ({"podSecurityContext": BLOCK}, "podSecurityContext.resources"),
        ({"db": {"affinity": BLOCK}}, "db.affinity.resources"),
        ({"updateStrategy": BLOCK}, "updateStrategy.resources"),
        ({"podAnnotations": BLOCK}, "podAnnotations.resources"),
        ({"job": {"metadata": {"labels": BLOCK}}}, "job.metadata.labels.resources"),
    ],
)
def test_wrong_key_in_values_leaves_the_result_open(values, field):
    assert findings_for(values) == (3, [("unknown-resources-field", field)])


@pytest.mark.parametrize("key", ["resources", "initResources", "livenessProbe", "resource"])
def test_block_can_have_a_name_of_the_charts_choice(key):
    assert findings_for({"sidecars": {key: BLOCK}}) == (0, [])


@pytest.mark.parametrize(
    ("fields", "path"),
    [
        ({"securityContext": BLOCK}, "securityContext.resources"),
        ({"securityContext": SIZES}, "securityContext"),
        ({"ports": [{"name": "http", "containerPort": 80, **BLOCK}]}, "ports[0].resources"),
        ({"env": [{"name": "A", **BLOCK}]}, "env[0].resources"),
    ],
)
def test_block_in_another_field_of_a_container_leaves_the_result_open(fields, path):
    spec = {"containers": [{"name": "app", "image": "app", **fields}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}

    assert findings_for(pod) == (3, [("unknown-resources-field", f"spec.containers[0].{path}")])


@pytest.mark.parametrize("name", ["metadata", "labels"])
def test_component_can_be_named_like_a_field_of_an_object(name):
    assert findings_for({name: BLOCK}) == (0, [])


def test_helm_parameter_is_checked_like_a_value():
    parameters = [{"name": "db.resources.limits.memory", "value": "512m"}]

    assert findings_for(application(parameters=parameters)) == (
        1,
        [("limit-below-page", "spec.source.helm.parameters[0].value")],
    )


def test_values_that_argo_cd_ignores_beside_a_values_object_are_not_checked():
    values = "resources: {limits: {memory: 512m}}"

    assert findings_for(application(values=values))[0] == 1
    assert findings_for(application(values=values, valuesObject=BLOCK)) == (0, [])
