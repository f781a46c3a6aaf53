"""Check what the DaemonSet sees of a node, with and without the mounts in docs/deployment.md."""

import json
import re
import shutil
from collections.abc import Iterable
from pathlib import Path

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from memqos.memory_manager.checkpoint.cpu import legacy_checksum
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.docs.snippets import snippet
from tests.support.kubelet import installations as nodes
from tests.support.memory_manager.nodes import write_files


DEFAULT_MOUNTS = ("/proc/meminfo", "/proc/sys/kernel/osrelease", "/sys", "/var/lib/kubelet")
MICROK8S_ROOT = "var/snap/microk8s/common/var/lib/kubelet"
UNIT_DROP_INS = "/etc/systemd/system/kubelet.service.d"
K3S_DROP_INS = "var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
WITHOUT_POLICY = nodes.Edit("lost policy", False, [nodes.SYSTEM, nodes.NUMA])


def kubespray(flags: list[str], config: str) -> nodes.Node:
    """Kubeadm leaves two files that kubelet does not use."""
    unused = nodes.kubeadm_files(nodes.config_text({}))
    leftovers = {path: text for path, text in unused.items() if path.startswith("var/")}
    return nodes.kubespray(flags, config).plus(leftovers)


def openshift(flags: list[str], config: str) -> nodes.Node:
    """The unit takes the size of systemReserved from one of two required files."""
    flags = [
        flag.replace("512Mi", "${MEMORY}") if flag == nodes.SYSTEM else flag for flag in flags
    ]
    node = nodes.openshift([*flags, "--config-dir=/etc/openshift/kubelet.conf.d"], config)
    required = "EnvironmentFile=/etc/os-release\nEnvironmentFile=/etc/node-sizing.env\n"
    return node.plus(
        {
            nodes.UNIT: node.files[nodes.UNIT] + required,
            "etc/os-release": 'ID="rhcos"\n',
            "etc/node-sizing.env": "MEMORY=512Mi\n",
            "etc/openshift/kubelet.conf.d/10-empty.conf": nodes.config_text({}),
        }
    )


def microk8s(flags: list[str], _config: str) -> nodes.Node:
    """All settings are flags, and kubelet has another root directory."""
    own = ["--root-dir=${SNAP_COMMON}/var/lib/kubelet", "--kube-reserved=memory=412Mi"]
    lines = [*own, '--eviction-hard="memory.available<100Mi"', *flags]
    return nodes.Node({"var/snap/microk8s/current/args/kubelet": "\n".join(lines)}, [])


def k3s(flags: list[str], _config: str) -> nodes.Node:
    own = ["--kube-reserved=memory=412Mi", "--eviction-hard=memory.available<100Mi"]
    files = {
        "etc/rancher/k3s/config.yaml": nodes.kubelet_arg([*own, *flags]),
        f"{K3S_DROP_INS}/00-k3s-defaults.conf": nodes.RANCHER_DEFAULTS,
    }
    return nodes.Node(files, [])


LAYOUTS: dict[str, nodes.Layout] = {
    "kubeadm": nodes.kubeadm_deb,
    "Kubespray": kubespray,
    "EKS": nodes.eks,
    "OpenShift": openshift,
    "MicroK8s": microk8s,
    "k3s": k3s,
}


def guide_mounts(installer: str) -> list[str]:
    guide = (EXAMPLES.parent / "docs/deployment.md").read_text()
    (row,) = re.findall(rf"(?m)^\| {installer}\b.*", guide)
    return re.findall(r"`(/[^`]+)`", row)


def pod_view(
    directory: Path, installer: str, mounts: Iterable[str] = (), edit: nodes.Edit = nodes.HEALTHY
) -> Path:
    """Write a node, and return a directory with the part of it that the pod mounts."""
    node = nodes.write_node(directory / "node", LAYOUTS[installer], edit, is_running=False)
    (node / "var/lib/kubelet/pods").mkdir()
    if installer == "MicroK8s":
        shutil.copytree(node / "var/lib/kubelet", node / MICROK8S_ROOT)
    for mount in (*DEFAULT_MOUNTS, *mounts):
        source, target = node / mount[1:], directory / "host" / mount[1:]
        target.parent.mkdir(parents=True, exist_ok=True)
        if mount == UNIT_DROP_INS:  # The volume's type is DirectoryOrCreate.
            source.mkdir(parents=True, exist_ok=True)
        (shutil.copytree if source.is_dir() else shutil.copy)(source, target)
    return directory / "host"


def decision(host: Path, *options: str | Path) -> tuple[str, str]:
    """Return the labels ``starts`` and ``reason`` of the result that the alerts use."""
    arguments = ("--root", host, "--kubelet-version=1.35", *options, "-o", "prometheus")
    (labels,) = (
        sample.labels
        for family in text_string_to_metric_families(memqos("validate-checkpoint", *arguments).out)
        for sample in family.samples
        if sample.labels.get("drift_tolerance") == "configured"
    )
    return labels["starts"], labels["reason"]


@pytest.mark.parametrize("installer", LAYOUTS)
def test_healthy_node_is_ok_with_the_mounts_of_the_guide(installer: str, tmp_path: Path) -> None:
    host = pod_view(tmp_path, installer, guide_mounts(installer))

    assert memqos("validate-checkpoint", "--root", host, "--kubelet-version=1.35").code == 0
    assert decision(host) == ("true", "equal")


@pytest.mark.parametrize("installer", sorted(LAYOUTS.keys() - {"k3s"}))
def test_lost_policy_fails_with_the_mounts_of_the_guide(installer: str, tmp_path: Path) -> None:
    host = pod_view(tmp_path, installer, guide_mounts(installer), WITHOUT_POLICY)

    assert decision(host) == ("false", "policy-mismatch")


@pytest.mark.parametrize("installer", ["kubeadm", "Kubespray", "EKS", "OpenShift"])
def test_drop_in_of_the_unit_is_seen_with_the_mounts_of_the_guide(
    installer: str, tmp_path: Path
) -> None:
    command = nodes.service(
        "ExecStart=", "ExecStart=/usr/bin/kubelet --memory-manager-policy=None"
    )
    write_files(tmp_path / "node", {f"{UNIT_DROP_INS[1:]}/90-own.conf": command})

    host = pod_view(tmp_path, installer, guide_mounts(installer))

    assert decision(host) == ("false", "policy-mismatch")


@pytest.mark.parametrize("installer", ["kubeadm", "Kubespray", "EKS", "OpenShift", "k3s"])
def test_policy_outside_the_default_mounts_is_unknown(installer: str, tmp_path: Path) -> None:
    assert decision(pod_view(tmp_path, installer)) == ("unknown", "policy-not-visible")


def test_policy_in_a_drop_in_of_k3s_is_unknown_until_it_is_mounted(tmp_path: Path) -> None:
    host = pod_view(tmp_path, "k3s", guide_mounts("k3s")[:1], WITHOUT_POLICY)
    assert decision(host) == ("unknown", "policy-not-visible")

    policy = nodes.config_text({"memoryManagerPolicy": "Static"})
    write_files(host, {f"{K3S_DROP_INS}/50-policy.conf": policy})

    assert decision(host) == ("true", "equal")


def test_unit_without_the_files_that_it_names_still_warns(tmp_path: Path) -> None:
    host = pod_view(tmp_path, "Kubespray", guide_mounts("Kubespray")[:1])

    assert decision(host) == ("unknown", "policy-not-visible")


def test_unit_without_its_optional_file_of_flags_still_warns(tmp_path: Path) -> None:
    host = pod_view(tmp_path, "kubeadm", guide_mounts("kubeadm")[:3])

    assert decision(host) == ("unknown", "policy-not-visible")


@pytest.mark.parametrize("mounts", [0, 3])
@pytest.mark.parametrize(
    ("absent", "changes", "starts"),
    [
        ("systemReserved", {}, "unknown"),
        ("reservedMemory", {}, "unknown"),
        ("systemReserved", {"systemReserved": {"cpu": "1"}}, "unknown"),
        ("systemReserved", {"reservedMemory": [{"limits": {"memory": "1Gi"}}]}, "false"),
        ("systemReserved", {"kubeReserved": {"memory": "2Gi"}}, "false"),
        ("systemReserved", {"systemReseved": {"memory": "512Mi"}}, "false"),
        ("systemReserved", {"reservedMemory": [{"limits": {"memory": "2Gi"}}]}, "false"),
        ("systemReserved", {"systemReserved": {"memory": "256Mi"}}, "false"),
    ],
)
def test_reservation_that_a_flag_can_complete_is_unknown(
    absent: str, changes: dict[str, object], starts: str, mounts: int, tmp_path: Path
) -> None:
    host = pod_view(tmp_path, "kubeadm", guide_mounts("kubeadm")[:mounts])
    fields = {name: value for name, value in nodes.MERGED_FIELDS.items() if name != absent}
    write_files(host, {nodes.CONFIG: nodes.config_text(fields | changes)})

    result, reason = decision(host)

    assert (result, reason == "policy-not-visible") == (starts, starts == "unknown")


@pytest.mark.parametrize("installer", sorted(LAYOUTS.keys() - {"OpenShift"}))
def test_lost_reservation_fails_with_the_mounts_of_the_guide(
    installer: str, tmp_path: Path
) -> None:
    host = pod_view(tmp_path, installer, guide_mounts(installer), nodes.DELETED)

    assert decision(host) == ("false", "reserved-memory-mismatch")


def test_passed_main_file_without_its_drop_ins_is_unknown(tmp_path: Path) -> None:
    host = pod_view(tmp_path, "EKS")
    passed = shutil.copy(tmp_path / "node/etc/kubernetes/kubelet/config.json", tmp_path)

    assert decision(host, "--kubelet-config", passed) == ("unknown", "policy-not-visible")


def test_misspelled_policy_fails_with_the_default_mounts(tmp_path: Path) -> None:
    host = pod_view(tmp_path, "kubeadm")
    write_files(host, {nodes.CONFIG: nodes.config_text({"memoryManagerPolcy": "Static"})})

    assert decision(host) == ("false", "policy-mismatch")


def test_drift_fails_although_the_policy_is_not_visible(tmp_path: Path) -> None:
    host = pod_view(tmp_path, "Kubespray")
    write_files(host, {"sys/devices/system/node/node0/meminfo": "Node 0 MemTotal: 32650000 kB\n"})

    assert decision(host) == ("false", "total-differs")


@pytest.mark.parametrize(
    ("fields", "cpus", "starts"),
    [
        ({}, "0-15", "unknown"),
        ({}, "0-31", "false"),
        ({"cpuManagerPolicy": "none"}, "0-15", "false"),
    ],
)
def test_static_cpu_policy_is_unknown_unless_something_in_sight_decides(
    fields: dict[str, str], cpus: str, starts: str, tmp_path: Path
) -> None:
    host = pod_view(tmp_path, "kubeadm")
    state: dict[str, object] = {"policyName": "static", "defaultCpuSet": cpus}
    state["checksum"] = legacy_checksum(state, has_pods=False)
    files = {
        nodes.CONFIG: nodes.config_text({**nodes.MERGED_FIELDS, **fields}),
        "var/lib/kubelet/cpu_manager_state": json.dumps(state),
    }
    write_files(host, files)

    assert decision(host) == (starts, "policy-not-visible" if starts == "unknown" else "equal")


def test_patch_of_the_guide_mounts_the_paths_of_kubespray_read_only() -> None:
    (patch,) = yaml.safe_load(snippet("docs/deployment.md", "name: unit"))
    pod = yaml.safe_load(patch["patch"])["spec"]["template"]["spec"]
    paths = {volume["name"]: volume["hostPath"]["path"] for volume in pod["volumes"]}

    assert list(paths.values()) == guide_mounts("Kubespray")
    assert pod["containers"][0]["volumeMounts"] == [
        {"name": name, "mountPath": f"/host{path}", "readOnly": True}
        for name, path in paths.items()
    ]
