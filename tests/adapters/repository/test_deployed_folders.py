"""Build the folders of Flux and Argo CD as they are deployed. These tests use the real tools."""

import json
from pathlib import Path

import pytest
import yaml

from memqos.adapters.repository import kustomize
from memqos.adapters.repository.chart_store import ChartStore
from memqos.formats.helm_values import with_value
from memqos.repository.choose import folders
from memqos.repository.downloads.remote_chart import RemoteChart
from tests.support.commands.program import memqos
from tests.support.repository.gitops import (
    SHOP,
    application,
    application_set,
    chart_at,
    config_map,
    flux_folder,
    flux_source,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import (
    deployment,
    errors,
    limit_range,
    limits,
    plan,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

URL = "https://charts.example"
FROM_SECRET = {"substituteFrom": [{"kind": "Secret", "name": "settings"}]}
WORKER = "{{ if .Values.worker }}\n" + deployment("512m", "worker") + "{{ end }}"


def substituting(path, name="apps", **variables):
    return to_yaml(flux_folder(path, name, postBuild={"substitute": variables}))


def pods(result):
    return sorted({item["pod"] for item in result.json["cgroups"] if item["container"]})


def only_finding(result):
    (finding,) = result.json["findings"]
    return finding


def store_chart():
    write_files(chart_at("../downloads/new"))
    ChartStore("../downloads").add(
        RemoteChart(URL, "shop", "1.0.0"), Path("../downloads/new"), ".."
    )


def test_clusters_with_one_result_are_reported_once_and_built_once(monkeypatch):
    builds = []
    run_tool = kustomize.run_tool
    monkeypatch.setattr(
        kustomize, "run_tool", lambda *a, **k: builds.append(a) or run_tool(*a, **k)
    )
    write_files({"apps/web.yaml": deployment("'${SIZE}'")})
    for cluster, size in (("a", "512Mi"), ("b", "1Gi"), ("c", "512Mi")):
        write_files({f"clusters/{cluster}.yaml": substituting("apps", SIZE=size, DOMAIN=cluster)})

    result = plan()

    assert (result.code, len(builds)) == (0, 1)
    assert limits(result) == {"web@apps": 512, "web@apps:clusters/b.yaml": 1024}


def test_each_cluster_gets_the_variables_of_its_own_config_map():
    from_settings = {"substituteFrom": [{"kind": "ConfigMap", "name": "settings"}]}
    write_files({"apps/web.yaml": deployment("'${SIZE}'")})
    for cluster, size in (("a", "512Mi"), ("b", "1Gi")):
        generator = {"name": "settings", "literals": [f"SIZE={size}"]}
        content = {
            "configMapGenerator": [generator | {"options": {"disableNameSuffixHash": True}}]
        }
        write_files(
            {
                f"settings/{cluster}/kustomization.yaml": to_yaml(content),
                f"clusters/{cluster}/settings.yaml": to_yaml(
                    flux_folder(f"settings/{cluster}", "settings")
                ),
                f"clusters/{cluster}/apps.yaml": to_yaml(
                    flux_folder("apps", postBuild=from_settings)
                ),
            }
        )

    assert sorted(limits(plan()).values()) == [512, 1024]


@pytest.mark.parametrize("has_kustomization", [False, True])
def test_root_that_deploys_itself_gives_its_variables_to_the_paths_of_its_children(
    has_kustomization,
):
    write_files(
        {
            "cluster/root.yaml": substituting("cluster", "root", STAGE="prod", SIZE="300Mi"),
            "cluster/apps.yaml": substituting("apps/${STAGE}", SIZE="${SIZE}"),
            "apps/prod/web.yaml": deployment("'${SIZE}'"),
        }
    )
    if has_kustomization:
        write_files({"cluster/kustomization.yaml": "resources: [root.yaml, apps.yaml]"})

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 300})


def test_deployers_that_deploy_each_other_are_followed_once():
    write_files(
        {
            "a/b.yaml": to_yaml(flux_folder("b", targetNamespace="two")),
            "b/a.yaml": to_yaml(flux_folder("a", targetNamespace="one")),
            "a/web.yaml": deployment(),
            "b/db.yaml": deployment(name="db"),
        }
    )

    assert pods(plan()) == ["Deployment/one/web", "Deployment/two/db"]


def test_application_that_a_chart_generates_replaces_the_bare_folder():
    write_files(
        {
            "root/Chart.yaml": SHOP["Chart.yaml"],
            "root/templates/apps.yaml": to_yaml(application("web", {"path": "web"})),
            "web/kustomization.yaml": "resources: [web.yaml]",
            "web/web.yaml": deployment(),
        }
    )

    assert pods(plan()) == ["Deployment/shop/web"]


def test_generator_of_directories_gives_each_its_namespace():
    destination = {"namespace": "{{path.basename}}"}
    template = {"spec": {"source": {"path": "{{path}}"}, "destination": destination}}
    generator = {"git": {"directories": [{"path": "apps/*"}]}}
    write_files({f"apps/{name}/web.yaml": deployment() for name in "ab"})
    write_files({"set.yaml": to_yaml(application_set(template, generator))})

    assert pods(plan()) == ["Deployment/a/web", "Deployment/b/web"]


def test_folder_outside_the_searched_directory_is_followed_unless_it_is_excluded():
    write_files({"cluster/apps.yaml": to_yaml(flux_folder("apps/web"))})
    write_files(
        {"cluster/db.yaml": deployment(name="db"), "apps/web/web.yaml": deployment("512m")}
    )

    assert memqos("plan-cgroups", "cluster").code == 1
    assert memqos("plan-cgroups", "cluster", "--exclude", "apps").code == 0


def test_verbose_output_names_a_folder_that_is_missing():
    write_files({"db.yaml": deployment(), "sync.yaml": to_yaml(flux_folder("apps/gone"))})

    assert "apps/gone" not in memqos("plan-cgroups", ".").err
    assert "apps/gone" in memqos("plan-cgroups", ".", "-v").err


def test_pipe_is_still_checked_if_a_folder_takes_the_plain_manifests():
    write_files(
        {"apps/web.yaml": deployment("'${SIZE}'"), "sync.yaml": substituting("apps", SIZE="1Gi")}
    )

    result = memqos("plan-cgroups", ".", "-", "-o", "json", stdin=deployment(name="db").encode())

    assert (result.code, limits(result)) == (0, {"web": 1024, "db": 200})


def test_finding_about_a_substituted_size_names_the_variable_and_its_line():
    write_files(
        {"apps/web.yaml": deployment("'${SIZE}'"), "sync.yaml": substituting("apps", SIZE="512m")}
    )
    line = Path("sync.yaml").read_text().splitlines().index("      SIZE: 512m") + 1

    result = plan()

    assert ("limit-below-page", "apps/web.yaml", 11) in errors(result)
    assert f"SIZE, which is set in sync.yaml:{line}" in result.json["findings"][0]["message"]


@pytest.mark.parametrize("post_build", [None, {"substitute": {"OTHER": "1"}}])
def test_undefined_variable_in_a_size_is_reported_at_its_line_and_can_be_accepted(post_build):
    deployer = flux_folder("apps", postBuild=post_build)
    write_files({"apps/web.yaml": deployment("'${SIZE}'"), "sync.yaml": to_yaml(deployer)})

    finding = only_finding(plan())
    plan("--write-baseline", "baseline.json")

    assert finding["evidence"].items() >= {"reason": "undefined-variable", "field": "SIZE"}.items()
    assert (finding["location"]["file"], finding["location"]["line"]) == ("apps/web.yaml", 11)
    assert plan("--baseline", "baseline.json").code == 0


@pytest.mark.parametrize(("size", "code"), [("$${SIZE}", 0), ("${SIZE}", 3)])
def test_parent_removes_a_variable_from_the_patch_of_its_child_unless_it_is_escaped(size, code):
    patch = {"target": {"kind": "Deployment"}, "patch": deployment(f"'{size}'")}
    child = flux_folder("apps", patches=[patch], postBuild={"substitute": {"SIZE": "1Gi"}})
    write_files({"apps/web.yaml": deployment(), "cluster/apps.yaml": to_yaml(child)})
    write_files({"root.yaml": substituting("cluster", "root", OTHER="1")})

    assert plan().code == code


def test_only_the_pod_that_an_unknown_switch_turns_on_is_scope():
    write_files(chart_at("charts/shop", SHOP | {"templates/worker.yaml": WORKER}))
    write_files(
        {
            "apps/web.yaml": to_yaml(helm_release(values={"worker": "${WORKER}"})),
            "sync.yaml": to_yaml(flux_folder("apps", postBuild=FROM_SECRET)),
        }
    )

    result = plan()

    assert "worker" not in limits(result)
    assert limits(result)["web"] == 100
    assert "helm-releases" in {item["check"] for item in result.json["skippedChecks"]}


@pytest.mark.parametrize(
    ("post_build", "code"), [({"substitute": {"VERSION": "1.0.0"}}, 1), (FROM_SECRET, 0)]
)
def test_variable_selects_the_version_of_a_chart_if_the_repository_states_it(post_build, code):
    source = {"kind": "HelmRepository", "name": "a"}
    chart = {"spec": {"chart": "shop", "version": "${VERSION}", "sourceRef": source}}
    above_default_limit = {"web": {"resources": {"requests": {"memory": "1Gi"}}}}
    write_files(
        {
            "apps/web.yaml": to_yaml(helm_release(chart=chart, values=above_default_limit)),
            "apps/source.yaml": to_yaml(flux_source("HelmRepository", "a", url=URL)),
            "apps/db.yaml": deployment(name="db"),
            "sync.yaml": to_yaml(flux_folder("apps", postBuild=post_build)),
        }
    )
    store_chart()

    assert plan("--chart-dir", "../downloads").code == code


def test_variables_that_multiply_an_object_are_refused():
    text = to_yaml(config_map("large", text="${A}" * 20_000))
    write_files({"apps/large.yaml": text, "apps/web.yaml": deployment()})
    write_files({"sync.yaml": substituting("apps", A="a" * 10_000)})

    result = plan()

    assert (result.code, list(unrendered(result).values())) == (3, ["deployed-folder"])


def test_too_many_folders_leave_the_result_open(monkeypatch):
    monkeypatch.setattr(folders, "_MAX_FOLDERS", 1)
    deployers = [flux_folder("apps", name, targetNamespace=name) for name in "ab"]
    write_files({"apps/web.yaml": deployment(), "sync.yaml": to_yaml(*deployers)})

    assert plan().code == 3


BROKEN_PATCHES = {
    "no match": "kind: Deployment\napiVersion: apps/v1\nmetadata: {name: other}",
    "no YAML": "kind: Deployment\n  apiVersion: apps/v1\nmetadata: {name: web}",
}


@pytest.mark.parametrize("broken", BROKEN_PATCHES)
@pytest.mark.parametrize("is_release", [False, True])
def test_patch_that_fails_is_reported_at_its_line(broken, is_release):
    good = {"target": {"kind": "Deployment"}, "patch": deployment("1Gi")}
    patches = [good, {"patch": "BROKEN"}, good.copy()]
    if is_release:
        write_files(chart_at("charts/shop"))
        deployer = helm_release(postRenderers=[{"kustomize": {"patches": patches}}])
    else:
        write_files({"apps/web.yaml": deployment()})
        deployer = flux_folder("apps", patches=patches)
    block = "|\n" + "\n".join(" " * 12 + line for line in BROKEN_PATCHES[broken].split("\n"))
    text = to_yaml(deployer).replace("BROKEN", block)
    write_files({"sync.yaml": text})

    result = plan()

    (finding,) = (item for item in result.json["findings"] if item["code"] == "not-rendered")
    assert (result.code, finding["evidence"]["reason"]) == (3, "invalid-patch")
    assert finding["location"]["line"] == text[: text.index(block)].count("\n") + 2
    assert limits(result) == ({} if is_release else {"web": 200})  # The bare folder is checked.


@pytest.mark.parametrize(
    "edits",
    [
        {"components": ["../../outside"]},
        {"components": ["https://example.invalid/component"]},
        {"patches": [{"path": "../../outside/patch.yaml"}]},
    ],
)
def test_edits_read_nothing_outside_the_repository(edits):
    component = {"kind": "Component", "patches": [{"path": "patch.yaml"}]}
    write_files({"../outside/kustomization.yaml": to_yaml(component)})
    write_files({"../outside/patch.yaml": deployment("777Mi")})
    write_files(
        {"apps/kustomization.yaml": "resources: [web.yaml]", "apps/web.yaml": deployment()}
    )
    write_files({"sync.yaml": to_yaml(application("web", {"path": "apps", "kustomize": edits}))})

    result = plan()

    assert (result.code, limits(result)) == (3, {"web": 200})


NO_RESTRICTOR = "kustomize.buildOptions: --enable-helm --load-restrictor LoadRestrictionsNone"
ARGO_SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: argocd-cm}\ndata:\n  a: '#b'\n"
PATCHED_ARGO = {
    "argo/kustomization.yaml": "resources: [https://a.invalid/a.yaml]\npatches: [{path: cm.yaml}]"
}


@pytest.mark.parametrize(
    ("files", "code"),
    [
        ({}, 3),
        ({"sync.yaml": to_yaml(flux_folder("elsewhere"))}, 0),
        ({"argo/cm.yaml": f"{ARGO_SETTINGS}  {NO_RESTRICTOR}"}, 0),
        ({"argo/cm.yaml": f"{ARGO_SETTINGS}  {NO_RESTRICTOR}", **PATCHED_ARGO}, 0),
        ({"argo/cm.yaml": f"{ARGO_SETTINGS}  # {NO_RESTRICTOR}", **PATCHED_ARGO}, 3),
        ({"argo/cm.yaml": f"{ARGO_SETTINGS}  kustomize.buildOptions: --enable-helm"}, 3),
    ],
)
def test_file_of_another_folder_needs_a_deployer_without_the_load_restrictor(files, code):
    generator = {"name": "a", "files": ["key=../shared/a.txt"]}
    content = {"resources": ["../shared/web.yaml"], "configMapGenerator": [generator]}
    write_files({"apps/kustomization.yaml": to_yaml(content), "shared/a.txt": "a"})
    write_files({"shared/web.yaml": deployment(), **files})

    assert plan().code == code


def test_hint_for_a_variable_without_a_deployer_names_its_file():
    write_files(
        {"apps/kustomization.yaml": "resources: [web.yaml]", "db.yaml": deployment(name="db")}
    )
    write_files({"apps/web.yaml": deployment("'${SIZE}'")})

    assert "list apps/web.yaml under" in only_finding(plan())["advice"]["explanation"]
    assert plan("--exclude", "apps/web.yaml").code == 0


def test_unused_patch_without_containers_leaves_nothing_open():
    patch = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    patch["spec"] = {"template": {"spec": {"priorityClassName": "high"}}}
    write_files(
        {"apps/kustomization.yaml": "resources: [web.yaml]", "apps/web.yaml": deployment()}
    )
    write_files({"patches/web.yaml": to_yaml(patch)})

    assert plan().code == 0


def test_file_with_several_unused_patches_is_named_once():
    patches = [
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}}
        for name in ("web", "db")
    ]
    write_files(
        {"apps/kustomization.yaml": "resources: [web.yaml]", "apps/web.yaml": deployment()}
    )
    write_files({"apps/old.yaml": to_yaml(*patches)})

    notes = [note["message"] for note in plan().json["notes"]]

    assert [note.count("apps/old.yaml") for note in notes if "2 unused" in note] == [1]


def write_helm_charts(**entry):
    content = {
        "namespace": "shop",
        "resources": ["db.yaml"],
        "helmCharts": [
            {"name": "shop", "repo": URL, "version": "1.0.0", "releaseName": "web", **entry}
        ],
        "patches": [{"path": "patch.yaml"}],
    }
    patch = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    write_files(
        {
            "apps/kustomization.yaml": to_yaml(content),
            "apps/db.yaml": deployment(name="db"),
            "apps/patch.yaml": to_yaml(patch | {"spec": {"replicas": 2}}),
            "apps/values.yaml": to_yaml(limit("300Mi")),
            "apps/more.yaml": to_yaml(limit("500Mi")),
        }
    )


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ({}, 100),
        ({"valuesFile": "values.yaml"}, 300),
        ({"valuesFile": "values.yaml", "valuesInline": limit("400Mi")}, 400),
        (
            {"valuesFile": "values.yaml", "valuesInline": limit("400Mi"), "valuesMerge": "merge"},
            300,
        ),
        ({"valuesFile": "values.yaml", "valuesInline": {"a": 1}, "valuesMerge": "replace"}, 100),
        ({"valuesInline": limit("400Mi"), "additionalValuesFiles": ["more.yaml"]}, 500),
    ],
)
def test_helm_charts_merge_their_values_as_kustomize_does(entry, expected):
    write_helm_charts(**entry)
    store_chart()

    result = plan(
        "--chart-dir", "../downloads", "--exclude", "more.yaml", "--exclude", "values.yaml"
    )

    assert (result.code, limits(result)) == (0, {"db": 200, "web": expected})
    assert pods(result) == ["Deployment/shop/db", "Deployment/shop/web"]


def test_rest_of_a_kustomization_is_checked_without_its_remote_chart():
    write_helm_charts(valuesFile="values.yaml")

    result = plan()

    assert (result.code, limits(result)) == (0, {"db": 200})
    assert "downloaded-charts" in {item["needs"] for item in result.json["skippedChecks"]}


@pytest.mark.parametrize("field", ["releaseName", "namespace"])
def test_field_of_helm_charts_cannot_become_an_option_of_helm(field):
    write_helm_charts(**{field: "--post-renderer=./run.sh"})
    write_files(chart_at("apps/charts/shop-1.0.0/shop"))

    assert set(unrendered(plan()).values()) == {"invalid-release"}


def test_baseline_of_the_bare_folders_accepts_the_same_mistakes_when_they_are_deployed():
    release = helm_release(values=limit("512m"))
    del release["metadata"]["namespace"]
    write_files(chart_at("charts/shop"))
    for stage in ("prod", "test"):
        write_files(
            {
                f"{stage}/web.yaml": to_yaml(
                    release
                    | {"spec": release["spec"] | {"values": limit("512m") | {"stage": stage}}}
                )
            }
        )
        write_files({f"{stage}/db.yaml": deployment("512m", "db")})
    plan("--write-baseline", "baseline.json")
    assert json.loads(Path("baseline.json").read_text())["findings"]

    for stage in ("prod", "test"):
        deployers = [flux_folder(stage, name, targetNamespace=name) for name in ("shop", "other")]
        write_files({f"clusters/{stage}.yaml": to_yaml(*deployers)})

    assert (plan().code, plan("--baseline", "baseline.json").code) == (1, 0)


def test_baseline_for_a_size_in_a_patch_accepts_it_in_the_pod():
    patches = [{"target": {"kind": "Deployment"}, "patch": deployment("512m")}]
    with_request = deployment().replace("{limits:", "{requests: {memory: 100Mi}, limits:")
    write_files({"apps/web.yaml": with_request})
    write_files({"sync.yaml": to_yaml(flux_folder("elsewhere", patches=patches))})
    plan("--write-baseline", "baseline.json")

    write_files({"sync.yaml": to_yaml(flux_folder("apps", patches=patches))})

    assert (plan().code, plan("--baseline", "baseline.json").code) == (1, 0)


def test_baseline_for_an_overlay_accepts_the_same_line_when_its_base_is_deployed():
    write_files(
        {"base/kustomization.yaml": "resources: [web.yaml]", "base/web.yaml": deployment("512m")}
    )
    write_files({"test/kustomization.yaml": "{resources: [../base], namespace: test}"})
    plan("--write-baseline", "baseline.json")

    write_files({"sync.yaml": to_yaml(flux_folder("base", targetNamespace="prod"))})

    assert (plan().code, plan("--baseline", "baseline.json").code) == (1, 0)


@pytest.mark.parametrize(
    ("url", "namespaces"),
    [
        ("https://git.example/other/operator", ["shop"]),
        ("git@git.example:shop/fleet.git", ["shop", "vendor"]),
    ],
)
def test_one_matching_path_does_not_make_another_repository_this_one(url, namespaces):
    own = "https://git.example/shop/fleet"
    sources = [{"repoURL": own, "path": path} for path in ("deploy", "config")]
    other = application(
        "other", {"repoURL": url, "path": "deploy", "kustomize": {"namespace": "vendor"}}
    )
    write_files({"deploy/web.yaml": deployment(), "config/a.yaml": to_yaml(config_map("a"))})
    write_files({"sync.yaml": to_yaml(application("own", *sources), other)})

    assert pods(plan()) == [f"Deployment/{name}/web" for name in namespaces]


def test_patch_without_a_size_leaves_a_folder_of_remote_files_out_of_scope():
    patch = {"target": {"kind": "HelmRelease"}, "patch": "- {op: add, path: /spec/a, value: b}"}
    write_files(
        {"crds/kustomization.yaml": f"resources: [{URL}/crd.yaml]", "web.yaml": deployment()}
    )
    write_files({"sync.yaml": to_yaml(flux_folder("crds", patches=[patch]))})

    assert plan().code == 0


def test_helm_charts_render_for_the_version_that_they_state():
    write_helm_charts(kubeVersion="1.20.0")
    metadata = "{apiVersion: v2, name: shop, version: 1.0.0, kubeVersion: '<1.21.0'}"
    write_files(chart_at("apps/charts/shop-1.0.0/shop", SHOP | {"Chart.yaml": metadata}))

    assert limits(plan()) == {"db": 200, "web": 100}


@pytest.mark.parametrize(("text", "code"), [("rules: [", 0), ("containers: [", 3)])
def test_unlisted_file_with_a_syntax_error_is_open_only_if_it_can_have_a_pod(text, code):
    write_files(
        {"apps/kustomization.yaml": "resources: [web.yaml]", "apps/web.yaml": deployment()}
    )
    write_files({"apps/old.yaml": f"apiVersion: example.com/v1\nkind: Policy\n{text}"})

    assert plan().code == code


@pytest.mark.parametrize(
    "deployer",
    [flux_folder("app", targetNamespace="shop"), application("app", {"path": "app"})],
    ids=["flux", "argo"],
)
def test_namespace_needs_kustomize_only_if_there_is_a_policy(deployer, monkeypatch):
    policy = {
        "apiVersion": "v1",
        "kind": "LimitRange",
        "metadata": {"name": "most", "namespace": "shop"},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "1Gi"}}]},
    }
    write_files({"cluster.yaml": to_yaml(deployer), "app/web.yaml": deployment("3Gi")})
    with monkeypatch.context() as without_tools:
        without_tools.setenv("PATH", "/nonexistent")
        assert plan().code == 0
        write_files({"app/policy.yaml": to_yaml(policy)})
        assert plan().code == 3

    assert plan().code == 1


def test_argo_deploys_the_json_files_of_a_folder_too():
    write_files(
        {
            "cluster.yaml": to_yaml(application("app", {"path": "app"})),
            "app/web.yaml": deployment("1Gi"),
            "app/db.json": json.dumps(yaml.safe_load(deployment("1Gi", "db"))),
            "app/package.json": '{"name": "app"}',
        }
    )

    result = plan()

    assert (result.code, pods(result)) == (0, ["Deployment/shop/db", "Deployment/shop/web"])


@pytest.mark.parametrize(("ignores", "code"), [(True, 0), (False, 3)])
def test_argo_can_ignore_a_missing_component(ignores, code):
    settings = {"components": ["../missing"], "ignoreMissingComponents": ignores}
    write_files(
        {
            "cluster.yaml": to_yaml(application("app", {"path": "app", "kustomize": settings})),
            "app/web.yaml": deployment("1Gi"),
            "app/kustomization.yaml": "resources: [web.yaml]",
        }
    )

    assert plan().code == code


def with_policy(kind, spec, post_build):
    policy = {"apiVersion": "v1", "kind": kind, "metadata": {"name": "most"}, "spec": spec}
    deployer = flux_folder("app", targetNamespace="shop", postBuild=post_build)
    write_files(
        {
            "cluster.yaml": to_yaml(deployer),
            "app/web.yaml": deployment("1Gi"),
            "app/policy.yaml": to_yaml(policy),
            "app/kustomization.yaml": "resources: [web.yaml, policy.yaml]",
        }
    )
    return plan()


@pytest.mark.parametrize(
    ("size", "post_build", "code"),
    [
        ("${MOST}", FROM_SECRET, 0),
        ("${MOST:=1Mi}", FROM_SECRET, 0),
        ("${MOST}", {"substitute": {"OTHER": "a"}}, 3),
        ("${MOST}", {"substitute": {"MOST": "512Mi"}}, 1),
    ],
)
@pytest.mark.parametrize("kind", ["LimitRange", "ResourceQuota"])
def test_variable_in_a_policy_is_treated_like_one_in_a_pod(kind, size, post_build, code):
    spec = {"hard": {"limits.memory": size}}
    if kind == "LimitRange":
        spec = {"limits": [{"type": "Container", "max": {"memory": size}}]}

    result = with_policy(kind, spec, post_build)

    assert result.code == code


@pytest.mark.parametrize("other", ["pods", "limits.cpu"])
def test_quota_applies_although_another_of_its_values_is_unknown(other):
    spec = {"hard": {"limits.memory": "512Mi", other: "${COUNT}"}}

    assert with_policy("ResourceQuota", spec, FROM_SECRET).code == 1


@pytest.mark.parametrize(
    ("post_build", "code"), [(FROM_SECRET, 0), ({"substitute": {"A": "b"}}, 1)]
)
def test_default_of_an_option_counts_only_if_nothing_else_can_set_it(post_build, code):
    variable = "        env: [{name: GOMEMLIMIT, value: '${HEAP:=200Mi}'}]\n"
    deployer = flux_folder("app", postBuild=post_build)
    write_files({"cluster.yaml": to_yaml(deployer), "app/web.yaml": deployment() + variable})

    assert plan().code == code


@pytest.mark.parametrize(("medium", "code"), [("Memory", 3), ("''", 0)])
def test_undefined_size_of_a_volume_is_open_if_it_is_in_memory(medium, code):
    volumes = (
        f"      volumes: [{{name: a, emptyDir: {{medium: {medium}, sizeLimit: '${{SIZE}}'}}}}]\n"
    )
    write_files(
        {"cluster.yaml": substituting("app", A="b"), "app/web.yaml": deployment() + volumes}
    )

    assert plan().code == code


def test_undefined_variable_in_the_json_patch_of_a_post_renderer_is_open():
    path = "/spec/template/spec/containers/0/resources/limits/memory"
    patch = {
        "target": {"kind": "Deployment"},
        "patch": f"- op: add\n  path: {path}\n  value: ${{M}}",
    }
    release = helm_release(postRenderers=[{"kustomize": {"patches": [patch]}}])
    write_files(chart_at("charts/shop"))
    write_files({"cluster.yaml": substituting("app", A="b"), "app/web.yaml": to_yaml(release)})

    result = plan()

    assert (result.code, list(unrendered(result).values())) == (3, ["undefined-variable"])


def with_post_renderer(name, field, **spec):
    path = f"/spec/template/spec/containers/0/resources/{field}"
    patch = {"target": {"kind": "Deployment"}, "patch": f"- {{op: add, path: {path}, value: 1Gi}}"}
    return helm_release(name, postRenderers=[{"kustomize": {"patches": [patch]}}], **spec)


@pytest.mark.parametrize("has_kustomization", [False, True])
@pytest.mark.parametrize("is_inline", [False, True])
@pytest.mark.parametrize(
    ("field", "other", "code"),
    [
        ("limits/memory", None, 0),
        ("limits/ephemeral-storage", None, 1),
        ("limits/memory", "db", 1),
    ],
)
def test_size_that_a_post_renderer_replaces_is_no_mistake(
    field, other, code, is_inline, has_kustomization
):
    values = limit("512m")
    spec = (
        {"values": values} if is_inline else {"valuesFrom": [{"kind": "ConfigMap", "name": "a"}]}
    )
    files = {"web.yaml": with_post_renderer("web", field, **spec)}
    if not is_inline:
        files["values.yaml"] = config_map("a", **{"values.yaml": to_yaml(values)})
    if other:
        files["db.yaml"] = helm_release(other, **spec)
    write_files(chart_at("charts/shop") | {f"apps/{name}": to_yaml(files[name]) for name in files})
    if has_kustomization:
        write_files({"apps/kustomization.yaml": to_yaml({"resources": list(files)})})

    assert plan().code == code


def test_post_renderer_does_not_excuse_a_size_that_never_reaches_a_pod():
    values = {"agent": {"enabled": False, **limit("512m")["web"]}}
    release = with_post_renderer("web", "limits/memory", values=values)
    write_files({**chart_at("charts/shop"), "web.yaml": to_yaml(release)})

    assert plan().code == 1


def test_post_renderer_does_not_excuse_the_values_of_an_unrendered_release():
    entries = [{"kind": "ConfigMap", "name": "a"}]
    web = with_post_renderer("web", "limits/memory", valuesFrom=entries)
    values = config_map("a", **{"values.yaml": to_yaml(limit("512m"))})
    objects = to_yaml(web, helm_release("db", "elsewhere", valuesFrom=entries), values)
    write_files({**chart_at("charts/shop"), "all.yaml": objects})

    assert plan().code == 1


def test_patch_of_a_kustomization_does_not_excuse_the_values_file_of_a_remote_chart():
    patches = with_post_renderer("web", "limits/memory")["spec"]["postRenderers"][0]["kustomize"]
    entry = {"name": "shop", "valuesFile": "values.yaml"}
    write_files({**chart_at("charts/shop"), "values.yaml": to_yaml(limit("512m"))})

    def code_with(*entries):
        write_files({"kustomization.yaml": to_yaml({"helmCharts": list(entries), **patches})})
        return plan().code

    assert (code_with(entry), code_with(entry, entry | {"name": "db", "repo": URL})) == (0, 1)


def test_post_renderer_does_not_excuse_an_equal_size_in_the_next_object():
    release = with_post_renderer("web", "limits/memory", values=limit("512m"))
    database = flux_source("Database", "db", **limit("512m"))
    text = to_yaml(release, database)
    write_files({**chart_at("charts/shop"), "all.yaml": text})

    assert errors(plan()) == [("limit-below-page", "all.yaml", text.count("\n"))]


def test_baseline_for_a_template_accepts_its_undefined_variable():
    entry = {"code": "not-rendered", "pod": "app/web.yaml", "file": "app/web.yaml"}
    write_files(
        {
            "cluster.yaml": substituting("app", A="b"),
            "app/web.yaml": deployment("'${SIZE}'"),
            "app/db.yaml": deployment(name="db"),
            "baseline.json": json.dumps({"kind": "Baseline", "findings": [entry]}),
        }
    )

    assert (plan().code, plan("--baseline", "baseline.json").code) == (3, 0)


def in_shop(text):
    return to_yaml(with_value(yaml.safe_load(text), ("metadata", "namespace"), "shop"))


@pytest.mark.parametrize("changed", ["apps", "infra", "apps infra"])
def test_plain_folders_keep_their_policies_when_a_deployer_changes_them(changed):
    write_files({"apps/web.yaml": in_shop(deployment(None))})
    write_files({"infra/policy.yaml": in_shop(limit_range("512Mi"))})
    for folder in changed.split():
        write_files(
            {f"{folder}.yaml": to_yaml(flux_folder(folder, folder, targetNamespace="shop"))}
        )

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 512})
    assert "limit-ranges" not in result.out


def test_policy_of_one_environment_does_not_reach_the_plain_folder_of_another():
    for stage, size in (("prod", None), ("test", "1Gi")):
        write_files({f"{stage}/apps/web.yaml": in_shop(deployment(size))})
        deployer = flux_folder(f"{stage}/apps", stage, targetNamespace="shop")
        write_files({f"{stage}.yaml": to_yaml(deployer)})
    write_files({"test/infra/policy.yaml": in_shop(limit_range("512Mi"))})

    assert limits(plan()) == {"web@prod/apps": None, "web@test/apps": 1024}


def deploy_with_flux(cluster, name, path):
    write_files({f"clusters/{cluster}/{name}.yaml": substituting(path, name, CLUSTER=cluster)})


def deploy_with_argo(cluster, name, path):
    item = application(f"{cluster}-{name}", {"repoURL": URL, "path": path})
    item["spec"]["destination"]["name"] = "in-cluster" if cluster == "prod" else cluster
    write_files({f"argo/{cluster}-{name}.yaml": to_yaml(item)})


@pytest.mark.parametrize("deploy", [deploy_with_flux, deploy_with_argo])
@pytest.mark.parametrize("form", ["plain", "variable", "kustomization"])
@pytest.mark.parametrize(
    ("pod_clusters", "sizes", "is_rejected"),
    [
        ("prod", {"test": "1Gi"}, False),
        ("prod", {"prod": "1Gi"}, True),
        ("prod test", {"test": "1Gi"}, True),
        ("prod", {"prod": "8Gi", "test": "1Gi"}, False),
        ("prod", {"prod": "1Gi", "test": "8Gi"}, True),
    ],
)
def test_limit_range_reaches_only_its_own_cluster(pod_clusters, sizes, is_rejected, form, deploy):
    comment = "# ${CLUSTER}\n" if form == "variable" else ""
    write_files({"apps/web.yaml": comment + in_shop(deployment("4Gi"))})
    if form == "kustomization":
        write_files({"apps/kustomization.yaml": "resources: [web.yaml]"})
    for cluster in pod_clusters.split():
        deploy(cluster, "apps", "apps")
    for cluster in ("prod", "test"):
        policy = in_shop(limit_range(sizes[cluster])) if cluster in sizes else ""
        write_files({f"policies/{cluster}/all.yaml": policy.replace("default:", "max:")})
        deploy(cluster, "policies", f"policies/{cluster}")

    rejected = 3 if form == "kustomization" else 1
    assert plan().code == (rejected if is_rejected else 0)


def sent_to(path, **destination):
    item = application(path.strip("{}"), {"repoURL": URL, "path": path})
    item["spec"]["destination"] |= destination
    return item


LOCAL = "https://kubernetes.default.svc"
ONE_CLUSTER = {
    "name of the own cluster": {
        "all.yaml": [sent_to("policies", server=LOCAL), sent_to("apps", name="prod")]
    },
    "own server with a port": {
        "all.yaml": [sent_to("policies", server=LOCAL), sent_to("apps", server=f"{LOCAL}:443")]
    },
    "default port": {
        "all.yaml": [sent_to("policies", server=URL), sent_to("apps", server=f"{URL}:443")]
    },
    "child of a remote parent": {
        "hub.yaml": [sent_to("policies", name="prod"), sent_to("spoke", name="prod")],
        "spoke/all.yaml": [sent_to("apps", name="in-cluster")],
    },
    "path with a parameter": {
        "all.yaml": [sent_to("policies", name="hub"), sent_to("apps", name="prod")],
        "set.yaml": [application_set(sent_to("{{folder}}", name="{{name}}"))],
    },
    "kubeConfig": {
        "hub/all.yaml": [flux_folder("policies", kubeConfig={"secretRef": {"name": "prod"}})],
        "prod/all.yaml": [flux_folder("apps")],
    },
}


@pytest.mark.parametrize("deployers", ONE_CLUSTER.values(), ids=ONE_CLUSTER)
def test_limit_range_applies_if_both_destinations_can_be_one_cluster(deployers):
    policy = in_shop(limit_range("1Gi")).replace("default:", "max:")
    write_files({"apps/web.yaml": in_shop(deployment("4Gi")), "policies/all.yaml": policy})
    write_files({file: to_yaml(*objects) for file, objects in deployers.items()})

    assert plan().code == 1


def test_copy_of_an_application_for_the_bootstrap_is_no_other_cluster():
    policy = in_shop(limit_range("1Gi")).replace("default:", "max:")
    write_files({"apps/web.yaml": in_shop(deployment("4Gi")), "policies/all.yaml": policy})
    policies, apps = (application(n, {"repoURL": URL, "path": n}) for n in ("policies", "apps"))
    root = application("root", {"repoURL": URL, "path": "other"})
    write_files({"first/a.yaml": to_yaml(root, policies), "later/a.yaml": to_yaml(root, apps)})

    assert plan().code == 1


@pytest.mark.parametrize("has_kustomization", [False, True])
@pytest.mark.parametrize(("prod_folder", "size"), [(None, 100), ("dev", 300), ("prod", 700)])
def test_release_gets_only_the_config_map_of_its_own_cluster(prod_folder, size, has_kustomization):
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes", "optional": True}])
    write_files(chart_at("charts/shop"))
    for stage, folder in (("dev", "dev"), ("prod", prod_folder)):
        write_files({f"apps/{stage}/web.yaml": to_yaml(release)})
        if has_kustomization:
            write_files({f"apps/{stage}/kustomization.yaml": "resources: [web.yaml]"})
        write_files({f"clusters/{stage}/apps.yaml": to_yaml(flux_folder(f"apps/{stage}"))})
        if folder:
            values = to_yaml(limit({"dev": "300Mi", "prod": "700Mi"}[folder]))
            sizes = config_map("sizes", **{"values.yaml": values})
            write_files({f"config/{folder}/sizes.yaml": to_yaml(sizes)})
            deployer = flux_folder(f"config/{folder}", "config")
            write_files({f"clusters/{stage}/config.yaml": to_yaml(deployer)})
            if has_kustomization:
                write_files({f"config/{folder}/kustomization.yaml": "resources: [sizes.yaml]"})

    assert set(limits(plan()).values()) == {300, size}


def test_baseline_accepts_a_mistake_whose_namespace_a_deployer_replaces():
    write_files({"app/web.yaml": in_shop(deployment("512m"))})
    plan("--write-baseline", "baseline.json")

    write_files({"cluster.yaml": to_yaml(flux_folder("app", targetNamespace="other"))})

    assert (plan().code, plan("--baseline", "baseline.json").code) == (1, 0)


@pytest.mark.parametrize(
    ("patch", "other_cluster", "expected"),
    [
        (deployment("512Mi"), False, []),
        (deployment("512Mi"), True, [("limit-below-page", "app/web.yaml", 11)]),
        (deployment(None), False, [("limit-below-page", "app/web.yaml", 11)]),
    ],
    ids=["repaired", "repaired in one cluster", "not repaired"],
)
def test_size_that_a_deployer_replaces_is_no_mistake(patch, other_cluster, expected):
    deployers = [flux_folder("app", patches=[{"patch": patch}])]
    if other_cluster:
        deployers.append(flux_folder("app", "other"))
    write_files({"cluster.yaml": to_yaml(*deployers), "app/web.yaml": deployment("512m")})

    assert errors(plan()) == expected


def test_wrong_size_beside_an_unknown_one_still_fails_in_a_patched_folder():
    deployer = flux_folder("app", patches=[{"patch": deployment(None)}], postBuild=FROM_SECRET)
    pod = deployment("'${SIZE}'") + "      - {name: log, resources: {limits: {memory: 512m}}}\n"
    write_files({"cluster.yaml": to_yaml(deployer), "app/web.yaml": pod})
    write_files({"app/kustomization.yaml": "resources: [web.yaml]"})

    assert errors(plan()) == [("limit-below-page", "app/web.yaml", 13)]


@pytest.mark.parametrize(("path", "code"), [("./prod", 3), ("./apps/prod", 1)])
def test_path_in_an_artifact_is_not_taken_for_the_folder_of_its_deployer(path, code):
    with_request = deployment().replace("{limits:", "{requests: {memory: 100Mi}, limits:")
    source = {"kind": "ExternalArtifact", "name": "apps"}
    patch = {"target": {"kind": "Deployment"}, "patch": deployment("50Mi")}
    deployer = flux_folder(path, sourceRef=source, patches=[patch])
    write_files({"clusters/prod/apps.yaml": to_yaml(deployer), "apps/prod/web.yaml": with_request})

    assert plan().code == code


@pytest.mark.parametrize("path", ["./web", "./"])
@pytest.mark.parametrize(
    ("text", "code"), [(deployment("50Mi"), 3), ("- {op: add, path: /spec/replicas, value: 2}", 0)]
)
def test_patch_for_an_artifact_is_open_if_it_can_change_a_size(path, text, code):
    source = {"kind": "ExternalArtifact", "name": "apps"}
    patch = {"target": {"kind": "Deployment"}, "patch": text}
    deployer = flux_folder(path, sourceRef=source, patches=[patch])
    write_files({"clusters/prod/apps.yaml": to_yaml(deployer), "apps/web/web.yaml": deployment()})

    assert plan().code == code


@pytest.mark.parametrize(("prefix", "expected"), [("secrets://", {"web": 100}), ("", {})])
def test_encrypted_size_in_a_values_file_is_scope(prefix, expected):
    secret = "ENC[AES256_GCM,data:YQ==,iv:YQ==,tag:YQ==,type:str]"
    values = {**limit(secret), "sops": {"mac": secret}}
    write_files({**chart_at("charts/shop"), "charts/shop/secrets.yaml": to_yaml(values)})
    write_files({"web.yaml": to_yaml(application(valueFiles=[f"{prefix}secrets.yaml"]))})

    result = plan("--allow-empty")

    assert (result.code, limits(result)) == (0, expected)


def test_release_in_a_shared_plain_folder_is_checked_with_the_values_of_each_cluster():
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes"}])
    write_files({**chart_at("charts/shop"), "apps/web.yaml": to_yaml(release)})
    for stage, size in (("dev", "300Mi"), ("prod", "700Mi")):
        sizes = config_map("sizes", **{"values.yaml": to_yaml(limit(size))})
        deployers = flux_folder("apps"), flux_folder(f"config/{stage}", "config")
        write_files({f"config/{stage}/sizes.yaml": to_yaml(sizes)})
        write_files({f"clusters/{stage}/all.yaml": to_yaml(*deployers)})

    assert sorted(limits(plan()).values()) == [300, 700]


def test_readable_switch_in_an_unused_encrypted_file_leaves_the_result_open():
    secret = "ENC[AES256_GCM,data:YQ==,iv:YQ==,tag:YQ==,type:str]"
    values = {"worker": True, "password": secret, "sops": {"mac": secret}}
    files = {"templates/worker.yaml": WORKER, "values-prod.yaml": to_yaml(values)}
    write_files(chart_at("charts/shop", SHOP | files))

    result = plan()

    assert (result.code, only_finding(result)["evidence"]["reason"]) == (3, "unapplied-values")
