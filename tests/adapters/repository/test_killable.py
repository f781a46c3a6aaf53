"""Run ``list-killable`` on repositories, with the real Helm and Kustomize."""

import json
from pathlib import Path

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.repository.repositories import (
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
COMPONENT = "apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\n"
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


@pytest.mark.parametrize(
    ("group", "kind", "name", "code"),
    [
        ("argoproj.io", "ApplicationSet", "cni", 3),
        ("argoproj.io", "Application", "{{ name }}-cni", 3),
        ("helm.cattle.io", "HelmChart", "cni", 3),
        ("source.toolkit.fluxcd.io", "HelmChart", "cni", 0),
        ("app.k8s.io", "Application", "cni", 0),
        ("app.k8s.io", "Application", "{{ name }}-cni", 0),
    ],
)
def test_group_and_kind_decide_whether_a_wildcard_is_unknown(
    group: str, kind: str, name: str, code: int
) -> None:
    manifest = f"apiVersion: {group}/v1\nkind: {kind}\nmetadata:\n  name: {name}\n"
    write_files({"cni.yaml": manifest, "web.yaml": deployment()})

    assert (protect("default/*").code, protect("default/web").code) == (code, 0)


@pytest.mark.parametrize(
    ("file", "namespace", "limit", "pattern", "code"),
    [
        ("vip.yaml", "", None, "infra/*", 3),
        ("vip.yaml", "", None, "infra/d*", 0),
        ("vip.yaml", "", None, "infra/dns", 0),
        ("vip.yaml", "", None, "default/vip", 1),
        ("vip.yaml", "", "1Gi", "infra/*", 0),
        ("vip.yaml", "default", None, "infra/*", 0),
        ("templates/vip.yaml", "{{ .Release.Namespace }}", None, "infra/*", 3),
        ("templates/vip.yaml", "network", None, "infra/*", 0),
    ],
)
def test_wildcard_is_unknown_if_only_an_unstated_namespace_hides_a_killable_pod(
    file: str, namespace: str, limit: str | None, pattern: str, code: int
) -> None:
    vip = deployment(limit, f"vip, namespace: '{namespace}'")
    dns = deployment(name="dns, namespace: infra")
    write_files({"Chart.yaml": CHART, file: vip, "dns.yaml": dns})

    assert protect(pattern).code == code


def test_piped_workload_without_a_namespace_makes_a_wildcard_unknown() -> None:
    manifests = f"{deployment(None)}---\n{deployment(name='dns, namespace: infra')}"

    assert memqos("list-killable", "-", "--protect", "infra/*", stdin=manifests.encode()).code == 3


def flux_object(spec: dict[str, object]) -> str:
    is_release = "postRenderers" in spec
    group, kind = ("helm", "HelmRelease") if is_release else ("kustomize", "Kustomization")
    head = f"apiVersion: {group}.toolkit.fluxcd.io/v1\nkind: {kind}\nmetadata: {{name: web}}"
    return f"{head}\nspec: {json.dumps(spec)}\n"


def removal(name: str, field: str = "containers/0/resources") -> dict[str, object]:
    patch = f"- op: remove\n  path: /spec/template/spec/{field}"
    return {"target": {"name": name}, "patch": patch}


@pytest.mark.parametrize(
    ("spec", "code"),
    [
        ({"patches": [{"patch": deployment("null")}]}, 3),
        ({"patches": [removal("(we|jo)b")]}, 3),
        ({"patches": [removal("web", "initContainers/0/resources")]}, 3),
        ({"patchesJson6902": [removal("web")]}, 3),
        ({"patchesStrategicMerge": [{"metadata": {"name": "web"}, "containers": []}]}, 3),
        ({"patches": [removal("web-cache"), removal("web", "affinity")]}, 0),
        ({"patches": 1}, 0),
        ({"patches": [removal("db") | {"target": {"labelSelector": "tier=front"}}]}, 3),
        ({"patches": [removal("db") | {"target": {}}]}, 3),
        ({"patches": [removal("")]}, 3),
        ({"patches": [removal("w.+")]}, 3),
        ({"patches": [removal("we.")]}, 3),
        ({"patches": [removal("(web|)" * 40)]}, 3),
        ({"patches": [removal("(db|cache)-.*"), removal("", "affinity")]}, 0),
        ({"patches": [{"patch": "{metadata: {name: db}, containers: []}"}]}, 0),
    ],
)
def test_exact_name_is_unknown_if_a_flux_patch_of_containers_might_select_it(
    spec: dict[str, object], code: int
) -> None:
    write_files({"web.yaml": deployment(), "flux/sync.yaml": flux_object(spec)})
    write_files({"flux/kustomization.yaml": "resources: [sync.yaml]"})

    assert protect("default/web").code == code


@pytest.mark.parametrize(
    ("limit", "pattern", "code"),
    [("1Gi", "default/web", 3), ("1Gi", "default/db", 0), (None, "default/*", 1)],
)
def test_flux_patch_changes_neither_a_failure_nor_another_workload(
    limit: str | None, pattern: str, code: int
) -> None:
    write_files({"web.yaml": deployment(limit), "db.yaml": deployment(name="db")})
    write_files({"flux/kustomization.yaml": flux_object({"patches": [removal("web")]})})

    assert protect(pattern).code == code


@pytest.mark.parametrize(
    "files",
    [
        {"cni/kustomization.yaml": f"{COMPONENT}resources: [cni.yaml]", "cni/cni.yaml": RELEASE},
        {
            "cni/Chart.yaml": CHART,
            "cni/templates/db.yaml": deployment(name="db"),
            "cni/templates/cni.yaml": "{{ if .Values.enabled }}\n" + RELEASE + "{{ end }}",
        },
    ],
    ids=["component", "disabled-template"],
)
def test_deployer_that_no_target_renders_makes_a_wildcard_unknown(files: dict[str, str]) -> None:
    write_files({"web.yaml": deployment(), **files})

    assert (protect("default/*").code, protect("default/web").code) == (3, 0)
    assert protect("default/*", "--exclude", "cni.yaml").code == 0


def test_flux_patch_in_an_unused_component_changes_no_pod() -> None:
    write_files(
        {"web.yaml": deployment(), "a/sync.yaml": flux_object({"patches": [removal("web")]})}
    )
    write_files({"a/kustomization.yaml": f"{COMPONENT}resources: [sync.yaml]"})

    assert protect("default/web").code == 0


def test_several_doubts_advise_the_pod_list_once_and_never_rendering() -> None:
    write_files({"web.yaml": deployment(name="web, namespace: infra"), "cni.yaml": RELEASE})
    write_files(
        {
            "vip.yaml": deployment(None, "vip"),
            "sync.yaml": flux_object({"patches": [removal("web")]}),
        }
    )

    result = memqos("list-killable", ".", "--protect", "infra/*", "-v")

    assert (result.out + result.err).count("kubectl") == 1
    assert "check-what-flux-deploys" not in result.out + result.err


def test_directory_with_only_a_deployer_says_how_to_get_an_answer() -> None:
    write_files({"cni.yaml": RELEASE})

    result = protect("infra/*")

    assert result.code == 3
    assert "kubectl get pods -A" in result.out
