"""Tests for kind's cluster file. The expected values follow kind's ``getKubeadmConfig``."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos import parse_kubelet
from memqos.errors import InputError
from tests.support.commands.program import CommandResult, memqos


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


def pair(of_first: dict[str, str], of_worker: dict[str, str], *patches: str) -> str:
    return cluster(*patches, nodes=[first(init(of_first)), node("worker", join(of_worker))])


def reserving(amounts: str) -> dict[str, str]:
    return {"system-reserved": amounts}


def static(amount: str) -> str:
    memory = [{"numaNode": 0, "limits": {"memory": amount}}]
    return kubelet(memoryManagerPolicy="Static", reservedMemory=memory, **RESERVED)


GATE = {"feature-gates": "InPlacePodVerticalScaling=true"}
STATIC_CPUS = kubelet(cpuManagerPolicy="static")


@pytest.mark.parametrize(
    ("text", "code", "flag"),
    [
        (pair({"cgroup-root": "/"}, {}, kubelet(cgroupRoot="/")), 0, None),
        (pair({}, reserving("cpu=2")), 0, None),
        (pair(reserving("cpu=1,memory=1Gi"), reserving("memory=1024Mi,cpu=2")), 0, None),
        (pair(reserving("memory=8Gi"), {}), 0, None),
        (pair(GATE, {}, static("1Gi")), 0, None),
        (pair(GATE, {}, static("1124Mi")), 1, "--feature-gates"),
        (pair(STATIC, {}), 1, "--memory-manager-policy"),
        (pair({}, STATIC), 3, "--memory-manager-policy"),
        (pair({}, {"memory-manager-policy": "Nope"}), 3, "--memory-manager-policy"),
        (pair(reserving("memory=2Gi"), {}, static("2Gi")), 3, "--system-reserved"),
        (pair({}, reserving("cpu=-1")), 3, "--system-reserved"),
        (pair(reserving("cpu=1"), {}, STATIC_CPUS), 3, "--system-reserved"),
        (pair({}, {"network-plugin": "cni"}), 3, "--network-plugin"),
        (pair({}, {"config-dir": "/etc/kubelet.d"}), 3, "--config-dir"),
    ],
)
def test_nodes_with_other_flags_pass_only_if_all_start(
    text: str, code: int, flag: str | None, tmp_path: Path
) -> None:
    result = validate(text, tmp_path)

    assert result.code == code, result
    assert (".nodes[1]" in result.out) == bool(flag)
    assert flag is None or flag in result.out


@pytest.mark.parametrize(
    ("versions", "options", "code"),
    [
        (("v1.35.0", "v1.34.0"), (), 1),
        (("v1.36.0", "v1.35.0"), (), 3),
        (("v1.37.0", "v1.36.0"), (), 0),
        (("v1.36.0", "v1.35.0"), ("--kubelet-version", "1.35"), 1),
        (("v1.36.0", "v1.35.0"), ("--kubelet-version", "1.36"), 0),
    ],
)
def test_each_node_is_checked_as_the_version_of_its_image(
    versions: tuple[str, str], options: tuple[str, ...], code: int, tmp_path: Path
) -> None:
    nodes = [first(version=versions[0]), node("worker", image=f"kindest/node:{versions[1]}")]
    path = tmp_path / "kind.yaml"
    path.write_text(cluster(featureGates={"DRAListTypeAttributes": True}, nodes=nodes))

    assert memqos("validate-checkpoint", "--kubelet-config", path, *options).code == code


@pytest.mark.parametrize(("amounts", "code"), [("memory=1024Mi,cpu=2", 0), ("memory=2Gi", 3)])
@pytest.mark.parametrize("command", ["plan-cgroups", "reserve-memory --numa-node 0"])
def test_result_for_one_node_is_open_if_another_reserves_other_memory(
    command: str, amounts: str, code: int, tmp_path: Path
) -> None:
    path = tmp_path / "kind.yaml"
    path.write_text(pair(reserving("memory=1Gi"), reserving(amounts)))

    result = memqos(*command.split(), "--kubelet-config", path)

    assert result.code == code, result
    assert (".nodes[1]" in result.out + result.err) == bool(code)


@pytest.mark.parametrize(("text", "code"), [("maxPods: 9", 0), ("cpuManagerPolicy: static", 3)])
def test_drop_in_reaches_every_node(text: str, code: int, tmp_path: Path) -> None:
    path, drop_in = tmp_path / "kind.yaml", tmp_path / "10-more.conf"
    path.write_text(pair(reserving("cpu=1"), {}))
    drop_in.write_text(kubelet(apiVersion="kubelet.config.k8s.io/v1beta1") + text)

    result = memqos("validate-checkpoint", "--kubelet-config", path, "--kubelet-config", drop_in)

    assert result.code == code, result
