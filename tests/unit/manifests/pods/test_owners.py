"""Test which workload a pod belongs to, and where its fix goes."""

from typing import Any

import pytest
from attrs import evolve

from memqos.manifests.pods.pod import Pod, ignore_false_mirrors, owner_path
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.plan.sizes.pod_edits import resize
from memqos.reporting.resize import RAISE_LIMIT


MIRROR = {"kubernetes.io/config.mirror": "abc"}


def pod_of(kind: str, name: str, **metadata: Any) -> Pod:
    metadata["ownerReferences"] = [{"kind": kind, "name": name, "controller": True}]
    spec = {"nodeName": "cp-1", "containers": [{"name": "app"}]}
    return parse_pod("Pod", {"namespace": "a", "name": "etcd-cp-1", **metadata}, spec)


@pytest.mark.parametrize(
    ("pod", "path"),
    [
        (pod_of("ReplicaSet", "web-5d8f7c9b6d"), "Deployment/a/web"),
        (pod_of("ReplicaSet", "web-1", labels={"pod-template-hash": "1"}), "Deployment/a/web"),
        (
            pod_of("ReplicaSet", "web-1", labels={"rollouts-pod-template-hash": "1"}),
            "Rollout/a/web",
        ),
        (pod_of("ReplicaSet", "web-1"), "ReplicaSet/a/web-1"),
        (pod_of("Job", "scan-29123456"), "CronJob/a/scan"),
        (pod_of("Job", "scan", annotations=MIRROR), "Job/a/scan"),
        (pod_of("Job", "x; reboot"), "Pod/a/etcd-cp-1"),
        (pod_of("Node", "cp-1", annotations=MIRROR), "Pod/a/etcd-cp-1"),
    ],
)
def test_owner_is_the_workload_that_defines_the_pod(pod: Pod, path: str) -> None:
    assert owner_path(pod) == path


@pytest.mark.parametrize(
    ("is_talos", "place"), [(False, "manifest"), (True, "machine configuration")]
)
def test_static_pod_is_fixed_at_its_source_under_its_full_name(is_talos: bool, place: str) -> None:
    pod = evolve(pod_of("Node", "cp-1", annotations=MIRROR), is_from_talos=is_talos)

    assert f"{place} of static pod a/etcd-cp-1 " in resize(pod, "", RAISE_LIMIT).explanation


def test_false_mirror_is_not_a_static_pod() -> None:
    (pod,) = ignore_false_mirrors([pod_of("Node", "cp-1", annotations=MIRROR)], "cp-2")

    assert pod.owner is None


@pytest.mark.parametrize(
    ("job", "is_standalone"), [("scan", True), ("scan-20261229", True), ("scan-29123456", False)]
)
def test_only_a_standalone_job_is_created_again(job: str, is_standalone: bool) -> None:
    assert (
        "created again" in resize(pod_of("Job", job), "", RAISE_LIMIT).explanation
    ) is is_standalone
