"""Extra flags of a node's kubelet, and whether kubelet 1.34.3 starts with them.

tests/conformance/test_decoding.py confirms each of them with that kubelet.
"""

from pathlib import Path

from tests.support.kubelet.files import MAIN, make_node, static_config


UNIT = "etc/systemd/system/kubelet.service"
ENVIRONMENT = "etc/default/kubelet"
COMMAND = f"/usr/bin/kubelet --config=/{MAIN} $KUBELET_EXTRA_ARGS"

#: A correction of these could change the Memory Manager's checkpoint.
RELATED_FLAGS = [
    "--eviction-hard=memory.available=100Mi",
    "--eviction-hard=memory.available>100Mi",
    "--reserved-memory=0:memory=100Mi,1:memory=100Mi",
    "--reserved-memory=0:memory=100Mi 1:memory=100Mi",
    "--reserved-memory=memory=200Mi",
    "--system-reserved=memory:100Mi",
    "--system-reserved=cpu=100m, memory=100Mi",
    "kube-reserved=memory=100Mi",
    "--feature-gates=PodLevelResourceManagers",
    "--merge-default-eviction-settings=true",
    "--memory-manager-policy",
    "--config-dir= /etc/kubelet.d",
    "root-dir=/data",
]
UNRELATED_FLAGS = [
    "--fail-swap-on false",
    "--fail-swap-on=no",
    "--rotate-certificates true",
    "--node-labels=a=1, b=2",
    "--feature-gates=MemoryQoS",
    "--feature-gates=MemoryQoS=yes",
    "--eviction-soft=memory.available=1Gi",
    "--eviction-hard=memory.available<100Mi,nodefs.available=10%",
    "--system-reserved=cpu:100m,memory=100Mi",
    "--cpu-manager-policy-options=full-pcpus-only",
    "--cpu-manager-policy-options=",
    "--memory-throttling-factor=0.8",
    "--container-runtime=remote",
    "--network-plugin cni",
]
ACCEPTED_FLAGS = [
    "--fail-swap-on=false",
    "--fail-swap-on --max-pods 110 -v 2",
    "--fail_swap_on=0",
    "--system-reserved memory=100Mi,",
    "--eviction-hard='memory.available<100Mi, nodefs.available<10%'",
    "--reserved-memory=0:memory=100Mi;1:memory=100Mi",
    "--reserved-memory 0:memory=1Mi,memory=100Mi --reserved-memory 1:memory=100Mi",
    "--kube-reserved=",
    "--pod-infra-container-image=registry.k8s.io/pause:3.10",
    "--container-runtime-endpoint=unix:///run/containerd/containerd.sock",
]


def node_with_flags(
    root: Path, flags: str, *, command: str = COMMAND, has_drift: bool = False
) -> Path:
    """Create a node with kubelet 1.34 whose environment file has the flags on its second line."""
    make_node(root, [static_config()], has_drift=has_drift)
    (root / UNIT).write_text(f"[Service]\nEnvironmentFile=-/{ENVIRONMENT}\nExecStart={command}\n")
    (root / ENVIRONMENT).parent.mkdir(exist_ok=True)
    (root / ENVIRONMENT).write_text(f'\nKUBELET_EXTRA_ARGS="{flags}"\n# {flags}\n')
    return root
