"""Pipe the output of Helm, helmfile, Jsonnet and Kustomize to memqos, as in docs/ci.md."""

import os
import shlex
from pathlib import Path

import pytest

from tests.support.docs.snippets import run_shell, snippet, verdicts
from tests.support.repository.repositories import CHART, deployment, write_files
from tests.support.tools.programs import conda_program, tool_environment


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree")]

RECIPES = {
    "helm": snippet("docs/ci.md", "helm template cache"),
    "helmfile": snippet("docs/ci.md", "helmfile template"),
    "jsonnet": snippet("docs/ci.md", "jsonnet main.jsonnet"),
}
HELMFILE = """\
repositories: [{name: charts, url: "URL"}]
releases: [{name: cache, chart: charts/cache, version: 1.0.0, values: [{limit: LIMIT}]}]
"""
JSONNET = """\
local container = {name: "cache", resources: {limits: {memory: "LIMIT"}}};
{pod: {apiVersion: "v1", kind: "Pod", metadata: {name: "cache"}, spec: {containers: [container]}}}
"""


def run_step(script: str, exit_code: int) -> str:
    """Run a script in the default shell of GitHub Actions, which does not set pipefail."""
    return run_shell(f"bash -ec {shlex.quote(script)}", Path(), exit_code=exit_code)


def check_recipe(tool: str, file: str, template: str) -> None:
    """Assert that a correct limit passes, and that a mistake that needs rendering fails."""
    write_files({file: template.replace("LIMIT", "512Mi")})
    output = run_step(RECIPES[tool], 0)
    assert verdicts(output) == ["OK"]
    assert "1 pod" in output

    write_files({file: template.replace("LIMIT", "512m")})
    assert "error[limit-below-page]" in run_step(RECIPES[tool], 1)


@pytest.mark.usefixtures("renderers")
def test_helm_recipe_checks_the_pod_of_a_chart_in_another_repository() -> None:
    template = deployment("{{ .Values.limit }} ")
    write_files(
        {"../charts/cache/Chart.yaml": CHART, "../charts/cache/templates/a.yaml": template}
    )

    check_recipe("helm", "values.yaml", "limit: LIMIT")


def test_helmfile_recipe_checks_the_pod_of_a_release(
    chart_repository: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    helmfile = conda_program("helmfile", "helmfile=1.5.2")
    monkeypatch.setenv("PATH", str(helmfile.parent), prepend=os.pathsep)

    check_recipe("helmfile", "helmfile.yaml", HELMFILE.replace("URL", chart_repository))


def test_jsonnet_recipe_checks_a_map_of_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in tool_environment("jsonnet").items():
        monkeypatch.setenv(name, value)

    check_recipe("jsonnet", "main.jsonnet", JSONNET)


def test_jsonnet_file_is_open_until_its_output_is_committed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, value in tool_environment("jsonnet").items():
        monkeypatch.setenv(name, value)
    write_files({"web.yaml": deployment(), "main.jsonnet": JSONNET.replace("LIMIT", "512m")})
    assert "warning[not-checked]" in run_step("memqos plan-cgroups .", 3)

    write_files({".memqos.yaml": 'exclude: ["*.jsonnet", "*.libsonnet"]'})
    run_step("jsonnet main.jsonnet > main.json", 0)

    assert "error[limit-below-page]" in run_step("memqos plan-cgroups .", 1)


@pytest.mark.parametrize("tool", RECIPES)
def test_recipe_fails_if_the_tool_fails_halfway(tool: str) -> None:
    write_files({"first.yaml": deployment()})

    output = run_step(f"{tool}() {{ cat first.yaml; return 9; }}\n{RECIPES[tool]}", 9)

    assert verdicts(output) == ["OK"]
