"""An ApplicationSet gives one Application for each element that the repository states."""

import json
import re
from pathlib import Path

import pytest

from tests.support.commands.reports import skipped
from tests.support.repository.gitops import application, application_set, chart_at, limit, to_yaml
from tests.support.repository.repositories import (
    deployment,
    limit_range,
    limits,
    plan,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

ELEMENTS = {"list": {"elements": [{"name": "a", "values": {"size": "110Mi"}}, {"name": "b"}]}}


@pytest.fixture(autouse=True)
def local_chart(work_tree):  # noqa: ARG001 - it changes the directory
    write_files(chart_at("charts/shop"))


def deploy(template, *generators, **fields):
    write_files({"set.yaml": to_yaml(application_set(template, *generators, **fields))})


@pytest.mark.parametrize(
    ("is_go", "name", "size", "expected"),
    [
        (False, "{{name}}", "{{ values.size }}", {"a": 110}),
        (True, "{{ .name }}", "{{.values.size}}", {"a": 110}),
        (True, "{{ .name }}", '{{ .values.size | default "120Mi" }}', {"a": 110, "b": 120}),
        (True, "{{ .name }}", "{{ .values.size | upper }}", {}),
        (True, "{{ .name }}", "{{ with .other }}{{ .values.size }}{{ end }}", {}),
    ],
)
def test_only_a_parameter_that_is_merely_named_is_filled_in(is_go, name, size, expected):
    deploy(application(name, valuesObject=limit(size)), ELEMENTS, goTemplate=is_go)

    result = plan("--allow-empty")

    assert (result.code, limits(result)) == (0, expected)
    assert ("helm-releases" in skipped(result)) == ("b" not in expected)


@pytest.mark.parametrize(
    ("is_go", "name", "path"),
    [
        (False, "{{path[0]}}-{{path.basename}}", "{{path}}"),
        (True, "{{.values.x}}", "{{.path.path}}"),
    ],
)
def test_each_matching_directory_is_an_element(is_go, name, path):
    for directory in ("apps/a", "apps/b", "apps/c", "apps/.hidden"):
        write_files(chart_at(directory))
    directories = [{"path": "apps/*"}, {"path": "*/c", "exclude": True}]
    git = {"repoURL": "a", "directories": directories, "values": {"x": "apps-{{.path.basename}}"}}
    source = {"repoURL": "a", "path": path, "helm": {"valuesObject": limit("130Mi")}}
    deploy(application(name, source), {"git": git}, goTemplate=is_go)

    planned = limits(plan())

    assert {name for name, size in planned.items() if size == 130} == {"apps-a", "apps-b"}


@pytest.mark.parametrize(
    "generator",
    [
        {"clusters": {}},
        ELEMENTS | {"selector": {"matchLabels": {"name": "a"}}},
        {"list": ELEMENTS["list"] | {"template": {"metadata": {"labels": {"a": "b"}}}}},
        {"git": {"directories": [{"path": "elsewhere/*"}]}},
        {"git": {"directories": [{"path": "../*"}]}},
    ],
)
def test_any_other_generator_keeps_its_placeholders(generator):
    deploy(application("{{name}}"), generator, {"list": {"elements": [{"name": "c"}]}})

    assert limits(plan()) == {"c": 100, "anyvalue": 100}


@pytest.mark.parametrize(
    ("stored", "code"),
    [("shop/anyvalue", 0), ("default/release-name", 0), ("shop/other", 1), ("other/anyvalue", 1)],
)
def test_baseline_with_a_stand_in_accepts_the_real_names(stored, code):
    write_files({"charts/shop/values.yaml": to_yaml(limit("512m"))})
    deploy(application("{{name}}"), ELEMENTS)
    plan("--write-baseline", "../baseline.json")
    entries = json.loads(Path("../baseline.json").read_text())["findings"]
    for entry in entries:
        entry["pod"] = re.sub("shop/[ab]$", stored, entry["pod"])
    write_files({"../baseline.json": json.dumps({"kind": "Baseline", "findings": entries})})

    assert plan("--baseline", "../baseline.json").code == code


@pytest.mark.parametrize(
    "subject", ["charts/shop", "ApplicationSet.argoproj.io/shop/all@set.yaml"]
)
def test_baseline_for_the_chart_or_the_whole_set_accepts_each_element(subject):
    write_files({"charts/shop/templates/fail.yaml": '{{ fail "no" }}'})
    deploy(application("{{name}}"), ELEMENTS)
    entry = {"code": "not-rendered", "pod": subject, "severity": "warning", "file": "set.yaml"}
    write_files({"../baseline.json": json.dumps({"kind": "Baseline", "findings": [entry]})})

    assert [name.rpartition(":")[2] for name in unrendered(plan())] == ["a", "b"]
    assert plan("--baseline", "../baseline.json").code == 0


def only_diagnosis(result):
    (finding,) = result.json["findings"]
    assert (result.code, finding["code"]) == (3, "not-rendered")
    return finding["evidence"]["diagnosis"]


@pytest.mark.parametrize("path", ["charts/shop", "plain"])
def test_set_with_too_many_elements_leaves_the_result_open(path):
    write_files({"plain/web.yaml": deployment()})
    elements = [{"name": f"a{number}"} for number in range(2001)]
    deploy(application("{{name}}", {"path": path}), {"list": {"elements": elements}})

    assert "2,000" in only_diagnosis(plan())


def test_values_of_a_generator_that_refer_to_each_other_are_refused():
    values = {"v0": "a"} | {f"v{n + 1}": f"{{{{values.v{n}}}}}" * 10 for n in range(12)}
    deploy(application("a"), {"git": {"directories": [{"path": "charts/*"}], "values": values}})

    assert "each other" in only_diagnosis(plan())


def test_long_parameter_that_a_template_repeats_is_refused():
    template = application("a", valuesObject={"text": "{{text}}" * 50_000})
    deploy(template, {"list": {"elements": [{"text": "a" * 500_000}]}})

    assert "32 MiB" in only_diagnosis(plan())


def test_template_of_a_generator_sets_the_values_of_its_release():
    own = application("own", valuesObject=limit("150Mi"))
    deploy(application("{{name}}"), {"list": ELEMENTS["list"] | {"template": own}})

    assert limits(plan())["own"] == 150


def test_template_patch_that_can_set_values_keeps_the_release_from_rendering():
    patch = "spec:\n  source:\n    helm:\n      valueFiles: {{ toJson .files }}\n"
    deploy(application("{{ .name }}"), ELEMENTS, goTemplate=True, templatePatch=patch)

    result = plan()

    assert (result.code, list(unrendered(result).values())) == (3, ["template-patch"])
    assert limits(result).keys().isdisjoint("ab")


def test_template_patch_that_only_ignores_differences_leaves_a_folder_checked():
    write_files({"plain/web.yaml": deployment()})
    pointer = "/spec/template/spec/containers/0/resources"
    patch = f"spec:\n  ignoreDifferences:\n  - jsonPointers: [{pointer}]\n"
    deploy(application("{{name}}", {"path": "plain"}), ELEMENTS, templatePatch=patch)

    result = plan()

    assert (result.code, "unknown-kinds" in skipped(result)) == (0, False)


@pytest.mark.parametrize("has_policy", [False, True])
def test_template_patch_that_sets_the_namespace_matters_only_beside_a_policy(has_policy):
    patch = "spec:\n  destination:\n    namespace: {{ .name }}\n"
    deploy(application("{{ .name }}"), ELEMENTS, goTemplate=True, templatePatch=patch)
    write_files({"policy.yaml": limit_range("1Gi")} if has_policy else {})

    result = plan()

    assert list(unrendered(result).values()) == (["template-patch"] if has_policy else [])
    assert limits(result) == {"a": 100, "b": 100}
