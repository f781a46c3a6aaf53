"""Tests that every node command reads kubelet's configuration and version in the same way."""

import json
import shutil
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from memqos.adapters import plan
from memqos.adapters.fs.host import Host
from memqos.adapters.node import audit
from memqos.adapters.node.kubelet import config as kubelet_config
from memqos.adapters.node.kubelet import config_layers
from memqos.kubelet.config import KubeletConfig, same_settings
from memqos.memory_manager.startup import reading
from memqos.reporting.rules.kubelet import CONFIG_DIR_MISSING
from memqos.triage import node_audit
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_manager.nodes import HEAD, configure, resize, write_files


NODE = CASES / "audit-cgroups/capacity-contradicts-node/node"
CONFIG = "var/lib/kubelet/config.yaml"
VERSION = "memqos/kubelet-release"
UNIT = "etc/systemd/system/kubelet.service"
START = "[Service]\nExecStart=/usr/bin/kubelet"
FILE = f"{HEAD}systemReserved: {{memory: 1Gi}}\nkubeReserved: {{memory: 1Mi}}\n"
NEW_FILE = FILE.replace("1Gi", "2Gi")
DROP_IN = f"{HEAD}kubeReserved: {{memory: 512Mi}}\n"
FLAG = "kube-reserved=memory=512Mi"
K3S_DROP_INS = "var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
#: Each node has 1Gi of systemReserved, and overrides kubeReserved with 512Mi.
NODES = {
    "kubeadm": {CONFIG: FILE, "etc/default/kubelet": f"KUBELET_EXTRA_ARGS=--{FLAG}\n"},
    "k3s": {
        "etc/rancher/k3s/config.yaml": f"kubelet-arg: [config=/etc/config.yaml, {FLAG}]\n",
        "etc/config.yaml": FILE,
        f"{K3S_DROP_INS}/00-k3s-defaults.conf": f"{HEAD}systemReserved: {{memory: 9Gi}}\n",
    },
    "flags only": {UNIT: f"{START} --{FLAG}\n"},
    "drop-ins": {
        UNIT: f"{START} --config=/{CONFIG} --config-dir=/etc/k.d\n",
        CONFIG: FILE,
        "etc/k.d/10.conf": DROP_IN,
    },
}


def make_node(directory: Path, files: dict[str, str]) -> Path:
    root = shutil.copytree(NODE, directory / "node")
    (root / CONFIG).unlink()
    write_files(root, files)
    return root


def readings(*options: str | Path) -> dict[str, tuple[KubeletConfig, int | None]]:
    """Run each command, and return the configuration and version that its checks receive."""

    def spy(module: Any, name: str) -> Any:
        return patch.object(module, name, wraps=getattr(module, name))

    found = {}
    commands = "doctor audit-cgroups validate-checkpoint reserve-memory"
    for command in (*commands.split(), "plan-cgroups"):
        with (
            spy(reading, "choose_version") as startup,
            spy(node_audit, "draft_audit") as cgroups,
            spy(plan, "plan_targets") as targets,
        ):
            memqos(command, *options)
        if startup.called:
            (inputs,) = startup.call_args.args
            found[f"{command} startup"] = inputs.config, inputs.kubelet_version
        for call in (cgroups, targets):
            if call.called:
                config, node = call.call_args.args[call is cgroups :][:2]
                found[f"{command} cgroups"] = config, node.minor_version
    return found


@pytest.mark.sweep
@pytest.mark.parametrize("replaces_file", [False, True], ids=["own", "--kubelet-config"])
@pytest.mark.parametrize("is_snapshot", [False, True], ids=["root", "snapshot"])
@pytest.mark.parametrize("name", NODES)
def test_commands_get_the_same_configuration_and_version(
    name: str, tmp_path: Path, *, is_snapshot: bool, replaces_file: bool
) -> None:
    root = make_node(tmp_path, NODES[name])
    if is_snapshot:
        memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "node.tar")
        root = tmp_path / "node.tar"
    (tmp_path / "config.yaml.new").write_text(NEW_FILE)
    options = ["--kubelet-config", str(tmp_path / "config.yaml.new")] if replaces_file else []

    found = readings("--root", root, *options)

    if name == "k3s" and is_snapshot and replaces_file:
        # The snapshot does not show that k3s names a main file, so every command refuses one.
        assert not any(config for config, _ in found.values())
        return
    config, version = found["doctor startup"]
    assert [minor for _, minor in found.values()] == [version] * 6
    assert all(same_settings(other, config) for other, _ in found.values())
    assert (version, config.kube_reserved) == (35, {"memory": "512Mi"})
    own = None if name == "flags only" else "1Gi"
    assert config.system_reserved.get("memory") == ("2Gi" if replaces_file else own)
    assert config.fail_swap_on is (name != "k3s")
    assert config.source.flag_fields == (set() if name == "drop-ins" else {"kubeReserved"})


def test_doctor_reads_the_version_and_each_configuration_once() -> None:
    with (
        patch.object(kubelet_config, "read_kubelet_version", return_value=None) as version,
        patch.object(config_layers, "find_node_config", return_value=None) as config,
    ):
        memqos("doctor", NODE)

    assert (version.call_count, config.call_count) == (1, 2)  # the next start, and the audit


@pytest.mark.parametrize("node", ["kubeadm", "drop-ins"])
@pytest.mark.parametrize(
    "files",
    [
        {"configz": '{"kubeletconfig": {"kubeReserved": {"memory": "1Mi"}}}'},
        {"command": f"kubelet --config=/{CONFIG}", "main.yaml": FILE},
    ],
)
def test_complete_configuration_replaces_the_flags_and_drop_ins_of_the_node(
    node: str, files: dict[str, str], tmp_path: Path
) -> None:
    host = Host(make_node(tmp_path, NODES[node]))
    write_files(tmp_path, files)

    config = kubelet_config.KubeletReader(host, [tmp_path / name for name in files]).config

    assert config is not None
    assert config.kube_reserved == {"memory": "1Mi"}


def drifted_node(directory: Path, *, is_repaired: bool) -> Path:
    root = shutil.copytree(EXAMPLES / "nodes/drifted", directory / "node")
    if is_repaired:
        assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0
    return root


def test_static_policy_from_a_flag_needs_no_drain(tmp_path: Path) -> None:
    root = drifted_node(tmp_path, is_repaired=True)
    configure(root, {"memoryManagerPolicy": "None"})
    write_files(root, {"etc/default/kubelet": "KUBELET_EXTRA_ARGS=--memory-manager-policy=Static"})

    result = memqos("validate-checkpoint", "--root", root, "--kubelet-config", root / CONFIG)

    assert result.code == 0


def test_fix_for_a_replaced_file_names_the_drop_in_that_decides(tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["drop-ins"])
    write_files(root, {"etc/k.d/20.conf": f"{HEAD}memoryManagerPolicy: Statik\n"})

    arguments = ("--root", root, "--kubelet-config", root / CONFIG, "-o", "json")
    finding, *_ = memqos("validate-checkpoint", *arguments).json["findings"]

    assert finding["code"] == "manager-policy-invalid"
    places = [step["place"] for step in finding["advice"]["steps"] if step["place"]]
    assert str(root / "etc/k.d/20.conf") in places


@pytest.mark.parametrize("command", ["validate-checkpoint", "doctor", "plan-cgroups"])
def test_missing_drop_in_directory_is_a_verdict_only_if_seen_on_the_node_itself(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = make_node(tmp_path, NODES["drop-ins"])
    shutil.rmtree(root / "etc/k.d")
    memqos("snapshot", "--root", root, "--allow-incomplete", tmp_path / "node.tar")

    for copy in (root, tmp_path / "node.tar"):
        assert memqos(command, "--root", copy, "-o", "json").json["status"] == "UNKNOWN"

    monkeypatch.setattr(Host, "resolve", lambda _host, path: str(root / path))
    memqos("snapshot", "--allow-incomplete", tmp_path / "own.tar")
    for node in ("/", tmp_path / "own.tar"):
        document = memqos(command, "--root", node, "--kubelet-version", "1.35", "-o", "json").json
        assert document["status"] == "FAIL"
        assert document["findings"][0]["code"] == "config-dir-missing"
    assert document["findings"][0]["advice"]["explanation"] == CONFIG_DIR_MISSING.fix.replace(
        "`", ""
    )


def test_node_with_unseen_drop_ins_is_repaired_and_monitored_but_never_ok(tmp_path: Path) -> None:
    root = drifted_node(tmp_path, is_repaired=False)
    configure(root, {"memoryManagerPolicy": "None"})  # a drop-in sets Static
    flags = "KUBELET_KUBEADM_ARGS=--config-dir=/etc/k.d"
    write_files(root, {"var/lib/kubelet/kubeadm-flags.env": flags})
    validate = ("validate-checkpoint", "--root", root)

    assert memqos(*validate, "-o", "json").json["reason"] == "total-differs"
    assert "\nmemqos_kubelet_starts 0" in memqos(*validate, "-o", "prometheus").out
    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0

    document = memqos(*validate, "-o", "json").json
    assert (document["status"], document["kubeletStarts"]) == ("UNKNOWN", None)
    assert 'reason="drop-ins-not-found"' in memqos(*validate, "-o", "prometheus").out
    assert memqos(*validate, "--kubelet-config", root / CONFIG).code == 3
    assert memqos("reserve-memory", "--root", root).code == 3


def test_cgroups_are_audited_without_the_drop_ins(tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["drop-ins"])
    shutil.rmtree(root / "etc/k.d")
    host = Host(root)

    auditor = audit.prepare_audit(host, kubelet_config.KubeletReader(host))

    assert auditor.audit_for_metrics().report.is_conclusive
    assert [note.needs for note in auditor.audit().report.unchecked] == ["drop-ins"]


def test_k3s_creates_its_own_drop_in_directory(tmp_path: Path) -> None:
    files = {"etc/rancher/k3s/config.yaml": f"kubelet-arg: [config-dir=/{K3S_DROP_INS}]\n"}

    assert memqos("validate-checkpoint", "--root", make_node(tmp_path, files)).code == 0


def test_node_without_a_configuration_is_repaired_but_never_ok(tmp_path: Path) -> None:
    root = drifted_node(tmp_path, is_repaired=False)
    (root / CONFIG).unlink()

    assert memqos("validate-checkpoint", "--root", root).code == 1
    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0
    assert memqos("validate-checkpoint", "--root", root).code == 3
    assert memqos("doctor", root, "-o", "json").json["areas"][0]["status"] == "UNKNOWN"
    metrics = memqos("validate-checkpoint", "--root", root, "-o", "prometheus").out
    assert "memqos_kubelet_starts" not in metrics
    assert "memqos_numa_node_memory_drift_bytes" in metrics


@pytest.mark.usefixtures("workstation")
def test_checkpoint_and_machine_alone_claim_only_their_comparison(tmp_path: Path) -> None:
    node = CASES / "validate-checkpoint/default-decides-verdict/node"
    hugepages = [{"page_size": 2048, "num_pages": 0}]
    topology = [{"node_id": 0, "memory": 16 << 30, "hugepages": hugepages}]
    machine = {"memory_capacity": 16 << 30, "topology": topology}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    checkpoint = node / "var/lib/kubelet/memory_manager_state"

    result = memqos("validate-checkpoint", checkpoint, "--machine-info", tmp_path / "machine.json")

    assert result.out.startswith("OK: The checkpoint matches the memory")


@pytest.mark.parametrize("has_unit", [False, True])
def test_reset_starts_with_a_check_of_flags_that_were_not_seen(
    tmp_path: Path, *, has_unit: bool
) -> None:
    root = drifted_node(tmp_path, is_repaired=True)
    configure(root, {"memoryManagerPolicy": "None"})
    write_files(root, {UNIT: f"{START} --config=/{CONFIG}\n"} if has_unit else {})
    memqos("snapshot", "--root", root, tmp_path / "node.tar")

    for source in (root, tmp_path / "node.tar"):
        (finding,) = memqos("validate-checkpoint", "--root", source, "-o", "json").json["findings"]
        first = finding["advice"]["steps"][0]["description"]
        assert first.startswith("Drain" if has_unit else "Check kubelet's flags")


#: kubelet 1.34 has this gate, and 1.37 does not.
OLD_GATE = {"featureGates": {"SizeMemoryBackedVolumes": True}}


@pytest.mark.parametrize(
    "command",
    ["doctor", "audit-cgroups", "validate-checkpoint", "plan-cgroups"],
)
@pytest.mark.parametrize(
    ("fields", "status"), [(OLD_GATE, "UNKNOWN"), ({"memoryThrottlingFactor": 90}, "FAIL")]
)
def test_refusal_on_a_node_of_unknown_version_must_hold_for_every_version(
    command: str, fields: dict[str, Any], status: str, tmp_path: Path
) -> None:
    root = make_node(tmp_path, {CONFIG: FILE})
    (root / VERSION).unlink()
    configure(root, fields)

    assert memqos(command, "--root", root, "-o", "json").json["status"] == status


def test_metrics_have_no_verdict_while_the_version_is_uncertain(tmp_path: Path) -> None:
    root = make_node(tmp_path, {CONFIG: FILE})
    (root / VERSION).unlink()
    configure(root, OLD_GATE)

    metrics = memqos("validate-checkpoint", "--root", root, "-o", "prometheus").out

    assert 'reason="kubelet-version-unknown"' in metrics
    assert "\nmemqos_kubelet_starts " not in metrics


def test_reservation_names_the_version_that_it_assumes(tmp_path: Path) -> None:
    root = make_node(tmp_path, {CONFIG: FILE})
    (root / VERSION).unlink()
    configure(root, OLD_GATE)

    notes = memqos("reserve-memory", "--root", root, "-o", "json").json["notes"]

    assert "kubelet-version" in [note["needs"] for note in notes]


def test_drift_is_found_although_the_version_is_uncertain(tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "node")
    (root / VERSION).unlink()
    configure(root, OLD_GATE)
    resize(root, -1)

    document = memqos("validate-checkpoint", "--root", root, "-o", "json").json

    assert (document["status"], document["reason"]) == ("FAIL", "total-differs")


OLD_CONFIG = json.dumps(
    {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", **OLD_GATE}
)
NEW_POLICY = "apiVersion: v1alpha1\nkind: OOMConfig\nstrictCgroupClassOrdering: true"


@pytest.mark.parametrize(
    ("command", "text", "option", "version"),
    [
        ("plan-cgroups --kubelet-config", OLD_CONFIG, "kubelet", "1.37"),
        ("validate-checkpoint --kubelet-config", OLD_CONFIG, "kubelet", "1.37"),
        ("list-killable --protect */*", (EXAMPLES / "ci/pods.yaml").read_text(), "talos", "1.15"),
        ("check-oom-config", NEW_POLICY, "talos", "1.15"),
    ],
    ids=["plan", "validate", "killable", "oom-config"],
)
@pytest.mark.usefixtures("workstation")
def test_heading_names_an_assumed_version_that_decides(
    command: str, text: str, option: str, version: str
) -> None:
    def heading(*options: str) -> str:
        result = memqos(*command.split(), "-", *options, stdin=text.encode())
        return " ".join(result.out.partition("\n\n")[0].lower().split())

    assert f"assumes {option} {version}" in heading()
    assert f"assumes {option} {version}" not in heading(f"--{option}-version", version)
