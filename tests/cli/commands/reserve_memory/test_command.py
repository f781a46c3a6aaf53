"""Tests for memqos reserve-memory."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest
import yaml

from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.inputs.input_formats import KUBELET_FORMATS
from tests.support.kubelet.header import KUBELET_HEADER, KUBELET_TYPE
from tests.support.memory_manager.boots import EXAMPLE
from tests.support.memory_manager.nodes import configure


REJECTED = "FAIL: kubelet would reject this reservation under the Static policy.\n"
MACHINE = Path(__file__).parents[3] / "data/inputs/memory-manager/machine.json"


ROOT = Path(__file__).parents[4]


def test_text_names_the_file_and_prints_valid_yaml(tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLE, tmp_path / "node")
    configure(root, {"reservedMemory": []})

    result = memqos("reserve-memory", "--root", root)

    verdict, _, explanation, edit, caution, _ = result.out.split("\n\n")
    heading, _, lines = edit.partition(":\n")
    assert result.code == 0
    assert verdict == "OK: Reserve a total of 300Mi on 2 NUMA nodes."
    assert heading.split() == (f"Set in {root}/var/lib/kubelet/config.yaml".split())
    assert yaml.safe_load(lines) == {
        "reservedMemory": [
            {"numaNode": 0, "limits": {"memory": "150Mi"}},
            {"numaNode": 1, "limits": {"memory": "150Mi"}},
        ]
    }
    assert "kubelet-config" in caution
    assert explanation.startswith("reservedMemory must add up to 300Mi: 100Mi systemReserved")


@pytest.mark.parametrize(
    ("name", "parent"),
    [
        ("OpenShift's KubeletConfig", ".spec.kubeletConfig"),
        ("Talos machine configuration", ".machine.kubelet.extraConfig"),
        ("a k0s profile", ".spec.workerProfiles[].values"),
    ],
)
def test_edit_names_the_parent_key_in_the_file_of_a_tool(
    name: str, parent: str, tmp_path: Path
) -> None:
    config = tmp_path / "config"
    config.write_text(KUBELET_FORMATS[name])
    options = ("--numa-node=0", "--system-reserved=memory=1Gi", "-ojson")

    steps = memqos("reserve-memory", "--kubelet-config", config, *options).json["advice"]["steps"]

    assert [step["place"] for step in steps if step["place"]] == [f"{parent} of {config}"]


def test_kubelet_configured_by_flags_gets_a_flag(tmp_path: Path) -> None:
    flags = tmp_path / "kubeadm-flags.env"
    flags.write_text(
        'KUBELET_KUBEADM_ARGS="--memory-manager-policy=Static --kube-reserved=memory=1Gi '
        '--system-reserved=cpu=1 --eviction-hard=memory.available<100Mi"'
    )

    result = memqos("reserve-memory", "--machine-info", MACHINE, "--kubelet-config", flags)

    assert "\n  --reserved-memory=0:memory=562Mi;1:memory=562Mi\n" in result.out


@pytest.mark.parametrize(
    ("size", "code", "nodes"), [("20Gi", 0, [0]), ("100Gi", 0, [0, 1]), ("200Gi", 1, [])]
)
def test_pod_size_works_with_machine_info_alone(size: str, code: int, nodes: list[int]) -> None:
    result = memqos(
        "reserve-memory",
        "--machine-info",
        MACHINE,
        "--system-reserved",
        "memory=2Gi",
        "--pod-size",
        size,
        "-o",
        "json",
    )

    assert result.code == code
    assert result.json["pod"]["numaNodes"] == nodes
    assert [finding["code"] for finding in result.json["findings"]] == ["pod-rejected"] * code
    assert "kernel image size is unknown, so memqos assumes 128Mi" in result.err


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("--numa-node", "7"), 3, "there is no NUMA node 7; the machine has only 0, 1"),
        (("--pod-size", "0"), 2, "0 is not the size of a pod"),
        (("--system-reserved", "memory=x"), 2, "x"),
        (("--machine-info", "/nowhere"), 3, "/nowhere: No such file or directory"),
    ],
)
def test_invalid_input_prints_one_error_line(
    arguments: tuple[str, ...], code: int, message: str
) -> None:
    result = memqos("reserve-memory", "--root", EXAMPLE, *arguments)

    assert (result.code, result.out, result.err.count("\n")) == (code, "", 1)
    assert message in result.err


def test_reservation_above_capacity_exits_1() -> None:
    result = memqos("reserve-memory", "--root", EXAMPLE, "--system-reserved", "memory=20Gi")

    assert result.code == 1
    assert result.out.startswith(REJECTED)
    assert "error[reservation-rejected]\n  20.2Gi must be reserved" in result.out


def test_output_includes_the_fields_set_by_options() -> None:
    result = memqos(
        *("reserve-memory", "--root", EXAMPLE, "-o", "json"),
        *("--system-reserved", "memory=200Mi", "--eviction-hard", "memory.available=50Mi"),
    )

    # 100Mi of kubeReserved are in the file
    assert result.json["kubeletConfiguration"] == {
        "systemReserved": {"memory": "200Mi"},
        "evictionHard": {"memory.available": "50Mi"},
        "reservedMemory": [
            {"numaNode": 0, "limits": {"memory": "175Mi"}},
            {"numaNode": 1, "limits": {"memory": "175Mi"}},
        ],
    }


def test_fractional_byte_exits_1() -> None:
    result = memqos("reserve-memory", "--root", EXAMPLE, "--system-reserved", "memory=0.1")
    assert result.code == 1
    assert "is not a whole number of bytes" in result.out


def test_output_preserves_other_resources_and_eviction_signals(tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(KUBELET_HEADER + "kubeReserved: {cpu: 100m, memory: 1Gi}\n")
    result = memqos(
        *("reserve-memory", "--machine-info", MACHINE, "--kubelet-config", config, "-o", "json"),
        *("--kube-reserved", "memory=2Gi", "--eviction-hard", "memory.available=200Mi"),
        *("--kube-reserved", "pid=100"),  # kubelet merges repeated flags
    )

    fields = result.json["kubeletConfiguration"]
    assert fields["kubeReserved"] == {"cpu": "100m", "memory": "2Gi", "pid": "100"}
    # kubelet's defaults, which it drops where evictionHard has any signal
    assert fields["evictionHard"] == {
        "memory.available": "200Mi",
        "nodefs.available": "10%",
        "nodefs.inodesFree": "5%",
        "imagefs.available": "15%",
        "imagefs.inodesFree": "5%",
    }


@pytest.mark.parametrize(
    ("amount", "message"),
    [
        ("memory=-1Gi", 'resource quantity for "memory" cannot be negative'),
        ("memory=1Gi,hugepages-1Gi=1Gi", 'cannot reserve "hugepages-1Gi" resource'),
    ],
)
def test_invalid_reservation_exits_1_with_the_kubelet_message(amount: str, message: str) -> None:
    options = ("--machine-info", MACHINE, "--kubelet-version", "1.37")
    result = memqos("reserve-memory", *options, "--system-reserved", amount)

    assert result.code == 1
    assert result.out.startswith(REJECTED)
    assert "systemReserved is invalid" in result.out
    assert message in " ".join(result.out.split())


def test_changed_reservation_drains_before_moving_the_checkpoint(tmp_path: Path) -> None:
    options = ("--system-reserved", "memory=200Mi")
    changed = memqos("reserve-memory", "--root", EXAMPLE, *options)
    unused = tmp_path / "kubelet.yaml"
    unused.write_text(KUBELET_HEADER + "memoryManagerPolicy: None\n")
    other = memqos("reserve-memory", "--root", EXAMPLE, "--kubelet-config", unused, *options)

    assert changed.out.index("kubectl drain") < changed.out.index(" mv /var/lib/kubelet/memory_")
    assert "memqos: memoryManagerPolicy is None, but " in other.err


def test_feature_gate_that_stops_kubelet_is_reported() -> None:
    result = memqos("reserve-memory", "--root", EXAMPLE, "--kubelet-version", "1.38")

    assert "unrecognized feature gate: MemoryManagerDriftTolerance" in " ".join(result.out.split())
    assert result.code == 1


def test_root_dir_in_the_supplied_flags_locates_the_checkpoint(tmp_path: Path) -> None:
    node = shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "node")
    assert memqos("rebaseline-checkpoint", "--root", node, "--write").code == 0
    command = ("reserve-memory", "--root", node, "-o", "json")
    expected = memqos(*command, "--pod-size=2560Mi").json["pod"]
    (node / "var/lib/kubelet").rename(node / "data")
    (tmp_path / "flags").write_text("kubelet --config=/data/config.yaml --root-dir=/data")
    configs = (f"--kubelet-config={node}/data/config.yaml", f"--kubelet-config={tmp_path}/flags")

    assert not expected["admitted"]
    assert memqos(*command, *configs, "--pod-size=2560Mi").json["pod"] == expected
    assert '"/data/memory_manager_state"' in memqos(*command, *configs, "--numa-node=0").out


def test_fix_for_an_archive_names_the_file_on_the_node(tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "sysinfo.tgz", "w:gz") as tar:
        tar.add(ROOT / "examples" / "kep-6232" / "sys", "sys")

    result = memqos("reserve-memory", "--root", tmp_path / "sysinfo.tgz")

    assert "Set in /var/lib/kubelet/config.yaml:\n" in result.out


EKS = "kind: NodeConfig\nspec: {kubelet: {config: {memoryManagerPolicy: Static}}}\n"


def test_reservation_that_eks_adds_can_be_passed_as_an_option() -> None:
    command = ("reserve-memory", "--kubelet-config", "-", "--numa-node", "0", "-o", "json")

    unknown = memqos(*command, stdin=EKS.encode())
    known = memqos(*command, "--kube-reserved", "memory=8362Mi", stdin=EKS.encode())

    assert (unknown.code, unknown.json["notes"][0]["needs"]) == (3, "reservations")
    assert known.json["kubeletConfiguration"]["reservedMemory"] == [
        {"numaNode": 0, "limits": {"memory": "8462Mi"}}
    ]


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize("has_root", [False, True])
def test_error_without_a_topology_names_the_option_that_replaces_it(
    tmp_path: Path, *, has_root: bool
) -> None:
    command = ["reserve-memory", "--system-reserved", "memory=1Gi"]
    command += ["--root", str(tmp_path)] if has_root else []

    result = memqos(*command)

    assert result.code == 3
    assert "--numa-node" in result.err
    assert memqos(*command, "--numa-node", "0").code == 0


@pytest.mark.usefixtures("workstation")
def test_root_without_sys_has_the_numa_nodes_of_its_checkpoint(tmp_path: Path) -> None:
    shutil.copytree(EXAMPLES / "nodes/drifted/var", tmp_path / "var")

    result = memqos("reserve-memory", "--root", tmp_path, "--kube-reserved=memory=200Mi", "-ojson")

    assert result.code == 0
    assert result.json["kubeletConfiguration"]["reservedMemory"] == [
        {"numaNode": node_id, "limits": {"memory": "200Mi"}} for node_id in (0, 1)
    ]


@pytest.mark.parametrize(("policy", "code"), [("None", 0), ("Static", 1)])
def test_only_the_static_policy_needs_a_reservation(
    policy: str, code: int, tmp_path: Path
) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(f"kubelet-arg: [memory-manager-policy={policy}]")  # k3s reserves nothing

    result = memqos("reserve-memory", "--kubelet-config", config, "--numa-node=0", "-ojson")

    assert (result.code, result.json["advice"]) == (code, None)


def test_reservation_that_the_file_has_needs_no_edit() -> None:
    result = memqos("reserve-memory", "--root", EXAMPLE)

    assert result.code == 0
    assert "already has this reservation" in result.out
    assert "Set in" not in result.out


@pytest.mark.parametrize(
    ("entries", "needs_edit"),
    [
        ([(0, "1610612736")], False),
        ([(1, "512Mi"), (0, "1Gi")], False),
        ([(0, "1.5Gi")], True),  # kubelet rejects a fraction
        ([(0, "1536Mi"), (0, "1536Mi")], True),
    ],
)
def test_notation_needs_an_edit_only_if_kubelet_rejects_it(
    entries: list[tuple[int, str]], needs_edit: bool, tmp_path: Path
) -> None:
    config = tmp_path / "config.yaml"
    fields = {
        **KUBELET_TYPE,
        "memoryManagerPolicy": "Static",
        "kubeReserved": {"memory": "1436Mi"},
        "reservedMemory": [{"numaNode": n, "limits": {"memory": size}} for n, size in entries],
    }
    config.write_text(json.dumps(fields))

    result = memqos("reserve-memory", "--kubelet-config", config, "-ojson")

    assert (result.code, result.json["advice"] is not None) == (0, needs_edit)


@pytest.mark.parametrize("options", [[], ["--kubelet-version=1.37"]])
def test_other_errors_say_whether_the_version_is_assumed(
    options: list[str], tmp_path: Path
) -> None:
    flags = tmp_path / "flags"
    flags.write_text("--kube-reserved=memory=1Gi --feature-gates=DynamicKubeletConfig=false")

    result = memqos("reserve-memory", "--kubelet-config", flags, "--numa-node=0", *options)

    assert f"kubelet 1.37{'' if options else ' (assumed)'} rejects" in result.out


def test_numa_nodes_without_memory_count_toward_the_admission_limit(tmp_path: Path) -> None:
    """Kubelet's calculateHints visits all 2^34 - 1 masks of a machine like the GB200."""
    nodes = [{"node_id": node, "memory": 400 << 30 if node < 2 else 0} for node in range(34)]
    machine = tmp_path / "machine.json"
    machine.write_text(json.dumps({"topology": nodes}))
    options = ("--machine-info", machine, "--system-reserved=memory=1Gi", "--numa-node=0")

    result = memqos("reserve-memory", *options, "--pod-size=8Gi")

    assert result.code == 3
    assert "the machine has 34" in result.err
    assert memqos("reserve-memory", *options).code == 0
