"""Tests for kind's cluster file. The expected values follow kind's ``getKubeadmConfig``."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos import parse_kubelet
from memqos.errors import InputError
from tests.support.program import CommandResult, memqos


V1BETA3, V1BETA4 = "kubeadm.k8s.io/v1beta3", "kubeadm.k8s.io/v1beta4"
STATIC = {"memory-manager-policy": "Static"}
STATIC_LIST = [{"name": "memory-manager-policy", "value": "Static"}]
RESERVED = {"systemReserved": {"memory": "1Gi"}}


def kubelet(**fields: Any) -> str:
    return yaml.safe_dump({"kind": "KubeletConfiguration", **fields})


def init(arguments: Any, **fields: Any) -> str:
    registration = {"nodeRegistration": {"kubeletExtraArgs": arguments}}
    return yaml.safe_dump({"kind": "InitConfiguration", **registration, **fields})


def join(arguments: Any) -> str:
    return init(arguments, kind="JoinConfiguration")


def node(role: str, *patches: str, **fields: Any) -> dict[str, Any]:
    return {"role": role, "kubeadmConfigPatches": list(patches), **fields}


def first(*patches: str, version: str = "latest") -> dict[str, Any]:
    return node("control-plane", *patches, image=f"kindest/node:{version}")


def cluster(*patches: str, **fields: Any) -> str:
    header = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}
    return yaml.safe_dump({**header, "kubeadmConfigPatches": list(patches), **fields})


def validate(text: str, directory: Path) -> CommandResult:
    (directory / "kind.yaml").write_text(text)
    return memqos("validate-checkpoint", "--kubelet-config", directory / "kind.yaml", "-o", "json")


POLICY = kubelet(memoryManagerPolicy="Static")
NO_POLICY = kubelet(memoryManagerPolicy=None)
JSON_PATCH = {"group": "kubeadm.k8s.io", "version": "v1beta3", "patch": "[]"}


@pytest.mark.parametrize(
    "text",
    [
        cluster(POLICY),
        cluster(f"{kubelet(maxPods=9)}---\n{POLICY}"),
        cluster(NO_POLICY, nodes=[first(POLICY), node("worker", NO_POLICY)]),
        cluster(nodes=[node("worker"), first(POLICY)]),
        cluster(nodes=[{"kubeadmConfigPatches": [POLICY]}]),
        cluster(init(STATIC), kubelet(memoryManagerPolicy="None")),
        cluster(init(STATIC), nodes=[first(init({"node-labels": "a=b"}))]),
        cluster(init(STATIC_LIST), join(STATIC), nodes=[first(), node("worker")]),
        cluster(init(STATIC, apiVersion=V1BETA3), nodes=[first(version="v1.35.1")]),
        cluster(init(STATIC_LIST, apiVersion=V1BETA4), nodes=[first(version="v1.36.3")]),
    ],
)
def test_patch_that_reaches_kubelet_is_applied(text: str) -> None:
    assert parse_kubelet(text).memory_manager_policy == "Static"


@pytest.mark.parametrize(
    ("text", "is_noted"),
    [
        (cluster(), False),
        (cluster(POLICY, nodes=[first(NO_POLICY)]), False),
        (cluster(nodes=[first(init({"node-labels": "a=b"})), node("worker")]), False),
        (cluster(init({"node-labels": "a=b"}, apiVersion=V1BETA3)), False),
        (cluster(kubeadmConfigPatchesJSON6902=[JSON_PATCH | {"kind": "Other"}]), False),
        (cluster(nodes=[{"extraMounts": [{"containerPath": "/var/lib/kubelet/seccomp"}]}]), False),
        (cluster(nodes=[first(), node("worker", POLICY)]), True),
        (cluster(nodes=[first(), node("control-plane", POLICY)]), True),
        (cluster(nodes=[node("worker", POLICY), first()]), True),
        (cluster(nodes=[first(), node("worker", init(STATIC))]), True),
        (cluster(nodes=[first(join(STATIC)), node("worker")]), True),
        (cluster(join(STATIC)), True),
    ],
)
def test_healthy_cluster_passes_and_an_ignored_patch_is_noted(
    text: str, tmp_path: Path, *, is_noted: bool
) -> None:
    result = validate(text, tmp_path)

    assert result.code == 0, result
    assert ("kind ignores" in result.out) == is_noted


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (cluster(init(STATIC), nodes=[first(), node("worker")]), "other flags"),
        (cluster(nodes=[first(), node("worker", join(STATIC))]), "other flags"),
        (cluster(init(STATIC, apiVersion=V1BETA3)), "may ignore"),
        (cluster(init(STATIC, apiVersion=V1BETA3), nodes=[first(version="v1.36.3")]), "may ig"),
        (cluster(init(STATIC, apiVersion=V1BETA4), nodes=[first(version="v1.36.3")]), "may ig"),
        (cluster(kubelet(apiVersion="v1", **RESERVED)), "apiVersion"),
        (cluster(init({}, patches={"directory": "/patches"})), "cannot tell"),
        (cluster(nodes=[{"extraMounts": [{"containerPath": "/etc/default/kubelet"}]}]), "cannot"),
        (cluster(yaml.safe_dump(RESERVED)), "systemReserved is set"),
        (cluster(kubelet(kubeletExtraArgs=STATIC, maxPods=9)), "memory-manager-policy is set"),
        (cluster(kubeadmConfigPatch=[POLICY]), "memoryManagerPolicy is set"),
        (cluster(nodes=[node("worker")]), "control-plane"),
        *(
            (cluster(kubeadmConfigPatchesJSON6902=[JSON_PATCH | {"kind": kind}]), "JSON patch")
            for kind in ("KubeletConfiguration", "InitConfiguration", "JoinConfiguration")
        ),
    ],
)
def test_part_whose_effect_is_uncertain_is_refused(text: str, cause: str) -> None:
    with pytest.raises(InputError, match=cause):
        parse_kubelet(text)


@pytest.mark.parametrize(
    ("thresholds", "reserved", "code"),
    [({}, "1Gi", 0), ({}, "1124Mi", 1), ({"memory.available": "0.5Gi"}, "1.5Gi", 0)],
)
def test_reserved_memory_has_no_default_threshold_and_is_rewritten_by_kubeadm(
    thresholds: dict[str, str], reserved: str, code: int, tmp_path: Path
) -> None:
    memory = [{"numaNode": 0, "limits": {"memory": reserved}}]
    patch = kubelet(evictionHard=thresholds, reservedMemory=memory, **RESERVED)

    assert validate(cluster(POLICY, patch), tmp_path).code == code


def test_feature_gates_of_the_cluster_patch_and_flag_are_merged() -> None:
    patches = kubelet(featureGates={"B": False}), init({"feature-gates": "C=false"})

    config = parse_kubelet(cluster(*patches, featureGates=dict.fromkeys("ABC", True)))

    assert config.feature_gates == {"A": True, "B": False, "C": False}


@pytest.mark.parametrize(("tag", "version"), [("v1.35.1@sha256:0a1b", "1.35"), ("1.2", "1.37")])
def test_version_comes_from_the_image(tag: str, version: str, tmp_path: Path) -> None:
    assert (
        validate(cluster(nodes=[first(version=tag)]), tmp_path).json["kubeletVersion"] == version
    )


@pytest.mark.parametrize(
    ("text", "place"),
    [
        (cluster(featureGates={"Nope": True}), "the top level"),
        (cluster(POLICY, nodes=[first(kubelet(featureGates={"Nope": True}))]), ".nodes[0]."),
        (cluster(init(STATIC)), "a new patch"),
    ],
)
def test_fix_names_the_place_that_takes_effect(text: str, place: str, tmp_path: Path) -> None:
    result = validate(text, tmp_path)

    assert result.code == 1
    assert place in str(result.json["findings"][0]["advice"])
    assert "create it again" in result.out
