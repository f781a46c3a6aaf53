"""One mistake in a size gives one finding, wherever the size is written."""

import pytest

from tests.support.repository.gitops import (
    SHOP,
    application,
    chart_at,
    config_map,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import deployment, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

DEFAULTS = "web:\n  resources:\n    requests: {memory: 50Mi}\n    limits: {memory: 100Mi}\n"


@pytest.fixture(autouse=True)
def local_chart(work_tree):  # noqa: ARG001 - it changes the directory
    write_files(chart_at("charts/shop", SHOP | {"values.yaml": DEFAULTS}))


def in_parameter(side, key, size):
    parameter = {"name": f"web.resources.{side}.{key}", "value": size}
    return {"apps/web.yaml": to_yaml(application(parameters=[parameter]))}


def values(side, key, size):
    return {"web": {"resources": {side: {key: size}}}}


def in_values_object(*size):
    return {"apps/web.yaml": to_yaml(application(valuesObject=values(*size)))}


def in_values_text(*size):
    return {"apps/web.yaml": to_yaml(application(values=to_yaml(values(*size))))}


def in_values_file(*size):
    return {
        "apps/web.yaml": to_yaml(values(*size)),
        "apps/application.yaml": to_yaml(application(valueFiles=["/apps/web.yaml"])),
    }


def in_helm_release(*size):
    return {"apps/web.yaml": to_yaml(helm_release(values=values(*size)))}


def in_patch_of_release(*size):
    return {
        "apps/release.yaml": to_yaml(helm_release()),
        "apps/web.yaml": to_yaml(helm_release(values=values(*size))),
        "apps/kustomization.yaml": "{resources: [release.yaml], patches: [{path: web.yaml}]}",
    }


def in_config_map(*size):
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes"}])
    return {
        "apps/release.yaml": to_yaml(release),
        "apps/web.yaml": to_yaml(config_map("sizes", **{"values.yaml": to_yaml(values(*size))})),
    }


def main_findings():
    """Return the code and the file of each finding that is no symptom of another."""
    return [
        (item["code"], item["location"]["file"])
        for item in plan().json["findings"]
        if item["severity"] != "info" and not item["duplicateOf"]
    ]


@pytest.mark.parametrize(
    "place",
    [
        in_parameter,
        in_values_object,
        in_values_text,
        in_values_file,
        in_helm_release,
        in_patch_of_release,
        in_config_map,
    ],
)
@pytest.mark.parametrize(
    ("size", "code"),
    [
        (("limits", "memory", "512m"), "limit-below-page"),
        (("limits", "memory", "512MB"), "invalid-workload"),
        (("limit", "memory", "512Mi"), "unknown-resources-field"),
        (("limits", "memroy", "512Mi"), "invalid-workload"),
    ],
)
def test_mistake_in_a_release_is_reported_once_where_it_is_written(place, size, code):
    write_files(place(*size))

    assert main_findings() == [(code, "apps/web.yaml")]


def test_wrong_unit_in_a_patch_covers_the_request_of_its_base():
    base = deployment("1Gi}, requests: {memory: 50Mi")
    write_files(
        {
            "apps/base.yaml": base,
            "apps/web.yaml": deployment("512m"),
            "apps/kustomization.yaml": "{resources: [base.yaml], patches: [{path: web.yaml}]}",
        }
    )

    assert main_findings() == [("limit-below-page", "apps/web.yaml")]


@pytest.mark.parametrize("given", [limit("512m"), values("limit", "memory", "512Mi")])
def test_same_mistake_in_two_releases_gives_two_findings(given):
    releases = (application(name, valuesObject=given) for name in ("web", "api"))
    write_files({"apps/web.yaml": "---\n".join(map(to_yaml, releases))})

    assert [file for _, file in main_findings()] == ["apps/web.yaml"] * 2
