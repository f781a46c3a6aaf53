"""Render the releases of Flux and Argo CD with the real Helm."""

from contextlib import chdir
from pathlib import Path

import pytest

from memqos.adapters import PlanOptions, plan_repository
from memqos.adapters.repository.chart_store import ChartStore
from memqos.repository.downloads.remote_chart import RemoteChart
from memqos.repository.releases.flux_values import name_reference
from memqos.repository.report.explanations import (
    DOWNLOAD_AGAIN,
    DOWNLOAD_CHARTS,
    NAME_THE_SOURCE,
)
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
    errors,
    limits,
    plan,
    unrendered,
    wrapper_chart,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

URL = "https://charts.example"
STORE = ("--chart-dir", "../downloads")
SECRET = {"kind": "Secret", "name": "web"}
REMOTE_RELEASE = {
    "chart": {
        "spec": {
            "chart": "shop",
            "version": "1.x",
            "sourceRef": {"kind": "HelmRepository", "name": "charts"},
        }
    }
}


@pytest.fixture(autouse=True)
def local_chart(work_tree):  # noqa: ARG001 - it changes the directory
    write_files(chart_at("charts/shop"))


def deploy(*objects):
    write_files({"apps/all.yaml": to_yaml(*objects)})


def download(chart, files=SHOP):
    write_files(chart_at("../downloads/.partial/chart", files))
    ChartStore("../downloads").add(chart, Path("../downloads/.partial/chart"), "..")


def deploy_remote(**spec):
    deploy(
        flux_source("HelmRepository", "charts", url=URL), helm_release(**REMOTE_RELEASE, **spec)
    )
    write_files({".memqos.yaml": "exclude: [./charts]"})


def needs(result):
    return {
        item["needs"] for item in result.json["skippedChecks"] if item["check"] == "helm-releases"
    }


def text_at(location):
    file, line = location
    return Path(file).read_text().splitlines()[line - 1].strip()


def test_release_replaces_the_bare_defaults_and_has_its_name_and_namespace():
    deploy(helm_release(targetNamespace="prod", values=limit("200Mi")))

    result = plan()

    assert (result.code, limits(result)) == (0, {"prod-web": 200})
    assert {item["pod"] for item in result.json["cgroups"]} - {None} == {
        "Deployment/prod/prod-web"
    }


@pytest.mark.parametrize(
    ("references", "inline", "expected"),
    [
        (["a"], {}, 110),
        (["a", "b"], {}, 120),
        (["a", "b"], limit("130Mi"), 130),
        (["path"], limit("130Mi"), 140),
        (["path", "a"], {}, 110),
        (["path", "a"], limit("130Mi"), 140),
        (["other", "a"], limit("130Mi"), 130),
        (["secret"], {}, 100),
    ],
)
def test_flux_merges_references_in_order(references, inline, expected):
    entries = {
        "a": {"kind": "ConfigMap", "name": "values"},
        "b": {"kind": "ConfigMap", "name": "values", "valuesKey": "b"},
        "path": {"kind": "ConfigMap", "name": "values", "valuesKey": "size"}
        | {"targetPath": "web.resources.limits.memory"},
        "secret": {"kind": "Secret", "name": "values"},
        "other": {"kind": "ConfigMap", "name": "values", "valuesKey": "size", "targetPath": "x"},
    }
    data = {"values.yaml": to_yaml(limit("110Mi")), "b": to_yaml(limit("120Mi")), "size": "140Mi"}
    release = helm_release(valuesFrom=[entries[name] for name in references], values=inline)
    deploy(release, config_map("values", **data))

    result = plan()

    assert limits(result) == {"web": expected}
    assert ("Secrets" in result.err) == ("secret" in references)


@pytest.mark.parametrize(("files", "expected"), [(["values", "prod"], 100), (["prod"], None)])
def test_flux_values_files_replace_the_defaults(files, expected):
    write_files({"charts/shop/prod.yaml": "web: {resources: {requests: {memory: 50Mi}}}"})
    release = helm_release()
    release["spec"]["chart"]["spec"]["valuesFiles"] = [f"charts/shop/{n}.yaml" for n in files]
    deploy(release)

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": expected})


def test_each_overlay_patches_its_own_release_and_a_finding_names_the_patch():
    patch = helm_release(values=limit("1GB"))
    write_files(
        {
            "base/release.yaml": to_yaml(helm_release(values=limit("200Mi"))),
            "base/kustomization.yaml": "resources: [release.yaml]",
            "dev/kustomization.yaml": "resources: [../base]",
            "prod/kustomization.yaml": "resources: [../base]\npatches: [{path: size.yaml}]",
            "prod/size.yaml": to_yaml(patch),
        }
    )

    result = plan()

    (location,) = {tuple(location) for _, *location in errors(result)}
    assert (location[0], text_at(location)) == ("prod/size.yaml", "memory: 1GB")
    assert list(limits(result).values()) == [200]


PARAMETER = [{"name": "web.resources.limits.memory", "value": "150Mi"}]


@pytest.mark.parametrize(
    ("helm", "expected"),
    [
        ({"valueFiles": ["a.yaml", "/envs/b.yaml"]}, 120),
        ({"valueFiles": ["../../envs/b.yaml", "a.yaml"]}, 110),
        ({"valueFiles": ["a.yaml", "none.yaml"], "ignoreMissingValueFiles": True}, 110),
        ({"valueFiles": ["a.yaml"], "values": to_yaml(limit("130Mi"))}, 130),
        ({"values": to_yaml(limit("130Mi")), "valuesObject": {"other": 1}}, 100),
        ({"valuesObject": limit("140Mi"), "parameters": PARAMETER}, 150),
        ({"valuesObject": limit(None)}, None),
    ],
)
def test_argo_merges_in_its_order_of_precedence(helm, expected):
    write_files(
        {"charts/shop/a.yaml": to_yaml(limit("110Mi")), "envs/b.yaml": to_yaml(limit("120Mi"))}
    )
    deploy(application(**helm))

    assert limits(plan()) == {"web": expected}


def test_override_file_replaces_the_parameters_of_its_application():
    override = {"helm": {"parameters": [PARAMETER[0] | {"value": "160Mi"}]}}
    write_files({"charts/shop/.argocd-source-web.yaml": to_yaml(override)})
    deploy(application(parameters=PARAMETER), application("api", parameters=PARAMETER))

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 160, "api": 150})


def test_remote_chart_of_an_application_takes_a_values_file_from_another_source():
    download(RemoteChart("oci://registry.example/charts", "shop", "1.0.0"))
    write_files({"envs/prod.yaml": to_yaml(limit("300Mi")), ".memqos.yaml": "exclude: [./charts]"})
    chart = {"repoURL": "registry.example/charts", "chart": "shop", "targetRevision": "1.0.0"}
    helm = {"valueFiles": ["$values/envs/prod.yaml"]}
    deploy(application("web", chart | {"helm": helm}, {"repoURL": "git", "ref": "values"}))

    result = plan(*STORE)

    assert (result.code, limits(result)) == (0, {"web": 300})


def test_generated_application_is_rendered_and_traced_to_the_values_of_its_generator():
    template = to_yaml(application("NAME", valuesObject="VALUES"))
    template = template.replace("NAME", "{{ .name }}").replace("VALUES", "{{ toJson .values }}")
    apps = [{"name": name, "values": limit("200Mi")["web"]} for name in ("first", "second")]
    write_files(
        {
            "root/Chart.yaml": "{apiVersion: v2, name: root, version: 1.0.0}",
            "root/values.yaml": to_yaml({"apps": apps}),
            "root/templates/a.yaml": f"{{{{ range .Values.apps }}}}\n---\n{template}{{{{ end }}}}",
        }
    )

    result = plan()

    assert (result.code, limits(result)) == (3, {"first": 100, "second": 100})
    found = {item["pod"].split("/")[2]: item["location"] for item in result.json["findings"]}
    assert found == {
        "first@root": {"file": "root/values.yaml", "line": 6},
        "second@root": {"file": "root/values.yaml", "line": 11},
    }


def test_application_that_generates_itself_without_end_is_refused():
    template = to_yaml(application("loop", valuesObject={"turn": "NEXT"}))
    write_files(
        {"charts/shop/templates/a.yaml": template.replace("NEXT", "{{ add1 .Values.turn }}")}
    )
    deploy(application("loop"))

    result = plan()

    assert (result.code, list(unrendered(result).values())) == (3, ["invalid-release"])


@pytest.mark.parametrize(
    "release",
    [
        helm_release(values=limit("${LIMIT}")),
        helm_release(values=limit("${LIMIT:=1m}")),
        application_set(application("{{ .name }}", values=to_yaml(limit("{{ .size }}Mi")))),
    ],
)
def test_size_that_is_a_variable_gives_no_finding(release):
    deploy(release, helm_release("api"))

    result = plan("--fail-on", "warning")

    assert (result.code, limits(result), needs(result)) == (0, {"api": 100}, {"rendered-releases"})


FROM_SETTINGS = [{"kind": "ConfigMap", "name": "settings"}, {"kind": "Secret", "name": "settings"}]


@pytest.mark.parametrize(
    ("path", "post_build", "expected"),
    [
        ("./apps", {"substitute": {"LIMIT": "200Mi"}}, 200),
        ("./", {"substitute": {"LIMIT": "200Mi"}}, 200),
        ("./apps", {"substituteFrom": FROM_SETTINGS}, 300),
        ("./apps", {"substitute": {"LIMIT": "200Mi"}, "substituteFrom": FROM_SETTINGS}, 200),
        ("./apps", {"substitute": {"LIMIT": "ENC[AES256_GCM,data:YQ==]"}}, None),
        ("./other", {"substitute": {"LIMIT": "200Mi"}}, None),
    ],
)
@pytest.mark.parametrize(
    "spec",
    [{"values": limit("${LIMIT:=1m}")}, {"valuesFrom": [{"kind": "ConfigMap", "name": "web"}]}],
)
def test_size_gets_the_value_that_the_repository_substitutes(spec, path, post_build, expected):
    deploy(
        helm_release(**spec),
        config_map("web", **{"values.yaml": to_yaml(limit("${LIMIT}"))}),
        config_map("settings", LIMIT="300Mi"),
        flux_folder(path, postBuild=post_build),
    )

    result = plan()

    assert (result.code, limits(result).get("web")) == (0, expected)


@pytest.mark.parametrize(
    ("path", "kustomization", "code"),
    [
        ("./apps", None, 1),
        ("./apps", "resources: [namespace.yaml]", 0),
        ("./apps/web", "resources: [namespace.yaml]", 1),
        ("./web", None, 0),
    ],
)
@pytest.mark.parametrize("is_outside", [False, True])
def test_variables_reach_only_the_folders_that_flux_deploys(path, kustomization, code, is_outside):
    write_files(
        {
            "apps/web/release.yaml": to_yaml(helm_release(values=limit("${LIMIT}"))),
            "apps/namespace.yaml": "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}",
            "clusters/a.yaml": to_yaml(
                flux_folder(path, postBuild={"substitute": {"LIMIT": "1m"}})
            ),
        }
    )
    if kustomization:
        write_files({"apps/kustomization.yaml": kustomization})
    repository = Path.cwd()

    with chdir(repository.parent if is_outside else repository):
        result = memqos("plan-cgroups", str(repository))

    assert result.code == code


@pytest.mark.parametrize("place", ["labels", "annotations"])
@pytest.mark.parametrize(
    ("spec", "kind", "code"),
    [
        ({"values": limit("${LIMIT}")}, "HelmRelease", 3),
        ({"values": {"script": "echo memory: ${LIMIT}"}}, "HelmRelease", 0),
        ({"valuesFrom": [{"kind": "ConfigMap", "name": "web"}]}, "ConfigMap", 3),
        ({"valuesFrom": [{"kind": "ConfigMap", "name": "web"}]}, "HelmRelease", 0),
    ],
)
def test_variable_stays_in_an_object_that_disables_substitution(spec, kind, code, place):
    objects = {
        "HelmRelease": helm_release(**spec),
        "ConfigMap": config_map("web", **{"values.yaml": to_yaml(limit("${LIMIT}"))}),
    }
    objects[kind]["metadata"][place] = {"kustomize.toolkit.fluxcd.io/substitute": "disabled"}
    deploy(*objects.values(), flux_folder("./apps", postBuild={"substitute": {"LIMIT": "200Mi"}}))

    result = plan()

    assert (result.code, len(unrendered(result))) == (code, 1 if code else 0)


def test_wrong_size_of_one_cluster_fails():
    deploy(helm_release(values=limit("${LIMIT}")))
    for cluster, size in (("a", "512Mi"), ("b", "512m"), ("c", "512Mi")):
        deployer = flux_folder("./apps", postBuild={"substitute": {"LIMIT": size}})
        write_files({f"clusters/{cluster}.yaml": to_yaml(deployer)})

    result = plan()

    assert (result.code, [code for code, *_ in errors(result)]) == (1, ["limit-below-page"])


def test_other_variables_do_not_hide_a_pod():
    values = {"replicas": "{{ .replicas }}", **limit("1m")}
    values["web"]["resources"]["limits"]["example.com/gpu"] = "{{ .gpus }}"
    deploy(application_set(application("{{ .name }}-web", valuesObject=values)))

    result = plan()

    assert (result.code, [code for code, *_ in errors(result)]) == (1, ["limit-below-page"])


@pytest.mark.parametrize(
    ("release", "reason"),
    [
        (helm_release(values={"web": "text"}), "helm-error"),
        (helm_release(releaseName="--post-renderer=x"), "invalid-release"),
        (application(valueFiles=["none.yaml"]), "invalid-release"),
        (application(valueFiles=["../../../outside.yaml"]), "invalid-release"),
        (application(parameters=[{"name": "a[999999]", "value": "1"}]), "invalid-release"),
        (helm_release(value=limit("200Mi")), "invalid-release"),
        (helm_release(values=None, **limit("200Mi")), "invalid-release"),
        (helm_release(values=to_yaml(limit("200Mi"))), "invalid-release"),
        (helm_release(values="host: ${DOMAIN}"), "invalid-release"),
        (helm_release() | {"values": {"replicas": 2}}, "invalid-release"),
        (helm_release(valuesFiles=["values.yaml"]), "invalid-release"),
        (helm_release(valuesFrom={"kind": "Secret", "name": "web"}), "invalid-release"),
        (helm_release(valuesFrom=["web"]), "invalid-release"),
        (helm_release(valuesFrom=[{"kind": "ConfigMap", "name": ["web"]}]), "invalid-release"),
        (helm_release(valuesFrom=[{"kind": "Configmap", "name": "web"}]), "invalid-release"),
        (helm_release(valuesFrom=[{"configMapKeyRef": {"name": "web"}}]), "invalid-release"),
        (helm_release(valuesFrom=[SECRET | {"valueKey": "${APP}.yaml"}]), "invalid-release"),
        (helm_release(chart={"spec": {"values": {"replicas": 2}}}), "invalid-release"),
        (application(valuesFiles=["values.yaml"]), "invalid-release"),
        (application(valueFiles="values.yaml"), "invalid-release"),
        (application(values=limit("200Mi")), "invalid-release"),
        (application(valuesObject=[limit("200Mi")]), "invalid-release"),
        (application(paramters=PARAMETER), "invalid-release"),
        (application() | {"helm": {"parameters": PARAMETER}}, "invalid-release"),
        (application("web", {"path": "charts/shop", "helm": ["values"]}), "invalid-release"),
        (application("web", {"path": "charts/shop", "parameters": PARAMETER}), "invalid-release"),
        (application("web", {"path": "charts/shop", "hlem": {"values": "a"}}), "invalid-release"),
    ],
)
def test_release_that_does_not_render_is_open_until_it_is_accepted(release, reason):
    write_files({"../outside.yaml": "{}"})
    deploy(release)

    result = plan()
    plan("--write-baseline", "accepted.json")

    assert (result.code, list(unrendered(result).values())) == (3, [reason])
    assert plan("--baseline", "accepted.json").code == 0


@pytest.mark.parametrize(
    "release",
    [
        helm_release(values=None, valuesFrom=[], upgrade={"preserveValues": True}),
        helm_release(values="${VALUES}"),
        helm_release(valuesFrom=[SECRET | {"valuesKey": "a.yaml", "optional": True}]),
        helm_release(valuesFrom=[SECRET | {"kind": "${KIND}", "optional": "${OPTIONAL:=true}"}]),
        application() | {"status": {"history": [{"valuesObject": limit("200Mi")}]}},
        application(valuesObject=to_yaml(limit("100Mi")), passCredentials=True),
        application("web", {"path": "charts/shop", "name": "values", "ref": "values"}),
    ],
)
def test_valid_fields_of_a_release_are_not_taken_for_misplaced_values(release):
    deploy(release)

    result = plan()

    assert (result.code, limits(result)) == (0, {"web": 100})


@pytest.mark.parametrize(
    ("key", "options", "entry", "expected"),
    [
        ("values.yaml", {}, {}, None),
        ("values.yaml", {"disableNameSuffixHash": True}, {}, 200),
        ("web.yaml", {"disableNameSuffixHash": True}, {}, None),
        ("web.yaml", {"disableNameSuffixHash": True}, {"valuesKey": "web.yaml"}, 200),
        ("web.yaml", {"disableNameSuffixHash": True}, {"optional": True}, 100),
        ("web.yaml", {"disableNameSuffixHash": True}, {"valuesKey": "${APP}.yaml"}, 100),
    ],
)
def test_release_is_open_unless_flux_finds_the_values_in_its_config_map(
    key, options, entry, expected
):
    deploy(helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes", **entry}]))
    generator = {"name": "sizes", "namespace": "shop", "options": options}
    generator["files"] = [f"{key}=sizes.yaml"]
    kustomization = {"resources": ["all.yaml"], "configMapGenerator": [generator]}
    write_files(
        {
            "apps/kustomization.yaml": to_yaml(kustomization),
            "apps/sizes.yaml": to_yaml(limit("200Mi")),
        }
    )

    result = plan()

    assert list(unrendered(result).values()) == ([] if expected else ["invalid-release"])
    assert limits(result).get("web") == expected


@pytest.mark.parametrize(
    ("change", "name", "expected"),
    [
        ({"namePrefix": "prod-"}, "sizes", {"release-name": 100}),
        ({"namePrefix": "prod-"}, "prod-sizes", {"prod-web": 200}),
        ({"nameSuffix": "-eu"}, "sizes", {"release-name": 100}),
        ({"nameSuffix": "-eu"}, "sizes-eu", {"web-eu": 200}),
        ({"namePrefix": "prod-"}, "size", {"prod-web": 100}),  # Only the cluster has this one.
    ],
)
def test_release_is_open_unless_it_uses_the_new_name_of_its_config_map(change, name, expected):
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": name}])
    deploy(release, config_map("sizes", **{"values.yaml": to_yaml(limit("200Mi"))}))
    write_files({"apps/kustomization.yaml": to_yaml({"resources": ["all.yaml"], **change})})

    result = plan()

    assert (result.code, limits(result)) == (3 if "release-name" in expected else 0, expected)


@pytest.mark.parametrize(
    ("configurations", "code", "expected"),
    [([], 3, {"web": 200}), (["names.yaml"], 0, {"web": 200, "prod-web": 200})],
)
def test_advice_for_a_renamed_config_map_works_in_a_shared_base(configurations, code, expected):
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes"}])
    deploy(release, config_map("sizes", **{"values.yaml": to_yaml(limit("200Mi"))}))
    base = {"resources": ["all.yaml"], "configurations": configurations}
    write_files(
        {
            "apps/kustomization.yaml": to_yaml(base),
            "apps/names.yaml": name_reference("ConfigMap"),
            "dev/kustomization.yaml": "resources: [../apps]",
            "prod/kustomization.yaml": "{resources: [../apps], namePrefix: prod-}",
        }
    )

    result = plan()

    assert (result.code, limits(result)) == (code, expected)


@pytest.mark.parametrize(
    ("entries", "is_built"),
    [
        ([{"name": "sizes"}], False),
        ([{"name": "sizes", "optional": True}], True),
        ([{"name": "sizes"}, {"name": "sizes-prod"}], True),
    ],
)
def test_similar_name_of_a_config_map_is_not_taken_for_a_new_name(entries, is_built):
    release = helm_release("web-prod", valuesFrom=[{"kind": "ConfigMap"} | e for e in entries])
    deploy(release, config_map("sizes-prod", **{"values.yaml": "{}"}))
    if is_built:
        write_files({"apps/kustomization.yaml": "resources: [all.yaml]"})

    assert plan().code == 0


def test_generated_name_is_no_mistake_if_flux_supplies_the_namespace_of_the_release():
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes"}])
    del release["metadata"]["namespace"]
    deploy(release)
    generator = {"name": "sizes", "namespace": "shop", "literals": ["values.yaml={}"]}
    kustomization = {"resources": ["all.yaml"], "configMapGenerator": [generator]}
    write_files({"apps/kustomization.yaml": to_yaml(kustomization)})

    assert plan().code == 0


@pytest.mark.parametrize(("version", "expected"), [("v2beta2", 200), ("v2", None)])
def test_only_a_beta_release_has_a_single_values_file(version, expected):
    release = helm_release() | {"apiVersion": f"helm.toolkit.fluxcd.io/{version}"}
    release["spec"]["chart"]["spec"]["valuesFile"] = "envs/a.yaml"
    deploy(release)
    write_files({"envs/a.yaml": to_yaml(limit("200Mi"))})

    result = plan()

    assert (result.code, limits(result).get("web")) == (0 if expected else 3, expected)


@pytest.mark.parametrize(
    ("values_object", "expected", "codes"),
    [
        ({"web": {"resources": {"requests": {"memory": "50Mi"}}}}, 100, ["unread-value"]),
        (limit("140Mi"), 140, []),
    ],
)
def test_size_that_a_values_object_does_not_replace_has_no_effect(values_object, expected, codes):
    deploy(application(values=to_yaml(limit("130Mi")), valuesObject=values_object))

    result = plan()

    assert limits(result) == {"web": expected}
    assert [item["code"] for item in result.json["findings"] if item.get("leavesOpen")] == codes


SIZED = {"helm": {"valuesObject": limit("200Mi")}}


@pytest.mark.parametrize(
    ("single", "ref", "chart", "code"),
    [
        ({"path": "charts/shop", **SIZED}, {}, {}, 3),
        ({"path": "charts/shop", **SIZED}, {}, SIZED, 0),
        ({"path": "charts/shop", "helm": {"valueFiles": ["old.yaml"]}}, {}, SIZED, 0),
        (None, {"helm": {"valueObject": limit("300Mi")}}, SIZED, 3),
        (None, SIZED, {}, 3),
        (None, {"valueFiles": ["$values/prod.yaml"]}, {}, 3),
        (None, {"helm": {"releaseName": "other"}}, SIZED, 0),
    ],
)
def test_release_is_open_if_its_values_are_in_an_ignored_source(single, ref, chart, code):
    release = application("web", {"path": "charts/shop", **chart}, {"ref": "values", **ref})
    release["spec"]["source"] = single
    deploy(release)

    result = plan()

    assert (result.code, limits(result)) == (code, {"web": 200 if chart else 100})


@pytest.mark.parametrize("other_files", [{}, {"broken/kustomization.yaml": "resources: [a.yaml]"}])
def test_screen_shows_the_error_of_each_invalid_release(other_files):
    write_files(other_files)
    deploy(
        helm_release("api", values={"web": "text"}),
        *(application(name, valueFiles=[f"no-{name}.yaml"]) for name in ("one", "two")),
    )

    screen = memqos("plan-cgroups", ".").out

    assert [name for name in ("no-one.yaml", "no-two.yaml") if name not in screen] == []


def test_invalid_object_of_a_release_leaves_the_result_open_but_hides_no_pod():
    write_files({"charts/shop/templates/a.yaml": "metadata: {name: a}"})
    deploy(helm_release())

    result = plan()

    assert (result.code, limits(result)) == (3, {"web": 100})
    assert list(unrendered(result).values()) == ["invalid-release"]


def test_table_tells_apart_the_pods_of_two_clusters_by_their_files():
    for cluster, size in (("dev", "200Mi"), ("prod", "300Mi")):
        write_files({f"{cluster}.yaml": to_yaml(helm_release(values=limit(size)))})

    words = memqos("plan-cgroups", ".").out.split()

    assert [word for word in words if "@" in word] == ["shop/web@dev.yaml", "shop/web@prod.yaml"]


def test_error_of_helm_is_quoted_only_on_request():
    write_files({"charts/shop/templates/a.yaml": "{{ fail .Values.token }}"})
    deploy(helm_release(values={"token": "CANARY"}))

    assert ("CANARY" in plan().out, "CANARY" in plan("-v").out) == (False, True)


def test_remote_chart_is_out_of_scope_until_a_directory_is_given():
    deploy_remote(values=limit("200Mi"))
    download(RemoteChart(URL, "shop", "2.x"))
    download(RemoteChart("https://other.example", "shop", "1.x"))

    assert (plan().code, needs(plan())) == (0, {"downloaded-charts"})
    for directory in ("../downloads", "../lost"):
        result = plan("--chart-dir", directory)
        assert (result.code, list(unrendered(result).values())) == (3, ["missing-chart"])

    download(RemoteChart(URL, "shop", "1.x"))
    result = plan(*STORE)
    assert (result.code, limits(result), needs(result)) == (0, {"web": 200}, set())
    assert plan_repository(".", PlanOptions(chart_dir=STORE[1])).to_dict() == result.json


def test_findings_about_a_remote_chart_name_no_downloaded_file():
    download(RemoteChart(URL, "shop", "1.x"))
    deploy_remote(values={"web": {"resources": {"requests": {"memory": "1Gi"}}}})

    result = plan(*STORE)

    ((_, *location),) = errors(result)
    assert (location[0], text_at(location)) == ("apps/all.yaml", "memory: 1Gi")
    assert "downloads" not in result.out


def test_pod_of_a_release_is_ignored_by_a_rule_and_is_offered_no_annotation():
    deploy(helm_release(values={"web": {"resources": {"requests": {"memory": "512m"}}}}))

    (finding,) = plan().json["findings"]
    assert (finding["code"], finding["advice"].get("annotation")) == ("request-below-page", None)

    rule = {"code": finding["code"], "object": finding["pod"], "reason": "It is meant."}
    write_files({".memqos.yaml": to_yaml({"ignore": [rule]})})
    assert plan().code == 0


def test_remote_release_without_helm_is_called_a_chart(monkeypatch):
    download(RemoteChart(URL, "shop", "1.x"))
    deploy_remote()
    monkeypatch.setenv("PATH", "")

    result = memqos("plan-cgroups", ".", *STORE)

    assert result.code == 3
    assert "Helm chart HelmRelease." in " ".join(result.out.split())


def test_directory_of_downloads_in_the_repository_is_refused():
    deploy_remote()

    result = plan("--chart-dir", "downloads")

    assert (result.code, "cgroups" in result.json) == (3, False)


def test_each_cluster_uses_its_own_source():
    for cluster, version, size in (("dev", "1.0.0", "110Mi"), ("prod", "2.0.0", "120Mi")):
        source = flux_source("OCIRepository", "shop", url="oci://a/shop", ref={"tag": version})
        release = helm_release(cluster, chartRef={"kind": "OCIRepository", "name": "shop"})
        write_files(
            {f"{cluster}/sources/a.yaml": to_yaml(source), f"{cluster}/a.yaml": to_yaml(release)}
        )
        download(
            RemoteChart("oci://a", "shop", version), SHOP | {"values.yaml": to_yaml(limit(size))}
        )

    assert limits(plan(*STORE)) == {"dev": 110, "prod": 120, "release-name": 100}


@pytest.mark.parametrize(
    ("path", "expected"), [("resources/limits", None), ("livenessProbe", 1024)]
)
def test_post_renderer_changes_a_downloaded_chart(path, expected):
    download(RemoteChart(URL, "shop", "1.x"))
    operation = f"- {{op: remove, path: /spec/template/spec/containers/0/{path}}}"
    patch = {"target": {"kind": "Deployment"}, "patch": operation}
    deploy_remote(
        values=limit("1Gi") | {"probe": {"periodSeconds": 1}},
        postRenderers=[{"kustomize": {"patches": [patch]}}],
    )

    result = plan(*STORE)

    assert (result.code, limits(result)) == (0, {"web": expected})


def test_chart_gets_its_local_and_downloaded_dependencies_without_a_change_of_the_repository():
    write_files(
        {
            "outer/Chart.yaml": wrapper_chart("outer", inner="file://../charts/inner"),
            "charts/inner/Chart.yaml": wrapper_chart("inner", shop=URL),
            "charts/inner/Chart.lock": to_yaml(
                {"dependencies": [{"name": "shop", "repository": URL, "version": "1.0.0"}]}
            ),
            ".memqos.yaml": "exclude: [./charts]",
        }
    )
    deploy(helm_release(path="outer", values={"inner": {"shop": limit("200Mi")}}))
    files = sorted(Path().rglob("*"))
    assert list(unrendered(plan()).values()) == ["missing-dependency"]

    download(RemoteChart(URL, "shop", "1.0.0"))
    result = plan(*STORE)

    assert (result.code, limits(result)) == (0, {"web": 200})
    assert sorted(Path().rglob("*")) == files


@pytest.mark.parametrize("is_released", [True, False])
def test_dependency_that_the_downloads_lack_sends_the_user_to_the_failed_download(is_released):
    write_files({"outer/Chart.yaml": wrapper_chart("outer", shop=URL)})
    if is_released:
        deploy(helm_release(path="outer"))

    (before,), (after,) = plan().json["findings"], plan(*STORE).json["findings"]

    assert before["advice"]["explanation"].startswith(DOWNLOAD_CHARTS)
    assert after["advice"]["explanation"].startswith(DOWNLOAD_AGAIN)


@pytest.mark.parametrize("repository", ["@stable", "file://../absent", ""])
def test_dependency_without_a_url_is_not_advised_to_be_downloaded(repository):
    write_files({"outer/Chart.yaml": wrapper_chart("outer", shop=repository)})

    (finding,) = plan().json["findings"]
    assert finding["advice"]["explanation"].startswith(NAME_THE_SOURCE)

    write_files({"outer/Chart.yaml": wrapper_chart("outer", shop="file://../charts/shop")})
    assert plan().code == 0


def test_preview_and_list_killable_see_the_pods_of_a_release():
    deploy(helm_release(values=limit(None)), helm_release("db"))

    preview = plan("--kubelet-version", "1.35", "--diff-version", "1.37")

    assert set(limits(preview)) == {"web", "db"}
    for name, code in (("web", 1), ("db", 0), ("*", 1), ("d*", 0)):
        assert memqos("list-killable", ".", "--protect", f"shop/{name}").code == code


def test_release_from_a_pipe_or_a_cluster_is_not_followed():
    release = helm_release(values={"web": {"resources": {"requests": {"memory": "1Gi"}}}})
    assert memqos("plan-cgroups", "-", stdin=to_yaml(release).encode()).code == 0
    deploy(release)
    assert memqos("plan-cgroups", "apps/all.yaml").code == 1

    release["metadata"]["uid"] = "1"
    deploy(release)
    assert memqos("plan-cgroups", "apps/all.yaml").code == 0


@pytest.mark.parametrize(
    ("owner", "is_offered"),
    [
        (helm_release(values=limit("4Mi")), False),
        (config_map("sizes", values=to_yaml(limit("4Mi"))), False),
        ({"apiVersion": "a.example/v1", "kind": "Database", "spec": limit("4Mi")}, True),
    ],
)
def test_values_are_offered_no_annotation_even_before_their_chart_is_rendered(owner, is_offered):
    text = to_yaml({"metadata": {"name": "db"}} | owner)

    (finding,) = memqos("plan-cgroups", "-", "-o", "json", stdin=text.encode()).json["findings"]

    assert (finding["code"], "annotation" in finding["advice"]) == ("limit-too-small", is_offered)


@pytest.mark.parametrize(
    ("chart", "other_files", "code"),
    [
        ({"path": "charts/elsewhere"}, [], 0),
        ({"chart": "shop", "targetRevision": "1.0.0"}, ["$values/missing.yaml"], 0),
        ({"chart": "shop", "targetRevision": "1.0.0"}, ["https://files.example/a.yaml"], 0),
        ({"path": "charts/shop"}, ["https://files.example/a.yaml"], 3),
    ],
)
def test_values_of_a_release_out_of_scope_are_open_only_for_a_local_chart(
    chart, other_files, code
):
    write_files({"envs/web.yaml": to_yaml(limit("300Mi"))})
    helm = {"valueFiles": [*other_files, "$values/envs/$ARGOCD_APP_NAME.yaml"]}
    source = {"repoURL": URL, **chart, "helm": helm}
    deploy(application("web", source, {"repoURL": "git", "ref": "values"}))

    assert plan().code == code


SIZES = {"requests": {"memory": "128Mi"}, "limits": {"memory": "512Mi"}}
COMPUTED_HEAP = "env: [{name: JAVA_OPTS, value: -Xmx{{ add 1 1 }}g}]"


def component(name, values_path):
    """Return a template whose finding is about its limit, and has no line of its own."""
    return f"""\
apiVersion: v1
kind: Pod
metadata: {{name: {name}}}
spec:
  containers:
  - name: app
    {COMPUTED_HEAP if name == "press" else "image: app"}
    resources: {{{{ toJson {values_path} }}}}
"""


def farm(press_path, gate_path=".Values.gate.resources"):
    defaults = {"gate": {"resources": SIZES}, "press": {"resources": SIZES}}
    files = {
        "Chart.yaml": SHOP["Chart.yaml"],
        "values.yaml": to_yaml(defaults),
        "templates/press.yaml": component("press", press_path),
        "templates/gate.yaml": component("gate", gate_path),
    }
    write_files({**chart_at("charts/farm", files), ".memqos.yaml": "exclude: [./charts/shop]"})


def place_of_heap_finding():
    (finding,) = plan().json["findings"]
    assert finding["code"] == "heap-reaches-limit"
    return finding["location"]["file"], text_at(finding["location"].values())


DIRECT, INDIRECT = ".Values.press.resources", '(index .Values "press" "resources")'
NO_SIZE = "apiVersion: helm.toolkit.fluxcd.io/v2"


@pytest.mark.parametrize(
    ("press_path", "gate_path", "values", "text"),
    [
        (DIRECT, DIRECT, {"press": {"resources": SIZES}}, "memory: 512Mi"),
        (INDIRECT, "dict", {"press": {"resources": SIZES}}, "memory: 512Mi"),
        (DIRECT, "dict", {"press": {"resources": {"requests": {"memory": "64Mi"}}}}, NO_SIZE),
        (INDIRECT, ".Values.gate.resources", {"gate": {"resources": SIZES}}, NO_SIZE),
    ],
)
def test_finding_is_at_the_size_that_its_fix_changes_or_at_none(
    press_path, gate_path, values, text
):
    farm(press_path, gate_path)
    deploy(helm_release(path="./charts/farm", values=values))

    assert place_of_heap_finding() == ("apps/all.yaml", text)


def test_finding_without_a_line_of_its_own_stays_in_the_values_file():
    farm(DIRECT)
    write_files({"envs/prod.yaml": to_yaml({"gate": {"resources": SIZES}})})
    source = {"repoURL": URL, "path": "charts/farm", "helm": {"valueFiles": ["/envs/prod.yaml"]}}
    deploy(application("web", source))

    assert place_of_heap_finding() == ("envs/prod.yaml", "gate:")


@pytest.mark.parametrize(("side", "text"), [("limits", "value: 256Mi"), ("requests", NO_SIZE)])
def test_finding_is_in_a_post_renderer_only_at_the_size_that_its_fix_changes(side, text):
    farm(DIRECT)
    path = f"/spec/containers/0/resources/{side}/memory"
    release = to_yaml(helm_release(path="./charts/farm"))
    post_renderer = f"""\
  postRenderers:
  - kustomize:
      patches:
      - target: {{kind: Pod, name: press}}
        patch: |
          - op: replace
            path: {path}
            value: 256Mi
"""
    write_files({"apps/all.yaml": release + post_renderer})

    assert place_of_heap_finding() == ("apps/all.yaml", text)
