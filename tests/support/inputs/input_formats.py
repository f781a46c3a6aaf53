"""A sample of each input format."""

import json
import re
from typing import NamedTuple

from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.paths import ROOT


REPORTS = ROOT / "tests" / "data" / "inputs"
POD = {"name": "c", "resources": {"limits": {"memory": "1Gi"}}}
PODS = {
    "apiVersion": "v1",
    "kind": "PodList",
    "items": [{"metadata": {"name": "p", "uid": "u"}, "spec": {"containers": [POD]}}],
}
RESERVED = [{"numaNode": 0, "limits": {"memory": "100Mi"}}]
CONFIG = {
    "memoryManagerPolicy": "Static",
    "reservedMemory": RESERVED,
    "systemReserved": {"memory": "0"},
    "kubeReserved": {"memory": "0"},
}
ARGUMENTS = ["memory-manager-policy=Static", "reserved-memory=0:memory=1Gi"]
TYPED = {**KUBELET_TYPE, **CONFIG}
MACHINE = {
    "version": "v1alpha1",
    "machine": {"type": "worker", "kubelet": {"extraConfig": CONFIG}},
}
OOM_CONFIG = {"apiVersion": "v1alpha1", "kind": "OOMConfig", "triggerExpression": "false"}
MACHINE_INFO = {
    "memory_capacity": 1 << 34,
    "topology": [{"node_id": 0, "memory": 1 << 34, "hugepages": []}],
}
FETCHED = {"metadata": {"type": "MachineConfigs.config.talos.dev", "id": "v1alpha1"}}
PRESSURE = "".join(f"{line} avg10=0 avg60=0 avg300=0 total=0\n" for line in ("some", "full"))
SAMPLE = {"t": 0, "tree": {"": {"memory.pressure": PRESSURE}, "kubepods/besteffort/pod1": {}}}
EVICTION = {
    "kind": "Event",
    "involvedObject": {"kind": "Pod", "name": "p"},
    "reason": "Evicted",
    "message": "The node was low on resource: memory.",
}
_LABELS = {"namespace": "default", "pod": "p", "container": "c"}
_SERIES = [
    {"metric": _LABELS | {"memqos": name}, "value": [0, "1"]} for name in ("rss", "working_set")
]
PEAKS = {"status": "success", "data": {"resultType": "vector", "result": _SERIES}}
INPUTS = {
    "KubeletConfiguration": json.dumps(TYPED),
    "`configz`": json.dumps({"kubeletconfig": CONFIG}),
    "OpenShift's KubeletConfig": json.dumps(
        {"kind": "KubeletConfig", "spec": {"kubeletConfig": CONFIG}}
    ),
    "kubeadm's ConfigMap": json.dumps(
        {"kind": "ConfigMap", "data": {"kubelet": json.dumps(TYPED)}}
    ),
    "EKS NodeConfig": json.dumps({"kind": "NodeConfig", "spec": {"kubelet": {"config": CONFIG}}}),
    "k3s or RKE2 configuration": json.dumps({"kubelet-arg": ARGUMENTS}),
    "kubelet's flags": "/usr/bin/kubelet --memory-manager-policy=Static\n",
    "systemd unit of kubelet": "[Service]\nExecStart=/kubelet --memory-manager-policy=Static\n",
    "command line of k3s or RKE2": " ".join(
        ["k3s server", *(f"--kubelet-arg={text}" for text in ARGUMENTS)]
    ),
    "user data of a cloud": "#cloud-config\n"
    + json.dumps({"write_files": [{"content": json.dumps(TYPED)}]}),
    "Talos machine configuration": json.dumps(MACHINE),
    "`talosctl get machineconfig`": json.dumps({**FETCHED, "spec": json.dumps(MACHINE)}),
    "OOMConfig": json.dumps(OOM_CONFIG),
    "PodList": json.dumps(PODS),
    "Node": json.dumps({"kind": "Node", "metadata": {"name": "n"}, "status": {}}),
    "Prometheus' response to the query for peaks": json.dumps(PEAKS),
    "checkpoint": (REPORTS / "memory-manager" / "overcommitted-state.json").read_text(),
    "kubelet's log": (REPORTS / "memory-manager" / "journal.txt").read_text(),
    "cAdvisor's MachineInfo": json.dumps(MACHINE_INFO),
    "recording of watch-oom": json.dumps(SAMPLE),
    "kernel's log": (REPORTS / "oom" / "dmesg-pod-limit").read_text(),
    "Events": json.dumps({"apiVersion": "v1", "kind": "EventList", "items": [EVICTION]}),
    "Talos action records": (REPORTS / "oom" / "oomactions.yaml").read_text(),
    "/proc/iomem": "01000000-02ffffff : Kernel code\n",
    "empty file": "",
}


def documented_formats() -> dict[str, list[str]]:
    """Return the documented input formats for each option."""
    text = (ROOT / "docs" / "inputs.md").read_text(encoding="utf-8")
    _, _, formats = text.partition("\n## Accepted formats\n")
    _, _, *rows = re.findall(r"^\| (.*) \| (.*) \|$", formats, re.MULTILINE)
    return {option: inputs.split(", ") for option, inputs in rows}


class FileRow(NamedTuple):
    """A row of the table "Which files to pass"."""

    platforms: str
    files: list[str]
    against_a_node: str


def documented_files() -> list[FileRow]:
    """Return the combinations of files that the page recommends. All work without a node."""
    text = (ROOT / "docs" / "inputs.md").read_text(encoding="utf-8")
    # | EKS | One or more NodeConfigs | `nodeconfig.yaml` | Yes | Yes |
    rows = re.findall(r"^\| (.*) \| .* \| `(.*)` \| Yes \| (.*) \|$", text, re.MULTILINE)
    return [FileRow(platforms, files.split("`, `"), place) for platforms, files, place in rows]


FLAGS = dict(argument.split("=", 1) for argument in ARGUMENTS)
JOIN = {"nodeRegistration": {"kubeletExtraArgs": FLAGS}}
_KUBELET_OBJECTS = {
    "drop-ins or their directory": TYPED,
    "kubeadm's Init/JoinConfiguration": {"kind": "JoinConfiguration", **JOIN},
    "a Karpenter pool": {"kind": "EC2NodeClass", "spec": {"kubelet": CONFIG}},
    "an eksctl pool": {"kind": "ClusterConfig", "nodeGroups": [{"kubeletExtraConfig": CONFIG}]},
    "a k0s profile": {"kind": "ClusterConfig", "spec": {"workerProfiles": [{"values": CONFIG}]}},
    "Talos' KubeletConfig": {"apiVersion": "v1alpha1", "kind": "KubeletConfig", "config": CONFIG},
}
#: A sample of each format of --kubelet-config. All of them set the Static policy.
KUBELET_FORMATS = {
    **{
        name: text
        for name, text in INPUTS.items()
        if name in documented_formats()["`--kubelet-config`"]
    },
    **{name: json.dumps(body) for name, body in _KUBELET_OBJECTS.items()},
    "environment file": "KUBELET_EXTRA_ARGS=--memory-manager-policy=Static\n",
}
