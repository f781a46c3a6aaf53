"""Tests for collecting workloads from manifests."""

from typing import Any
from unittest.mock import patch

import pytest

from memqos.errors import InputError
from memqos.formats.documents import Document
from memqos.manifests.documents.objects import is_manifest
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import to_bytes
from memqos.manifests.pods.spec import parse_pod
from memqos.manifests.reader import Entry, ReadOptions, Role, read_argument, read_manifests
from memqos.manifests.resolve import admit, admit_valid


POD: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "p"},
    "spec": {"containers": [{"name": "c"}]},
}


def read(*objects: Any, role: Role = Role.OBJECTS, **options: Any) -> ManifestSet:
    """Read these objects as the documents of one file."""
    entries = (
        Entry(Document(item, number, 10 * number, lambda _path: None), "f", role)
        for number, item in enumerate(objects, 1)
    )
    return read_manifests(entries, ReadOptions(**options))


def notes(manifests: ManifestSet) -> list[str]:
    """Return the messages of the notes."""
    return [note.message for note in admit(manifests).report.notes]


def workload(kind: str, version: str = "apps/v1", **spec: Any) -> dict[str, Any]:
    """Build a controller with a pod template."""
    return {
        "apiVersion": version,
        "kind": kind,
        "metadata": {"name": "w", "uid": "the workload's"},
        "spec": {"template": {"spec": POD["spec"]}, **spec},
    }


def paths(manifests: ManifestSet) -> list[str]:
    """Return the ``Kind/namespace/name`` of each workload."""
    return [item.pod.path for item in admit(manifests).workloads]


@pytest.mark.parametrize(
    ("kind", "version", "name"),
    [
        ("Job", "batch.volcano.sh/v1alpha1", "Job.batch.volcano.sh"),
        ("Pod", "metrics.k8s.io/v1", "Pod.metrics.k8s.io"),
        ("Rollout", "argoproj.io/v1alpha1", "Rollout.argoproj.io"),
    ],
)
def test_kind_in_another_group_is_counted_or_raises_if_strict(
    kind: str, version: str, name: str
) -> None:
    item = {"apiVersion": version, "kind": kind, "spec": {"anything": 1}}

    manifests = read(item, item)

    assert paths(manifests) == []
    assert manifests.unknown_kinds == {name: 2}
    with pytest.raises(InputError) as caught:
        read(item, strict=True)
    assert caught.value.path == "$.kind"


def test_deeply_nested_custom_resource_does_not_exhaust_the_stack() -> None:
    spec: Any = {}
    for _ in range(5000):
        spec = {"items": [spec]}
    manifests = read({"apiVersion": "ray.io/v1", "kind": "RayJob", "metadata": {}, "spec": spec})
    assert manifests.unknown_kinds == {"RayJob.ray.io": 1}
    assert not is_manifest(spec)


@pytest.mark.parametrize("version", ["v1", "template.openshift.io/v1"])
def test_openshift_template_is_skipped_with_a_note(version: str) -> None:
    manifests = read({"kind": "Template", "apiVersion": version, "objects": [POD]})

    assert paths(manifests) == []
    assert any("unknown kinds: Template" in note for note in notes(manifests))


def test_custom_resource_yields_one_workload_per_pod_template() -> None:
    owner = {"replicas": 2, "template": {"spec": POD["spec"]}}
    groups = {"headGroupSpec": owner, "workerGroupSpecs": [{"groupName": "gpu", **owner}]}
    ray = {"apiVersion": "ray.io/v1", "kind": "RayCluster", "spec": groups}
    clone = {"apiVersion": "apps.kruise.io/v1alpha1", "kind": "CloneSet", "spec": owner}
    manifests = read(*({**item, "metadata": {"name": "a"}} for item in (ray, clone)))

    assert [
        (item.pod.path, item.replicas) for item in admit(manifests, replicas=True).workloads
    ] == [
        ("RayCluster.ray.io/default/a-headGroupSpec", 2),
        ("RayCluster.ray.io/default/a-gpu", 2),
        ("CloneSet.apps.kruise.io/default/a", 2),
    ]
    assert any("operators may change" in note for note in notes(manifests))
    # For a resource that is already in a cluster, the real pods are used instead.
    assert paths(read({**ray, "metadata": {"name": "a", "uid": "u"}})) == []
    assert paths(read({**ray, "metadata": {"generateName": "b"}})) == [
        "RayCluster.ray.io/default/b-headGroupSpec*",
        "RayCluster.ray.io/default/b-gpu*",
    ]


@pytest.mark.parametrize(
    ("owner", "path"),
    [
        ({"template": {"spec": {"containers": [{}]}}}, "template.spec.containers[0].name"),
        ({"template": {"spec": POD["spec"]}, "replicas": "x"}, "replicas"),
    ],
)
def test_invalid_custom_resource_raises_with_its_json_path(owner: Any, path: str) -> None:
    spec = {"headGroupSpec": owner}
    item = {"apiVersion": "ray.io/v1", "kind": "RayCluster", "metadata": {"name": "a"}}
    with pytest.raises(InputError) as caught:
        admit_valid(read({**item, "spec": spec}))
    assert caught.value.path == f"$.spec.headGroupSpec.{path}"


@pytest.mark.parametrize(
    ("item", "message"),
    [
        ({"kind": "Deploymnet", "apiVersion": "apps/v1"}, "did you mean Deployment?"),
        ({"kind": "pod", "apiVersion": "v1"}, "did you mean Pod?"),
        ({"kind": "Pods"}, "did you mean Pod?"),
        ({"kind": "Helmrelease", "apiVersion": "helm.toolkit.fluxcd.io/v2"}, "mean HelmRelease?"),
        ({"kind": "application", "apiVersion": "argoproj.io/v1alpha1"}, "mean Application?"),
        ({"kind": "Applicationset", "apiVersion": "argoproj.io/v1alpha1"}, "mean ApplicationSet?"),
        (
            {"kind": "kustomization", "apiVersion": "kustomize.toolkit.fluxcd.io/v1"},
            "did you mean Kustomization?",
        ),
        ({"kind": "Deployment", "apiVersion": "v1"}, "did you mean apps/v1 Deployment?"),
        ({"kind": "Pod", "apiVersion": "apps/v1"}, "did you mean v1 Pod?"),
        ({"kind": "Status", "apiVersion": "v1", "message": "no such pod"}, "'no such pod'"),
    ],
)
def test_misspelled_kind_or_api_error_raises(item: Any, message: str) -> None:
    with pytest.raises(InputError) as caught:
        read(item)
    assert message in caught.value.message


def test_stored_zero_replica_workloads_and_windows_pods_are_skipped() -> None:
    """A new manifest with zero replicas is kept, because an autoscaler may scale it up."""
    old = workload("ReplicaSet", replicas=0)
    new = {**workload("Deployment", replicas=0), "metadata": {"name": "new"}}
    selector, system = {"kubernetes.io/os": "windows"}, {"name": "windows"}
    windows = [
        {**POD, "metadata": {"name": str(number)}, "spec": {**POD["spec"], **spec}}
        for number, spec in enumerate(({"nodeSelector": selector}, {"os": system}))
    ]

    manifests = read(old, new, *windows)

    assert paths(manifests) == ["Deployment/default/new"]
    note = "skipped 3 objects that are finished, scaled to zero, or only for Windows"
    assert any(
        item.message.startswith(note)
        for item in admit(manifests).report.notes
        if item.is_essential
    )


def test_kubelet_config_among_manifests_adds_a_note() -> None:
    kubelet = {"kind": "KubeletConfiguration", "apiVersion": "kubelet.config.k8s.io/v1beta1"}
    assert (
        "ignored the kubelet configuration in f"
        in admit_valid(read(kubelet)).report.notes[-1].message
    )


def test_jsonnet_mapping_of_objects_is_read() -> None:
    assert paths(read({"web": POD, "b-c": workload("Deployment")})) == [
        "Pod/default/p",
        "Deployment/default/w",
    ]
    with pytest.raises(InputError) as caught:
        read({"b-c": {"kind": "Pod", "metadata": 5}})
    assert caught.value.path == "$['b-c'].metadata"


def test_kind_is_inferred_only_for_stored_objects() -> None:
    pod = {"metadata": {"name": "p", "uid": "u"}, "spec": POD["spec"]}
    node = {"metadata": {"name": "n", "uid": "v"}, "spec": {}, "status": {"nodeInfo": {}}}
    for item in (pod, {"metadata": {}, "items": [pod]}, {"kind": "List", "items": [pod]}):
        assert paths(read(item, node)) == ["Pod/default/p"]
    assert [each.name for each in read(node).nodes] == ["n"]
    unstored: Any
    for unstored in ({**pod, "metadata": {"name": "p"}}, {"apiVersion": "v1", "items": [POD]}):
        with pytest.raises(InputError, match="missing kind"):
            read(unstored)


@pytest.mark.parametrize(
    ("item", "tool"),
    [
        ({"version": "3", "services": {"web": {"image": "x"}}}, "kompose convert"),
        ({"replicaCount": 1, "resources": {}}, "helm template"),
        ({"Name": "web", "Containers": {}}, "kubectl get -o yaml"),
    ],
)
def test_non_manifest_error_names_the_rendering_command(item: Any, tool: str) -> None:
    with pytest.raises(InputError, match=f"missing kind; pass the output of '{tool}"):
        read(item)


def test_list_items_inherit_the_kind_and_group() -> None:
    item = {key: value for key, value in POD.items() if key not in ("kind", "apiVersion")}

    core = read({"apiVersion": "v1", "kind": "PodList", "items": [item]})
    custom = read({"apiVersion": "example.com/v1", "kind": "PodList", "items": [item]})

    assert paths(core) == ["Pod/default/p"]
    assert custom.unknown_kinds == {"Pod.example.com": 1}


@pytest.mark.parametrize(
    ("item", "path"),
    [
        (None, "$"),
        ({}, "$"),
        ({"kind": 5}, "$.kind"),
        ({"kind": "List", "items": [POD, 5]}, "$.items[1]"),
        ({"kind": "List", "items": {}}, "$.items"),
        (workload("Deployment", replicas="3"), "$.spec.replicas"),
        (workload("Deployment", replicas=2**31), "$.spec.replicas"),
        (workload("Deployment", replicas=-1), "$.spec.replicas"),
        (workload("Deployment", template=5), "$.spec.template"),
        (workload("Deployment", template={}), "$.spec.template.spec"),
        ({**workload("Deployment"), "metadata": {}}, "$.metadata.name"),
        ({"kind": "CronJob", "spec": {"jobTemplate": 5}}, "$.spec.jobTemplate"),
        ({"kind": "PodTemplate", "template": 5}, "$.template"),
        ({"kind": "RuntimeClass", "handler": "x"}, "$.metadata.name"),
        (
            {"kind": "LimitRange", "spec": {"limits": [{"type": "Container", "max": 5}]}},
            "$.spec.limits[0].max",
        ),
        ({"kind": "LimitRange", "metadata": {"namespace": True}}, "$.metadata.namespace"),
        (
            {**POD, "metadata": {"name": "p", "annotations": {"memqos/ignore": 5}}},
            "$.metadata.annotations['memqos/ignore']",
        ),
    ],
)
def test_invalid_field_raises_with_its_json_path(item: Any, path: str) -> None:
    with pytest.raises(InputError) as caught:
        admit_valid(read(item))

    assert caught.value.path == path


@pytest.mark.parametrize(
    ("item", "expected"),
    [
        (workload("Deployment", replicas=3), 3),
        ({**workload("Deployment", replicas=0), "metadata": {"name": "new"}}, 0),
        (workload("Deployment"), 1),
        (workload("DaemonSet", replicas=3), 1),
        (workload("Job", "batch/v1", parallelism=4), 4),
        (workload("Job", "batch/v1", replicas=4), 1),
    ],
)
def test_replica_count_is_kept_only_on_request(item: Any, expected: int) -> None:
    (every,) = admit(read(item), replicas=True).workloads
    (each,) = admit(read(item)).workloads

    assert (every.replicas, each.replicas) == (expected, 1)


@pytest.mark.parametrize(
    "data",
    [None, 5, [], {}, {"apiVersion": "v2"}, {True: "push"}, {"kind": None}, {"kind": "DaemonSet"}],
)
def test_chart_files_and_other_documents_are_not_manifests(data: object) -> None:
    assert not is_manifest(data)


@pytest.mark.parametrize(
    "data", [POD, [POD], {"web": POD}, {**POD, "kind": None}, {"apiVersion": "v1", "items": [POD]}]
)
def test_lists_and_broken_objects_are_manifests(data: object) -> None:
    """Skipping these files in a directory scan would let workloads bypass a CI gate."""
    assert is_manifest(data)


def test_items_of_any_kind_are_read() -> None:
    """Like kubectl 1.34.3, memqos reads the ``items`` of an object of any kind."""
    assert paths(read({"kind": "ConfigMap", "items": [POD]})) == ["Pod/default/p"]


@pytest.mark.parametrize("owner", ["p", "executor"])
def test_pod_owned_by_a_pod_or_by_itself_is_kept(owner: str) -> None:
    reference = {"kind": "Pod", "name": owner, "controller": True}
    executor = {**POD, "metadata": {"name": "executor", "ownerReferences": [reference]}}

    assert paths(read(POD, executor)) == ["Pod/default/p", "Pod/default/executor"]


def test_redefined_limit_range_replaces_the_earlier_one() -> None:
    ranges = [{**limit_range(max=size), "metadata": {"name": "limits"}} for size in ("1", "2")]

    (item,) = admit(read(POD, *ranges)).workloads

    assert to_bytes(item.pod.containers[0].limits.memory) == 2


def test_pod_is_skipped_if_its_controller_is_in_the_manifests() -> None:
    owned: dict[str, Any] = {
        **POD,
        "metadata": {
            "name": "p",
            "ownerReferences": [
                {"kind": "Node", "name": "w"},
                {"kind": "Deployment", "name": "w", "controller": True},
            ],
        },
    }
    elsewhere = {**owned, "metadata": {**owned["metadata"], "namespace": "other"}}

    manifests = read(owned, elsewhere, workload("Deployment"))

    assert paths(manifests) == ["Pod/other/p", "Deployment/default/w"]
    assert notes(manifests) == [
        "skipped 1 object that is owned by a controller in the manifests (Pod/default/p)"
    ]


def test_admission_for_one_node_does_not_affect_the_next() -> None:
    spec = {**POD["spec"], "nodeName": "a", "runtimeClassName": "kata"}
    manifests = read({**POD, "spec": spec})

    first, second, third = (admit(manifests, NodeFacts(name=name)) for name in "bab")

    assert (len(first.workloads), len(second.workloads)) == (0, 1)
    assert (first.report.is_conclusive, second.report.is_conclusive) == (False, True)
    assert third == first


def test_limit_range_applies_only_to_new_pods_in_its_namespace() -> None:
    limits = {
        "kind": "LimitRange",
        "metadata": {"namespace": "default"},
        "spec": {"limits": [{"type": "Container", "default": {"memory": "8"}}]},
    }
    live = {**POD, "metadata": {"name": "live", "uid": "u"}}
    other = {**POD, "metadata": {"name": "p", "namespace": "other"}}

    workloads = admit(read(POD, live, other, workload("Deployment"), limits)).workloads

    sizes = [to_bytes(item.pod.containers[0].limits.memory) for item in workloads]
    assert sizes == [8, 0, 0, 8]


def limit_range(**amounts: Any) -> dict[str, Any]:
    """Build a LimitRange for the memory of containers."""
    item = {name: {"memory": amount} for name, amount in amounts.items()}
    return {"kind": "LimitRange", "spec": {"limits": [{"type": "Container", **item}]}}


def sized(*containers: Any, **spec: Any) -> dict[str, Any]:
    """Build a pod with one container per (memory request, memory limit) pair."""
    items = [{"name": f"c{n}", "resources": _sized(*item)} for n, item in enumerate(containers)]
    return {**POD, "spec": {"containers": items, **spec}}


def _sized(request: str | None, limit: str | None) -> dict[str, Any]:
    named = {"requests": request, "limits": limit}
    return {name: {"memory": amount} for name, amount in named.items() if amount}


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        (
            [limit_range(default="512Mi"), sized(("1Gi", None))],
            "the request of container c0 (1Gi) is more than a LimitRange's default limit (512Mi)",
        ),
        ([limit_range(default="1Gi"), sized(("1Gi", None))], None),
        (
            [limit_range(max="1Gi"), sized(("1Gi", "2Gi"))],
            "the limit of container c0 (2Gi) is more than a LimitRange's max (1Gi)",
        ),
        (
            [limit_range(min="1Gi"), sized(("512Mi", "2Gi"))],
            "a LimitRange's min (1Gi) is more than the request of container c0 (512Mi)",
        ),
        (
            [sized(("1Gi", None), ("1Gi", None), resources=_sized("1Gi", "4Gi"))],
            "the containers' request (2Gi) is more than the pod's (1Gi)",
        ),
        (
            [sized(("1Gi", "3Gi"), resources=_sized("1Gi", "2Gi"))],
            "the limit of container c0 (3Gi) is more than the pod's (2Gi)",
        ),
        # limits may add up to more than the pod's
        ([sized(("1Gi", "2Gi"), ("1Gi", "2Gi"), resources=_sized("2Gi", "2Gi"))], None),
    ],
)
def test_pod_is_validated_after_defaults_are_applied(objects: Any, message: str | None) -> None:
    manifests = read(*objects)
    if message is None:
        assert paths(manifests) == ["Pod/default/p"]
        return
    assert paths(manifests) == []
    (finding,) = admit(manifests).report.findings
    assert (finding.code, finding.pod) == ("invalid-workload", "Pod/default/p")
    assert finding.message.endswith(f"{message}.")


def test_duplicate_container_name_raises() -> None:
    with pytest.raises(InputError, match="duplicate container name c"):
        admit_valid(
            read(
                {**POD, "spec": {"containers": [{"name": "c"}], "initContainers": [{"name": "c"}]}}
            )
        )


def test_desired_state_ignores_status_owners_and_nodes() -> None:
    owner = {"kind": "Deployment", "name": "w", "controller": True}
    metadata = {"name": "p", "uid": "1", "ownerReferences": [owner]}
    finished = {**POD, "metadata": metadata, "status": {"phase": "Succeeded"}}
    node = {"kind": "Node", "metadata": {"name": "sample"}}

    manifests = read(workload("Deployment", replicas=0), finished, node, role=Role.DESIRED_STATE)

    assert paths(manifests) == ["Deployment/default/w", "Pod/default/p"]
    assert manifests.nodes == ()


def test_each_definition_gets_the_limit_range_of_its_own_directory() -> None:
    entries = []
    for directory, size in (("production", 4096), ("staging", 8192)):
        spec = {"limits": [{"type": "Container", "default": {"memory": size}}]}
        limit_range = {"kind": "LimitRange", "metadata": {"name": "l"}, "spec": spec}
        for name, item in (("pod", POD), ("limits", limit_range)):
            entries.append(Entry(Document(item, 1, 1, lambda _path: None), f"{directory}/{name}"))

    pods = [item.pod for item in admit(read_manifests(entries)).workloads]

    assert {pod.path: to_bytes(pod.containers[0].limits.memory) for pod in pods} == {
        "Pod/default/p@production/pod": 4096,
        "Pod/default/p@staging/pod": 8192,
    }


def deployment(own: Any, in_template: Any) -> dict[str, Any]:
    template = {"metadata": in_template, "spec": POD["spec"]}
    body = {"metadata": {"name": "web", **own}, "spec": {"template": template}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", **body}


def test_template_is_parsed_with_its_own_labels_and_annotations() -> None:
    own = {"labels": {"of": "controller"}, "annotations": {"on": "controller"}}
    in_template = {"labels": {"of": "pod"}, "annotations": {"on": "pod"}}

    with patch("memqos.manifests.pods.workload.parse_pod", wraps=parse_pod) as parser:
        read(deployment(own, in_template))

    assert parser.call_args.args[1] == {"name": "web", "uid": None, **in_template}


@pytest.mark.parametrize(
    "name",
    ["kubernetes.io/config.mirror", "kubernetes.io/config.source", "talos.dev/config-version"],
)
def test_template_never_marks_a_static_pod(name: str) -> None:
    marked = deployment({}, {"annotations": {name: "file"}})

    assert admit(read(marked), NodeFacts()) == admit(read(deployment({}, {})), NodeFacts())


@pytest.mark.parametrize(("count", "rest"), [(5, []), (7, [(2, "more unknown field")])])
def test_five_unknown_fields_are_listed_and_the_rest_counted(
    count: int, rest: list[tuple[int, str]]
) -> None:
    pod = {**POD, **{f"extra{number}": 1 for number in range(count)}}

    notes = read_argument(pod, "pods").unknown_fields

    assert [note.skipped for note in notes] == [None] * 5 + rest


def test_pod_that_is_listed_again_with_the_same_uid_replaces_the_earlier_one() -> None:
    running = {**POD, "metadata": {"name": "p", "uid": "1"}}

    manifests = read_argument([running, {**running, "status": {"phase": "Failed"}}], "pods")

    assert manifests.superseded == ("Pod/default/p",)
    assert [item.pod.active for item in manifests.definitions.values()] == [False]


@pytest.mark.parametrize(
    ("counts", "expected"),
    [
        ({"parallelism": 4}, 4),
        ({"parallelism": 4, "completions": 2}, 2),
        ({"parallelism": 4, "completions": 9}, 4),
        ({"parallelism": 4, "completions": 0}, 0),
        ({"completions": 9}, 1),
    ],
)
def test_job_and_cron_job_run_the_same_number_of_pods(counts: Any, expected: int) -> None:
    job = workload("Job", "batch/v1", **counts)
    cron_job = {**job, "kind": "CronJob", "spec": {"jobTemplate": {"spec": job["spec"]}}}

    for item in (job, cron_job):
        (admitted,) = admit(read(item), replicas=True).workloads
        assert admitted.replicas == expected


@pytest.mark.parametrize(("overhead", "is_assumed"), [(None, True), ({"memory": "160Mi"}, False)])
def test_no_overhead_is_assumed_only_if_the_pod_states_none(
    overhead: object, *, is_assumed: bool
) -> None:
    spec = POD["spec"] | {"runtimeClassName": "kata", "overhead": overhead}

    messages = notes(read(POD | {"spec": spec}))

    assert any("assumes no overhead" in message for message in messages) is is_assumed
