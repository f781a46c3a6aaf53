"""A kubelet setting that memqos does not read prevents a verdict, but never a repair."""

import json
import re
import shutil
from pathlib import Path

import pytest

from memqos.kubelet.sources.files.loader import parse_kubelet
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive
from tests.support.inputs.input_formats import KUBELET_FORMATS, documented_formats
from tests.support.paths import ROOT


#: A stopped node with the Static policy and drift that a re-baseline repairs.
NODE = ROOT / "tests" / "data" / "reports" / "validate-checkpoint" / "k0s-escaped-spaces" / "node"
UNITS = "etc/systemd/system"
STATIC = [
    "system-reserved=memory=100Mi",
    "memory-manager-policy=Static",
    "reserved-memory=0:memory=100Mi;1:memory=100Mi",
]
FLAGS = " ".join(f"--{argument}" for argument in STATIC)
ARGUMENTS = [*STATIC, "eviction-hard=memory.available<100Mi"]
UNREAD = "--topology-manager-policy=restricted"
CONFIG = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
#: The files of a node. ``{}`` is in the second line of the first file, where nothing is read.
NODES = {
    "kubelet unit": {
        f"{UNITS}/kubelet.service.d/1.conf": "[Service]\nEnvironment=MORE={}",
        f"{UNITS}/kubelet.service": f"[Service]\nExecStart=/bin/wrapper --config=/k.yaml {FLAGS}",
        "k.yaml": CONFIG,
    },
    "environment file": {
        "etc/default/kubelet": f"KUBELET_EXTRA_ARGS={FLAGS}\nMORE={{}}",
        "var/lib/kubelet/config.yaml": CONFIG,
    },
    "k0s unit": {
        f"{UNITS}/k0sworker.service": "[Service]\nEnvironment=MORE={}\nExecStart=/bin/k0s worker "
        f"--data-dir=/var/lib '--kubelet-extra-args={FLAGS}'",
        "run/k0s/kubelet/config.yaml": CONFIG,
    },
    "k3s unit": {
        f"{UNITS}/k3s.service": "[Service]\nExecStart=/bin/k3s server {} "
        + " ".join(f"--kubelet-arg={argument}" for argument in ARGUMENTS),
    },
    "k3s file beside a unit": {
        "etc/rancher/k3s/config.yaml": f"kubelet-arg: {json.dumps(ARGUMENTS)}\nmore: [{{}}]",
        f"{UNITS}/k3s.service": "[Service]\nExecStart=/bin/k3s server --kubelet-arg=max-pods=250",
    },
    "RKE2 file": {
        "etc/rancher/rke2/config.yaml": f"kubelet-arg: {json.dumps(ARGUMENTS)}\nmore: [{{}}]",
    },
}


def make_node(directory: Path, files: dict[str, str], flag: str = UNREAD) -> Path:
    """Copy `NODE` with other configuration files."""
    root = directory / "node"
    shutil.copytree(NODE, root, ignore=shutil.ignore_patterns("etc", "run", "var"))
    shutil.copytree(NODE / "var/lib/k0s/kubelet", root / "var/lib/kubelet")
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text.replace("{}", flag), encoding="utf-8")
    return root


def test_every_documented_format_has_a_sample() -> None:
    assert set(KUBELET_FORMATS) == set(documented_formats()["`--kubelet-config`"])


def with_unread_setting(text: str) -> list[str]:
    """Return copies of a sample that also set the topology policy, each in another place."""
    if text.startswith("{"):
        setting = {"topologyManagerPolicy": "restricted"}
        return [
            json.dumps({**json.loads(text), "extra": setting}),
            json.dumps({**json.loads(text), "extra": [f"kubelet {UNREAD}"]}),
            f"{text}\n---\n{json.dumps({'kind': 'Patch', 'spec': setting})}",
        ]
    if text.startswith(("/", "k3s")):
        return [f"{text.strip()} --extra-config=kubelet.{UNREAD.removeprefix('--')}"]
    return [f"{text}MORE='{UNREAD}'\n"]


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
@pytest.mark.parametrize("name", KUBELET_FORMATS)
def test_unread_setting_is_refused_in_every_format(
    name: str, command: str, tmp_path: Path
) -> None:
    file = tmp_path / "config"
    assert parse_kubelet(KUBELET_FORMATS[name]).memory_manager_policy == "Static"

    for text in with_unread_setting(KUBELET_FORMATS[name]):
        file.write_text(text, encoding="utf-8")
        result = memqos(command, "--kubelet-config", file)
        assert result.code == 3, text
        assert re.search(r"config: line \d+: topology-?[Mm]anager-?[Pp]olicy ", result.err)


@pytest.mark.parametrize("name", NODES)
def test_node_without_an_unread_setting_has_a_verdict(name: str, tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES[name], "--v=2")
    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0
    assert memqos("validate-checkpoint", "--root", root).code == 0


@pytest.mark.parametrize("name", NODES)
def test_unread_setting_on_a_node_prevents_the_verdict(name: str, tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES[name])
    result = memqos("validate-checkpoint", "--root", root)
    assert result.code == 3
    assert f"{next(iter(NODES[name]))}: line 2: topology-manager-policy " in result.err


@pytest.mark.parametrize("is_named", [False, True])
def test_unread_setting_blocks_neither_repair_nor_metrics(is_named: bool, tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["kubelet unit"], "--v=2" if is_named else UNREAD)
    file = tmp_path / "named.yaml"
    file.write_text(f"{CONFIG}maxPods: 9\nmore: {UNREAD}", encoding="utf-8")
    options: list[str | Path] = ["--root", root]
    if is_named:
        options += ["--kubelet-config", file]
    checkpoint = root / "var/lib/kubelet/memory_manager_state"
    drifted = checkpoint.read_bytes()

    assert memqos("doctor", *options).code == 1
    assert memqos("rebaseline-checkpoint", *options, "--write").code == 0

    assert checkpoint.read_bytes() != drifted
    metrics = memqos("validate-checkpoint", *options, "-o", "prometheus").out
    assert 'reason="configuration-not-understood"' in metrics
    diagnosis = memqos("doctor", *options, "-o", "json")
    assert diagnosis.code != 0
    assert "topology-manager-policy" in diagnosis.out


def test_unread_setting_does_not_block_the_cgroup_checks(tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["kubelet unit"])
    extract_archive(ROOT / "examples" / "memory-qos.tar.gz", root)

    areas = memqos("doctor", "--root", root, "-o", "json").json["areas"]

    assert {area["name"]: area["status"] for area in areas}["cgroups"] == "OK"
    assert memqos("audit-cgroups", root, "-o", "prometheus").code == 0
    assert memqos("audit-cgroups", root).code == 3


def test_audit_writes_metrics_but_is_not_ok_without_the_named_file(tmp_path: Path) -> None:
    file, metrics = tmp_path / "named.yaml", tmp_path / "audit.prom"
    file.write_text(f"{CONFIG}maxPods: 9\nmore: {UNREAD}", encoding="utf-8")
    node = ROOT / "examples" / "memory-qos.tar.gz"

    result = memqos("audit-cgroups", node, "--kubelet-config", file, "--textfile", metrics)

    assert result.code == 3
    assert "memqos_" in metrics.read_text(encoding="utf-8")


def test_snapshot_leaves_out_a_configuration_with_an_unread_setting(tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["kubelet unit"])
    memqos("rebaseline-checkpoint", "--root", root, "--write")

    result = memqos("snapshot", "--root", root, tmp_path / "saved")

    assert result.code == 0, result
    assert "topology-manager-policy" in result.out + result.err
    assert memqos("validate-checkpoint", tmp_path / "saved").code == 3


def test_named_file_does_not_hide_an_unread_flag_unless_it_is_configz(tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["kubelet unit"])
    options = ("validate-checkpoint", "--root", root, "--kubelet-config")
    assert memqos(*options, root / "k.yaml").code == 3
    assert memqos(*options, "-", stdin=KUBELET_FORMATS["`configz`"].encode()).code == 1


@pytest.mark.parametrize(
    ("name", "files"),
    [
        ("kubelet unit", {"k.yaml": f"{CONFIG}topologyManagerPolicy: restricted"}),
        (
            "kubelet unit",
            {f"{UNITS}/kubelet.service.d/2.conf": "[Service]\nEnvironment=MORE=--v=2"},
        ),
        (
            "kubelet unit",
            {
                "proc/7/comm": "kubelet\n",
                "proc/7/status": "Uid: 0 0 0 0\nNSpid: 7\n",
                "proc/7/cgroup": "0::/system.slice/kubelet.service\n",
                "proc/7/cmdline": f"kubelet --config=/k.yaml {FLAGS} ".replace(" ", "\0"),
            },
        ),
        (
            "RKE2 file",
            {
                "etc/rancher/rke2/config.yaml": f"kubelet-arg: [{UNREAD}]",
                "etc/rancher/rke2/config.yaml.d/1.yaml": f"kubelet-arg: {json.dumps(ARGUMENTS)}",
                f"{UNITS}/kubelet.service": f"[Service]\nEnvironment=MORE={UNREAD}",
            },
        ),
    ],
)
def test_setting_that_is_read_overridden_or_in_another_source_is_accepted(
    name: str, files: dict[str, str], tmp_path: Path
) -> None:
    root = make_node(tmp_path, NODES[name] | files)
    result = memqos("validate-checkpoint", "--root", root)
    assert result.code == 1, result


def test_setting_that_another_named_file_has_is_accepted(tmp_path: Path) -> None:
    unit, config = tmp_path / "kubelet.service", tmp_path / "config.yaml"
    unit.write_text(
        "Environment=CGROUP=--cgroup-driver=systemd\nExecStart=kubelet-wrapper --config=/k"
    )
    config.write_text(f"{CONFIG}cgroupDriver: systemd")
    options = ("plan-cgroups", "--kubelet-config", unit)
    assert memqos(*options).code == 3
    assert memqos(*options, "--kubelet-config", config).code == 0


@pytest.mark.parametrize(("section", "code"), [("", 0), (", kubelet: {}", 3)])
def test_talos_patch_must_not_add_a_second_place_for_settings(
    section: str, code: int, tmp_path: Path
) -> None:
    base, patch = tmp_path / "worker.yaml", tmp_path / "patch.yaml"
    base.write_text(f"version: v1alpha1\nmachine: {{type: worker{section}}}")
    patch.write_text("apiVersion: v1alpha1\nkind: KubeletConfig\nconfig: {maxPods: 9}")
    assert memqos("plan-cgroups", "--kubelet-config", base, "--kubelet-config", patch).code == code


def test_empty_map_in_a_talos_patch_keeps_the_reservation_of_the_base(tmp_path: Path) -> None:
    base, patch = tmp_path / "worker.yaml", tmp_path / "patch.yaml"
    config = {
        "memoryManagerPolicy": "Static",
        "systemReserved": {"memory": "1Gi"},
        "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1124Mi"}}],
    }
    machine = {"type": "worker", "kubelet": {"extraConfig": config}}
    base.write_text(json.dumps({"version": "v1alpha1", "machine": machine}))
    patch.write_text("machine: {kubelet: {extraConfig: {systemReserved: {}}}}")
    assert memqos("plan-cgroups", "--kubelet-config", base, "--kubelet-config", patch).code == 0


@pytest.mark.parametrize(("flag", "version"), [(UNREAD, "1.34"), ("--v=2", "1.25")])
def test_repair_without_the_configuration_claims_no_start(
    flag: str, version: str, tmp_path: Path
) -> None:
    root, metrics = make_node(tmp_path, NODES["kubelet unit"], flag), tmp_path / "node.prom"
    options = ("--root", root, "--kubelet-version", version)
    assert memqos("doctor", *options).code == 1
    assert memqos("rebaseline-checkpoint", *options, "--write", "--drift-tolerance=1").code == 1

    result = memqos("rebaseline-checkpoint", *options, "--write", "--textfile", metrics)

    assert result.code == 0
    assert re.match(r"OK: memqos updated .*\smemqos could not check", result.out)
    assert "memqos_numa_node_memory_drift_bytes{" in metrics.read_text()
    assert "memqos_kubelet_starts" not in metrics.read_text()
    assert memqos("validate-checkpoint", *options).code == 3


def test_old_kubelet_has_drift_and_a_working_boot_unit(tmp_path: Path) -> None:
    root = make_node(tmp_path, NODES["kubelet unit"], "--v=2")
    options = ("--root", root, "--kubelet-version", "1.25")

    assert memqos("validate-checkpoint", *options, "-o", "json").json["verdict"] == "rejected"
    (root / "var/lib/kubelet/memory_manager_state").unlink()
    assert memqos("rebaseline-checkpoint", *options, "--write").code == 0
