"""Run ``list-killable`` on repositories, with the real Helm and Kustomize."""

from pathlib import Path

import pytest

from tests.support.program import CommandResult, memqos
from tests.support.repositories import (
    CHART,
    deployment,
    errors,
    limit_range,
    unchecked,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

UNLIMITED_BASE = {
    "base/kustomization.yaml": "resources: [web.yaml]",
    "base/web.yaml": deployment(None),
}
RELEASE = """\
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: web}
spec: {chart: {spec: {chart: web}}}
"""


def protect(pattern: str, *options: str) -> CommandResult:
    return memqos("list-killable", ".", "--protect", pattern, "-o", "json", *options)


def eligibility(result: CommandResult) -> dict[str, bool]:
    return {pod["pod"].split("/", 2)[2]: pod["eligible"] for pod in result.json["pods"]}


@pytest.mark.parametrize(
    ("pattern", "code"), [("default/web", 1), ("default/web@staging", 0), ("*/prod", 3)]
)
def test_pattern_matches_the_workload_in_each_overlay(pattern: str, code: int) -> None:
    write_files(
        {
            **UNLIMITED_BASE,
            "eu/prod/kustomization.yaml": "resources: [../../base]",
            "staging/kustomization.yaml": "resources: [../base, limits.yaml]",
            "staging/limits.yaml": limit_range("64Mi"),
        }
    )

    result = protect(pattern)

    assert result.code == code
    assert eligibility(result) == {"web@eu/prod": True, "web@staging": False}


def test_chart_is_rendered_with_the_values_in_the_settings() -> None:
    template = deployment(None).replace("{}", "{{ toJson .Values.resources }}")
    write_files({"web/Chart.yaml": CHART, "web/templates/web.yaml": template})
    with_defaults = protect("default/web")
    write_files(
        {
            "prod.yaml": "resources: {limits: {memory: 1Gi}}",
            ".memqos.yaml": "charts: [{path: web, values: [prod.yaml]}]",
        }
    )

    assert errors(with_defaults) == [("protected-pod-killable", "web/templates/web.yaml", 2)]
    assert protect("default/web").code == 0


@pytest.mark.parametrize(
    "files",
    [
        {"kustomization.yaml": "resources: [base, missing.yaml]", **UNLIMITED_BASE},
        {"kustomization.yaml": "resources: ['https://example.com/a.yaml']"},
        {"kustomization.yaml": "resources: [../../outside.yaml]"},
        {"kustomization.yaml": "resources: [web.yaml]", "web.yaml": deployment("1GB")},
        {"web.yaml": deployment("'${LIMIT}'")},
        {
            "Chart.yaml": CHART,
            "templates/a.yaml": '{{ fail "hunter2" }}',
            "charts/web/Chart.yaml": CHART.replace("shop", "web"),
            "charts/web/templates/web.yaml": deployment(None),
        },
    ],
)
def test_what_cannot_be_rendered_is_unknown_unless_excluded(files: dict[str, str]) -> None:
    write_files({f"app/{name}": text for name, text in files.items()})
    write_files({"../outside.yaml": deployment(None)})
    alone = memqos("list-killable", ".")
    write_files({"db.yaml": deployment(name="db")})

    result = protect("*/*")

    assert (alone.code, alone.out[:8]) == (3, "UNKNOWN:")
    assert (result.code, len(unchecked(result)), eligibility(result)) == (3, 1, {"db": False})
    assert "plan-cgroups" not in result.out
    assert "hunter2" not in result.out
    assert protect("*/*", "--exclude", "app").code == 0


def test_link_out_of_the_repository_is_not_read() -> None:
    write_files({"../outside.yaml": deployment(None), "db.yaml": deployment(name="db")})
    Path("link.yaml").symlink_to("../outside.yaml")

    result = protect("*/*")

    assert (result.code, eligibility(result)) == (3, {"db": False})


def test_missing_kustomize_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    write_files(UNLIMITED_BASE)
    monkeypatch.setenv("PATH", "/nonexistent")

    assert protect("default/web").code == 3


def test_hidden_folder_is_not_given_as_the_reason_for_missing_pods() -> None:
    write_files({".github/ci.yaml": "name: ci", "release.yaml": RELEASE})

    result = memqos("list-killable", ".")

    assert result.code == 3
    assert "HelmRelease" in result.err


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        ([".", "--protect", "default/*"], 3),
        ([".", "--protect", "default/web"], 3),
        ([".", "--protect", "default/db"], 0),
        (["."], 0),
        (["app/all.yaml", "--protect", "default/*"], 0),
    ],
)
def test_wildcard_is_unknown_in_a_directory_with_a_helm_release(
    arguments: list[str], code: int
) -> None:
    manifests = f"{RELEASE}---\n{deployment(name='db')}"
    write_files({"app/kustomization.yaml": "resources: [all.yaml]", "app/all.yaml": manifests})

    assert memqos("list-killable", *arguments).code == code
