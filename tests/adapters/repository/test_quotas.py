"""Tests for which files and folders of a repository add up toward a ResourceQuota."""

import json
from unittest.mock import patch

import pytest

from memqos.repository.review.destinations import Destinations
from tests.support.memory_qos.quotas import (
    BLOCKED,
    ERROR,
    OMITTED,
    OPEN,
    answers,
    autoscaler,
    container,
    default_sizes,
    priority_class,
    priority_scope,
    quota,
    rolling,
    workload,
)
from tests.support.repository.gitops import (
    application,
    application_set,
    chart_at,
    config_map,
    flux_folder,
    helm_release,
    limit,
    to_yaml,
)
from tests.support.repository.repositories import plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

URL = "https://git.example/deploy"
FROM_SECRET = {"substituteFrom": [{"kind": "Secret", "name": "settings"}]}
WEB, API = workload("web", 2), workload("api", 2)
FITS = (0, [])
WEB_FAILS, WEB_IS_OPEN = (1, [(ERROR, "web")]), (3, [(OPEN, "web")])


def write(files):
    write_files({name: to_yaml(*objects) for name, objects in files.items()})


def kustomize(folder, *objects, **fields):
    kustomization = {"resources": ["all.yaml"], **fields}
    write({f"{folder}/all.yaml": objects, f"{folder}/kustomization.yaml": [kustomization]})


def argo(path, destination=None, name=None, **source):
    item = application(name or path, {"repoURL": URL, "path": path, **source})
    item["spec"]["destination"] = destination or {"name": "in-cluster"}
    return item


def outcome(*options):
    result = plan(*options)
    return result.code, answers(result.json)


@pytest.mark.parametrize(
    ("deployers", "expected"),
    [
        ([], (3, [(OPEN, "web")])),
        ([flux_folder("shop")], WEB_FAILS),
        ([flux_folder("shop", targetNamespace="shop")], WEB_FAILS),
        ([argo("shop")], WEB_FAILS),
        ([argo("shop", directory={"exclude": "web.yaml"})], FITS),
        ([argo("shop", directory={"exclude": "quota.yaml"})], FITS),
    ],
)
def test_files_add_up_to_an_error_only_if_a_deployer_takes_them_all(deployers, expected):
    write({"shop/quota.yaml": [quota()], "shop/web.yaml": [workload("web", 3)]})
    write({"shop/api.yaml": [API], "deployers.yaml": deployers})

    assert outcome() == expected


@pytest.mark.parametrize(("recurse", "expected"), [(True, WEB_FAILS), (False, FITS)])
def test_subfolder_adds_up_only_if_it_is_deployed(recurse, expected):
    write(
        {"shop/all.yaml": [quota(), workload("api")], "shop/more/web.yaml": [workload("web", 3)]}
    )
    write({"app.yaml": [argo("shop", directory={"recurse": recurse})]})

    assert outcome() == expected


@pytest.mark.parametrize("deployers", [[], [flux_folder("shop")]])
@pytest.mark.parametrize(
    ("listed", "unlisted"),
    [
        ([quota(), WEB], [API]),
        ([WEB, API], [quota()]),
        ([quota(), WEB], [autoscaler(4)]),
        ([quota(), rolling("web", 2)], [workload("api")]),
    ],
)
def test_file_that_a_kustomization_does_not_list_adds_nothing(listed, unlisted, deployers):
    kustomize("shop", *listed)
    write({"shop/old.yaml": unlisted, "deployers.yaml": deployers})

    assert outcome() == FITS


@pytest.mark.parametrize("other", ["test", "prod/variant"])
def test_folders_that_define_the_same_workload_do_not_add_up(other):
    kustomize("prod", quota(), WEB)
    kustomize(other, WEB, API, workload("debug", containers=[container("app")]), autoscaler(9))

    assert outcome() == FITS


@pytest.mark.parametrize(("prod", "expected"), [(2, FITS), (3, WEB_IS_OPEN)])
def test_shared_quota_is_compared_with_each_environment(prod, expected):
    write({"quota.yaml": [quota()]})
    for name, replicas in {"web/test": 1, "web/prod": prod, "api/test": 2, "api/prod": 1}.items():
        kustomize(name, workload(name[:3], replicas))

    assert outcome() == expected


@pytest.mark.parametrize("of_quota", [None, {"name": "east"}, {"server": "https://a.example"}])
@pytest.mark.parametrize(("cluster", "expected"), [("east", WEB_IS_OPEN), ("west", FITS)])
def test_clusters_of_argo_cd_do_not_add_up(of_quota, cluster, expected):
    for folder, item in {"policy": quota(), "web": workload("web", 3), "api": API}.items():
        kustomize(folder, item)
    deployers = [argo("web", {"name": "east"}), argo("api", {"name": cluster})]
    write({"apps.yaml": deployers + ([argo("policy", of_quota)] if of_quota else [])})

    assert outcome() == expected


@pytest.mark.parametrize("of_quota", ["clusters/test", "clusters/prod", "common"])
def test_clusters_of_flux_do_not_add_up(of_quota):
    for folder, item in {"policy": quota(), "web": WEB, "api": API}.items():
        kustomize(folder, item)
    write({"clusters/test/apps.yaml": [flux_folder("web")]})
    write({"clusters/prod/apps.yaml": [flux_folder("api")]})
    write({f"{of_quota}/policy.yaml": [flux_folder("policy", "policy")]})

    assert outcome() == FITS


def test_ten_times_the_clusters_need_ten_times_the_comparisons():
    def comparisons(clusters):
        for name in (f"cluster-{number}" for number in range(clusters)):
            write({f"{name}/all.yaml": [quota(), workload(name)]})
            write({f"apps/{name}.yaml": [argo(name, {"name": name})]})
        with patch.object(
            Destinations, "are_apart", autospec=True, side_effect=Destinations.are_apart
        ) as are_apart:
            assert outcome() == FITS
        return are_apart.call_count

    few = comparisons(2)

    assert 0 < comparisons(20) <= 10 * few


@pytest.mark.parametrize(
    ("file", "deployers", "expected"),
    [
        ("shop/scale.yaml", [flux_folder("shop")], WEB_FAILS),
        ("shop/scale.yaml", [], WEB_IS_OPEN),
        ("scale/web.yaml", [flux_folder("shop", targetNamespace="shop")], WEB_IS_OPEN),
        ("scale/web.yaml", [argo("shop", {"name": "east"}), argo("scale", {"name": "b"})], FITS),
    ],
)
def test_autoscaler_adds_up_like_a_workload(file, deployers, expected):
    write({"shop/all.yaml": [quota(), WEB], file: [autoscaler(4)], "deployers.yaml": deployers})

    assert outcome() == expected


def test_autoscaler_finds_its_workload_in_a_namespace_that_only_the_cluster_knows():
    objects = [quota(), WEB, autoscaler(4)]
    write_files({"shop/all.yaml": to_yaml(*objects).replace("shop", "${TEAM}")})
    write({"cluster.yaml": [flux_folder("shop", postBuild=FROM_SECRET)]})

    assert outcome() == WEB_FAILS


def test_update_counts_only_the_pods_of_its_own_target():
    kustomize("web", quota(), rolling("web", 2))
    kustomize("api", workload("api"))
    assert outcome() == FITS

    kustomize("web", quota(), rolling("web", 2), workload("api"))
    assert outcome() == (0, [(BLOCKED, "web")])


def test_limit_range_beside_the_quota_supplies_the_size_and_counts():
    kustomize("web", workload("web", 2, containers=[container("app")]))
    kustomize("policy", quota())
    assert outcome() == (3, [(OMITTED, "web")])

    kustomize("policy", quota(), default_sizes(memory="1Gi"))
    assert outcome() == FITS

    kustomize("policy", quota(), default_sizes(memory="2Gi"))
    assert outcome() == WEB_IS_OPEN


@pytest.mark.parametrize("size", ["3Gi", "512Mi"])
@pytest.mark.parametrize(("operator", "expected"), [("NotIn", FITS), ("In", WEB_IS_OPEN)])
def test_default_class_of_another_target_causes_no_error(operator, expected, size):
    scoped = quota(size, scopeSelector=priority_scope(operator, "usual"))
    kustomize("shop", scoped, workload("web", 4))
    kustomize("cluster", priority_class("usual"))

    assert outcome() == expected


@pytest.mark.parametrize(
    ("fields", "settings", "name"),
    [
        ({}, {}, "web"),
        ({"namePrefix": "a-", "nameSuffix": "-b"}, {}, "web"),
        ({"namePrefix": "a-", "nameSuffix": "-b"}, {}, "a-web-b"),
        ({"namePrefix": "a-", "replicas": [{"name": "web", "count": 9}]}, {}, "a-web"),
        ({}, {"namePrefix": "a-"}, "a-web"),
        ({"resources": ["../base"], "namePrefix": "a-"}, {}, "base-web"),
        ({"resources": ["all.yaml", "https://git.example/base.git"]}, {}, "web"),
    ],
)
@pytest.mark.parametrize(("written", "count", "code"), [(6, 3, 0), (1, "4", 1)])
def test_argo_cd_sets_the_replicas(fields, settings, name, written, count, code):
    objects = [quota(), workload("web", written)]
    if "../base" in fields.get("resources", ()):
        kustomize("base", *objects, namePrefix="base-")
        write({"shop/kustomization.yaml": [fields]})
    else:
        kustomize("shop", *objects, **fields)
    replicas = [{"name": name, "count": count}, {"name": "w.b", "count": 9}]
    write({"app.yaml": [argo("shop", kustomize={"replicas": replicas, **settings})]})

    assert plan().code == code


@pytest.mark.parametrize(
    "replicas", [{"name": "web", "count": "{{ .count }}"}, {"name": "{{ .name }}", "count": 6}]
)
@pytest.mark.parametrize("path", ["shop", "{{ .path }}"])
def test_replicas_that_a_generator_fills_in_cause_no_error(replicas, path):
    kustomize("shop", quota(), workload("web", 6), workload("api", 3))
    write(
        {"apps.yaml": [application_set(argo(path, name="a", kustomize={"replicas": [replicas]}))]}
    )

    assert outcome() == FITS


@pytest.mark.parametrize(
    ("count", "post_build", "expected"),
    [
        ("${PODS}", FROM_SECRET, FITS),
        ("${PODS:=2}", FROM_SECRET, FITS),
        ("${PODS:=6}", FROM_SECRET, WEB_IS_OPEN),
        ("${PODS:=6}", {"substitute": {"OTHER": "a"}}, WEB_FAILS),
        ("${PODS:=0}", {"substitute": {"PODS": "6"}}, WEB_FAILS),
    ],
)
@pytest.mark.parametrize("place", ["workload", "autoscaler", "values", "valuesFrom"])
def test_variable_causes_an_error_only_if_the_repository_decides_it(
    place, count, post_build, expected
):
    values = {"replicas": count, **limit("1Gi")}
    chart = {"templates/quota.yaml": to_yaml(quota())}
    objects = {
        "workload": [quota(), workload("web", count), workload("api")],
        "autoscaler": [quota(), workload("web"), autoscaler(count)],
        "values": [helm_release(values=values)],
        "valuesFrom": [
            helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "a"}]),
            config_map("a", **{"values.yaml": to_yaml(values)}),
        ],
    }
    if place.startswith("values"):
        write_files(chart_at("charts/shop") | chart_at("charts/shop", chart))
    kustomize("shop", *objects[place])
    write({"cluster.yaml": [flux_folder("shop", postBuild=post_build)]})

    assert outcome() == expected


def test_replicas_still_count_if_another_variable_has_the_same_default():
    chart = {"templates/quota.yaml": to_yaml(quota())}
    write_files(chart_at("charts/shop") | chart_at("charts/shop", chart))
    values = {"replicas": 4, "logLevel": "${LEVEL:=4}", **limit("1Gi")}
    kustomize("shop", helm_release(values=values))
    write({"cluster.yaml": [flux_folder("shop", postBuild=FROM_SECRET)]})

    assert outcome() == WEB_IS_OPEN


@pytest.mark.parametrize(
    ("files", "subject"),
    [
        ({"all": [quota(), workload("db", 2), API], "web": [workload("web", 3)]}, "db"),
        ({"quota": [quota()], "db": [workload("db", 4)], "web": [WEB, autoscaler(9)]}, "db"),
    ],
)
def test_baseline_for_part_of_a_deployed_folder_accepts_its_total(files, subject):
    entry = {"code": ERROR, "pod": f"StatefulSet/shop/{subject}", "field": "spec.replicas"}
    write({f"shop/{name}.yaml": objects for name, objects in files.items()})
    write({"cluster.yaml": [flux_folder("shop")]})
    write_files({"baseline.json": json.dumps({"kind": "Baseline", "findings": [entry]})})

    assert (plan().code, plan("--baseline", "baseline.json").code) == (1, 0)
