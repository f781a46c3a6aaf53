"""Tests for refusing a kubelet setting in a place that memqos does not read."""

import pytest

from memqos.errors import UnreadSettingError
from memqos.kubelet.sources.files.loader import parse_kubelet


CONFIG = "kind: KubeletConfiguration\nmaxPods: 9\n"
OTHER = f"{CONFIG}---\nkind: Other\n"
KIND = "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster\nkubeadmConfigPatches:\n- |\n"
UNIT = "[Service]\nExecStart=/usr/bin/kubelet --v=2\n"
WRAPPED = UNIT.replace("kubelet", "kubelet-wrapper")
K3S = "k3s server --kubelet-arg=max-pods=9"
GATE = "feature-gates=MemoryQoS=true"
FLAG = "--kube-reserved=memory=1Gi"


@pytest.mark.parametrize(
    ("text", "name", "line"),
    [
        (f"{CONFIG}spec:\n  reservedMemory: []", "reservedMemory", 4),
        (f"{CONFIG}featureGates: {{A: true}}\nMemoryQoS: true", "MemoryQoS", 4),
        (f"{OTHER}args:\n- --v=2\n- --kube_reserved\n- memory=1Gi", "kube-reserved", 7),
        (f"{OTHER}args:\n- name: reserved-cpus\n  value: '0'", "reserved-cpus", 6),
        (f"{OTHER}path: /kubeletExtraArgs/eviction-hard", "eviction-hard", 5),
        (
            f"{OTHER}template: |\n  - name: kube-reserved\n    value: {{{{ x }}}}",
            "kube-reserved",
            6,
        ),
        (f"{OTHER}script: |\n  set -e\n  kubelet {FLAG}\n", "kube-reserved", 7),
        (f"{OTHER}toml: '[settings.kubernetes.kube-reserved]'", "kube-reserved", 5),
        ('{"kubeletconfig": {"maxPods": 9},\n "failSwapOn": false}', "failSwapOn", 2),
        (f"cluster-init: true\nkubelet-args: [{GATE}]", "MemoryQoS", 2),
        # A default of the tool is not the value that the file states.
        ("kubelet-arg: [max-pods=9]\neviction-hard: memory.available<1Gi", "eviction-hard", 2),
        ("version: v1alpha1\nmachine: {type: worker, systemReserved: {}}", "systemReserved", 2),
        (f"{K3S} \\\n  {FLAG}", "kube-reserved", 2),
        (f"{K3S} {FLAG}".replace(" ", "\0"), "kube-reserved", 1),
        (f"root 1 init\nroot 7 {K3S} {FLAG}", "kube-reserved", 2),
        (f"KUBELET_ARGS=--max-pods=9\nMORE='{FLAG}'", "kube-reserved", 2),
        (f"{WRAPPED}Environment=MORE=--v=2\\x20{FLAG}", "kube-reserved", 3),
        (f"{UNIT}ExecStartPre=/bin/yq -i .failSwapOn=false /k.yaml", "failSwapOn", 3),
        (f"{UNIT}Environment=A={FLAG}\nExecStartPre=/bin/setup $A", "kube-reserved", 3),
        (f"{UNIT}[Install]\nExecStart=kubelet {FLAG}", "kube-reserved", 4),
        # An unrelated option, command or name does not hide what follows it.
        (f'KUBELET_ARGS="--node-labels=a=b"\nMORE="{FLAG}"', "kube-reserved", 2),
        (f"{K3S} '--kube-apiserver-arg=v=2' \\\n '{FLAG}'", "kube-reserved", 2),
        (f"{WRAPPED}Environment=MORE=--node-labels=a=b\\x20{FLAG}", "kube-reserved", 3),
        (f"{OTHER}run:\n- curl 169.254.169.254/latest/api/token\n- a {FLAG}", "kube-reserved", 7),
        (f"{OTHER}pools:\n- name: api\n  kubeReserved: {{}}", "kubeReserved", 7),
        (f"{OTHER}toml: kube-reserved.memory = '1Gi'", "kube-reserved", 5),
        (f"{OTHER}toml: '[settings.kubernetes.\"eviction-hard\"]'", "eviction-hard", 5),
    ],
)
def test_unread_setting_is_refused_with_its_name_and_line(text: str, name: str, line: int) -> None:
    with pytest.raises(UnreadSettingError) as caught:
        parse_kubelet(text)
    assert (caught.value.message.split()[0], caught.value.line) == (name, line)


def test_unread_setting_in_a_mapping_is_refused() -> None:
    with pytest.raises(UnreadSettingError):
        parse_kubelet({"maxPods": 9, "spec": {"memoryManagerPolicy": "Static"}})


@pytest.mark.parametrize(
    "text",
    [
        f"{CONFIG}# memoryManagerPolicy: Static\n",
        f"{CONFIG}enforceNodeAllocatable: [kube-reserved]\nkubeReservedCgroup: /kube-reserved",
        f"{CONFIG}failSwapOn: false\n---\nkind: Other\nfailSwapOn: false",
        f"{OTHER}featureGates: {{A: true}}\nsystemReserved: null",
        f"{OTHER}metadata: {{name: cpu-manager-policy, labels: {{cpu-manager-policy: static}}}}",
        f"{OTHER}script: |\n  # {FLAG}\n  echo hello  # {FLAG}\n",
        f"{OTHER}script: sed -i s/a/--{GATE}/ /etc/kubernetes/manifests/kube-apiserver.yaml",
        f"{OTHER}apiServer: {{extraArgs: [{{name: feature-gates, value: MemoryQoS=true}}]}}",
        f"{OTHER}patch: {{path: /spec/scheduler/extraArgs/feature-gates, value: MemoryQoS=true}}",
        f"{OTHER}spec: {{api: {{extraArgs: {{feature-gates: MemoryQoS=true}}}}}}",  # k0s
        f"{OTHER}command: [kube-controller-manager, --{GATE}]",
        f"{CONFIG}---\nkind: KubeProxyConfiguration\nfeatureGates: {{MemoryQoS: true}}",
        f"{CONFIG}---\nkind: KubeAPIServerConfig\nextraArgs: {{feature-gates: MemoryQoS=true}}",
        f"{KIND}  kind: ClusterConfiguration\n  scheduler:\n    extraArgs: [{GATE}]",
        f"kubelet-arg: [max-pods=9]\nkube-apiserver-arg: [{GATE}]",
        "cluster-init: true\nkube-apiserver-arg: [kubelet-certificate-authority=/ca.crt]",
        f"{K3S} --kube-apiserver-arg={GATE} --kube-scheduler-arg '{GATE}'",
        f"{K3S} --kube-controller-arg={GATE}",
        f'{K3S} --kube-apiserver-arg=feature-gates="MemoryQoS=true"',
        "kubelet --max-pods=9 --node-labels=cpu-manager-policy=static",
        "kubelet-arg: [node-labels=cpu-manager-policy=static]",
        "kubelet-arg: [max-pods=9]\nnode-taint: ['cpu-manager-policy=static:NoSchedule']",
        f"kubelet-arg: [max-pods=9]\nkube-controller-arg: [{GATE}]",
        (
            "ExecStart=k0s controller --labels=cpu-manager-policy=a --kubelet-extra-args=--v=2 "
            f"--kube-controller-manager-extra-args=--v=2\\x20--{GATE}"
        ),
        f"{OTHER}annotations: {{kubernetes.io/description: Sets no kubeReserved}}",
        f"{UNIT}Environment=UNUSED={FLAG}",
        f"[Unit]\nDescription=kubelet without kubeReserved\n{UNIT}",
        f"{OTHER}containers: [{{name: kube-scheduler, args: [--{GATE}]}}]",
        f"KUBELET_ARGS=--max-pods=9\nKUBE_PROXY_ARGS='--v=2 --{GATE}'",
        f"[Service]\nExecStart=kubelet {FLAG}\nExecStart=\n{UNIT}",
        f"{WRAPPED}Environment=A={FLAG}\nEnvironment=A=--v=2",
        f"{WRAPPED}Environment=A={FLAG}\nEnvironment=",
    ],
)
def test_name_that_does_not_configure_kubelet_is_accepted(text: str) -> None:
    config = parse_kubelet(text)
    assert (config.kube_reserved, config.feature_gates) == ({}, {})
