"""Pass the files that the documentation recommends, with correct and with faulty content.

A command that ignored its file would still pass on a healthy node. So each one must also find a
fault that is only in the last file that it names, or in the node if it names no file.
"""

import json
import os
import re
from contextlib import chdir
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.commands.program import PROGRAM, memqos
from tests.support.docs.snippets import run_shell, snippet
from tests.support.inputs.input_formats import documented_files
from tests.support.kubelet import installations as nodes
from tests.support.kubelet.installations import config_text, kubelet_arg, variable, write_node
from tests.support.memory_manager.nodes import write_files
from tests.support.tools.programs import conda_program


#: Values of kubeReserved. Only the first one adds up to reservedMemory.
CORRECT, FAULTY = "412Mi", "2Gi"
FAULT = "reserved-memory-invalid"
PLATFORMS = ["kubeadm", "k3s", "RKE2", "EKS", "k0s", "Talos"]
#: What each entry in the column "Against a node" promises.
NODE_PLACES = {
    "Yes": ["node", "copy", "snapshot"],
    "Not a snapshot": ["node", "copy"],
    "No": [],
    "Not tested": [],
}
PLAN = "memqos plan-cgroups -f manifests --capacity 64Gi --kubelet-config"
#: The ways to preview a change that docs/inputs.md describes.
PREVIEWS = [
    (None, f"{PLAN} config.yaml"),
    (None, f"{PLAN} config.yaml --diff config.yaml.new"),
    (None, f"{PLAN} configz.json --diff edited-configz.json"),
    (None, f"{PLAN} worker.yaml --diff patch.yaml"),
    ("kubeadm", "memqos plan-cgroups -f pods.json --root node.tar.gz --diff config.yaml.new"),
]
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web", "uid": "1"},
    "spec": {"containers": [{"name": "app"}]},
}
CGROUPS = {
    "cgroup.controllers": "memory",
    "kubepods.slice/memory.current": "0",
    "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod1.slice/memory.current": "0",
}


def all_fields(size: str) -> dict[str, Any]:
    """Return the settings of the nodes in `installations`, with `size` as kubeReserved."""
    return nodes.FIELDS | {
        "memoryManagerPolicy": "Static",
        "kubeReserved": {"memory": size},
        "systemReserved": {"memory": "512Mi"},
        "reservedMemory": [{"numaNode": node, "limits": {"memory": "512Mi"}} for node in (0, 1)],
    }


def rancher_config(size: str) -> str:
    threshold = "--eviction-hard=memory.available<100Mi"
    return kubelet_arg([*nodes.FLAGS, threshold, f"--kube-reserved=memory={size}"])


def k0s_spec(size: str) -> dict[str, Any]:
    return {"workerProfiles": [{"name": "numa", "values": all_fields(size)}]}


def resource(api_version: str, kind: str, **content: Any) -> str:
    return yaml.safe_dump({"apiVersion": api_version, "kind": kind, **content})


def sample_files(size: str) -> dict[str, str]:
    """Return each file that the commands name, with `size` as kubeReserved."""
    fields, change = all_fields(size), {"kubeReserved": {"memory": size}}
    config = config_text(fields)
    kubeadm = "kubeadm.k8s.io/v1beta4"
    registration = {"kubeletExtraArgs": [{"name": "kube-reserved", "value": f"memory={size}"}]}
    machine = {"type": "worker", "kubelet": {"extraConfig": fields}}
    return {
        "config.yaml": config,
        "config.yaml.new": config,
        "conf.d/20-memory.conf": config_text(change),
        "change.yaml": config_text(change),
        "flags.env": variable("KUBELET_EXTRA_ARGS", [f"--kube-reserved=memory={size}"]),
        "command.txt": " ".join([*nodes.KUBELET, "--config-dir=/etc/kubelet.conf.d"]),
        "configz.json": json.dumps({"kubeletconfig": fields}),
        "edited-configz.json": json.dumps({"kubeletconfig": fields}),
        "kubeadm.yaml": f"{resource(kubeadm, 'InitConfiguration')}---\n{config}",
        "configmap.yaml": resource("v1", "ConfigMap", data={"kubelet": config}),
        "join.yaml": resource(kubeadm, "JoinConfiguration", nodeRegistration=registration),
        "kind.yaml": resource(
            "kind.x-k8s.io/v1alpha4",
            "Cluster",
            kubeadmConfigPatches=[
                config_text({"evictionHard": {"memory.available": "100Mi"}, **fields})
            ],
        ),
        "k3s/config.yaml": rancher_config(size),
        "worker.yaml": yaml.safe_dump({"version": "v1alpha1", "machine": machine}),
        "patch.yaml": yaml.safe_dump({"machine": {"kubelet": {"extraConfig": change}}}),
        "nodeconfig.yaml": resource(
            "node.eks.aws/v1alpha1", "NodeConfig", spec={"kubelet": {"config": fields}}
        ),
        "ec2nodeclass.yaml": resource(
            "karpenter.k8s.aws/v1", "EC2NodeClass", spec={"kubelet": change}
        ),
        "k0s.yaml": resource("k0s.k0sproject.io/v1beta1", "ClusterConfig", spec=k0s_spec(size)),
        "kubeletconfig.yaml": resource(
            "machineconfiguration.openshift.io/v1", "KubeletConfig", spec={"kubeletConfig": fields}
        ),
        "manifests/web.yaml": yaml.safe_dump(POD),
        "pods.json": json.dumps(POD),
    }


def installation(platform: str, size: str) -> nodes.Node:
    """Return a node of this platform, with `size` as kubeReserved."""
    config = config_text(all_fields(size))
    if platform == "Talos":
        release = {"proc/sys/kernel/osrelease": "6.12.40-talos\n"}
        return nodes.Node({"etc/kubernetes/kubelet.yaml": config, **release}, [])
    if platform in ("k3s", "RKE2"):
        layout = nodes.k3s if platform == "k3s" else nodes.rke2
        only_source = {f"etc/rancher/{platform.lower()}/config.yaml": rancher_config(size)}
        return layout([], config).plus(only_source)._replace(generated={})
    layouts = {"kubeadm": nodes.kubeadm_deb, "EKS": nodes.eks, "k0s": nodes.k0s}
    return layouts[platform]([], config)


def commands_for(files: list[str]) -> dict[str, str]:
    """Return the command that checks these files in each place."""
    command = "memqos validate-checkpoint" + "".join(f" --kubelet-config {name}" for name in files)
    return {
        "alone": command,
        "node": f"sudo {command}",
        "copy": f"{command} --root node --kubelet-version 1.36",
        "snapshot": f"{command} --root node.tar.gz",
    }


def cases() -> list[tuple[str | None, str]]:
    """Pair each command with each platform that it is for, or with None if it reads no node."""
    pairs: list[tuple[str | None, str]] = list(PREVIEWS)
    for platform in PLATFORMS:
        pairs.extend((platform, commands_for([])[place]) for place in NODE_PLACES["Yes"])
    for row in documented_files():
        commands = commands_for(row.files)
        pairs.append((None, commands["alone"]))
        for platform in PLATFORMS:
            if row.platforms == "Any" or platform in row.platforms:
                places = NODE_PLACES[row.against_a_node]
                pairs.extend((platform, commands[place]) for place in places)
    return pairs


def run_row(platform: str | None, command: str, size: str) -> tuple[int, list[str]]:
    """Return the exit code and the errors of a command whose last input has this kubeReserved."""
    passed = re.findall(r"--(?:kubelet-config|diff) (\S+)", command)
    write_files(Path(), sample_files(CORRECT))
    for name, text in sample_files(size).items():
        if passed and Path(name).is_relative_to(passed[-1]):
            Path(name).write_text(text)
    if platform:
        node = installation(platform, CORRECT if passed else size)
        write_node(Path("node"), lambda *_: node, nodes.HEALTHY, is_running=False)
        write_files(Path("node/sys/fs/cgroup"), CGROUPS)
    if "node.tar.gz" in command:
        assert memqos("snapshot", "--root=node", "node.tar.gz").code == 0
    if command.startswith("sudo "):
        command = f"{command.removeprefix('sudo ')} --root=node"

    result = memqos(*command.split()[1:], "-ojson")
    findings = result.json["findings"]
    return result.code, [item["code"] for item in findings if item["severity"] == "error"]


@pytest.mark.sweep(keep=9)
@pytest.mark.usefixtures("as_root")
@pytest.mark.parametrize(("size", "expected"), [(CORRECT, (0, [])), (FAULTY, (1, [FAULT]))])
@pytest.mark.parametrize(("platform", "command"), cases())
def test_command_in_a_table_fails_only_for_a_faulty_input(
    platform: str | None, command: str, size: str, expected: tuple[int, list[str]], tmp_path: Path
) -> None:
    with chdir(tmp_path):
        assert run_row(platform, command, size) == expected


@pytest.mark.parametrize(("size", "exit_code"), [(CORRECT, 0), (FAULTY, 1)])
def test_command_for_talos_checks_the_patch(size: str, exit_code: int, tmp_path: Path) -> None:
    write_files(tmp_path, sample_files(CORRECT) | {"patch.yaml": sample_files(size)["patch.yaml"]})

    screen = run_shell(snippet("docs/distributions.md", "worker.yaml"), tmp_path, None, exit_code)

    assert (FAULT in screen) == (exit_code == 1)


@pytest.mark.tools
@pytest.mark.parametrize(
    ("k0s", "exit_code"),
    [
        ({"config": {"spec": k0s_spec(CORRECT)}}, 0),
        ({"config": {"spec": k0s_spec(FAULTY)}}, 1),
        ({"config": {"kind": "Cluster", "spec": k0s_spec(FAULTY)}}, 1),
        ({"version": "v1.35.1+k0s.0"}, 3),
    ],
)
def test_configuration_from_k0sctl_is_extracted_and_checked(
    k0s: dict[str, Any], exit_code: int, tmp_path: Path
) -> None:
    yq = conda_program("yq", "go-yq=4.53.2")
    environment = os.environ | {"PATH": f"{yq.parent}:{PROGRAM.parent}:{os.environ['PATH']}"}
    spec = {"hosts": [{"role": "worker"}], "k0s": k0s}
    cluster = resource("k0sctl.k0sproject.io/v1beta1", "Cluster", spec=spec)
    (tmp_path / "k0sctl.yaml").write_text(cluster)
    script = snippet("docs/distributions.md", "k0sctl.yaml")

    screen = run_shell(script, tmp_path, environment, exit_code)

    assert (FAULT in screen) == (exit_code == 1)
