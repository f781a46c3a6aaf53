"""A patch of Flux or Argo CD is applied, or else leaves the result open if it can set a size."""

import json

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import CHART, deployment, limits, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

CONTAINER = "/spec/template/spec/containers/0"
REMOVAL = {
    "target": {"kind": "Deployment"},
    "patch": f"- {{op: remove, path: {CONTAINER}/resources}}",
}
LABEL = {
    "target": {"kind": "Deployment"},
    "patch": "- {op: add, path: /metadata/labels, value: {}}",
}


def deployer(version, kind, spec):
    return json.dumps(
        {"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec}
    )


def flux(**spec):
    return deployer("kustomize.toolkit.fluxcd.io/v1", "Kustomization", spec)


def argo(**source):
    return deployer("argoproj.io/v1alpha1", "Application", {"sources": [source]})


def argo_set(generator_source=None, **source):
    generator = {"list": {"template": {"spec": {"source": generator_source}}}}
    spec = {"generators": [generator], "template": {"spec": {"source": source}}}
    return deployer("argoproj.io/v1alpha1", "ApplicationSet", spec)


def git(name):
    return {"kind": "GitRepository", "name": name}


def release(values):
    chart = {"chart": "./web", "sourceRef": {"kind": "GitRepository", "name": "a"}}
    spec = {"chart": {"spec": chart}, "values": values}
    return deployer("helm.toolkit.fluxcd.io/v2", "HelmRelease", spec)


def component(patch):
    return json.dumps({"kind": "Component", "patches": [patch]})


def write_repository(files):
    write_files(
        {
            "web/kustomization.yaml": "resources: [web.yaml]",
            "web/web.yaml": deployment("1Gi"),
            "removal/kustomization.yaml": component(REMOVAL),
            "label/kustomization.yaml": component(LABEL),
            **files,
        }
    )


def protect():
    return memqos("list-killable", "-f", ".", "--protect", "default/web", "-o", "json")


@pytest.mark.parametrize(
    ("text", "plan_code", "protect_code"),
    [
        (flux(path="./web/", patches=[REMOVAL]), 0, 1),
        (flux(path="web", components=["../removal"]), 0, 1),
        (flux(path="web", components=["../label"], patches=[LABEL]), 0, 0),
        (flux(path="web", components=["../missing"]), 3, 3),
        (flux(path="elsewhere", patches=[REMOVAL]), 0, 3),
        (argo(path="web", kustomize={"patches": [REMOVAL]}), 0, 1),
        (argo(path="web", kustomize={"components": ["../removal"]}), 0, 1),
        (argo_set(path="web", kustomize={"patches": [REMOVAL]}), 0, 1),
        (argo_set(path="w{{app}}", kustomize={"patches": [REMOVAL]}), 3, 3),
        (argo_set(path="{{.path.path}}", kustomize={"patches": [REMOVAL]}), 3, 3),
        (argo_set(path="{{if .a}}web{{else}}db{{end}}", kustomize={"patches": [REMOVAL]}), 3, 3),
        (argo_set(path="{{path}}", kustomize={"components": ["../removal"]}), 3, 3),
        (argo_set(path="{{path}}", kustomize={"components": ["../label"]}), 0, 0),
        (argo_set(path="web", kustomize={"components": ["../{{extra}}"]}), 3, 3),
        (argo_set(path="[w]?{{app}}", kustomize={"patches": [REMOVAL]}), 0, 3),
        (argo_set(path="elsewhere/{{app}}", kustomize={"patches": [REMOVAL]}), 0, 3),
        (argo_set({"path": "", "kustomize": {"patches": [REMOVAL]}}, path="web"), 3, 3),
        (argo_set({"path": "web"}, kustomize={"patches": [REMOVAL]}), 3, 3),
        (flux(path="./${APP}", patches=[REMOVAL]), 3, 3),
        (flux(path="./", sourceRef=git("flux-system"), patches=[REMOVAL]), 0, 1),
        (flux(sourceRef=git("flux-system"), components=["removal"]), 0, 1),
        (flux(path="./", sourceRef=git("flux-system"), patches=[LABEL]), 0, 0),
        (flux(path="elsewhere", sourceRef=git("flux-system"), patches=[REMOVAL]), 0, 3),
        (flux(path="./", sourceRef=git("addon"), patches=[REMOVAL]), 0, 3),
    ],
)
def test_patch_that_can_remove_a_limit_never_passes_unseen(text, plan_code, protect_code):
    write_repository({"sync.yaml": text})

    assert (plan(".").code, protect().code) == (plan_code, protect_code)


@pytest.mark.parametrize("path", ["{{path}}", "{{ .path.path }}"])
@pytest.mark.parametrize(("pattern", "code"), [("w*", 1), ("web", 1), ("vendor/*", 0)])
def test_generated_path_is_local_only_if_its_generator_matches_a_folder(path, pattern, code):
    directories = [{"path": pattern}, {"path": "label", "exclude": True}]
    source = {"path": path, "kustomize": {"patches": [REMOVAL]}}
    spec = {
        "goTemplate": "." in path,
        "generators": [{"git": {"directories": directories}}],
        "template": {"spec": {"source": source}},
    }
    write_repository({"sync.yaml": deployer("argoproj.io/v1alpha1", "ApplicationSet", spec)})

    assert (plan(".").code, protect().code) == (0, code)


@pytest.mark.parametrize(
    ("other", "limit"),
    [
        (flux(path="web", sourceRef=git("fleet")), None),
        (flux(path="web", sourceRef=git("other")), 1024),
        (flux(path="elsewhere", sourceRef=git("fleet")), 1024),
        (flux(path="${APP}", sourceRef=git("fleet")), 1024),
        (argo(path="web", repoURL="https://git.example/fleet.git"), None),
        (argo(path="web", repoURL="https://git.example/other.git"), 1024),
    ],
)
def test_root_is_local_if_its_source_also_supplies_a_local_folder(other, limit):
    write_repository(
        {
            "flux.yaml": flux(path="./", sourceRef=git("fleet"), patches=[REMOVAL]),
            "argo.yaml": argo(
                path=".",
                repoURL="https://git.example/fleet",
                directory={"recurse": True},
                kustomize={"patches": [REMOVAL]},
            ),
            "other/sync.yaml": other.replace('"name": "a"', '"name": "b"'),
        }
    )

    result = plan(".")

    assert result.code == 0
    assert (None in limits(result).values()) == (limit is None)


@pytest.mark.parametrize(
    ("file", "kustomize", "code"),
    [
        ("web/.argocd-source.yaml", {"patches": [REMOVAL]}, 3),
        ("web/.argocd-source-a.yaml", {"patches": [REMOVAL]}, 3),
        ("web/.argocd-source.yaml", {"components": ["../removal"]}, 3),
        ("web/.argocd-source.yaml", {"components": ["../label"], "patches": [LABEL]}, 0),
        ("web/.argocd-source-a.yaml", {"images": ["web:2"]}, 0),
        ("web/.argocd-source.yml", {"patches": [REMOVAL]}, 0),
        ("docs/.argocd-source.yaml", {"patches": [REMOVAL]}, 0),
    ],
)
def test_override_file_counts_like_its_application(file, kustomize, code):
    write_repository({file: json.dumps({"kustomize": kustomize})})

    result = plan(".")

    assert (result.code, protect().code) == (code, code)
    files = [item["location"]["file"] for item in result.json["findings"]]
    assert files == ([file] if code else [])


def test_override_file_counts_at_the_root_of_the_scan():
    write_repository(
        {"web/.argocd-source.yaml": json.dumps({"kustomize": {"patches": [REMOVAL]}})}
    )

    assert plan("web").code == 3


@pytest.mark.parametrize(
    ("text", "passes"),
    [
        (release({"resources": {"limits": None}}), False),
        (release({"resources": {"limits": {"cpu": None}}}), True),
        (argo(path="web", helm={"values": "resources:\n  limits: null"}), False),
        (
            argo(path="web", helm={"parameters": [{"name": "resources.limits", "value": "null"}]}),
            False,
        ),
    ],
)
def test_values_that_remove_the_limit_of_a_local_chart_do_not_pass(text, passes):
    write_files(
        {
            "sync.yaml": text,
            "web/Chart.yaml": CHART,
            "web/values.yaml": "resources: {limits: {memory: 1Gi}}",
            "web/templates/web.yaml": deployment(None).replace(
                "{}", "{{ toJson .Values.resources }}"
            ),
        }
    )

    assert (protect().code == 0) == passes


def test_baseline_for_one_cluster_does_not_accept_the_patch_of_another():
    text = flux(path="${APP}", patches=[REMOVAL])
    write_files({"prod/sync.yaml": text, "web/web.yaml": deployment("1Gi")})
    memqos("plan-cgroups", ".", "--write-baseline", "baseline.json")
    assert plan(".", "--baseline", "baseline.json").code == 0

    write_files({"test/sync.yaml": text})
    result = plan(".", "--baseline", "baseline.json")

    assert result.code == 3
    assert [item["location"]["file"] for item in result.json["findings"]] == ["test/sync.yaml"]
