"""Every command follows the table of distributions, on a node and on each kind of copy."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.distribution import read_distribution
from memqos.base.distributions import DISTRIBUTIONS
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import Proposal
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_manager.nodes import HEAD, write_files


CONFIG = "var/lib/kubelet/config.yaml"
OPENSHIFT_CA = "authentication:\n  x509:\n    clientCAFile: /etc/kubernetes/kubelet-ca.crt\n"
GKE = {"home/kubernetes/kubelet-config.yaml": ""}
SIGNS = {
    "openshift": {"etc/kubernetes/kubelet.conf": OPENSHIFT_CA},
    "talos": {"proc/sys/kernel/osrelease": "6.18.1-talos\n"},
    "bottlerocket": {"etc/os-release": "NAME=Bottlerocket\nID=bottlerocket\n"},
    "eks": {"etc/eks/kubelet/environment": ""},
    "gke-cos": {**GKE, "etc/os-release": 'ID="cos"\n'},
    "gke": {**GKE, "etc/os-release": "ID=ubuntu\nVARIANT_ID=cos\n"},
    "upstream": {
        "var/lib/rancher/k3s/agent/client-ca.crt": "",
        "etc/os-release": 'ID=cos\nOPENSHIFT_VERSION="4.21"\n',
        "etc/kubernetes/kubelet.conf": "# clientCAFile: /etc/kubernetes/kubelet-ca.crt\n",
    },
}
PLACES = {
    "openshift": "pool's KubeletConfig",
    "talos": "machine configuration",
    "bottlerocket": "settings.kubernetes",
    "eks": "NodeConfig",
    "gke": "GKE does not offer",
}


def make_node(directory: Path, key: str, settings: str = "", base: str = "before-reboot") -> Path:
    root = directory / "node"
    shutil.copytree(EXAMPLES / base, root)
    files = {
        "memqos/kubelet-release": "Kubernetes v1.37.0\n",
        CONFIG: (root / CONFIG).read_text() + settings,
        **SIGNS[key],
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def collect(root: Path) -> Path:
    archive = root.with_name("collected.tar")
    with archive.open("wb") as file:
        environment = {"PATH": os.environ["PATH"], "ROOT": str(root)}
        subprocess.run(["sh", EXAMPLES / "collect.sh"], env=environment, stdout=file, check=False)
    return archive


def report(*arguments: object) -> Any:
    return json.loads(memqos(*map(str, arguments), "-o", "json").out)


def screen(*arguments: object) -> str:
    return " ".join(memqos(*map(str, arguments)).out.split())


@pytest.mark.parametrize(
    "key", [*(key for key, row in DISTRIBUTIONS.items() if not row.flags_file), "upstream"]
)
def test_node_snapshot_and_collected_archive_agree(key: str, tmp_path: Path) -> None:
    root = make_node(tmp_path, key)
    saved = tmp_path / "saved.tar"
    memqos("snapshot", "--root", str(root), "--no-cgroups", str(saved))
    copies = (root, saved, collect(root))
    assert [read_distribution(open_host(path)).key for path in copies] == [key] * 3


@pytest.mark.parametrize(
    ("units", "has_threshold"),
    [(["k3s"], False), (["rke2-agent"], False), (["k3s", "kubelet"], True), ([], True)],
)
def test_collected_k3s_or_rke2_node_has_no_default_eviction_threshold(
    units: list[str], has_threshold: bool, tmp_path: Path
) -> None:
    root, config = make_node(tmp_path, "upstream"), tmp_path / "kubelet.yaml"
    config.write_text(f"{HEAD}memoryManagerPolicy: Static\nsystemReserved: {{memory: 1000Mi}}\n")
    enabled = root / "etc/systemd/system/multi-user.target.wants"
    enabled.mkdir(parents=True)
    for unit in units:
        (enabled / f"{unit}.service").symlink_to(f"/usr/local/lib/systemd/system/{unit}.service")

    nodes = report("reserve-memory", collect(root), "--kubelet-config", config)["numaNodes"]

    assert sum(node["reservedBytes"] for node in nodes) == (1100 if has_threshold else 1000) << 20


@pytest.mark.parametrize("key", PLACES)
def test_reservation_names_the_lasting_place_also_in_a_snapshot(key: str, tmp_path: Path) -> None:
    root, saved = make_node(tmp_path, key), tmp_path / "saved"
    memqos("snapshot", "--root", str(root), "--no-cgroups", str(saved))
    text, copy = (
        screen("reserve-memory", path, "--system-reserved", "memory=1Gi").replace(str(path), "")
        for path in (root, saved)
    )
    assert text == copy
    assert PLACES[key] in text
    assert ('"memory" = "1Gi"' if key == "bottlerocket" else '"memory": "1Gi"') in text
    assert CONFIG not in text
    assert "ConfigMap" not in text
    keeps_checkpoint = key in ("talos", "bottlerocket")
    assert ("memory_manager_state" in text) is keeps_checkpoint
    assert ("kubectl drain" in text) is keeps_checkpoint


@pytest.mark.parametrize(
    ("main", "drop_in", "edited"),
    [
        ("max-pods=50", "kubelet-arg: [max-pods=60]", "config.yaml.d/50.yaml"),
        ("max-pods=50", "kubelet-arg+: [system-reserved=memory=2Gi]", "config.yaml.d/50.yaml"),
        ("max-pods=50", "kubelet-arg+: [v=2]", "config.yaml"),
        ("reserved-memory=0:memory=2Gi", "kubelet-arg+: [fail-swap-on=false]", "config.yaml"),
    ],
)
def test_advice_names_the_file_whose_kubelet_arg_takes_effect(
    main: str, drop_in: str, edited: str, tmp_path: Path
) -> None:
    root, saved = make_node(tmp_path, "upstream"), tmp_path / "saved"
    shutil.rmtree(root / "etc")
    (root / CONFIG).unlink()
    files = {"config.yaml": f"kubelet-arg:\n- {main}", "config.yaml.d/50.yaml": drop_in}
    write_files(root / "etc/rancher/rke2", files)
    memqos("snapshot", "--root", root, "--no-cgroups", saved)

    for path in (root, saved):
        text = screen("reserve-memory", path, "--system-reserved", "memory=1Gi")
        assert re.search(rf"kubelet-arg of \S*/etc/rancher/rke2/{edited}[ :]", text), text


@pytest.mark.parametrize("key", SIGNS)
def test_steps_that_enable_static_bring_the_draft_to_the_node(key: str, tmp_path: Path) -> None:
    root, draft = make_node(tmp_path, key), tmp_path / "draft.yaml"
    shutil.copy(root / CONFIG, draft)
    (root / CONFIG).write_text(draft.read_text().replace("Static", "None"))
    (root / "var/lib/kubelet/memory_manager_state").write_text(
        '{"policyName":"None","machineState":{},"checksum":4236770233}'
    )
    update = "Update the node's kubelet configuration"
    resets = {"talos": "Apply the machine", "bottlerocket": update, "upstream": update}

    assert ("drain" in str(report("reserve-memory", root)["notes"])) is (key in resets)
    for command in ("reserve-memory", "validate-checkpoint"):
        text = screen(command, "--root", root, "--kubelet-config", draft)
        assert resets.get(key, "Make the change in") in text
        assert ("kubectl drain" in text) is (key in resets)
        assert ("memoryManager.policy" in text) is key.startswith("gke")
        assert text.count("kubelet-config ConfigMap") == (key == "upstream")


@pytest.mark.parametrize("source", ["own file", "copy", "snapshot"])
@pytest.mark.parametrize(
    ("command", "settings"),
    [
        ("reserve-memory --system-reserved=memory=1Gi", ""),
        ("reserve-memory", "kubeReserved: {memory: 1Gi}\n"),
        ("validate-checkpoint", "kubeReserved: {memory: 1Gi}\n"),
    ],
)
def test_steps_that_edit_a_copy_bring_the_edit_to_the_node(
    command: str, settings: str, source: str, tmp_path: Path
) -> None:
    root = shutil.copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    file = root / CONFIG if source == "own file" else tmp_path / "draft.yaml"
    file.write_text((root / CONFIG).read_text() + settings)
    if source == "snapshot":
        memqos("snapshot", "--root", root, "--no-cgroups", tmp_path / "saved.tar")
        root = tmp_path / "saved.tar"

    text = screen(*command.split(), "--root", root, "--kubelet-config", file)

    assert "Start kubelet" in text
    assert ("including the changes above" in text) is (source != "own file")


def test_reservation_without_a_configuration_warns_of_the_reset(tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    (root / CONFIG).unlink()
    result = report("reserve-memory", root, "--system-reserved=memory=1Gi")
    assert "reset memory_manager_state" in str(result["notes"])


@pytest.mark.parametrize(
    ("flag", "cautions"),
    [("", 1), ("--config-dir=/etc/kubelet.d", 0), ("--topology-manager-scope=Pod", 0)],
)
def test_only_an_edit_of_the_main_file_warns_of_the_installer(
    flag: str, cautions: int, tmp_path: Path
) -> None:
    mistake = "topologyManagerScope: Pod\n"
    root = make_node(tmp_path, "upstream", mistake)
    unit = f"[Service]\nExecStart=/bin/kubelet --config=/{CONFIG} {flag}\n"
    files = {"systemd/system/kubelet.service": unit, "kubelet.d/50.conf": HEAD + mistake}
    write_files(root / "etc", files)

    for command in ("validate-checkpoint", "doctor"):
        text = screen(command, "--root", root)
        assert text.startswith("FAIL")
        assert text.count("kubelet-config ConfigMap") == cautions


def test_new_reservation_joins_the_drop_in_with_the_policy(tmp_path: Path) -> None:
    main, drop_in = tmp_path / "config.yaml", tmp_path / "static.conf"
    main.write_text(f"{HEAD}maxPods: 50")
    drop_in.write_text(f"{HEAD}memoryManagerPolicy: Static")
    files = (f"--kubelet-config={file}" for file in (main, drop_in))
    result = report("reserve-memory", *files, "--numa-node=0", "--kube-reserved=memory=1Gi")
    assert [step["place"] for step in result["advice"]["steps"]] == [str(drop_in)]


def test_supplied_kubelet_config_of_openshift_is_the_file_to_edit(tmp_path: Path) -> None:
    file = tmp_path / "pool.yaml"
    file.write_text("kind: KubeletConfig\nspec: {kubeletConfig: {systemReserved: {memory: 1Gi}}}")
    text = screen("reserve-memory", "--kubelet-config", file, "--numa-node", 0)
    assert f".spec.kubeletConfig of {file}" in text
    assert text.count("OpenShift will drain") == 1


@pytest.mark.parametrize(
    ("key", "pool", "options"),
    [
        (
            "openshift",
            "kind: KubeletConfig\nspec: {kubeletConfig: {%s, systemReserved: {memory: 300Mi}}}",
            "--system-reserved=memory=100Mi",
        ),
        (
            "eks",
            "kind: NodeConfig\nspec: {kubelet: {config: {%s, kubeReserved: {memory: 300Mi}}}}",
            "--config-dir=/etc/kubelet.d",
        ),
    ],
)
def test_pool_configuration_replaces_what_the_platform_generated_from_the_old_one(
    key: str, pool: str, options: str, tmp_path: Path
) -> None:
    root, file = make_node(tmp_path, key), tmp_path / "pool.yaml"
    generated = {
        "etc/systemd/system/kubelet.service": "[Service]\n"
        f"ExecStart=/bin/kubelet --config=/{CONFIG} {options}\n",
        "etc/kubelet.d/40-nodeadm.conf": f"{HEAD}kubeReserved: {{memory: 100Mi}}",
    }
    for name, text in generated.items():
        (root / name).parent.mkdir(parents=True)
        (root / name).write_text(text)
    file.write_text(pool % "memoryManagerPolicy: Static")

    result = report("reserve-memory", root, "--kubelet-config", file, "--numa-node=0")

    # 300Mi, and kubelet's default threshold of 100Mi.
    (step,) = (step for step in result["advice"]["steps"] if step.get("fields"))
    assert step["place"].endswith(str(file))
    assert step["fields"] == {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "400Mi"}}]}


@pytest.mark.parametrize(
    "setting", ["systemReserved: {memory: 500Mi}", "evictionHard: {memory.available: 500Mi}"]
)
def test_total_is_unknown_if_another_node_config_may_add_to_it(
    setting: str, tmp_path: Path
) -> None:
    root, file = make_node(tmp_path, "eks"), tmp_path / "pool.yaml"
    generated = {
        "etc/systemd/system/kubelet.service": "[Service]\n"
        f"ExecStart=/bin/kubelet --config=/{CONFIG} --config-dir=/etc/kubelet.d\n",
        "etc/kubelet.d/40-nodeadm.conf": HEAD + setting,
    }
    write_files(root, generated)
    pool = "kind: NodeConfig\nspec: {kubelet: {config: {kubeReserved: {memory: 1Gi}, %s}}}"
    arguments = ("reserve-memory", root, "--kubelet-config", file)

    file.write_text(pool % "memoryManagerPolicy: Static")
    assert memqos(*arguments).code == 3
    file.write_text(pool % f"memoryManagerPolicy: Static, {setting}")
    assert memqos(*arguments).code == 0


@pytest.mark.parametrize("key", ["openshift", "eks"])
def test_edit_for_a_platform_does_not_drop_the_policy_of_a_draft(key: str, tmp_path: Path) -> None:
    root, draft = make_node(tmp_path, key), tmp_path / "draft.yaml"
    arguments = ("reserve-memory", root, "--kubelet-config", draft, "--kube-reserved=memory=1Gi")
    shutil.copy(root / CONFIG, draft)
    assert "a new policy" not in screen(*arguments)
    (root / CONFIG).write_text(draft.read_text().replace("Static", "None"))
    assert "a new policy" in screen(*arguments)


def test_cluster_status_of_openshift_ignores_a_gate_and_names_the_place() -> None:
    node = NodeFacts(name="a", kubelet_version="v1.37.0", capacity_bytes=8 << 30)
    config = {
        "authentication": {"x509": {"clientCAFile": "/etc/kubernetes/kubelet-ca.crt"}},
        "featureGates": {"NodeMemoryReservationPolicy": True},  # from 1.38
        "systemReserved": {"memory": "1Gi"},
    }
    proposal = Proposal(patch={"memoryThrottlingFactor": 90})
    status = cluster_status([node], {"a": {"kubeletconfig": config}}, [], proposal=proposal)
    (finding,) = status.report.failures()
    assert finding.code == "factor-range"
    assert PLACES["openshift"] in finding.advice.edits[0].target


@pytest.mark.parametrize(
    ("file", "content"),
    [
        ("etc/rancher/k3s/config.yaml", "kubelet-arg: [max-pods=9]\n"),
        ("etc/rancher/rke2/config.yaml", "kubelet-arg: [max-pods=9]\n"),
        (
            "etc/systemd/system/k3s.service",
            "[Service]\nExecStart=/bin/k3s server --kubelet-arg=system-reserved=memory=2Gi\n",
        ),
    ],
)
def test_snapshot_names_the_file_with_kubelet_arg(file: str, content: str, tmp_path: Path) -> None:
    root, saved = make_node(tmp_path, "upstream"), tmp_path / "saved.tar"
    (root / CONFIG).unlink()
    (root / "etc/kubernetes/kubelet.conf").unlink()
    (root / file).parent.mkdir(parents=True, exist_ok=True)
    (root / file).write_text(content)
    memqos("snapshot", "--root", str(root), "--no-cgroups", str(saved))
    text = screen("reserve-memory", saved, "--system-reserved", "memory=1Gi")
    assert f"kubelet-arg of /{file}:" in text
    assert " system-reserved=memory=1Gi" in text


@pytest.mark.parametrize(
    "command", ["validate-checkpoint", "doctor", "plan-cgroups", "audit-cgroups"]
)
def test_rejected_setting_is_corrected_in_the_platform(command: str, tmp_path: Path) -> None:
    root = make_node(tmp_path, "eks", "memoryThrottlingFactor: 90\n")
    (root / "sys/fs/cgroup/kubepods").mkdir(parents=True)
    for name in ("cgroup.controllers", "kubepods/memory.min", "kubepods/memory.current"):
        (root / "sys/fs/cgroup" / name).write_text("0\n")
    findings = report(command, "--root", root)["findings"]
    (advice,) = (item["advice"] for item in findings if item["code"] == "factor-range")
    assert "NodeConfig" in advice["place"]
    assert advice["fields"] == {"memoryThrottlingFactor": 0.9}


@pytest.mark.parametrize(
    ("cgroups", "kernel", "place"),
    [
        (["init", "podruntime", "system"], "6.18.1", PLACES["talos"]),
        ([], "6.18.1-talos", PLACES["talos"]),
        (["system"], "6.18.1", CONFIG),
    ],
)
def test_audit_recognizes_talos_by_its_cgroups_or_its_node_object(
    cgroups: list[str], kernel: str, place: str, tmp_path: Path
) -> None:
    status = {"capacity": {"memory": "4Gi"}, "nodeInfo": {"kernelVersion": kernel}}
    files = {
        CONFIG: f"{HEAD}memoryThrottlingFactor: 90\n",
        "node.json": json.dumps({"kind": "Node", "metadata": {"name": "a"}, "status": status}),
        "sys/fs/cgroup/cgroup.controllers": "memory\n",
        **{f"sys/fs/cgroup/{name}/memory.min": "0\n" for name in ("kubepods", *cgroups)},
    }
    write_files(tmp_path, files)

    findings = report("audit-cgroups", tmp_path, "--node-file", tmp_path / "node.json")["findings"]

    (advice,) = (item["advice"] for item in findings if item["code"] == "factor-range")
    assert place in advice["place"]


@pytest.mark.parametrize(
    ("key", "minor", "is_offered"),
    [
        ("bottlerocket", 36, False),
        ("bottlerocket", 37, True),
        ("gke", 37, False),
        ("eks", 36, True),
    ],
)
def test_pool_gets_no_edit_of_a_field_that_its_platform_lacks(
    key: str, minor: int, is_offered: bool, tmp_path: Path
) -> None:
    root, pool = make_node(tmp_path, key), tmp_path / "cluster.yaml"
    (root / "memqos/kubelet-release").write_text(f"Kubernetes v1.{minor}.0\n")
    (root / "var/lib/kubelet/memory_manager_state").unlink()
    pool.write_text(
        "apiVersion: eksctl.io/v1alpha5\nkind: ClusterConfig\n"
        "nodeGroups: [{name: a, kubeletExtraConfig: {memoryThrottlingFactor: 90}}]\n"
    )

    findings = report("validate-checkpoint", "--root", root, "--kubelet-config", pool)["findings"]

    (advice,) = (item["advice"] for item in findings if item["code"] == "factor-range")
    assert ("memoryThrottlingFactor" in (advice["fields"] or {})) is is_offered
    assert ("does not offer memoryThrottlingFactor" in str(advice)) is not is_offered


@pytest.mark.parametrize(
    ("main", "place"), [({}, "flags"), ({"main.yaml": HEAD}, "KubeletConfiguration")]
)
def test_new_field_is_a_flag_if_k3s_has_no_kubelet_file(
    main: dict[str, str], place: str, tmp_path: Path
) -> None:
    files = {
        **main,
        "extra.yaml": "kubelet-arg: [memory-manager-policy=Static, system-reserved=memory=1Gi]",
    }
    write_files(tmp_path, files)

    result = report("plan-cgroups", *(f"--kubelet-config={tmp_path / name}" for name in files))

    (advice,) = (item["advice"] for item in result["findings"])
    assert place in advice["place"]
    assert "reservedMemory" in advice["fields"]


@pytest.mark.parametrize("key", ["openshift", "upstream"])
@pytest.mark.parametrize("flag", ["", "--reserved-memory=0:memory=1Gi"])
def test_plan_of_a_node_splits_reserved_memory_across_its_numa_nodes(
    key: str, flag: str, tmp_path: Path
) -> None:
    root = make_node(tmp_path, key, "reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}]\n")
    files = {
        "etc/systemd/system/kubelet.service": "[Service]\n"
        f"ExecStart=/bin/kubelet --config=/{CONFIG} {flag}\n",
        "sys/fs/cgroup/cgroup.controllers": "memory\n",
        "sys/fs/cgroup/kubepods/memory.current": "0\n",
    }
    write_files(root, files)

    findings = report("plan-cgroups", "--root", root)["findings"]

    (advice,) = (item["advice"] for item in findings if item["code"] == "reserved-memory-invalid")
    assert PLACES.get(key, "flags" if flag else CONFIG) in advice["place"]
    assert advice["fields"]["reservedMemory"] == [  # as in the node's checkpoint
        {"numaNode": node, "limits": {"memory": "150Mi"}} for node in (0, 1)
    ]


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
@pytest.mark.parametrize(
    ("version", "gate", "errors"),
    [
        ("1.31", "Example: false", 0),
        ("1.34", "MemoryQos: true", 0),
        ("1.34", "MemoryManagerDriftTolerance: true", 0),
        ("1.34", "NodeMemoryReservationPolicy: true", 0),
        ("1.34", "NodeSwap: false", 1),
        ("1.38", "NodeMemoryReservationPolicy: true, MemoryQoS: false", 1),
    ],
)
def test_openshift_rejects_only_known_gates(
    command: str, version: str, gate: str, errors: int, tmp_path: Path
) -> None:
    file = tmp_path / "kubelet.yaml"
    file.write_text(f"{HEAD}{OPENSHIFT_CA}featureGates: {{GatewayAPI: true, {gate}}}\n")
    result = report(command, "--kubelet-config", file, "--kubelet-version", version)
    assert result["status"] == ("FAIL" if errors else "OK")
    assert [item["code"] for item in result["findings"]].count("gate-invalid") == errors
    assert "GatewayAPI" not in str(result)


@pytest.mark.parametrize(
    ("key", "is_advised", "is_provisioned"),
    [
        ("openshift", False, False),
        ("bottlerocket", False, False),
        ("gke-cos", True, True),
        ("gke", True, False),
        ("eks", True, False),
    ],
)
def test_boot_service_follows_the_platform(
    key: str, is_advised: bool, is_provisioned: bool, tmp_path: Path
) -> None:
    healthy = screen("doctor", make_node(tmp_path / "a", key))
    drifted = make_node(tmp_path / "b", key, base="nodes/drifted")
    assert ("stays-down" in healthy) is (key != "openshift")
    for text in (healthy, screen("validate-checkpoint", "--root", drifted)):
        assert ("--print-unit" in text, "provisioning" in text) == (is_advised, is_provisioned)
        assert ("set up new nodes" in text) is (key in ("eks", "gke"))


def test_bottlerocket_does_not_restart_kubelet_with_the_old_checkpoint(tmp_path: Path) -> None:
    """A changed setting runs 'systemctl try-restart', which leaves a stopped kubelet alone."""
    root = make_node(tmp_path, "bottlerocket")
    text = screen("reserve-memory", root, "--system-reserved", "memory=1Gi")
    assert text.index("Stop kubelet") < text.index("settings.kubernetes") < text.index(" mv ")


@pytest.mark.parametrize(
    ("key", "setting"),
    [
        ("openshift", "autoSizingReserved"),
        ("eks", "Set kubeReserved"),
        ("bottlerocket", "Set kubeReserved"),
        ("bottlerocket", "enabled = false"),
    ],
)
def test_reservation_names_what_would_change_its_total(
    key: str, setting: str, tmp_path: Path
) -> None:
    text = screen("reserve-memory", make_node(tmp_path, key), "--system-reserved", "memory=1Gi")
    assert text.count(setting) == 1


@pytest.mark.parametrize("key", ["gke", "bottlerocket"])
@pytest.mark.parametrize("setting", ["featureGates: {Nope: true}", "qosReserved: {cpu: 5%}"])
def test_setting_that_is_not_offered_gets_no_rollout(
    key: str, setting: str, tmp_path: Path
) -> None:
    root = make_node(tmp_path, key, f"{setting}\n")
    advice = report("validate-checkpoint", "--root", root)["findings"][0]["advice"]
    assert f"does not offer {setting.partition(':')[0]}" in advice["explanation"]
    assert (advice["steps"], advice["sideEffects"]) == ([], [])


@pytest.mark.parametrize("command", ["reserve-memory", "validate-checkpoint"])
def test_static_without_reserved_memory_names_the_setting_of_gke(
    command: str, tmp_path: Path
) -> None:
    root, draft = make_node(tmp_path, "gke"), tmp_path / "draft.yaml"
    draft.write_text(f"{HEAD}memoryManagerPolicy: Static\nkubeReserved: {{memory: 1Gi}}")
    assert "memoryManager.policy" in screen(command, "--root", root, "--kubelet-config", draft)


def test_total_of_gke_is_not_advised_for_another_split(tmp_path: Path) -> None:
    text = screen("reserve-memory", make_node(tmp_path, "gke"), "--numa-node", 1)
    assert "does not offer reservedMemory" in text
    assert "memoryReservedMib" not in text


def test_gates_do_not_belong_in_a_kubelet_config_of_openshift(tmp_path: Path) -> None:
    file = tmp_path / "pool.yaml"
    settings = "memoryReservationPolicy: Hard, featureGates: {MemoryQoS: true}"
    file.write_text(f"kind: KubeletConfig\nspec: {{kubeletConfig: {{{settings}}}}}")
    result = report("validate-checkpoint", "--kubelet-config", file, "--kubelet-version", "1.38")
    assert "FeatureGate object" in result["findings"][0]["advice"]["place"]
    assert "FeatureGate object" in str(result["notes"])


def running_node(directory: Path, key: str, settings: str) -> Path:
    """Return a node of unknown version whose daemons use 1Gi."""
    root = make_node(directory, key)
    (root / "memqos/kubelet-release").unlink()
    (root / "var/lib/kubelet/memory_manager_state").unlink()
    (root / CONFIG).write_text(HEAD + settings)
    (root / "memqos/kubelet-running").write_text("true")
    (root / "memqos/kubelet-age").write_text("3600")
    for name, size in (("", 1 << 30), ("kubepods", 0), ("system.slice", 1 << 30)):
        cgroup = root / "sys/fs/cgroup" / name
        cgroup.mkdir(parents=True, exist_ok=True)
        (cgroup / "cgroup.controllers").write_text("memory\n")
        (cgroup / "memory.min").write_text("0\n")
        (cgroup / "memory.current").write_text(f"{size}\n")
        (cgroup / "memory.stat").write_text(f"anon {size}\nfile 0\ninactive_file 0\n")
    (root / "sys/fs/cgroup/memory.current").unlink()  # The root cgroup has neither.
    (root / "sys/fs/cgroup/memory.min").unlink()
    return root


@pytest.mark.parametrize("command", ["validate-checkpoint", "audit-cgroups"])
@pytest.mark.parametrize(
    ("key", "gates", "status"),
    [
        ("openshift", "DynamicResourceAllocation: false", "UNKNOWN"),  # locked since 1.35
        ("openshift", "NodeSwap: false", "UNKNOWN"),  # locked since 1.34
        ("openshift", "UserNamespacesSupport: false", "UNKNOWN"),  # a dependency since 1.35
        # OpenShift 4.20 sets both, and 1.38 locks the second.
        ("openshift", "NodeSwap: false, TranslateStreamCloseWebsocketRequests: false", "UNKNOWN"),
        ("gke", "MemoryQoSS: true", "FAIL"),
    ],
)
def test_running_kubelet_does_not_excuse_gates_that_may_be_newer_than_it(
    command: str, key: str, gates: str, status: str, tmp_path: Path
) -> None:
    root = running_node(tmp_path, key, f"featureGates: {{{gates}}}\n")
    assert report(command, "--root", root)["status"] == status
    assert report(command, "--root", root, "--kubelet-version", "1.35")["status"] == "FAIL"


def test_doctor_does_not_ask_for_the_configuration_that_was_supplied(tmp_path: Path) -> None:
    root, file = running_node(tmp_path, "openshift", ""), tmp_path / "new.yaml"
    file.write_text(f"{HEAD}featureGates: {{DynamicResourceAllocation: false}}\n")
    text = screen("doctor", root, "--kubelet-config", file)
    assert text.startswith("UNKNOWN")
    assert "--kubelet-version" in text
    assert "pass --kubelet-config" not in text


@pytest.mark.parametrize("command", ["reserve-memory", "validate-checkpoint"])
@pytest.mark.parametrize(
    ("key", "setting", "place"),
    [
        ("openshift", "systemReserved", "JSON in the kubeletconfig.experimental"),
        ("eks", "kubeReserved", "spec.kubelet.config"),
        ("bottlerocket", "kubeReserved", "settings.kubernetes"),
    ],
)
def test_reserved_memory_comes_with_the_reservation_that_the_platform_sizes(
    command: str, key: str, setting: str, place: str, tmp_path: Path
) -> None:
    value = f'{setting}: {{"cpu": "90m", "memory": "700Mi"}}'
    root = running_node(tmp_path, key, f"memoryManagerPolicy: Static\n{value}\n")
    text = screen(command, "--root", root)
    toml = 'kube-reserved = {"cpu" = "90m", "memory" = "700Mi"} memory-manager-reserved-memory = {'
    assert (toml if key == "bottlerocket" else f"{value} reservedMemory: [") in text
    assert place in text


def test_larger_reservation_keeps_the_cpu_that_openshift_sized(tmp_path: Path) -> None:
    root = running_node(tmp_path, "openshift", "systemReserved: {cpu: 820m, memory: 9Mi}\n")
    assert '{"cpu": "820m", "memory": "SIZE"}' in screen("doctor", root)


def test_larger_reservation_names_the_flag_that_overrides_the_field(tmp_path: Path) -> None:
    root = running_node(tmp_path, "eks", "")
    assert "systemReserved in spec.kubelet.config" in screen("doctor", root)
    unit = root / "etc/systemd/system/kubelet.service"
    unit.parent.mkdir(parents=True, exist_ok=True)
    unit.write_text(
        f"[Service]\nExecStart=/bin/kubelet --config=/{CONFIG} --system-reserved=memory=9Mi\n"
    )
    assert "--system-reserved flag in spec.kubelet.flags" in screen("doctor", root)


def test_percentage_still_warns_on_openshift(tmp_path: Path) -> None:
    root = make_node(tmp_path, "openshift")
    (root / "var/lib/kubelet/memory_manager_state").unlink()
    (root / "proc/meminfo").write_text("MemTotal: 2097152 kB\n")
    (root / CONFIG).write_text(
        f"{HEAD}memoryManagerPolicy: Static\nevictionHard: {{memory.available: 25%}}\n"
        "reservedMemory: [{numaNode: 0, limits: {memory: 512Mi}}]\n"
    )
    (finding,) = report("validate-checkpoint", "--root", root)["findings"]
    assert finding["code"] == "stays-down"
    assert PLACES["openshift"] in finding["advice"]["place"]
    assert "memqos-rebaseline" not in str(finding)


def test_more_rejected_gates_read_no_more_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    roots: list[str] = []
    read = Host.read

    def record(host: Host, path: str, **options: Any) -> bytes:
        roots.append(host.root)
        return read(host, path, **options)

    monkeypatch.setattr(Host, "read", record)
    one = make_node(tmp_path / "a", "upstream", "featureGates: {A: true}\n")
    three = make_node(tmp_path / "b", "upstream", "featureGates: {A: true, B: true, C: true}\n")
    assert len(report("validate-checkpoint", "--root", one)["findings"]) == 1
    assert len(report("validate-checkpoint", "--root", three)["findings"]) == 3
    assert roots.count(str(one)) == roots.count(str(three)) > 0


@pytest.mark.parametrize("command", [("plan-cgroups",), ("audit-cgroups", "-f")])
@pytest.mark.parametrize(
    ("version", "is_offered"), [("1.36", False), ("1.37", True), ("1.38", True)]
)
def test_bottlerocket_offers_the_reservation_policy_as_an_alternative_since_1_37(
    command: tuple[str, ...], version: str, is_offered: bool, tmp_path: Path
) -> None:
    case, config = CASES / "plan-cgroups/bottlerocket-offers-memory-qos", tmp_path / "config.yaml"
    config.write_text((case / "next.yaml").read_text() + "featureGates: {MemoryQoS: true}\n")

    findings = report(
        *(*command, case / "pods.json", "--root", case / "node.tar.gz"),
        *("--kubelet-config", config, "--kubelet-version", version),
    )["findings"]

    (advice,) = (str(item["advice"]) for item in findings if item["code"] == "min-equals-max")
    assert ("memory-reservation-policy" in advice) is is_offered
    assert "gate" not in advice  # Soft needs one, which Bottlerocket cannot enable.


@pytest.mark.parametrize("root_dir", ["var/lib/k0s/kubelet", "var/lib/kubelet"])
def test_snapshot_of_k0s_clears_the_reserved_cgroup_in_the_worker_profile(
    tmp_path: Path, root_dir: str
) -> None:
    root, saved = tmp_path / "node", tmp_path / "saved"
    case = CASES / "validate-checkpoint/k0s-keeps-its-reserved-cgroup"
    root.mkdir()
    subprocess.run(["tar", "-xf", case / "node.tar.gz", "-C", root], check=True)
    os.renames(root / "var/lib/kubelet", root / root_dir)
    unit = f"[Service]\nExecStart=/bin/k0s worker --kubelet-root-dir=/{root_dir}\n"
    (root / "etc/systemd/system/k0sworker.service").write_text(unit)
    memqos("snapshot", "--root", root, "--no-cgroups", saved)

    text = screen("validate-checkpoint", "--root", saved)

    assert "worker profile" in text
    assert 'kubeReservedCgroup: ""' in text
