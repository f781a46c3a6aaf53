"""A container's runtime gets the sizes in the ConfigMaps that it refers to."""

import json

import pytest

from memqos.formats.documents import parse_documents
from memqos.manifests.reader import Entry, ReadOptions, read_manifests
from memqos.reporting.findings import Location
from tests.support.memory_qos.runtime_sizes import without_go_limits


WRONG, RIGHT = {"GOMEMLIMIT": "900Mi"}, {"GOMEMLIMIT": "900MiB"}


def config_map(data, name="runtime", kind="ConfigMap", **metadata):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}, "data": data}


def pod(metadata=None, **fields):
    spec = {"containers": [{"name": "app", **fields}]}
    metadata = {"name": "web", **(metadata or {})}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def whole(*names, **fields):
    return [{"configMapRef": {"name": name}, **fields} for name in names]


def by_key(variable, key):
    return {"name": variable, "valueFrom": {"configMapKeyRef": {"name": "runtime", "key": key}}}


def sizes_by_file(files):
    entries = (
        Entry(document, file)
        for file, objects in files.items()
        for item in objects
        for document in parse_documents(json.dumps(item, indent=1).encode(), file)
    )
    workloads = read_manifests(entries, ReadOptions(lines=True)).definitions.values()
    return {
        item.source: without_go_limits(item.pod.containers[0].runtime_sizes) for item in workloads
    }


def options(*objects):
    return [size.option for size in sizes_by_file({"all.yaml": objects})["all.yaml"]]


@pytest.mark.parametrize(
    ("fields", "data", "expected"),
    [
        ({"envFrom": whole("runtime")}, WRONG, ["GOMEMLIMIT=900Mi"]),
        ({"envFrom": whole("runtime")}, RIGHT, []),
        ({"envFrom": whole("runtime", prefix="APP_")}, WRONG, []),
        ({"envFrom": whole("runtime", prefix="GO")}, {"MEMLIMIT": "1G"}, ["GOMEMLIMIT=1G"]),
        ({"envFrom": whole("runtime", "in-the-cluster")}, WRONG, ["GOMEMLIMIT=900Mi"]),
        ({"envFrom": whole("runtime")}, {"JAVA_TOOL_OPTIONS": "-Xmx2g"}, ["-Xmx2g"]),
        ({"env": [by_key("GOMEMLIMIT", "size")]}, {"size": "1G"}, ["GOMEMLIMIT=1G"]),
        ({"env": [by_key("GOMEMLIMIT", "other")]}, WRONG, []),
        ({"env": [by_key("A", "a")], "command": ["java", "$(A)"]}, {"a": "-Xmx1Gi"}, ["-Xmx1Gi"]),
        ({"envFrom": whole("runtime")}, {"GOMEMLIMIT": ["900Mi"]}, []),
        ({"envFrom": [None, {"configMapRef": 1}], "env": [1, {"valueFrom": []}]}, WRONG, []),
    ],
)
def test_size_is_read_in_either_order_of_the_objects(fields, data, expected):
    objects = [pod(**fields), config_map(data)]

    assert options(*objects) == options(*reversed(objects)) == expected


@pytest.mark.parametrize(
    "variable",
    [{"value": "900MiB"}, {"value": ""}, {"valueFrom": {"secretKeyRef": {"name": "a"}}}],
)
def test_env_wins_over_env_from(variable):
    workload = pod(envFrom=whole("runtime"), env=[{"name": "GOMEMLIMIT", **variable}])

    assert options(workload, config_map(WRONG)) == []


def test_later_config_map_wins():
    config_maps = config_map(WRONG, "wrong"), config_map(RIGHT, "right")

    assert options(pod(envFrom=whole("wrong", "right")), *config_maps) == []
    assert options(pod(envFrom=whole("right", "wrong")), *config_maps) == ["GOMEMLIMIT=900Mi"]


def test_secret_and_other_namespace_are_not_read():
    workload = pod(envFrom=[*whole("runtime"), {"secretRef": {"name": "runtime"}}])
    secret = config_map({}, kind="Secret") | {"stringData": WRONG, "data": WRONG}

    assert options(workload, secret, config_map(WRONG, namespace="other")) == []


def test_pod_in_a_cluster_may_have_started_with_an_earlier_config_map():
    assert options(pod({"uid": "1"}, envFrom=whole("runtime")), config_map(WRONG)) == []


def test_each_environment_has_its_own_config_map():
    workload = pod(envFrom=whole("runtime"))
    files = {f"{name}/web.yaml": [workload] for name in ("prod", "test", "dev")}
    files |= {"prod/cm.yaml": [config_map(RIGHT)], "test/cm.yaml": [config_map(WRONG)]}

    sizes = sizes_by_file(files)

    (size,) = sizes.pop("test/web.yaml")
    assert (size.config_map, size.location) == ("runtime", Location("test/cm.yaml", 8))
    assert sizes == {"prod/web.yaml": (), "dev/web.yaml": ()}


def test_shared_workload_gets_the_config_map_of_every_environment():
    files = {"a/cm.yaml": [config_map(WRONG)], "b/cm.yaml": [config_map(RIGHT)]}

    sizes = sizes_by_file(files | {"app/web.yaml": [pod(envFrom=whole("runtime"))]})

    assert [size.location.file for size in sizes["app/web.yaml"]] == ["a/cm.yaml"]


@pytest.mark.parametrize(
    ("limits", "prod_heap", "expected"),
    [
        ({"web": "2Gi"}, "-Xmx3g", ["-Xmx1g", "-Xmx3g"]),
        ({"web": "2Gi", "worker": "2Gi"}, "-Xmx3g", ["-Xmx1g", "-Xmx3g"]),
        ({"web": "2Gi", "web-dev": "1536Mi"}, "-Xmx3g", ["-Xmx1g", "-Xmx3g"]),
        ({"web": "2Gi", "web-prod": "4Gi"}, "-Xmx3g", ["-Xmx1g"]),
        ({"web": "2Gi", "web-prod": None}, "-Xmx3g", ["-Xmx1g"]),
        ({"web": "2Gi", "web-prod": "4Gi"}, "-Xmx512m", ["-Xmx512m"]),
        ({"web": "2Gi", "web-prod": "4Gi"}, "-Xmx3Gi", ["-Xmx1g", "-Xmx3Gi"]),
    ],
)
def test_heap_that_can_be_for_a_larger_workload_counts_only_if_it_is_smallest(
    limits, prod_heap, expected
):
    files = {}
    for name, limit in limits.items():
        sizes = {"limits": {"memory": limit}} if limit else {}
        files[f"{name}.yaml"] = [pod({"name": name}, envFrom=whole("runtime"), resources=sizes)]
    for name, heap in (("dev", "-Xmx1g"), ("prod", prod_heap)):
        files[f"settings-{name}.yaml"] = [config_map({"JAVA_OPTS": heap})]

    assert [size.option for size in sizes_by_file(files)["web.yaml"]] == expected
