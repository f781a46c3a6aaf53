"""Tests for extracting kubelet settings from the objects of cluster tools."""

import json
from typing import Any

import pytest

from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig, unknown_reservations
from memqos.kubelet.sources.files.loader import parse_fragment, parse_kubelet
from memqos.kubelet.sources.settings.effective import effective_config
from memqos.kubelet.sources.settings.merging import apply_overlay
from memqos.kubelet.validation.rejections import state_caution
from memqos.kubelet.validation.talos import talos_errors


CONFIG = {"memoryManagerPolicy": "Static", "kubeReserved": {"memory": "1Gi"}}
TEXT = json.dumps({"kind": "KubeletConfiguration", **CONFIG})
FLAGS = {"memory-manager-policy": "Static", "kube-reserved": "memory=1Gi"}
ARGUMENTS = [f"{name}={value}" for name, value in FLAGS.items()]
SCRIPT = f"#!/bin/sh\n/etc/eks/bootstrap.sh x --kubelet-extra-args '--{' --'.join(ARGUMENTS)}'\n"


def read(data: object) -> KubeletConfig:
    """Serialize an object as JSON, and parse its kubelet settings."""
    return effective_config(parse_fragment(json.dumps(data).encode(), "f"), "f")


def test_note_about_the_default_does_not_deny_a_threshold_that_is_set() -> None:
    config = read({"kubelet-arg": ["eviction-hard=memory.available<300Mi"]})

    assert config.memory_available == "300Mi"
    assert not config.notes


def test_refusal_has_the_line_of_a_setting_with_underscores() -> None:
    with pytest.raises(InputError, match="cpu-manager-policy on line 2"):
        parse_fragment(b'kubelet_config {\n  cpu_manager_policy = "static"\n}\n', "main.tf")


@pytest.mark.parametrize(
    ("sections", "memory"),
    [
        ("kubepods: {memory: {limit: 50%}}", None),
        ("kubepods: {memory: {limit: 50%}}\nreserved: {memory: 2GiB}", None),
        ("reserved: {memory: 2GiB}", "2Gi"),
        ("reserved: {memory: 1.5 gib}", "1536Mi"),
        ("reserved: {memory: 512m}", "500000Ki"),
        ("reserved: {memory: 1073741824}", "1Gi"),
        ("virtualMachines: {memory: {limit: 50%}}", "384Mi"),
    ],
)
def test_workload_resources_of_talos_replace_its_default_reservation(
    sections: str, memory: str | None
) -> None:
    machine = b"version: v1alpha1\nmachine: {type: worker}\n"
    resources = f"---\napiVersion: v1alpha1\nkind: WorkloadResourceConfig\n{sections}\n".encode()
    patch = parse_fragment(b"machine: {kubelet: {}}\n" + resources, "patch")
    patched = apply_overlay(parse_fragment(machine, "f"), patch)

    for fragment in (parse_fragment(machine + resources, "f"), patched):
        config = effective_config(fragment, "f")
        assert config.system_reserved.get("memory") == memory
        assert unknown_reservations(config) == ()


WORKER = "version: v1alpha1\nmachine: {type: worker}\n"
RESOURCES = "---\napiVersion: v1alpha1\nkind: WorkloadResourceConfig\n"


def apply_patch(base: str, patch: str) -> KubeletConfig:
    overlay = parse_fragment(patch.encode(), "patch", follows_talos=True)
    return effective_config(apply_overlay(parse_fragment(base.encode(), "f"), overlay), "f")


@pytest.mark.parametrize(
    ("patch", "memory"),
    [
        ("machine: {kubelet: {extraConfig: {systemReserved: {memory: 1Gi}}}}", "1Gi"),
        ("machine: {kubelet: {extraConfig: {systemReserved: {cpu: 100m}}}}", "2Gi"),
        ("machine: {kubelet: {extraArgs: {system-reserved: memory=1Gi}}}", "1Gi"),
        ("machine: {type: controlplane}", "2Gi"),
        (RESOURCES + "reserved: {memory: 3GiB}", "3Gi"),
        (RESOURCES + "kubepods: {memory: {limit: 50%}}", None),
    ],
)
def test_reserved_memory_of_talos_applies_unless_a_patch_overrides_it(
    patch: str, memory: str | None
) -> None:
    config = apply_patch(WORKER + RESOURCES + "reserved: {memory: 2GiB}", patch)

    assert config.system_reserved.get("memory") == memory
    assert unknown_reservations(config) == ()
    assert not any("Talos default" in note for note in config.notes)


@pytest.mark.parametrize("sections", ["reserved: {memory: 2GiB}", "$patch: delete"])
def test_workload_resources_cannot_patch_a_generated_reservation(sections: str) -> None:
    generated = "kind: KubeletConfiguration\nsystemReserved: {memory: 384Mi}"

    with pytest.raises(InputError, match="without its machine configuration"):
        apply_patch(generated, RESOURCES + sections)


UPGRADE = "machine: {install: {image: example.com/installer:v1.15.0}}"
ONLY_CPU = "kubelet: {extraConfig: {systemReserved: {cpu: 100m}}}"


@pytest.mark.parametrize(
    ("machine_type", "patch", "memory"),
    [
        ("worker", UPGRADE, "384Mi"),
        ("controlplane", UPGRADE, "512Mi"),
        ("worker", UPGRADE.replace("15", "14"), None),
        ("worker", RESOURCES + "taloscontainers: {memory: {limit: 10%}}", "384Mi"),
        ("worker", UPGRADE[:-1] + ", kubelet: {extraArgs: {system-reserved: cpu=1}}}", None),
    ],
)
def test_talos_1_15_adds_its_default_to_a_reservation_without_memory(
    machine_type: str, patch: str, memory: str | None
) -> None:
    config = apply_patch(
        f"version: v1alpha1\nmachine: {{type: {machine_type}, {ONLY_CPU}}}", patch
    )

    assert config.system_reserved.get("memory") == memory
    assert unknown_reservations(config) == ()


def test_memory_that_talos_1_15_adds_is_unknown_without_the_machine_type() -> None:
    config = apply_patch(f"machine: {{{ONLY_CPU}}}", UPGRADE)

    assert unknown_reservations(config) == ("systemReserved",)


@pytest.mark.parametrize(
    ("kubelet", "settings"),
    [
        ("extraConfig: {systemReserved: {memory: 1Gi}}", ["systemReserved"]),
        ("extraConfig: {kubeReserved: {memory: 1Gi}}", ["kubeReserved"]),
        ("extraConfig: {memoryManagerPolicy: Static}", ["memoryManagerPolicy"]),
        ("extraArgs: {kube-reserved: cpu=1}", ["kubeReserved"]),
        ("extraArgs: {eviction-hard: memory.available<1Gi}", ["evictionHard"]),
        ("extraConfig: {kubeReserved: {cpu: 100m}, evictionHard: {memory.available: 1Gi}}", []),
    ],
)
def test_talos_rejects_memory_settings_beside_a_limit_for_kubepods(
    kubelet: str, settings: list[str]
) -> None:
    limit, patch = "kubepods: {memory: {limit: 50%}}", f"machine: {{kubelet: {{{kubelet}}}}}"

    for config in (
        apply_patch(WORKER + RESOURCES + limit, patch),
        apply_patch(patch, RESOURCES + limit),
    ):
        assert [error.setting for error in talos_errors(config, 37).findings] == settings


def test_gardener_shoot_is_unsupported() -> None:
    """Gardener uses different names for the eviction signals."""
    kubelet = {"evictionHard": {"memoryAvailable": "5%"}}
    with pytest.raises(InputError, match=r"kind 'Shoot'.* evictionHard on line 1"):
        read({"kind": "Shoot", "spec": {"kubernetes": {"kubelet": kubelet}}})


def test_eviction_map_without_memory_disables_the_default() -> None:
    group = {"kubeletExtraConfig": {"evictionHard": {"nodefs.available": "10%"}}}
    assert read({"nodeGroups": [group]}).memory_available is None


def test_node_pools_are_accepted_only_if_identical() -> None:
    pools = [{"kubeletExtraConfig": CONFIG}, {"kubeletExtraConfig": CONFIG}]
    assert read({"nodeGroups": pools}).kube_reserved == {"memory": "1Gi"}
    pools[1] = {"kubeletExtraConfig": {"kubeReserved": {"memory": "2Gi"}}}
    with pytest.raises(InputError, match="2 node pools"):
        read({"nodeGroups": pools})


@pytest.mark.slow
def test_unrelated_object_with_a_huge_key_raises() -> None:
    with pytest.raises(InputError, match="kind 'X'"):
        read({"kind": "X", "x" * 1_000_000: [0] * 300_000})


def typed(kind: str, **spec: Any) -> dict[str, Any]:
    """Build an object with the given kind."""
    return {"kind": kind, "spec": spec}


JOIN = {"nodeRegistration": {"kubeletExtraArgs": FLAGS}}
HARMLESS = """\
#!/bin/sh
# --kube-reserved is in kubelet-config.json
hostnamectl hostname a
echo "KUBELET_EXTRA_ARGS=--node-ip=$(curl 169.254.169.254)" > /etc/default/kubelet
curl -o /etc/systemd/system/kubelet.service.d/10-kubeadm.conf https://example.com/a
cp /root/.docker/config.json /var/lib/kubelet/config.json
sed -i s/110/58/ /etc/kubernetes/kubelet/kubelet-config.json
"""
OPAQUE = [
    "#include\nhttps://example.com/user-data",
    "[settings.bootstrap-containers.a]\nmode = 'once'",
    "Content-Transfer-Encoding: base64\n\nZWNobwo=",
    "#cloud-config\nwrite_files:\n- {path: /etc/sysconfig/kubelet, encoding: b64, content: Cg==}",
    "curl -o /etc/kubernetes/kubelet/config.json https://example.com/a",
    "aws s3 cp s3://bucket/flags /etc/default/kubelet",
    "cp /opt/a.conf /etc/systemd/system/kubelet.service.d/",
]
GROUP = {"kubeletExtraConfig": CONFIG}
POOL = typed("NodePool", template={"spec": {"kubelet": CONFIG}})


@pytest.mark.parametrize(
    "document",
    [
        {"kind": "ClusterConfig", "nodeGroups": [GROUP]},
        typed("EC2NodeClass", kubelet=CONFIG, userData=HARMLESS),
        {"nodeGroups": [{**GROUP, "preBootstrapCommands": HARMLESS.splitlines()}]},
        POOL,
        {"kind": "List", "items": [POOL, typed("EC2NodeClass")]},
        {"kind": "List", "items": [typed("NodePool"), typed("EC2NodeClass", kubelet=CONFIG)]},
        {"kubelet-arg": [*ARGUMENTS, "fail-swap-on"]},
        typed("ClusterConfig", workerProfiles=[{"values": CONFIG}]),
    ],
)
def test_settings_at_a_fixed_path_are_read(document: dict[str, Any]) -> None:
    """Every tool yields the same policy and reservation."""
    config = read(document)
    assert (config.memory_manager_policy, config.kube_reserved) == ("Static", {"memory": "1Gi"})


@pytest.mark.parametrize(
    ("document", "problem"),
    [
        (typed("Other", deep={"kubelet": CONFIG}), "kind 'Other'"),
        ({"kind": "List", "items": [POOL, typed("NodePool")]}, "pools"),
        ({"kind": "ConfigMap", "data": {"kubelet": f"{TEXT}}}"}}, "not YAML"),
        (typed("EC2NodeClass"), "kind 'EC2NodeClass'"),
        (typed("EC2NodeClass", kubelet=CONFIG, userData=SCRIPT), "user data"),
        (typed("EC2NodeClass", userData=f"kind: NodeConfig\nspec: {CONFIG}"), "its NodeConfig as"),
        (
            {"nodeGroups": [{**GROUP, "bottlerocket": {"settings": {"kubernetes": FLAGS}}}]},
            "user data",
        ),
        *((typed("EC2NodeClass", kubelet=CONFIG, userData=text), "override") for text in OPAQUE),
        ({"nodeGroups": [{**GROUP, "launchTemplate": {"id": "lt-1"}}]}, "override"),
        ({"nodeGroups": [{**GROUP, "overrideBootstrapCommand": SCRIPT}]}, "user data"),
        ({"kind": "JoinConfiguration", **JOIN, "patches": {"directory": "/p"}}, "override"),
        ({"nodeGroups": [GROUP], "managedNodeGroups": [{}]}, "pools"),
        (
            {
                "kind": "List",
                "items": [typed("EC2NodeClass"), typed("EC2NodeClass", kubelet=CONFIG)],
            },
            "pools",
        ),
    ],
)
def test_object_with_ambiguous_settings_raises(document: dict[str, Any], problem: str) -> None:
    """Settings are ambiguous if only some node pools have them, or if user data may set them."""
    with pytest.raises(InputError, match=f"{problem}.*configz"):
        read(document)


TALOS_KUBELET = """\
apiVersion: v1alpha1
kind: KubeletConfig
image: ghcr.io/siderolabs/kubelet:v1.36.4
config: {memoryManagerPolicy: Static, systemReserved: {}}
extraArgs: {kube-reserved: [memory=1Gi, cpu=1]}
"""
TALOS_MACHINE = "version: v1alpha1\nmachine: {type: controlplane}\n"


@pytest.mark.parametrize(
    "text",
    [
        f"{TALOS_MACHINE}---\n{TALOS_KUBELET}",
        f"{TALOS_KUBELET}---\n{TALOS_MACHINE}",
        json.dumps(
            {
                "metadata": {"type": "MachineConfigs.config.talos.dev"},
                "spec": f"{TALOS_MACHINE}---\n{TALOS_KUBELET}",
            }
        ),
    ],
)
def test_talos_kubelet_document_gets_the_defaults_of_its_machine(text: str) -> None:
    config = parse_kubelet(text)
    assert (config.memory_manager_policy, config.source.is_talos) == ("Static", True)
    assert config.kube_reserved == {"memory": "1Gi", "cpu": "1"}
    assert (config.system_reserved["memory"], config.source.is_partial) == ("512Mi", False)


@pytest.mark.parametrize("machine", ["", "machine: {kubelet: {$patch: delete}}\n---\n"])
def test_talos_kubelet_document_without_a_machine_type_is_a_patch(machine: str) -> None:
    config = parse_kubelet(machine + TALOS_KUBELET)
    assert (config.source.is_partial, unknown_reservations(config)) == (
        True,
        ("systemReserved",),
    )
    assert config.source.minor_version == 36


@pytest.mark.parametrize("kubelet", ["{}", "{extraConfig: {maxPods: 9}}"])
def test_talos_kubelet_document_beside_machine_kubelet_raises(kubelet: str) -> None:
    with pytest.raises(InputError, match=r"line 3: .*machine\.kubelet"):
        parse_kubelet(f"machine: {{kubelet: {kubelet}}}\n---\n{TALOS_KUBELET}")


NODE_CONFIG = "kind: NodeConfig\nspec:\n  featureGates:\n    InstanceIdNodeName: true\n"


@pytest.mark.parametrize(
    ("script", "hint"),
    [
        (NODE_CONFIG + "  kubelet:\n    config:\n      featureGates: {A: true}", "its NodeConfig"),
        (NODE_CONFIG + "  kubelet: {flags: [--feature-gates=A=true]}", "its NodeConfig"),
        ("/etc/eks/bootstrap.sh a --kubelet-extra-args '--feature-gates=A=true'", "as flags"),
        ("sed -i 's#--v=2#--feature_gates=A=true#' /etc/default/kubelet", "as flags"),
    ],
)
def test_feature_gates_in_user_data_are_refused(script: str, hint: str) -> None:
    group = {"overrideBootstrapCommand": script}

    for document in (typed("EC2NodeClass", userData=script), {"nodeGroups": [group]}):
        with pytest.raises(InputError, match=f"feature gates are set in user data.*{hint}"):
            read(document)


@pytest.mark.parametrize(
    "script",
    [
        NODE_CONFIG,
        '{"kind": "NodeConfig", "spec": {"featureGates": {"FastImagePull": true}}}',
        "# featureGates",
        "true # --feature-gates=A=1",
    ],
)
def test_gates_of_nodeadm_and_comments_are_not_refused(script: str) -> None:
    assert read(typed("EC2NodeClass", kubelet=CONFIG, userData=script)).feature_gates == {}


@pytest.mark.parametrize("components", [None, [], ["kube-apiserver", "kubelet"]])
def test_k0s_gate_for_kubelet_is_refused_without_a_profile(components: list[str] | None) -> None:
    gate = {"name": "A", "enabled": True, "components": components}

    with pytest.raises(InputError, match=r"spec\.featureGates\[0\].*worker profile"):
        read(typed("ClusterConfig", featureGates=[gate]))


def test_karpenter_pool_without_settings_has_the_defaults_of_its_node_class() -> None:
    pool = {"apiVersion": "karpenter.sh/v1", **typed("NodePool")}
    node_class = {"apiVersion": "karpenter.k8s.aws/v1", **typed("EC2NodeClass", userData=HARMLESS)}

    config = read({"kind": "List", "items": [pool, node_class]})

    assert (config.memory_manager_policy, config.source.added_reservations) == (
        "None",
        ("kubeReserved",),
    )
    with pytest.raises(InputError):
        read(pool)


def test_openshift_resets_the_state_of_the_static_policy_itself() -> None:
    spec = {"kubeletConfig": {"memoryManagerPolicy": "Static"}}
    config = read({"kind": "KubeletConfig", "spec": spec})
    assert (config.source.distribution.name, state_caution(config)) == ("OpenShift", ())


@pytest.mark.parametrize("key", ["-v", "--max-pods", "--token=secret"])
def test_talos_extra_arg_with_dashes_is_refused_without_its_value(key: str) -> None:
    document = {"apiVersion": "v1alpha1", "kind": "KubeletConfig", "extraArgs": {key: "2"}}
    with pytest.raises(InputError, match="leading dashes") as error:
        parse_kubelet(document)
    assert "secret" not in str(error.value)
