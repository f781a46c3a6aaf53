"""Tests that ``memqos validate-checkpoint`` combines flags, files and drop-ins as kubelet does."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos.memory_manager.policy.config import placeholder_machine
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from tests.support.commands.fixes import other_failures
from tests.support.commands.program import CommandResult, memqos
from tests.support.memory_manager.nodes import (
    ACTIVE_SWAP,
    FRACTION,
    HEAD,
    KUBELET,
    STATIC,
    STRICT,
    configure,
    copy_node,
    validate,
    write_files,
)


#: The reservation of the admission case, for a kubelet without an eviction threshold.
NO_THRESHOLD = FRACTION.replace("1436Mi", "1124Mi").replace("1.5Gi", "1124Mi")


@pytest.mark.parametrize("file", ["etc/default/kubelet", f"{KUBELET}/kubeadm-flags.env"])
def test_flags_in_an_environment_file_override_any_configuration_file(
    file: str, tmp_path: Path
) -> None:
    root = copy_node("cpu-state", tmp_path, cpuManagerPolicy=None)
    write_files(root, {"sys/devices/system/cpu/online": "0-3\n", "proc/swaps": ACTIVE_SWAP})
    assert len(other_failures(validate(root).json)) == 1  # Without flags, swap is unknown.

    write_files(
        root, {file: 'KUBELET_EXTRA_ARGS="--fail-swap-on=false --cpu-manager-policy=static"\n'}
    )
    config = root / KUBELET / "config.yaml"
    assert validate(root).code == 0
    assert memqos("validate-checkpoint", "--root", root, "--kubelet-config", config).code == 0


def rancher_files(name: str, argument: str) -> dict[str, str]:
    drop_ins = f"var/lib/rancher/{name}/agent/etc/kubelet.conf.d"
    is_directory = argument.startswith("config-dir")
    stale_copy = "20-cli-config-dir/a.conf" if is_directory else "10-cli-config.conf"
    return {
        f"etc/rancher/{name}/config.yaml": f"kubelet-arg: [{argument}]\n",
        "etc/own/a.conf": NO_THRESHOLD,
        f"{drop_ins}/00-{name}-defaults.conf": HEAD + "evictionHard: {nodefs.available: 5%}\n",
        f"{drop_ins}/{stale_copy}": FRACTION,
    }


UNIT_PATH = "etc/systemd/system/kubelet.service"
UNIT = "[Service]\nExecStart=/bin/kubelet --fail-swap-on=false --memory-manager-policy=Static"
RESERVATION_FLAGS = "--system-reserved=memory=1124Mi --reserved-memory=0:memory=1124Mi"


@pytest.mark.parametrize(
    "files",
    [
        rancher_files("k3s", "config=/etc/own/a.conf"),
        rancher_files("rke2", "config-dir=/etc/own"),
        {"run/k0s/kubelet/config.yaml": NO_THRESHOLD + "evictionHard: {}\nfailSwapOn: false\n"},
        {
            "var/snap/microk8s/current/args/kubelet": "--fail-swap-on=false\n"
            "--memory-manager-policy=Static\n"
            f'--eviction-hard="nodefs.available<1Gi"\n{RESERVATION_FLAGS}\n'
        },
        # kubelet 1.34.3 applies its default eviction thresholds only with --config.
        {UNIT_PATH: f"{UNIT} {RESERVATION_FLAGS}\n"},
        {UNIT_PATH: f"{UNIT} --config-dir=/etc/own\n", "etc/own/a.conf": NO_THRESHOLD},
    ],
    ids=["k3s", "rke2", "k0s", "microk8s", "flags-only", "drop-ins-only"],
)
def test_healthy_node_with_swap_passes_in_each_layout(
    files: dict[str, str], tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path)
    for name in ("config.yaml", "cpu_manager_state"):
        (root / KUBELET / name).unlink()
    write_files(root, files | {"proc/swaps": ACTIVE_SWAP})
    memqos("snapshot", "--root", root, tmp_path / "node.tar")
    for result in (validate(root), validate(tmp_path / "node.tar")):
        assert (result.code, result.json["reason"]) == (0, "equal")
        assert not any(note["needs"] for note in result.json["notes"])


def test_fix_for_a_running_rke2_avoids_its_generated_files(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    process = {
        "proc/7/comm": "kubelet\n",
        "proc/7/cmdline": "kubelet\0--config-dir=/var/lib/rancher/rke2/agent/etc/kubelet.conf.d\0",
        "proc/7/status": "Uid: 0 0 0 0\nNSpid: 7\n",
        "proc/7/cgroup": "0::/system.slice/rke2-agent.service\n",
    }
    write_files(root, rancher_files("rke2", "v=2") | process)
    result = memqos("validate-checkpoint", "--root", root)
    assert re.search(
        r"Set in kubelet-arg of\s+\S+/etc/rancher/rke2/config.yaml\s[^:]+:\s+reserved-memory=",
        result.out,
    )


@pytest.mark.parametrize(
    ("case", "fields", "setting"),
    [
        ("many-numa-nodes", {}, "topologyManagerPolicy"),
        ("cpu-state", {"memoryManagerPolicy": "None"}, "memoryManagerPolicy"),
        (
            "cpu-state",
            {"cpuManagerPolicy": "none", "kubeReserved": {"memory": "1Gi"}},
            "reservedMemory",
        ),
    ],
)
def test_location_is_the_line_of_the_responsible_setting(
    case: str, fields: dict[str, Any], setting: str, tmp_path: Path
) -> None:
    root = copy_node(case, tmp_path, **fields)
    lines = (root / KUBELET / "config.yaml").read_text().splitlines()
    (number,) = re.findall(
        r"config.yaml:(\d+):", memqos("validate-checkpoint", "--root", root).out
    )
    assert lines[int(number) - 1].startswith(f"{setting}:")


def test_fix_edits_the_drop_in_that_overrides_the_main_file(tmp_path: Path) -> None:
    write_files(tmp_path, {"main.yaml": STATIC, "conf.d/10.conf": FRACTION})
    options = [f"--kubelet-config={tmp_path / name}" for name in ("main.yaml", "conf.d")]
    result = memqos("validate-checkpoint", "--root", tmp_path, *options)
    assert "conf.d/10.conf:5:" in result.out
    assert re.search(r"Set in\s+\S+/conf.d/10.conf\s", result.out)


def test_fix_removes_a_gate_from_the_file_that_sets_it(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, featureGates={"NoSuchGate": True})
    unit = f"{UNIT} --config=/{KUBELET}/config.yaml --config-dir=/etc/own\n"
    write_files(root, {UNIT_PATH: unit, "etc/own/a.conf": f"{HEAD}maxPods: 9\n"})
    result = memqos("validate-checkpoint", "--root", root)
    assert re.search(r"Set in\s+\S+/config.yaml\s[^:]+:\s+featureGates: \{\}", result.out)


def test_variable_that_kubeadm_does_not_pass_is_ignored(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    write_files(root, {"etc/default/kubelet": "OLD_ARGS=--memory-manager-policy=None\n"})
    assert validate(root).code == 0


def test_config_flag_in_extra_args_replaces_the_kubeadm_file(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    shutil.copy(root / KUBELET / "config.yaml", root / "own.yaml")
    configure(root, {"memoryManagerPolicy": "None"})
    write_files(root, {"etc/default/kubelet": "KUBELET_EXTRA_ARGS=--config=/own.yaml\n"})
    assert validate(root).code == 0


def test_microk8s_has_no_default_eviction_threshold(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    (root / KUBELET / "config.yaml").unlink()
    flags = (
        "--memory-manager-policy=Static\n--kube-reserved=memory=1124Mi\n"
        "--reserved-memory=0:memory=1124Mi\n"
    )
    write_files(root, {"var/snap/microk8s/current/args/kubelet": flags})
    assert validate(root).json["reason"] == "equal"


def validate_file_with_node_flags(root: Path, flags: str) -> CommandResult:
    write_files(root, {"etc/default/kubelet": f"KUBELET_EXTRA_ARGS={flags}\n"})
    config = root / KUBELET / "config.yaml"
    return memqos(
        "validate-checkpoint", root, "--kubelet-config", config, "--kubelet-version=1.38"
    )


def test_supplied_file_keeps_the_cpu_reservation_in_node_flags(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path, reservedSystemCPUs="", **STRICT)
    flags = "--kube-reserved=cpu=4"  # the state has 4 of the 8 CPUs
    assert validate_file_with_node_flags(root, flags).code == 0


def test_supplied_file_keeps_the_gate_that_a_node_flag_requires(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, topologyManagerPolicy="restricted")
    option = "--topology-manager-policy-options=numa-allocation-strategy=most-allocated"
    gate = "--feature-gates=TopologyManagerPolicyAlphaOptions=true"
    assert validate_file_with_node_flags(root, option).code == 1
    assert validate_file_with_node_flags(root, f"{option} {gate}").code == 0


def test_fix_for_supplied_file_edits_the_node_flag_that_overrides_it(tmp_path: Path) -> None:
    root = copy_node("many-numa-nodes", tmp_path)
    flag = "topology-manager-policy-options=max-allowable-numa-nodes"
    assert f"{flag}=9" in validate_file_with_node_flags(root, f"--{flag}=8").out


@pytest.mark.parametrize(
    ("options", "version", "code"), [((), "1.34", 0), (("--kubelet-version=1.37",), "1.37", 1)]
)
def test_version_that_the_file_states_applies_unless_one_is_specified(
    options: tuple[str, ...], version: str, code: int, tmp_path: Path
) -> None:
    (tmp_path / "worker.yaml").write_text(
        "version: v1alpha1\nmachine:\n  type: worker\n  kubelet:\n"
        "    image: ghcr.io/siderolabs/kubelet:v1.34.1\n"
        "    extraConfig: {featureGates: {MemoryManager: true}}\n"  # removed in 1.36
    )

    result = memqos(
        "validate-checkpoint", "--kubelet-config", tmp_path / "worker.yaml", *options, "-ojson"
    )

    assert (result.json["kubeletVersion"], result.code) == (version, code)


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
@pytest.mark.parametrize(
    ("setting", "accepted_by", "refused_by"),
    [
        ("enforceNodeAllocatable: [pods, pods]", "1.30", "1.31"),
        ("featureGates: {DownwardAPIHugePages: true}", "1.26", "1.34"),
    ],
)
def test_refusal_that_an_older_kubelet_does_not_make_names_the_assumed_version(
    command: str, setting: str, accepted_by: str, refused_by: str, tmp_path: Path
) -> None:
    write_files(tmp_path, {"config.yaml": f"{HEAD}{setting}\n"})
    arguments = (command, "--kubelet-config", tmp_path / "config.yaml")

    result = memqos(*arguments)

    assert result.code == 1
    assert result.out.splitlines()[1] == "This result assumes kubelet 1.37."
    assert memqos(*arguments, "--kubelet-version", accepted_by).code == 0
    assert memqos(*arguments, "--kubelet-version", refused_by).code == 1


@pytest.mark.parametrize(("version", "codes"), [("1.26", []), ("1.30", ["cgroup-v1-refused"])])
def test_limited_swap_on_cgroup_v1_depends_on_the_version(version: str, codes: list[str]) -> None:
    inputs = ValidationInput(
        machine=placeholder_machine(None),
        checkpoint=None,
        kernel_image=None,
        config={"memorySwap": {"swapBehavior": "LimitedSwap"}},
        kubelet_version=version,
        cgroup_version=1,
    )

    assert [failure.code for failure in predict_startup(inputs).other_failures] == codes


def test_root_dir_must_exist_only_on_a_node_or_for_a_rebaseline(tmp_path: Path) -> None:
    flags = tmp_path / "flags"
    flags.write_text(f"kubelet --root-dir={tmp_path}/data --fail-swap-on=false\n")
    node = copy_node("admission", tmp_path)

    assert memqos("validate-checkpoint", "--kubelet-config", flags).code == 0
    assert memqos("validate-checkpoint", "--kubelet-config", flags, "--root", node).code == 3
    assert memqos("rebaseline-checkpoint", "--kubelet-config", flags).code == 3


def test_check_that_an_overlay_cannot_settle_asks_for_the_complete_configuration(
    tmp_path: Path,
) -> None:
    root = copy_node("cpu-state", tmp_path)
    write_files(tmp_path, {"flags": "--memory-manager-policy=None\n"})
    checkpoint = root / KUBELET / "memory_manager_state"
    checkpoint.unlink()
    options = ("--first-start", "--kubelet-config", tmp_path / "flags", "-ojson")

    skipped = memqos("validate-checkpoint", checkpoint, *options).json["skippedChecks"]

    needs = {item["check"]: item["needs"] for item in skipped}
    assert needs["cpu-manager-state"] == "complete-kubelet-config"


def test_file_without_a_kind_passes_after_following_the_hint(tmp_path: Path) -> None:
    fields = "memoryManagerPolicy: None\n"
    write_files(tmp_path, {"bare.yaml": fields, "whole.yaml": HEAD + fields})

    refused = memqos("validate-checkpoint", "--kubelet-config", tmp_path / "bare.yaml")

    assert refused.code == 3
    assert all(line in refused.err for line in HEAD.splitlines())
    assert memqos("validate-checkpoint", "--kubelet-config", tmp_path / "whole.yaml").code == 0


def test_stated_version_does_not_outlive_its_configuration() -> None:
    talos = "version: v1alpha1\nmachine: {type: worker, kubelet: {image: 'kubelet:v1.%d.1'}}"
    inputs = ValidationInput(
        machine=placeholder_machine(None), checkpoint=None, kernel_image=None, config=talos % 34
    )

    assert inputs.minor_version == 34
    assert evolve(inputs, config=talos % 36).minor_version == 36
    assert evolve(inputs, config=None).version_assumed
    assert evolve(inputs, kubelet_version="1.35").minor_version == 35


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
@pytest.mark.parametrize(
    ("gate", "is_named"), [("SidecarContainers", True), ("KMSv2", True), ("MemoryQoS", False)]
)
def test_quiet_output_names_a_gate_that_an_older_kubelet_may_reject(
    command: str, gate: str, is_named: bool, tmp_path: Path
) -> None:
    file = tmp_path / "config.yaml"
    file.write_text(f"{HEAD}featureGates: {{{gate}: false}}\n")

    result = memqos(command, "--kubelet-config", file, "--kubelet-version=1.33", "-q")

    assert (result.code, gate in result.err) == (0, is_named)


def node_without_a_file(directory: Path, version: str, flags: str) -> tuple[Path, Path]:
    """Return a node whose kubelet has only flags, and its snapshot."""
    root = copy_node("cpu-state", directory)
    shutil.rmtree(root / KUBELET)
    command = f"/bin/kubelet --memory-manager-policy=Static {flags}"
    files = {
        "etc/systemd/system/kubelet.service": f"[Service]\nExecStart={command}\n",
        "memqos/kubelet-release": f"Kubernetes v{version}\n",
        f"{KUBELET}/pods/.keep": "",
    }
    write_files(root, files)
    memqos("snapshot", directory / "copy", "--root", root)
    return root, directory / "copy"


@pytest.mark.parametrize(
    ("version", "options", "mebibytes"),
    [
        ("1.26.0", (), 1024),
        ("1.25.16", ("--kubelet-version=1.26",), 1024),
        ("1.26.0", ("--kubelet-config=config.yaml",), 1124),
    ],
)
def test_node_without_a_file_has_no_default_threshold(
    version: str,
    options: tuple[str, ...],
    mebibytes: int,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("config.yaml").write_text(
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    )

    for node in node_without_a_file(tmp_path, version, "--kube-reserved=memory=1Gi"):
        nodes = memqos("reserve-memory", "--root", node, *options, "-ojson").json["numaNodes"]
        assert sum(item["reservedBytes"] for item in nodes) == mebibytes << 20


@pytest.mark.parametrize("command", ["validate-checkpoint", "reserve-memory", "plan-cgroups"])
@pytest.mark.parametrize(("version", "code"), [("1.25", 3), ("1.26", 0)])
def test_configuration_needs_kubelet_1_26(
    command: str, version: str, code: int, tmp_path: Path
) -> None:
    file = tmp_path / "flags"
    file.write_text("kubelet --memory-manager-policy=Static --reserved-memory=0:memory=100Mi")

    assert memqos(command, "--kubelet-config", file, "--kubelet-version", version).code == code


def test_snapshot_of_0_3_0_still_loads(tmp_path: Path) -> None:
    flags = "--kube-reserved=memory=1Gi --reserved-memory=0:memory=1Gi"
    _, copy = node_without_a_file(tmp_path, "1.34.3", flags)
    record, file = copy / "memqos/kubelet-overrides.json", tmp_path / "config.yaml"
    old = {"joinsNumaNodes": True, "defaults": {"evictionHard": {}}}
    record.write_text(json.dumps(json.loads(record.read_text()) | old))
    file.write_text("kind: KubeletConfiguration\n")

    for options, mebibytes in (((), 1024), (("--kubelet-config", str(file)), 1124)):
        nodes = memqos("reserve-memory", "--root", copy, *options, "-ojson").json["numaNodes"]
        assert sum(item["reservedBytes"] for item in nodes) == mebibytes << 20


def test_rke2_with_only_drop_ins_is_described_correctly(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path)
    (root / KUBELET / "config.yaml").unlink()
    directory = "etc/rancher/rke2/config.yaml.d"
    write_files(root, {f"{directory}/90-agent.yaml": "kubelet-arg+: [max-pods=200]\n"})

    assert f"read from /{directory}\n" in memqos("validate-checkpoint", "--root", root, "-v").err
    assert "read from" not in memqos("validate-checkpoint", "--root", root).err
    assert "by name" in memqos("validate-checkpoint", "--kubelet-config", root / directory).err


@pytest.mark.parametrize(
    ("kernel", "release", "is_talos"),
    [
        ("6.18.1-talos", "", True),
        ("6.18.1", "", False),
        ("", "", True),
        ("", "ID=talos\n", True),
        ("", "ID=flatcar\n", False),
    ],
)
def test_path_of_the_configuration_identifies_talos_unless_the_node_names_another_system(
    kernel: str, release: str, is_talos: bool, tmp_path: Path
) -> None:
    root = copy_node("cpu-state", tmp_path)
    config = root / KUBELET / "config.yaml"
    write_files(root, {"etc/kubernetes/kubelet.yaml": config.read_text()})
    write_files(root, {"etc/os-release": release})
    config.unlink()
    write_files(root, {"proc/sys/kernel/osrelease": kernel, f"{KUBELET}/cpu_manager_state": "{"})

    result = memqos("validate-checkpoint", "--root", root)

    assert (result.code, "talosctl" in result.out) == (1, is_talos)


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize(("setting", "code"), [("", 0), ("memoryManagerPolicy: Static\n", 1)])
def test_configuration_alone_lists_the_checks_of_a_node_only_on_request(
    setting: str, code: int, tmp_path: Path
) -> None:
    write_files(tmp_path, {"kubelet.yaml": HEAD + setting})
    command = ("validate-checkpoint", "--kubelet-config", str(tmp_path / "kubelet.yaml"))

    brief = memqos(*command)

    assert brief.code == code
    assert "no node was read" in brief.out
    assert "Not checked" not in brief.out
    skipped = memqos(*command, "-o", "json").json["skippedChecks"]
    assert "memory-manager-state" in {item["check"] for item in skipped}
    for option in ("-v", "-ogithub"):
        assert "Not checked: the Memory Manager checkpoint" in memqos(*command, option).out


def test_configuration_with_a_node_still_lists_the_missing_files(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path)
    (root / KUBELET / "cpu_manager_state").unlink()
    config = root / KUBELET / "config.yaml"

    result = memqos("validate-checkpoint", "--root", root, "--kubelet-config", config)

    assert "Not checked: the CPU Manager checkpoint" in result.out
    assert "no node was read" not in result.out
