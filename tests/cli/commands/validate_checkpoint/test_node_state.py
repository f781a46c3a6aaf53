"""Tests for ``memqos validate-checkpoint`` on a node's state files, swap and sizes."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.commands.cases import CASES
from tests.support.commands.fixes import first_fix, fixes, other_failures
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_manager.nodes import (
    ACTIVE_SWAP,
    FRACTION,
    KUBELET,
    STRICT,
    SWAPS_HEADER,
    add_unit,
    configure,
    copy_node,
    follow,
    resize,
    validate,
    write_files,
)


RUNNING_PODS = CASES / "validate-checkpoint/static-switch-with-running-pods/node"


@pytest.mark.parametrize(
    ("fields", "shared", "problem"),
    [
        ({}, "0-5", None),
        ({}, "0-3", "records CPUs 0-3,6-7, but CPUs 0-7"),
        ({}, "0-5,8-9", "records CPUs 0-9, but CPUs 0-7"),
        ({}, "x", "corrupted"),
        ({"cpuManagerPolicy": "none"}, "0-5", "cpuManagerPolicy is now none"),
        ({"reservedSystemCPUs": "0,7"}, "0-5", "assigns CPUs 7"),
        ({"cpuManagerPolicy": "Static"}, "0-5", "cpuManagerPolicy must be"),
        (STRICT | {"cpuManagerPolicy": "none"}, "1-5", "only if cpuManagerPolicy is static"),
        (STRICT, "1-5", None),
        (STRICT, "0-5", "but CPUs 1-7"),
        (STRICT | {"reservedSystemCPUs": "", "kubeReserved": {"cpu": "1500m"}}, "1-3,5", None),
    ],
)
def test_cpu_state_must_match_policy_and_cpus(
    fields: dict[str, Any], shared: str, problem: str | None, tmp_path: Path
) -> None:
    root = copy_node("cpu-state", tmp_path, **fields)
    state = {"policyName": "static", "defaultCpuSet": shared, "entries": {"uid": {"db": "6-7"}}}
    (root / KUBELET / "cpu_manager_state").write_text(json.dumps(state))
    result = validate(root)
    assert result.code == (1 if problem else 0)
    assert (problem or "checks pass") in result.json["message"]


def drains(step: dict[str, Any]) -> bool:
    assert any(item["argv"][0] == "mv" for item in step["steps"] if item["argv"])
    return any(item["argv"][:2] == ["kubectl", "drain"] for item in step["steps"] if item["argv"])


@pytest.mark.parametrize(
    ("manager", "state", "policy", "expected"),
    [
        ("cpu", '{"policyName":"none","defaultCpuSet":"","checksum":1353318690}', "static", True),
        ("cpu", '{"policyName":"static","defaultCpuSet":"0-7"}', "none", True),
        ("cpu", '{"policyName":"static","defaultC', "none", True),
        ("cpu", "", "static", True),
        ("cpu", "", "none", False),
        (
            "memory",
            '{"policyName":"None","machineState":{},"checksum":4236770233}',
            "Static",
            True,
        ),
        ("memory", '{"policyName":"Static","machineS', "None", True),
        ("memory", '{"policyName":"None","machineState":{},"checksum":1}', "None", False),
        ("memory", "", "Static", True),
        ("memory", "", "None", False),
    ],
)
def test_reset_needs_a_drain_if_the_old_or_new_policy_is_static(
    manager: str, state: str, policy: str, *, expected: bool, tmp_path: Path
) -> None:
    root = shutil.copytree(RUNNING_PODS, tmp_path / "node")
    policies = {"memoryManagerPolicy": "None", f"{manager}ManagerPolicy": policy}
    configure(root, {"reservedSystemCPUs": "0", **policies})
    write_files(root, {f"{KUBELET}/{manager}_manager_state": state})

    assert drains(first_fix(validate(root).json)) is expected


@pytest.mark.parametrize(
    ("cgroups", "cgroup_root", "expected"),
    [
        (["kubepods/burstable/pod1", "kubepods/besteffort"], "/", False),
        (["kubepods.slice/kubepods-burstable.slice"], "/", False),
        (["kubepods/burstable", "kubepods/pod1"], "/", True),
        (["kubepods/burstable", "kubepods/system/pod1"], "/", True),
        (["kubepods/burstable", "kubepods.slice/kubepods-pod1.slice"], "/", True),
        (["kubepods/burstable", "custom/kubepods/pod1"], "/custom", True),
        (["kubepods"], "/", True),
        ([], "/", True),
    ],
)
def test_drain_is_omitted_only_if_the_cgroups_show_no_guaranteed_pod(
    cgroups: list[str], cgroup_root: str, *, expected: bool, tmp_path: Path
) -> None:
    root = shutil.copytree(RUNNING_PODS, tmp_path / "node")
    shutil.rmtree(root / "sys/fs/cgroup/kubepods.slice")
    write_files(root, {f"sys/fs/cgroup/{path}/memory.current": "0" for path in cgroups})
    configure(root, {"cgroupRoot": cgroup_root})
    reserved = memqos(
        "reserve-memory", "--root", root, "--system-reserved", "memory=3Gi", "-o", "json"
    )

    assert drains(first_fix(validate(root).json)) is expected
    assert drains(reserved.json["advice"]) is expected


def test_cpu_state_advice_drains_first_and_fixes_the_node(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path)
    drain, move, uncordon = (
        step["argv"] for step in first_fix(validate(root).json)["steps"] if step["argv"]
    )
    assert (drain[1], move[0], uncordon[1]) == ("drain", "mv", "uncordon")
    assert move[1] == "/var/lib/kubelet/cpu_manager_state"  # the node's file, not the copy
    Path(f"{root}{move[1]}").rename(f"{root}{move[2]}")
    result = validate(root)
    assert result.code == 0
    assert [item["needs"] for item in result.json["skippedChecks"]] == ["cpu-checkpoint"]


@pytest.mark.parametrize(
    ("case", "fields", "side_effect"),
    [
        ("many-numa-nodes", {}, "admission might become slow"),
        (
            "many-numa-nodes",
            {"topologyManagerPolicyOptions": {"max-allowable-numa-nodes": "4"}},
            "slow",
        ),
        ("admission", {"systemReserved": {"memory": "2Gi"}}, "evicted pods"),
        ("admission", {"memoryManagerPolicy": "none"}, "no longer be pinned"),
        ("admission", {"systemReserved": {"memroy": "1Gi"}}, "allocatable"),
    ],
)
def test_configuration_fix_works_in_one_round_and_announces_its_effects(
    case: str, fields: dict[str, Any], side_effect: str, tmp_path: Path
) -> None:
    root = copy_node(case, tmp_path, **fields)
    advice = first_fix(validate(root).json)
    announced = " ".join(advice["sideEffects"])
    follow(root, advice)
    assert side_effect in announced
    assert validate(root).code == 0


@pytest.mark.parametrize(
    "fields",
    [
        {"reservedMemory": None},
        {"reservedMemory": None, "systemReserved": {"memory": "3Gi"}},
        {"reservedMemory": None, "evictionHard": {"memory.available": "2%"}},
    ],
)
@pytest.mark.parametrize("recorded_policy", ["Static", "None"])
def test_every_command_gives_the_same_fix_for_a_wrong_total(
    recorded_policy: str, fields: dict[str, Any], tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, **fields)
    if recorded_policy == "None":
        state = '{"policyName":"None","machineState":{},"checksum":4236770233}'
        (root / KUBELET / "memory_manager_state").write_text(state)
    write_files(root, {"sys/fs/cgroup/cgroup.controllers": "memory\n"})
    write_files(root, {"sys/fs/cgroup/kubepods/memory.max": "max\n"})
    finding, *others = validate(root).json["findings"]
    advice = finding["advice"]

    assert [item["code"] for item in others] == (
        ["policy-mismatch"] if recorded_policy == "None" else []
    )
    for command in ("doctor", "audit-cgroups"):
        findings = memqos(command, "--root", root, "-o", "json").json["findings"]
        assert [item["advice"] for item in findings if item["code"] == finding["code"]] == [advice]
    proposal = memqos("reserve-memory", "--root", root, "-o", "json").json["advice"]
    assert proposal["fields"] == advice["fields"]
    assert [step["argv"] for step in proposal["steps"] if step["argv"]] == [
        step["argv"] for step in advice["steps"] if step["argv"]
    ]
    follow(root, advice)
    assert validate(root).code == 0


def test_fix_has_no_restart_if_the_reset_that_it_needs_is_uncertain(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, systemReserved={"memory": "3Gi"})
    write_files(root, {"memqos/kubelet-root-dir": f"/{KUBELET}\n"})
    (root / "memqos/kubelet-release").unlink(missing_ok=True)
    advice = first_fix(memqos("validate-checkpoint", "--root", root, "-o", "json").json)
    assert advice["action"] == "look"
    assert [list(step["fields"]) for step in advice["steps"]] == [["reservedMemory"]]


def test_reset_of_a_copied_checkpoint_names_the_file_on_the_node(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    copy = shutil.copy(root / KUBELET / "memory_manager_state", tmp_path / "worker-1.json")
    result = memqos("validate-checkpoint", copy, "--root", root, "-o", "json")
    commands = [step["argv"] for step in first_fix(result.json)["steps"] if step["argv"]]
    path = "/var/lib/kubelet/memory_manager_state"
    assert ["mv", path, f"{path}.old"] in commands


def test_reset_in_a_full_copy_of_a_node_names_the_file_on_the_node(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    (root / KUBELET / "pods").mkdir()
    commands = [step["argv"] for step in first_fix(validate(root).json)["steps"] if step["argv"]]
    assert commands[1][:2] == ["mv", "/var/lib/kubelet/memory_manager_state"]


def test_fix_on_k3s_names_the_setting_that_holds_the_flags(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    (root / KUBELET / "config.yaml").unlink()
    arguments = ["memory-manager-policy=Static", "system-reserved=memory=1Gi"]
    write_files(root, {"etc/rancher/k3s/config.yaml": json.dumps({"kubelet-arg": arguments})})
    place = first_fix(validate(root).json)["place"]
    assert place == f"kubelet-arg of {root}/etc/rancher/k3s/config.yaml"


def test_memory_options_alone_do_not_imply_a_cpu_policy(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path)
    (root / KUBELET / "config.yaml").unlink()
    options = ("--root", root, "--memory-manager-policy", "Static", "-o", "json")
    result = memqos("validate-checkpoint", *options).json
    assert other_failures(result) == []
    assert [item["check"] for item in result["skippedChecks"]] == ["cpu-manager-state"]


def test_cpu_state_edited_by_hand_fails_its_checksum(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path)
    state = root / KUBELET / "cpu_manager_state"
    state.write_text(state.read_text().replace("0-3", "0-7"))
    for version in ("1.35", "1.37"):
        result = memqos(
            "validate-checkpoint", "--root", root, "--kubelet-version", version, "-o", "json"
        )
        assert "checksum does not match" in other_failures(result.json)[0]["message"]


@pytest.mark.parametrize(("name", "drained"), [("worker-7", "worker-7"), ("--all", "NODE")])
def test_drain_step_names_the_node_of_a_snapshot(name: str, drained: str, tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path)
    (root / "etc/systemd/system").mkdir(parents=True)
    (root / "etc/systemd/system/kubelet.service").write_text(
        f"[Service]\nExecStart=/bin/kubelet --kubeconfig=/a --hostname-override={name}\n"
    )
    memqos("snapshot", "--root", root, tmp_path / "node.tar")
    result = memqos("validate-checkpoint", "--root", tmp_path / "node.tar")
    assert f"kubectl drain {drained} " in result.out
    assert f"kubectl uncordon {drained}\n" in result.out


@pytest.mark.parametrize(
    ("swaps", "fields", "exit_code", "needs"),
    [
        (ACTIVE_SWAP, {}, 1, None),
        (ACTIVE_SWAP, {"failSwapOn": False}, 0, None),
        (ACTIVE_SWAP, None, 3, "kubelet-config"),
        (SWAPS_HEADER, {}, 0, None),
        (None, {}, 1, None),
    ],
)
def test_swap_fails_only_with_a_known_configuration(
    swaps: str | None, fields: Any, exit_code: int, needs: str | None, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, **fields or {})
    meminfo = root / "proc/meminfo"
    meminfo.write_text(re.sub("SwapTotal:.*", "SwapTotal: 1024 kB", meminfo.read_text()))
    (root / "proc/swaps").unlink()
    if swaps is not None:
        (root / "proc/swaps").write_text(swaps)
    if fields is None:
        (root / KUBELET / "config.yaml").unlink()
    else:
        add_unit(root)
    memqos("snapshot", "--root", root, tmp_path / "node.tar")

    for result in (validate(root), validate(tmp_path / "node.tar")):
        skipped = {item["check"]: item["needs"] for item in result.json["skippedChecks"]}
        assert (result.code, skipped.get("swap-refused")) == (exit_code, needs)
    resize(root, -1)
    assert memqos("rebaseline-checkpoint", "--root", root, "--write", "-o", "json").json["written"]


def test_skipped_checks_are_in_the_metrics(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    (root / KUBELET / "cpu_manager_state").unlink()

    metrics = memqos("validate-checkpoint", "--root", root, "-o", "prometheus")

    assert 'skipped_check{check="cpu-manager-state",needs="cpu-checkpoint"} 1' in metrics.out


def test_cpu_state_reset_announces_the_loss_of_exclusive_cpus(tmp_path: Path) -> None:
    advice = first_fix(validate(copy_node("cpu-state", tmp_path, cpuManagerPolicy="none")).json)
    assert "no longer get exclusive CPUs" in advice["sideEffects"][0]


def test_numa_limit_does_not_apply_without_a_topology_policy(tmp_path: Path) -> None:
    assert validate(copy_node("many-numa-nodes", tmp_path, topologyManagerPolicy="none")).code == 0


@pytest.mark.parametrize(
    ("drifts_mib", "cause"),
    [
        ((-37, 37), "(KASLR), which moved 37Mi"),
        ((-37, 0), "total memory fell by 37Mi"),
        ((50, 50), "total memory grew by 100Mi"),
        ((-90, 90), "cause is unknown"),
        ((-6, 6), "cause is unknown"),
        ((-1, 0), "normal variation"),
    ],
)
def test_drift_cause_follows_the_sizes(
    drifts_mib: tuple[int, int], cause: str, tmp_path: Path
) -> None:
    root = copy_node("loss-called-move", tmp_path)  # both NUMA nodes are 100Mi short
    resize(root, *(drift + 100 for drift in drifts_mib))
    assert cause.lower() in first_fix(validate(root).json)["diagnosis"].lower()


def test_kdump_is_not_blamed_for_a_loss_of_a_different_size(tmp_path: Path) -> None:
    root = copy_node("crashkernel", tmp_path)
    resize(root, -512)
    assert "kdump has" not in first_fix(validate(root).json)["diagnosis"]


def test_kdump_loss_in_two_ranges_is_repaired_by_the_advised_command(tmp_path: Path) -> None:
    root = copy_node("crashkernel", tmp_path)
    resize(root, -256)
    with (root / "proc/iomem").open("a") as iomem:
        iomem.write("  200000000-20fffffff : Crash kernel\n")
    advice = first_fix(validate(root).json)
    (argv,) = (step["argv"] for step in advice["steps"] if step["argv"])
    assert "768Mi equals the Crash kernel" in advice["diagnosis"]
    assert memqos(*argv[1:]).code == 0
    assert validate(root).code == 0


def test_advice_names_the_enabled_unit_while_kubelet_is_down(tmp_path: Path) -> None:
    root = copy_node("loss-called-move", tmp_path)
    wants = root / "etc/systemd/system/multi-user.target.wants"
    for directory in (wants, root / "run/systemd/system"):
        directory.mkdir(parents=True)
    (wants / "k3s-agent.service").symlink_to("/etc/systemd/system/k3s-agent.service")
    assert (
        first_fix(validate(root).json)["steps"][0]["description"] == "Stop k3s-agent on the node."
    )


@pytest.mark.parametrize(("threshold", "code"), [("1Gi", 0), ("2Gi", 1), ("5%", 0)])
def test_configuration_alone_skips_the_machine_checks(
    threshold: str, code: int, tmp_path: Path
) -> None:
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "memoryManagerPolicy": "Static",
        "evictionHard": {"memory.available": threshold},
        "reservedMemory": [{"numaNode": 3, "limits": {"memory": "1Gi"}}],
    }
    options = ("--root", tmp_path, "--kubelet-config", "-", "-o", "json")
    result = memqos("validate-checkpoint", *options, stdin=json.dumps(config).encode())
    skipped = {item["check"] for item in result.json["skippedChecks"]}
    assert (result.code, result.json["stateAfter"]) == (code, None)
    assert {"memory-manager-state", "reservation-fits-machine"} <= skipped
    assert ("reserved-memory-total" in skipped) == (threshold == "5%")


def test_node_without_static_passes_unless_all_checks_are_skipped(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    (root / KUBELET / "memory_manager_state").unlink()
    assert memqos("validate-checkpoint", "--root", root).code == 0
    (root / KUBELET / "config.yaml").unlink()
    assert memqos("validate-checkpoint", "--root", root).code == 3


@pytest.mark.parametrize(("is_live", "code"), [(False, 0), (True, 1)])
def test_banner_before_the_checkpoint_is_ignored_only_in_a_copy(
    is_live: bool, code: int, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path)
    path = root / KUBELET / "memory_manager_state"
    path.write_text("Authorized use only\r\n" + path.read_text())
    if is_live:
        (root / KUBELET / "pods").mkdir()
    assert validate(root).code == code


@pytest.mark.parametrize(
    ("factor", "advised"), [(1.5, None), (9, None), (80, {"memoryThrottlingFactor": 0.8})]
)
def test_throttling_factor_is_read_as_a_percentage_only_if_plausible(
    factor: float, advised: object, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, memoryThrottlingFactor=factor)
    assert first_fix(validate(root).json)["fields"] == advised


def test_wide_output_names_the_holder_if_its_log_directory_exists(tmp_path: Path) -> None:
    root, uid = copy_node("who-holds", tmp_path), "50c1f58b-e7f5-447e-8f53-d64c094783c2"
    command = ("validate-checkpoint", "--root", root, "-o", "wide")
    assert re.search(rf"{uid} +\S+ +memory +8Gi +0\n", memqos(*command).out)
    (root / f"var/log/pods/shop_db_{uid}").mkdir(parents=True)
    assert re.search(r"shop/db +\S+ +memory +8Gi +0\n", memqos(*command).out)


def test_configuration_alone_is_not_compared_with_the_local_machine(tmp_path: Path) -> None:
    write_files(tmp_path, {"sys/devices/system/cpu/online": "0-1\n", "proc/swaps": ACTIVE_SWAP})
    config = FRACTION.replace("1.5Gi", "1536Mi") + "reservedSystemCPUs: 0,64\n"
    result = memqos(
        "validate-checkpoint",
        "-v",
        "--root",
        tmp_path,
        "--kubelet-config",
        "-",
        stdin=config.encode(),
    )
    assert result.code == 0
    assert result.out.startswith("OK: The kubelet configuration passes")
    assert "Not checked: whether swap" in result.out
    assert "Not checked: whether kubelet supports the node's cgroup version" in result.out


@pytest.mark.parametrize(
    ("config", "code"),
    [
        (FRACTION, 1),
        (f"apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n---\n{FRACTION}", 0),
        (json.dumps({"kind": "ConfigMap", "data": {"kubelet": FRACTION}}), 0),
        (json.dumps({"kind": "ConfigMap", "data": {"kubelet.yaml": FRACTION}}), 1),
        (
            json.dumps(
                {
                    "kind": "ClusterConfig",
                    "spec": {
                        "workerProfiles": [
                            {"values": yaml.safe_load(FRACTION) | {"kubeReserved": {}}}
                        ]
                    },
                }
            ),
            0,
        ),
    ],
    ids=["file", "kubeadm", "kubeadm-config-map", "other-config-map", "k0s"],
)
def test_fraction_in_reserved_memory_passes_if_a_tool_rewrites_it(
    config: str, code: int, tmp_path: Path
) -> None:
    options = ("--root", tmp_path, "--kubelet-config", "-")
    assert memqos("validate-checkpoint", *options, stdin=config.encode()).code == code


@pytest.mark.parametrize(
    ("version", "fields", "code"),
    [
        ("1.35", {}, 1),
        ("1.35", {"failCgroupV1": False}, 0),
        ("1.34", {}, 0),
        ("1.34", {"singleProcessOOMKill": False}, 1),
        ("unknown", {"failCgroupV1": True}, 1),
    ],
)
def test_cgroup_v1_fails_only_if_kubelet_is_known_to_refuse_it(
    version: str, fields: dict[str, Any], code: int, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, **fields)
    mounts = "none /sys/fs/cgroup/memory cgroup rw 0 0\nnone /run/calico/cgroup cgroup2 rw 0 0\n"
    write_files(root, {"proc/mounts": mounts, "memqos/kubelet-release": f"v{version}.0"})
    resize(root, -1)
    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0
    result = validate(root)
    assert result.code == code
    for fix in fixes(result.json):
        configure(root, fix["fields"])
    assert validate(root).code == 0


@pytest.mark.parametrize(("is_running", "code"), [("true", 0), ("false", 3)])
def test_cgroup_v1_needs_the_version_unless_kubelet_runs(
    is_running: str, code: int, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path)
    mounts = "none /sys/fs/cgroup/memory cgroup rw 0 0\n"
    write_files(root, {"proc/mounts": mounts, "memqos/kubelet-release": ""})
    resize(root, -1)
    assert memqos("rebaseline-checkpoint", "--root", root, "--write").code == 0
    write_files(root, {"memqos/kubelet-running": is_running})
    assert validate(root).code == code


def test_switch_to_static_cpus_adds_a_reservation_and_resets_the_state(tmp_path: Path) -> None:
    root = copy_node("cpu-state", tmp_path, reservedSystemCPUs=None)
    state = '{"policyName":"none","defaultCpuSet":"","checksum":1353318690}'
    (root / KUBELET / "cpu_manager_state").write_text(state)
    advice = first_fix(validate(root).json)
    assert advice["fields"] == {"systemReserved": {"memory": "1Gi", "cpu": "1"}}
    follow(root, advice)
    assert validate(root).code == 0


@pytest.mark.parametrize(
    ("checksum", "code"), [(12673971, 0), (0, 0), (5, 1), (3226596149, 1), (3052788175, 1)]
)
def test_cpu_state_checksum_matches_real_kubelet_1_34(
    checksum: int, code: int, tmp_path: Path
) -> None:
    root = copy_node("cpu-state", tmp_path)
    state = {"policyName": "static", "defaultCpuSet": "0", "entries": {"u": {"c": "1"}}}
    (root / KUBELET / "cpu_manager_state").write_text(json.dumps({**state, "checksum": checksum}))
    (root / "sys/devices/system/cpu/online").write_text("0-1\n")
    assert memqos("validate-checkpoint", "--root", root, "--kubelet-version", "1.34").code == code


@pytest.mark.parametrize(
    "fields",
    [
        {"systemReserved": {"memory": "8Gi"}},
        {
            "systemReserved": {"memory": "4Gi"},
            "kubeReserved": {"memory": "3996Mi"},
            "reservedMemory": [{"numaNode": node, "limits": {"memory": "4Gi"}} for node in (0, 1)],
        },
    ],
)
def test_excess_reservation_is_lowered_to_the_recorded_total(
    fields: dict[str, Any], tmp_path: Path
) -> None:
    root = shutil.copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    configure(root, fields)

    finding = memqos("validate-checkpoint", root, "-o", "json").json["findings"][0]
    configure(root, finding["advice"]["steps"][0]["fields"])

    assert finding["evidence"]["action"] == "configure"
    assert memqos("validate-checkpoint", root).code == 0


def test_unknown_field_in_a_checkpoint_is_not_blamed_on_a_version(tmp_path: Path) -> None:
    """The field has been named cells since kubelet 1.21, the first with a Memory Manager."""
    root = copy_node("admission", tmp_path)
    state = '{"policyName":"Static","machineState":{"0":{"nodes":[0]}},"checksum":1}'
    (root / "var/lib/kubelet/memory_manager_state").write_text(state)

    (finding,) = validate(root).json["findings"]

    assert finding["code"] == "checkpoint-corrupt"
    assert "1.21" not in finding["evidence"]["diagnosis"]


def test_restoring_the_named_hugepage_pools_keeps_the_checkpoint(tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "node")
    memqos("rebaseline-checkpoint", "--root", root, "--write")
    pool = "sys/devices/system/node/node{}/hugepages/hugepages-{}kB/nr_hugepages".format
    write_files(root, {pool(0, 2048): "48", pool(1, 2048): "7", pool(1, 1048576): "1"})

    screen = memqos("validate-checkpoint", "--root", root).out
    writes = re.findall(r"(\d+)\s+to\s+/(\S+/nr_hugepages)", screen)
    write_files(root, {path: pages for pages, path in writes})

    assert "hugepage" in screen.splitlines()[0]
    assert "DRIFT" not in screen
    assert len(writes) == 3
    assert memqos("validate-checkpoint", "--root", root).out.startswith("OK")


@pytest.mark.parametrize("command", ["validate-checkpoint", "rebaseline-checkpoint", "doctor"])
def test_percentage_in_eviction_hard_is_one_warning(command: str) -> None:
    root = CASES / "doctor/percent-threshold-defeats-unit/with-unit"

    (finding,) = memqos(command, "--root", root, "-o", "json").json["findings"]

    assert (finding["code"], finding["severity"]) == ("stays-down", "warning")


def test_percentage_without_a_node_says_how_to_get_its_size(tmp_path: Path) -> None:
    config = CASES / "doctor/percent-threshold-defeats-unit/with-unit/var/lib/kubelet/config.yaml"

    result = memqos(
        "validate-checkpoint", "--root", tmp_path, "--kubelet-config", config, "-ojson"
    )

    (finding,) = result.json["findings"]
    assert (finding["code"], finding["advice"]["fields"]) == ("stays-down", None)
    assert "validate-checkpoint on the node" in finding["advice"]["explanation"]


@pytest.mark.parametrize("command", ["validate-checkpoint", "rebaseline-checkpoint", "doctor"])
def test_fix_for_two_errors_is_shown_once(command: str) -> None:
    out = memqos(command, "--root", CASES / "doctor/percent-threshold-defeats-unit/rebooted").out

    assert "total-differs" in out
    assert out.count('evictionHard: {"memory.available": "205959785"}') == 1


def test_small_tolerance_gets_the_edit_to_auto_despite_an_unknown_field(tmp_path: Path) -> None:
    root = shutil.copytree(EXAMPLES / "kep-6232", tmp_path / "node")
    configure(root, {"memoryManagerPolicyOptions": {"memory-drift-tolerance": "60Mi"}})
    state = root / KUBELET / "memory_manager_state"
    state.write_text(json.dumps(json.loads(state.read_text()) | {"newField": 1}))

    findings = memqos("doctor", "--root", root, "-o", "json").json["findings"]

    (risk,) = (finding for finding in findings if finding["code"] == "stays-down")
    assert risk["advice"]["fields"] == {
        "memoryManagerPolicyOptions": {"memory-drift-tolerance": "auto"}
    }


@pytest.mark.parametrize(
    ("options", "problem"),
    [({}, "no drift tolerance"), ({"memory-drift-tolerance": "4Ki"}, "too small")],
)
def test_tolerance_is_called_too_small_only_if_one_is_configured(
    options: dict[str, str], problem: str, tmp_path: Path
) -> None:
    root = shutil.copytree(EXAMPLES / "kep-6232", tmp_path / "node")
    configure(root, {"memoryManagerPolicyOptions": options})
    # An unknown field rules out updating the checkpoint, which would be the first choice.
    state = root / KUBELET / "memory_manager_state"
    state.write_text(json.dumps(json.loads(state.read_text()) | {"newField": 1}))

    result = memqos("validate-checkpoint", root, "-o", "json")

    assert (result.code, result.json["findings"][0]["evidence"]["action"]) == (1, "configure")
    assert set(re.findall("no drift tolerance|too small", result.out.lower())) == {problem}


def node_with_tolerance(value: object, tmp_path: Path, **fields: Any) -> Path:
    """Copy a healthy node, and set its memory-drift-tolerance."""
    options = {"memory-drift-tolerance": value}
    return copy_node("admission", tmp_path, memoryManagerPolicyOptions=options, **fields)


@pytest.mark.parametrize("value", [False, True, 134217728, 1.5, None])
def test_released_kubelet_ignores_an_unquoted_option(value: object, tmp_path: Path) -> None:
    root = node_with_tolerance(value, tmp_path)

    result = memqos("validate-checkpoint", "--root", root, "--kubelet-version=1.34", "-ojson")

    assert (result.code, result.json["verdict"]) == (0, "exact")


@pytest.mark.parametrize(("value", "quoted"), [(False, "off"), (134217728, "134217728")])
def test_kubelet_with_kep_6232_needs_an_option_in_quotes(
    value: object, quoted: str, tmp_path: Path
) -> None:
    root = node_with_tolerance(value, tmp_path, featureGates={"MemoryManagerDriftTolerance": True})
    command = ("validate-checkpoint", "--root", root, "--kubelet-version=1.99", "-ojson")

    (error,) = memqos(*command).json["findings"]

    assert (error["code"], error["severity"]) == ("manager-policy-invalid", "error")
    options = error["advice"]["fields"]["memoryManagerPolicyOptions"]
    assert options == {"memory-drift-tolerance": quoted}
    follow(root, error["advice"])
    assert memqos(*command).code == 0


@pytest.mark.parametrize("command", ["validate-checkpoint", "doctor"])
def test_fix_for_active_swap_also_offers_to_turn_it_off(command: str, tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    add_unit(root)
    (root / "proc/swaps").write_text(ACTIVE_SWAP)

    screen = " ".join(memqos(command, "--root", root).out.split())

    assert "failSwapOn: false" in screen
    assert screen.count("turn swap off") == 1
    (root / "proc/swaps").write_text(SWAPS_HEADER)
    assert validate(root).code == 0


def test_turning_swap_off_is_still_offered_if_one_fix_also_repairs_a_drift(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    add_unit(root)
    (root / "proc/swaps").write_text(ACTIVE_SWAP)
    resize(root, -1)

    screen = " ".join(memqos("validate-checkpoint", "--root", root).out.split())

    assert "The steps above also correct this error. Instead of changing failSwapOn" in screen
    # A restart would fail until the checkpoint is repaired, so only the steps may ask for one.
    assert "restart" not in screen.partition("Instead of changing failSwapOn")[2].lower()
