"""An entry accepts one object under the names of different runs, and no other in its file."""

from pathlib import Path

import pytest

from tests.support.repository.baselines import entries, reported, write_baseline
from tests.support.repository.gitops import (
    SHOP,
    application,
    application_set,
    chart_at,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import deployment, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

FILE, VALUES = "apps/web.yaml", "charts/shop/values.yaml"
WEB = SHOP["templates/web.yaml"]
WORKER = WEB.replace(".Release.Name }}", ".Release.Name }}-worker").replace(".web.", ".worker.")


def workload(namespace, size):
    return deployment(size).replace("{name: web}", f"{{name: web, namespace: {namespace}}}")


def release(namespace, size):
    body = helm_release(values=limit(size) if size else {})
    body["metadata"]["namespace"] = namespace
    return to_yaml(body)


def write_environments(define, **sizes):
    write_files({FILE: "---\n".join(define(name, size) for name, size in sizes.items())})


def sizes(web, worker):
    return limit(web) | {"worker": limit(worker)["web"]}


@pytest.mark.parametrize("is_built", [False, True], ids=["plain", "kustomization"])
@pytest.mark.parametrize("define", [workload, release])
def test_entry_does_not_pass_to_another_namespace_in_its_file(define, is_built):
    write_files(chart_at("charts/shop"))
    if is_built:
        write_files({"apps/kustomization.yaml": "resources: [web.yaml]"})
    write_environments(define, staging="512m", prod="1Gi")
    write_baseline(".")

    for corrected in ("1Gi", None):
        write_environments(define, staging=corrected, prod="512m")
        assert reported(".") == reported("apps") == {FILE}
    write_environments(define, prod="512m")
    assert reported(".") == {FILE}


def above_limit(size):
    """Return values that make only the rendered workload invalid, if the size is too small."""
    return {"web": {"resources": {"requests": {"memory": size}}}}


def argo_release(namespace, size):
    body = application(namespace, releaseName="web", valuesObject=above_limit(size))
    body["spec"]["destination"]["namespace"] = namespace
    return to_yaml(body)


def argo_set(namespace, size):
    template = application("{{name}}", releaseName="web", valuesObject=above_limit(size))
    template["spec"]["destination"]["namespace"] = "{{name}}"
    body = application_set(template, {"list": {"elements": [{"name": namespace}]}})
    body["metadata"]["name"] = namespace
    return to_yaml(body)


def flux_release(namespace, size):
    values = above_limit(size)
    body = helm_release(namespace, releaseName="web", targetNamespace=namespace, values=values)
    return to_yaml(body)


def flux_patch(namespace, size):
    patch = deployment(size).replace("limits", "requests")
    patches = [{"target": {"kind": "Deployment"}, "patch": patch}]
    return to_yaml(flux_folder("base", namespace, targetNamespace=namespace, patches=patches))


@pytest.mark.parametrize("is_built", [False, True], ids=["plain", "kustomization"])
@pytest.mark.parametrize("define", [argo_release, argo_set, flux_release, flux_patch])
def test_entry_of_a_deleted_deployer_does_not_pass_to_another_in_its_file(define, is_built):
    write_files({**chart_at("charts/shop"), "base/web.yaml": deployment("100Mi")})
    if is_built:
        write_files({"apps/kustomization.yaml": "resources: [web.yaml]"})
    write_environments(define, dev="1Gi", prod="64Mi")
    write_baseline(".")
    assert entries("pod") == ["Deployment/dev/web"]
    write_environments(define, prod="1Gi")

    assert reported(".") == {FILE}


@pytest.mark.parametrize("is_built", [False, True], ids=["plain", "kustomization"])
@pytest.mark.parametrize("define", [workload, release])
@pytest.mark.parametrize(("deleted", "left"), [("shop", "default"), ("default", "shop")])
def test_default_namespace_that_a_file_states_is_like_any_other(deleted, left, define, is_built):
    write_files(chart_at("charts/shop"))
    if is_built:
        write_files({"apps/kustomization.yaml": "resources: [web.yaml]"})
    write_environments(define, **{deleted: "512m", left: "1Gi"})
    write_baseline(".")
    write_environments(define, **{left: "512m"})

    assert reported(".") == {FILE}


def test_entry_in_a_template_does_not_pass_to_another_release():
    def define(namespace, size):
        body = application(namespace, valuesObject={"a": size})
        body["spec"]["destination"]["namespace"] = namespace
        return to_yaml(body)

    files = {"templates/web.yaml": deployment("{{ .Values.a }} "), "values.yaml": "a: 1Gi"}
    write_files(chart_at("charts/shop", SHOP | files))
    write_environments(define, dev="512m", prod="1Gi")
    write_baseline(".")
    write_environments(define, prod="512m")

    assert reported(".") == set(entries("file")) == {"charts/shop/templates/web.yaml"}


def test_entry_serves_a_release_that_replaces_the_namespace_in_the_values_of_its_chart():
    template = WEB.replace("{{ .Release.Name }}", "web\n  namespace: {{ .Values.team }}")
    values = to_yaml(limit("512m") | {"team": "test"})
    files = SHOP | {"templates/web.yaml": template, "values.yaml": values}
    write_files(chart_at("charts/shop", files))
    write_files({FILE: to_yaml(helm_release(values={"team": "prod"}))})
    write_baseline("charts")

    assert (entries("pod"), reported(".")) == (["Deployment/test/web"], set())


def test_entry_does_not_pass_to_an_object_without_a_namespace_that_nothing_deploys():
    write_files({FILE: f"{workload('shop', '512m')}---\n{deployment()}"})
    write_baseline(".")
    write_files({FILE: deployment("512m")})

    assert reported(".") == {FILE}


def test_default_namespace_of_a_deployer_replaces_no_stated_one():
    deployer = application("apps", {"repoURL": "https://git.example/a", "path": "apps"})
    write_files({"root.yaml": to_yaml(deployer), "apps/db.yaml": deployment("512m", "db")})
    write_environments(workload, dev="512m", prod="1Gi")
    write_baseline("apps")
    write_environments(workload, prod="512m")

    assert reported(".") == {FILE}


def test_entry_in_the_namespace_of_a_deployer_serves_a_run_without_kustomize(monkeypatch):
    write_files({"cluster/apps.yaml": to_yaml(flux_folder("apps", targetNamespace="prod"))})
    write_files({FILE: deployment("512m")})
    write_baseline(".")
    monkeypatch.setenv("PATH", "")

    assert (entries("pod"), reported(".")) == (["Deployment/prod/web"], set())


@pytest.mark.parametrize("writer", [".", "overlay", "apps"])
@pytest.mark.parametrize("define", [workload, release])
def test_entry_serves_every_run_if_an_overlay_and_its_deployer_set_a_namespace(define, writer):
    write_files({"cluster/apps.yaml": to_yaml(flux_folder("overlay", targetNamespace="prod"))})
    write_files({"overlay/kustomization.yaml": "{namespace: test, resources: [../apps]}"})
    write_files({**chart_at("charts/shop"), "apps/kustomization.yaml": "resources: [web.yaml]"})
    write_environments(define, staging="512m")
    write_baseline(writer)

    assert reported(".") == reported("overlay") == reported("apps") == set()


@pytest.mark.parametrize("has_kustomization", [False, True])
def test_entry_serves_the_run_that_knows_a_variable_namespace(has_kustomization):
    deployer = flux_folder("apps", postBuild={"substitute": {"TEAM": "prod"}})
    write_files({**chart_at("charts/shop"), "cluster/apps.yaml": to_yaml(deployer)})
    write_files({FILE: release("${TEAM}", "512m")})
    if has_kustomization:
        write_files({"apps/kustomization.yaml": "resources: [web.yaml]"})
    write_baseline("apps")

    assert reported(".") == set()


def test_entry_for_the_patch_of_one_deployer_does_not_pass_to_another_in_its_file():
    def deployer(namespace, size):
        patches = [{"target": {"kind": "Deployment"}, "patch": deployment(size)}]
        return to_yaml(flux_folder("base", namespace, targetNamespace=namespace, patches=patches))

    write_files({"base/web.yaml": deployment()})
    write_environments(deployer, staging="512m", prod="1Gi")
    write_baseline(".")
    write_environments(deployer, staging="1Gi", prod="512m")

    assert reported(".") == {FILE}


def test_folder_removes_a_fixed_entry_although_its_namesake_has_the_mistake():
    write_environments(workload, staging="512m", prod="1Gi")
    write_baseline("apps")
    write_environments(workload, staging="1Gi", prod="512m")
    write_baseline("apps")

    assert entries("pod") == ["Deployment/prod/web"]


@pytest.mark.parametrize("writer", [".", "apps"])
def test_entry_serves_every_run_if_a_deployer_replaces_the_stated_namespace(writer):
    write_files({"cluster/apps.yaml": to_yaml(flux_folder("apps", targetNamespace="prod"))})
    write_environments(workload, staging="512m")
    write_baseline(writer)

    for part in (["."], ["apps"], [FILE], [".", "--exclude=cluster"]):
        assert reported(*part) == set()


@pytest.mark.parametrize("is_released", [False, True])
def test_entry_of_a_chart_does_not_pass_to_another_workload_with_the_same_values(is_released):
    write_files(chart_at("charts/shop", SHOP | {"templates/worker.yaml": WORKER}))
    write_files({VALUES: to_yaml(sizes("512m", "1Gi"))})
    write_baseline(".")
    if is_released:
        write_files({FILE: to_yaml(helm_release())})

    assert reported(".") == set()
    write_files({VALUES: to_yaml(sizes("1Gi", "512m"))})
    assert reported(".") == {VALUES}


@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("name", ["{{ .Release.Name }}-worker", "worker-{{ .Release.Name }}"])
def test_entry_of_a_deleted_workload_does_not_pass_to_another_of_its_chart(name, is_released):
    worker = WORKER.replace("{{ .Release.Name }}-worker", name)
    write_files(chart_at("charts/shop", SHOP | {"templates/worker.yaml": worker}))
    write_files({VALUES: to_yaml(sizes("512m", "1Gi"))})
    write_baseline(".")
    if is_released:
        write_files({FILE: to_yaml(helm_release())})
    Path("charts/shop/templates/web.yaml").unlink()
    write_files({VALUES: to_yaml(sizes("1Gi", "512m"))})

    assert reported(".") == reported("charts") == {VALUES}


def test_entry_for_a_block_of_values_accepts_only_the_pod_that_gets_it():
    write_files({FILE: to_yaml(helm_release(values=sizes("512m", "1Gi")))})
    write_baseline(".")
    files = SHOP | {"templates/worker.yaml": WORKER, "values.yaml": to_yaml(sizes("1Gi", "1Gi"))}
    write_files(chart_at("charts/shop", files))

    assert reported(".") == set()
    write_files({FILE: to_yaml(helm_release(values=sizes("1Gi", "512m")))})
    assert reported(".") == {FILE}


def test_entry_accepts_either_file_of_an_invalid_workload_unless_another_overlay_has_it():
    request = deployment("1Gi").replace("limits", "requests")
    patched = "resources: [../base]\npatches: [{path: web.yaml}]"
    write_files({"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": request})
    write_files({"prod/kustomization.yaml": patched, "prod/web.yaml": deployment("512Mi")})
    write_baseline(".")
    assert (entries("code"), entries("file")) == (["invalid-workload"], ["prod/web.yaml"])
    write_files({"baseline.json": Path("baseline.json").read_text().replace("prod/", "base/")})

    assert reported(".") == set()
    write_files({"staging/kustomization.yaml": "resources: [../base]"})
    assert reported(".") == reported("prod") == {"prod/web.yaml"}


def test_entry_with_many_stand_ins_is_compared_quickly():
    write_files({"web.yaml": deployment("512m", name=f"{'anyvalue' * 25}b")})
    write_baseline(".")
    write_files({"web.yaml": deployment("512m", name="a" * 200)})

    assert len(reported(".")) == 1
