"""A request above its limit does not fail in a base whose every user corrects that."""

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.gitops import flux_folder, to_yaml
from tests.support.repository.repositories import deployment, errors, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

MISTAKE = [("invalid-workload", "base/web.yaml", 11)]


def workload(request, limit, name="web"):
    return deployment(f"{limit}}}, requests: {{memory: {request}", name)


def kustomize(directory, *resources, limit=None):
    fields = {"resources": list(resources)}
    if limit:
        fields["patches"] = [{"patch": deployment(limit)}]
    write_files({f"{directory}/kustomization.yaml": to_yaml(fields)})


@pytest.fixture(autouse=True)
def corrected_base(work_tree):
    write_files({f"{work_tree}/base/web.yaml": workload("512Mi", "256Mi")})
    kustomize("base", "web.yaml")
    kustomize("prod", "../base", limit="1Gi")


def test_equal_sizes_of_other_containers_do_not_keep_the_mistake():
    write_files({"prod/db.yaml": workload("128Mi", "256Mi", "db")})
    kustomize("prod", "../base", "db.yaml", limit="1Gi")

    assert plan().code == 0


def test_overlay_that_leaves_the_mistake_fails_at_the_line_of_the_base():
    kustomize("test", "../base")

    assert errors(plan()) == MISTAKE


def test_overlay_that_raises_the_limit_too_little_fails():
    kustomize("prod", "../base", limit="300Mi")

    assert [item[0] for item in errors(plan())] == ["invalid-workload"]


@pytest.mark.parametrize("path", ["base", "${PART}"])
def test_base_that_may_be_deployed_itself_fails(path):
    write_files({"flux.yaml": to_yaml(flux_folder("prod"), flux_folder(path, "bare"))})

    assert errors(plan()) == MISTAKE


@pytest.mark.parametrize(
    ("paths", "expected"),
    [(["base", "prod"], 1), (["prod", "eu"], 0), (["prod", "base/web.yaml"], 1), (["eu"], 0)],
)
def test_base_fails_only_if_it_is_named(paths, expected):
    kustomize("eu", "../prod")

    assert memqos("plan-cgroups", *paths).code == expected


def test_overlay_that_does_not_build_is_not_known_to_correct_it():
    kustomize("test", "../base", "missing.yaml")

    assert errors(plan()) == MISTAKE


def test_wrong_unit_fails_although_the_overlay_replaces_it():
    write_files({"base/web.yaml": workload("512Mi", "256m")})

    assert errors(plan()) == [("limit-below-page", "base/web.yaml", 11)]


def test_inline_patch_of_a_base_can_be_corrected_even_for_a_remote_object():
    patches = [{"patch": workload("512Mi", "256Mi")}]
    fields = {"resources": ["https://files.example.invalid/a.yaml"], "patches": patches}
    write_files({"base/kustomization.yaml": to_yaml(fields), "base/web.yaml": ""})
    assert plan().code == 0

    kustomize("prod", "../base")
    assert [item[:2] for item in errors(plan())] == [
        ("invalid-workload", "base/kustomization.yaml")
    ]


@pytest.mark.parametrize("patches", [[], [{"patch": deployment("2Gi")}]])
def test_mistake_in_a_config_map_of_the_base_still_fails(patches):
    values = to_yaml({"resources": {"requests": {"memory": "8Gi"}, "limits": {"memory": "4Gi"}}})
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "values"}}
    write_files({"base/values.yaml": to_yaml(head | {"data": {"values.yaml": values}})})
    kustomize("base", "web.yaml", "values.yaml")
    write_files({"flux.yaml": to_yaml(flux_folder("prod", patches=patches))})

    assert [item[:2] for item in errors(plan())] == [("invalid-workload", "base/values.yaml")]


def test_patch_that_matches_nothing_is_not_corrected():
    target = {"kind": "Deployment", "name": "typo"}
    patches = [{"patch": deployment("1Gi")}, {"target": target, "patch": workload("4Gi", "2Gi")}]
    write_files(
        {"prod/kustomization.yaml": to_yaml({"resources": ["../base"], "patches": patches})}
    )

    assert [item[:2] for item in errors(plan())] == [
        ("invalid-workload", "prod/kustomization.yaml")
    ]


def test_mistake_that_a_base_patches_into_a_config_map_still_fails():
    values = to_yaml({"resources": {"requests": {"memory": "8Gi"}, "limits": {"memory": "4Gi"}}})
    operations = [{"op": "add", "path": "/data/values.yaml", "value": values}]
    fields = {
        "resources": ["web.yaml"],
        "configMapGenerator": [{"name": "values", "literals": ["a=b"]}],
        "patches": [{"target": {"kind": "ConfigMap"}, "patch": to_yaml(operations)}],
    }
    write_files({"base/kustomization.yaml": to_yaml(fields)})

    assert [item[:2] for item in errors(plan())] == [
        ("invalid-workload", "base/kustomization.yaml")
    ]
