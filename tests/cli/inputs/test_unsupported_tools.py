"""The files of unsupported cluster tools are refused, and never read as kubelet's defaults."""

import json
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.inputs.input_formats import INPUTS
from tests.support.paths import ROOT


NODE = ROOT / "examples" / "worker-1"
ARGUMENTS = ["memory-manager-policy=Static"]
BOOTSTRAP = "bootstrap.cluster.x-k8s.io/v1beta1"
CONTROL_PLANE = "controlplane.cluster.x-k8s.io/v1beta1"
OBJECTS = [
    ("kops.k8s.io/v1alpha2", "Cluster", {"kubelet": {"memoryManagerPolicy": "Static"}}),
    ("kops.k8s.io/v1alpha2", "InstanceGroup", {"kubelet": {"memoryManagerPolicy": "Static"}}),
    (
        "provisioning.cattle.io/v1",
        "Cluster",
        {"rkeConfig": {"machineGlobalConfig": {"kubelet-arg": ARGUMENTS}}},
    ),
    (
        "k0sctl.k0sproject.io/v1beta1",
        "Cluster",
        {"hosts": [{"installFlags": [f"--kubelet-extra-args=--{ARGUMENTS[0]}"]}]},
    ),
    ("k0sctl.k0sproject.io/v1beta1", "ClusterConfig", {"hosts": [{"role": "worker"}]}),
    (BOOTSTRAP, "RKE2Config", {"agentConfig": {"kubelet": {"extraArgs": ARGUMENTS}}}),
    (BOOTSTRAP, "KThreesConfig", {"agentConfig": {"kubeletArgs": ARGUMENTS}}),
    (BOOTSTRAP, "EKSConfig", {"kubeletExtraArgs": {"memory-manager-policy": "Static"}}),
    (BOOTSTRAP, "EKSConfigTemplate", {"template": {"spec": {}}}),
    (CONTROL_PLANE, "RKE2ControlPlane", {"version": "v1.34.1+rke2r1"}),
    (CONTROL_PLANE, "KThreesControlPlane", {"version": "v1.34.1+k3s1"}),
]
SUPPORTED = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
MINIKUBE = f"minikube start --extra-config=kubelet.{ARGUMENTS[0]}\n"
FILES = {
    "minikube": MINIKUBE,
    "minikube-before": f"{MINIKUBE}---\n{SUPPORTED}",
    "minikube-after": f"{SUPPORTED}---\n{MINIKUBE}",
    "AWSManagedControlPlane": f"apiVersion: {CONTROL_PLANE}\nkind: AWSManagedControlPlane\n",
}
for version, kind, spec in OBJECTS:
    header = {"apiVersion": version, "kind": kind}
    text = json.dumps({**header, "spec": spec})
    prefix = f"{version.partition('.')[0]}-{kind}"
    FILES[prefix] = text
    FILES[f"{prefix}-without-settings"] = json.dumps(header)
    FILES[f"{prefix}-beside-supported"] = f"{SUPPORTED}---\n{text}"
    FILES[f"{prefix}-in-list"] = f"{SUPPORTED}---\nkind: List\nitems: [{text}]"


@pytest.mark.sweep(keep=23)
@pytest.mark.parametrize(
    "command",
    [
        ("plan-cgroups", "--kubelet-config"),
        ("plan-cgroups", "--kubelet-config", "{supported}", "--diff"),
        ("plan-cgroups", "--kubelet-config", "{supported}", "--kubelet-config"),
        ("validate-checkpoint", "--machine-info", "{machine}", "--kubelet-config"),
        ("reserve-memory", "--machine-info", "{machine}", "--kubelet-config"),
        ("audit-cgroups", "--root", "{node}", "--kubelet-config"),
        ("doctor", "--root", "{node}", "--kubelet-config"),
        ("rebaseline-checkpoint", "--root", "{node}", "--kubelet-config"),
    ],
    ids=" ".join,
)
@pytest.mark.parametrize("name", FILES)
def test_file_of_an_unsupported_tool_is_refused(
    name: str, command: tuple[str, ...], tmp_path: Path
) -> None:
    files = {
        "given": FILES[name],
        "supported": SUPPORTED,
        "machine": INPUTS["cAdvisor's MachineInfo"],
    }
    for file, content in files.items():
        (tmp_path / file).write_text(content, encoding="utf-8")
    paths = {file: tmp_path / file for file in files}

    result = memqos(*(part.format(node=NODE, **paths) for part in (*command, "{given}")))

    assert result.code == 3, result
    assert "configz" in result.out + result.err


#: Documents whose last line has a place for a flag.
FOREIGN = {
    "cluster-api": f"apiVersion: {BOOTSTRAP}\nkind: KubeadmConfig\nspec:\n  %s",
    "rke": "services:\n  kubelet:\n    extra_args:\n      %s",
    "microshift": "kubelet:\n  %s",
}
SETTING = "memory-manager-policy: Static"


@pytest.mark.parametrize(
    "text",
    [
        *(text % SETTING for text in FOREIGN.values()),
        *(
            f"{SUPPORTED}memoryManagerPolicy: None\n---\n{text % SETTING}"
            for text in FOREIGN.values()
        ),
        "[settings.kubernetes]\nmax-pods = 9\nmemory-manager-policy = 'Static'",
        "[settings.kubernetes]\n[settings.kubernetes.memory-manager-reserved-memory.0]",
        "#!/bin/sh\n# --kube-reserved\nkubelet --memory-manager-policy=Static",
        "kind: Other\nspec:\n  memoryManagerPolicy: Static",
        f"{SUPPORTED}---\nservices:\n  kubelet:\n    fail_swap_on: false",
        FOREIGN["cluster-api"] % f"content: |\n    kind: Pod\n    containers: []\n  {SETTING}",
    ],
)
def test_refusal_has_the_line_of_the_setting(text: str, tmp_path: Path) -> None:
    (tmp_path / "given").write_text(text)

    result = memqos("plan-cgroups", "--kubelet-config", tmp_path / "given", "-o", "json")

    (note,) = result.json["notes"]
    assert result.code == 3
    assert f"line {len(text.splitlines())}" in note["message"]
    assert "or as flags" in note["message"]


@pytest.mark.parametrize(
    ("other", "code"),
    [
        ("", 3),
        (SUPPORTED, 0),
        ("apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n", 0),
    ],
)
@pytest.mark.parametrize("name", FOREIGN)
def test_document_without_a_setting_is_skipped_only_beside_a_supported_one(
    name: str, other: str, code: int, tmp_path: Path
) -> None:
    (tmp_path / "given").write_text(f"{other}---\n{FOREIGN[name] % 'max-pods: 9'}")

    assert memqos("plan-cgroups", "--kubelet-config", tmp_path / "given").code == code
