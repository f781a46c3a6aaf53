"""Tests that the preview of another kubelet version has the plain plan of that version."""

import json
from collections.abc import Callable
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest

from memqos import plan_cgroups
from tests.support.commands.program import CommandResult, memqos
from tests.support.memory_manager.nodes import write_files
from tests.support.memory_qos.plan_command import plan, pod_manifest, stream
from tests.support.memory_qos.plans import resources


HEAD = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
THROTTLING = {"featureGates": {"MemoryQoS": True}, "memoryThrottlingFactor": 0.8}
OLD_DEFAULT = {"memoryThrottlingFactor": 0.9}
UPGRADE = "--kubelet-version=1.36 --diff-version=1.37"


def pod_with(container: dict[str, Any], **spec: Any) -> dict[str, Any]:
    document = pod_manifest("subject", **container)
    document["spec"] |= spec
    return document


WHOLE = {"memory": "1Gi", "cpu": "1"}
PODS = {
    "guaranteed-since-1.37": pod_with({"limits": WHOLE}, resources={"requests": WHOLE}),
    "rejected-since-1.38": pod_with(
        resources("256Mi"),
        resources=resources(limit="1Gi"),
        initContainers=[{"name": "init", "resources": resources("256Mi", "2Gi")}],
    ),
    "accepted-since-1.38": pod_with({"limits": {"memory": "1Gi", "swap": "1Gi"}}),
}


def talos(version: str, fields: dict[str, Any]) -> dict[str, Any]:
    kubelet = {"image": f"ghcr.io/siderolabs/kubelet:v{version}.1", "extraConfig": fields}
    return {"version": "v1alpha1", "machine": {"type": "worker", "kubelet": kubelet}}


def node(version: str) -> dict[str, Any]:
    status = {"nodeInfo": {"kubeletVersion": f"v{version}.1"}}
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": status}


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    documents = {
        "unset": HEAD,
        "set": HEAD | OLD_DEFAULT,
        "set.conf": HEAD | OLD_DEFAULT,
        "configz": {"kubeletconfig": OLD_DEFAULT},
        "configz-off": {"kubeletconfig": OLD_DEFAULT | {"featureGates": {"MemoryQoS": False}}},
        "off": HEAD | OLD_DEFAULT | {"featureGates": {"MemoryQoS": False}},
    }
    for version in ("1.36", "1.37", "1.38"):
        documents[f"talos-{version}"] = talos(version, THROTTLING)
        documents[f"node-{version}"] = node(version)
    write_files(tmp_path, {name: json.dumps(document) for name, document in documents.items()})


def run(options: str, *pods: Any) -> CommandResult:
    manifests = stream(pod_manifest(**resources("256Mi", "1Gi")), *pods)
    return plan(manifests, "--capacity=64Gi", *options.split())


def answer(result: CommandResult) -> tuple[Any, ...]:
    """Return the version, the verdict, the errors and the values."""
    report = result.json
    errors = {item["code"] for item in report["findings"] if item["severity"] == "error"}
    return report["kubeletVersion"], result.code, errors, report["cgroups"]


def needs(result: CommandResult) -> list[str]:
    return [note["needs"] for note in result.json["notes"]]


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize("name", PODS)
@pytest.mark.parametrize(("old", "new"), list(permutations(["1.36", "1.37", "1.38"], 2)))
@pytest.mark.parametrize(
    "preview",
    [
        "--kubelet-config=talos-{old} --diff-version={new}",
        "--kubelet-config=talos-{new} --kubelet-version={old} --diff-version={new}",
        "--kubelet-config=talos-{old} --diff=talos-{new}",
        "--kubelet-config=talos-{old} --diff=talos-{new} --kubelet-version=1.36",
        "--kubelet-config=talos-{old} --diff=talos-{new} --node-file=node-1.36",
    ],
)
def test_preview_has_the_plan_of_the_new_version(
    preview: str, old: str, new: str, name: str
) -> None:
    result = run(preview.format(old=old, new=new), PODS[name])

    assert answer(result) == answer(run(f"--kubelet-config=talos-{new}", PODS[name]))


@pytest.mark.parametrize("versions", [("1.37", "1.38"), ("1.38", "1.37")])
def test_pod_that_only_one_version_accepts_is_not_a_change(versions: tuple[str, str]) -> None:
    old, new = versions
    options = f"--kubelet-config=set --kubelet-version={old} --diff-version={new}"

    result = run(options, PODS["accepted-since-1.38"])

    assert result.code == (0 if new == "1.38" else 1)
    assert result.json["changes"] == []


@pytest.mark.sweep(keep=3)
@pytest.mark.parametrize(
    ("preview", "config", "is_assumed"),
    [
        (UPGRADE, "unset", True),
        ("--node-file=node-1.36 --diff-version=1.37", "unset", True),
        ("--node-file=node-1.36 --kubelet-version=1.37", "unset", True),
        (f"{UPGRADE} --diff=configz", "unset", True),
        (f"{UPGRADE} --diff=unset", "unset", False),
        (f"{UPGRADE} --diff=set", "set", False),
        (f"{UPGRADE} --diff=configz-off", "off", False),
        (f"{UPGRADE} --kubelet-config=set.conf", "set", False),
        (f"{UPGRADE} --memory-throttling-factor=0.9", "set", False),
        ("--node-file=node-1.37", "set", False),
    ],
)
def test_factor_in_configz_is_unset_only_if_it_can_be_the_old_default(
    preview: str, config: str, is_assumed: bool
) -> None:
    result = run(f"--kubelet-config=configz {preview}")

    assert answer(result) == answer(run(f"--kubelet-config={config} --kubelet-version=1.37"))
    assert needs(result).count("throttling-factor") == is_assumed


@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
def test_newer_talos_image_overrides_the_given_version_with_one_note(command: str) -> None:
    gate_until_1_36 = {"featureGates": {"GenericWorkload": True, "GangScheduling": True}}
    Path("worker").write_text(json.dumps(talos("1.37", gate_until_1_36)))

    result = memqos(command, "--kubelet-config=worker", "--kubelet-version=1.36", "-q")

    assert (result.code, "[gate-invalid]" in result.out) == (1, True)
    assert (result.out + result.err).count("1.37 instead of 1.36") == 1


def kubeadm_cluster(version: str) -> dict[str, Any]:
    head = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration"}
    return head | {"kubernetesVersion": f"v{version}.1"}


def eksctl_cluster(version: str) -> dict[str, Any]:
    head = {"apiVersion": "eksctl.io/v1alpha5", "kind": "ClusterConfig"}
    return head | {"metadata": {"name": "shop", "version": version}}


@pytest.mark.parametrize("cluster", [kubeadm_cluster, eksctl_cluster])
@pytest.mark.parametrize(("stated", "count"), [("1.35", 0), ("1.36", 0), ("1.37", 1)])
def test_newer_version_of_the_control_plane_gets_one_note(
    cluster: Callable[[str], object], stated: str, count: int
) -> None:
    Path("cluster").write_text(json.dumps(cluster(stated)))

    result = run("--kubelet-config=cluster --kubelet-version=1.36")

    notes = [item["message"] for item in result.json["notes"]]
    assert (result.code, result.json["kubeletVersion"]) == (0, "1.36")
    assert sum(f"states Kubernetes {stated}" in note for note in notes) == count


def test_version_of_the_control_plane_does_not_override_the_given_one() -> None:
    versions = [
        plan_cgroups(config, kubelet_version="1.36").to_dict()["kubeletVersion"]
        for config in (kubeadm_cluster("1.37"), talos("1.37", {}))
    ]

    assert versions == ["1.36", "1.37"]
