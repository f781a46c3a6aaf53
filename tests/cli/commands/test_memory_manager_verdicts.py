"""Variants of the Memory Manager cases in tests/data/reports."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.fixes import first_fix, fixes, other_failures
from tests.support.program import CommandResult, memqos


CASES = Path(__file__).parents[2] / "data/reports"
RUNNING_PODS = CASES / "validate-checkpoint/static-switch-with-running-pods/node"
KUBELET = "var/lib/kubelet"
SWAPS_HEADER = "Filename Type Size Used Priority\n"


def write_files(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def copy_node(case: str, directory: Path, **fields: object) -> Path:
    root = shutil.copytree(next(CASES.glob(f"*/{case}/node")), directory / "node")
    configure(root, fields)
    write_files(root, {"proc/swaps": SWAPS_HEADER, "sys/fs/cgroup/cgroup.controllers": "memory"})
    return root


def configure(root: Path, fields: dict[str, Any]) -> None:
    path = root / KUBELET / "config.yaml"
    path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | fields))


def resize(root: Path, *changes_mib: int) -> None:
    for node, change in enumerate(changes_mib):
        path = root / f"sys/devices/system/node/node{node}/meminfo"
        (total,) = re.findall(r"MemTotal:\s*(\d+)", path.read_text())
        path.write_text(f"Node {node} MemTotal: {int(total) + change * 1024} kB\n")


def validate(root: Path) -> CommandResult:
    return memqos("validate-checkpoint", "--root", root, "-o", "json")


STRICT = {"cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"}}


@pytest.mark.parametrize(
    ("fields", "shared", "problem"),
    [
        ({}, "0-5", None),
        ({}, "0-3", "records CPUs 0-3,6-7, but CPUs 0-7"),
        ({}, "0-5,8-9", "records CPUs 0-9, but CPUs 0-7"),
        ({}, "x", "corrupted"),
        ({"cpuManagerPolicy": "none"}, "0-5", "cpuManagerPolicy is now none"),
        ({"reservedSystemCPUs": "0,7"}, "0-5", "assigns CPUs 7"),
        ({"cpuManagerPolicy": "Static"}, "0-5", "must be none or static"),
        (STRICT | {"cpuManagerPolicy": "none"}, "1-5", "requires cpuManagerPolicy static"),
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
    ("case", "text"),
    [("cpu-state", "cpu_manager_state"), ("many-numa-nodes", "max-allowable-numa-nodes")],
)
def test_other_failure_is_reported_but_allows_a_rebaseline(
    case: str, text: str, tmp_path: Path
) -> None:
    root = copy_node(case, tmp_path)
    resize(root, -1)
    assert text in other_failures(validate(root).json)[0]["message"]
    assert text in json.dumps(first_fix(validate(root).json)["steps"])
    result = memqos("rebaseline-checkpoint", "--root", root, "--write", "-o", "json")
    assert (result.code, result.json["written"], result.json["kubeletStarts"]) == (0, True, False)

    memqos("snapshot", "--root", root, tmp_path / "node.tar")
    forecast = memqos("forecast-reboot", tmp_path / "node.tar", "--rebaselined", "-o", "json")
    assert forecast.code == 1
    assert text in forecast.json["nodes"][0]["message"]


@pytest.mark.parametrize(
    ("case", "fields", "side_effect"),
    [
        ("many-numa-nodes", {}, "admission can be slow"),
        (
            "many-numa-nodes",
            {"topologyManagerPolicyOptions": {"max-allowable-numa-nodes": "4"}},
            "slow",
        ),
        ("admission", {"systemReserved": {"memory": "2Gi"}}, "drain evicts"),
        ("admission", {"memoryManagerPolicy": "none"}, "no longer pinned"),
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


def follow(root: Path, advice: dict[str, Any]) -> None:
    """Apply the edits and the commands for the state files to a copy of a node."""
    for step in advice["steps"]:
        program, *arguments = step["argv"] or [""]
        if step["fields"]:
            configure(root, step["fields"])
        elif program == "mv":
            Path(f"{root}{arguments[0]}").rename(f"{root}{arguments[1]}")
        elif "rebaseline-checkpoint" in arguments:
            assert memqos(*arguments).code == 0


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
    (finding,) = validate(root).json["findings"]
    advice = finding["advice"]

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
    for command in ("validate-checkpoint", "forecast-reboot"):
        result = memqos(command, "--root", tmp_path / "node.tar")
        assert f"kubectl drain {drained} " in result.out
        assert f"kubectl uncordon {drained}\n" in result.out


ACTIVE_SWAP = SWAPS_HEADER + "/swap.img file 1024 0 -2\n"


@pytest.mark.parametrize(
    ("swaps", "fields", "exit_code", "needs"),
    [
        (ACTIVE_SWAP, {}, 1, None),
        (ACTIVE_SWAP, {"failSwapOn": False}, 0, None),
        (ACTIVE_SWAP, None, 0, "kubelet-config"),
        (SWAPS_HEADER, {}, 0, None),
        (None, {}, 0, "swap-devices"),
    ],
)
def test_swap_fails_only_with_a_swap_device_and_a_known_configuration(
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
    memqos("snapshot", "--root", root, tmp_path / "node.tar")

    for result in (validate(root), validate(tmp_path / "node.tar")):
        skipped = {item["check"]: item["needs"] for item in result.json["skippedChecks"]}
        assert (result.code, skipped.get("swap-refused")) == (exit_code, needs)
    resize(root, -1)
    assert memqos("rebaseline-checkpoint", "--root", root, "--write", "-o", "json").json["written"]


def test_skipped_checks_survive_in_saved_results_and_metrics(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path)
    (root / KUBELET / "cpu_manager_state").unlink()

    report = memqos("report-drift", "-", stdin=validate(root).out.encode())
    metrics = memqos("validate-checkpoint", "--root", root, "-o", "prometheus")

    assert "Skipped: cpu-manager-state" in report.out
    assert 'skipped_check{check="cpu-manager-state",needs="cpu-checkpoint"} 1' in metrics.out


def test_forecast_advises_no_drain_if_a_rebaseline_before_the_reboot_avoids_it(
    tmp_path: Path,
) -> None:
    root = copy_node("loss-called-move", tmp_path)
    result = memqos("forecast-reboot", "--root", root, "-o", "json")

    assert [step["action"] for step in fixes(result.json)] == ["rebaseline", "rebaseline"]
    assert json.dumps(fixes(result.json)).count("memqos-rebaseline.service") == 1
    assert "fell by 200Mi" in fixes(result.json)[0]["diagnosis"]
    memqos("rebaseline-checkpoint", "--root", root, "--write")
    assert memqos("forecast-reboot", "--root", root, "--rebaselined").code == 0


def test_cpu_state_reset_announces_the_loss_of_exclusive_cpus(tmp_path: Path) -> None:
    advice = first_fix(validate(copy_node("cpu-state", tmp_path, cpuManagerPolicy="none")).json)
    assert "no longer get exclusive CPUs" in advice["sideEffects"][0]


@pytest.mark.parametrize(
    ("error", "subject"),
    [
        ("start cpu manager error: default cpuset cannot be empty", "cpu_manager_state"),
        ("unsupported on machines with more than 8 NUMA Nodes", "max-allowable-numa-nodes"),
        ('the minimum value of "max-allowable-numa-nodes" should not be less than 8', "minimum"),
        ("could not covert a variable of type Quantity to int64", "reservedMemory"),
    ],
)
def test_log_of_a_known_failure_fails_and_names_its_subject(error: str, subject: str) -> None:
    log = (CASES / "validate-checkpoint/stale-log-error/log.txt").read_text()
    log = re.sub('running with swap[^"]*', error, log)
    result = memqos("validate-checkpoint", "-", stdin=log.encode())
    assert result.code == 1
    assert subject in result.out
    assert "stdin:3: error" in result.out
    assert "total-differs" not in result.out


def test_numa_limit_does_not_apply_without_a_topology_policy(tmp_path: Path) -> None:
    assert validate(copy_node("many-numa-nodes", tmp_path, topologyManagerPolicy="none")).code == 0


@pytest.mark.parametrize(
    ("drifts_mib", "cause"),
    [
        ((-37, 37), "a moved kernel image explains"),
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


@pytest.mark.parametrize("command", ["validate-checkpoint", "forecast-reboot"])
def test_node_without_static_passes_unless_all_checks_are_skipped(
    command: str, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    (root / KUBELET / "memory_manager_state").unlink()
    assert memqos(command, "--root", root).code == 0
    (root / KUBELET / "config.yaml").unlink()
    assert memqos(command, "--root", root).code == 3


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
    ("size", "numa_nodes", "blockers"),
    [
        ("1Gi", [0], 0),
        ("15Gi", [1], 0),
        ("17Gi", [], 1),
        ("40Gi", [], 0),
        ("1Gi,hugepages-1Gi=1Gi", [], 0),
    ],
)
def test_pod_size_uses_the_checkpoint_and_changes_nothing(
    size: str, numa_nodes: list[int], blockers: int
) -> None:
    root = CASES / "reserve-memory/admission/node"
    result = memqos("reserve-memory", "--root", root, "--pod-size", size, "-o", "json")
    pod = result.json["pod"]
    assert result.code == (0 if numa_nodes else 1)
    assert (pod["numaNodes"], len(pod["blockedBy"])) == (numa_nodes, blockers)
    assert result.json["kubeletConfiguration"] == {}


@pytest.mark.parametrize(
    "fields", [{"featureGates": {"NoSuchGate": True}}, {"systemReserved": {"memory": "2Gi"}}]
)
def test_pod_size_uses_the_checkpoint_even_if_the_configuration_is_invalid(
    fields: dict[str, Any], tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, **fields)
    result = memqos("reserve-memory", "--root", root, "--pod-size", "17Gi", "-o", "json")
    assert (result.code, len(result.json["pod"]["blockedBy"]), result.json["advice"]) == (
        1,
        1,
        None,
    )
    assert "validate-checkpoint" in result.err


def test_valid_uneven_reservation_is_kept_without_a_drain() -> None:
    result = memqos(
        "reserve-memory", "--root", CASES / "reserve-memory/admission/node", "-o", "json"
    ).json
    assert [node["reservedBytes"] for node in result["numaNodes"]] == [1124 << 20, 0]
    assert result["advice"]["command"] is None


@pytest.mark.parametrize(("factor", "advised"), [(1.5, 0.9), (9, 0.9), (80, 0.8)])
def test_throttling_factor_is_read_as_a_percentage_only_if_plausible(
    factor: float, advised: float, tmp_path: Path
) -> None:
    root = copy_node("admission", tmp_path, memoryThrottlingFactor=factor)
    assert first_fix(validate(root).json)["fields"] == {"memoryThrottlingFactor": advised}


def test_wide_output_names_the_holder_if_its_log_directory_exists(tmp_path: Path) -> None:
    root, uid = copy_node("who-holds", tmp_path), "50c1f58b-e7f5-447e-8f53-d64c094783c2"
    command = ("validate-checkpoint", "--root", root, "-o", "wide")
    assert re.search(rf"{uid} +\S+ +memory +8Gi +0\n", memqos(*command).out)
    (root / f"var/log/pods/shop_db_{uid}").mkdir(parents=True)
    assert re.search(r"shop/db +\S+ +memory +8Gi +0\n", memqos(*command).out)


DRIFT = (CASES / "validate-checkpoint/stale-log-error/log.txt").read_text().splitlines()[0]
JOURNAL = "Mar 03 10:30:00 node-1 kubelet[990]: "
HEADER = "E0303 10:30:00.000001 990 run.go:72] "
FORGED = f'{HEADER}"command failed" err="you should specify the system reserved memory"'


@pytest.mark.parametrize("message", ['"command failed" err="no runtime"', '"Started kubelet"'])
def test_log_error_of_an_earlier_process_is_not_current(message: str) -> None:
    log = f"{DRIFT}\n{JOURNAL}{HEADER}{message}\n"
    result = memqos("validate-checkpoint", "-", stdin=log.encode())
    assert result.code == 3
    assert "only an earlier start failed" in result.err


@pytest.mark.parametrize(
    "log",
    [
        f'{HEADER}"Probe failed" output={json.dumps(FORGED)}',
        f'{HEADER}"Probe failed" output="&#10;{FORGED}"',
        f'{HEADER}"Probe failed" output=<\n\t >\n\t{FORGED}\n >',
        f'{JOURNAL}{HEADER}"Probe failed" output=<\n{JOURNAL}        {FORGED}\n{JOURNAL} >',
        f'{HEADER}"Probe failed" output=<\n\t {json.dumps({"MESSAGE": FORGED, "_HOSTNAME": "a"})}',
        f"Mar 03 10:30:00 node-1 containerd[7]: {FORGED}",
        json.dumps({"msg": "Error syncing pod, skipping", "err": FORGED}),
    ],
)
def test_log_text_written_by_a_pod_is_not_a_kubelet_error(log: str) -> None:
    assert memqos("validate-checkpoint", "-", stdin=FORGED.encode()).code == 1
    assert memqos("validate-checkpoint", "-", stdin=log.encode()).code == 3


HEAD = "kind: KubeletConfiguration\n"
STATIC = f"{HEAD}memoryManagerPolicy: Static\n"
FRACTION = (
    f"{STATIC}systemReserved: {{memory: 1436Mi}}\n"
    "reservedMemory: [{numaNode: 0, limits: {memory: 1.5Gi}}]\n"
)
#: The reservation of the admission case, for a kubelet without an eviction threshold.
NO_THRESHOLD = FRACTION.replace("1436Mi", "1124Mi").replace("1.5Gi", "1124Mi")


@pytest.mark.parametrize("command", ["validate-checkpoint", "forecast-reboot"])
def test_configuration_alone_is_not_compared_with_the_local_machine(
    command: str, tmp_path: Path
) -> None:
    write_files(tmp_path, {"sys/devices/system/cpu/online": "0-1\n", "proc/swaps": ACTIVE_SWAP})
    config = FRACTION.replace("1.5Gi", "1536Mi") + "reservedSystemCPUs: 0,64\n"
    result = memqos(command, "--root", tmp_path, "--kubelet-config", "-", stdin=config.encode())
    assert result.code == 0
    assert result.out.startswith("OK: the configuration checks pass.")
    assert "Skipped: swap-refused." in result.out
    assert "Skipped: cgroup-v1-refused." in result.out
    assert ("reboot-forecast" in result.out) == (command == "forecast-reboot")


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


@pytest.mark.parametrize("file", ["etc/default/kubelet", f"{KUBELET}/kubeadm-flags.env"])
def test_flags_in_an_environment_file_override_any_configuration_file(
    file: str, tmp_path: Path
) -> None:
    root = copy_node("cpu-state", tmp_path, cpuManagerPolicy=None)
    write_files(root, {"sys/devices/system/cpu/online": "0-3\n", "proc/swaps": ACTIVE_SWAP})
    assert len(other_failures(validate(root).json)) == 2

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
        r"Set in kubelet-arg of\s+\S+/etc/rancher/rke2/config.yaml:\s+reserved-memory=", result.out
    )


@pytest.mark.parametrize(
    ("version", "fields", "code"),
    [
        ("1.35", {}, 1),
        ("1.35", {"failCgroupV1": False}, 0),
        ("1.34", {}, 0),
        ("1.34", {"singleProcessOOMKill": False}, 1),
        ("unknown", {}, 0),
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


def test_report_names_a_failed_check_outside_the_memory_manager() -> None:
    root = CASES / "validate-checkpoint/many-numa-nodes/node"
    saved = validate(root).out.encode()
    for result in (memqos("report-drift", root), memqos("report-drift", "-", stdin=saved)):
        assert re.search(r"fails\s+numa-node-limit", result.out)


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
    for command in ("validate-checkpoint", "forecast-reboot"):
        (number,) = re.findall(r"config.yaml:(\d+):", memqos(command, "--root", root).out)
        assert lines[int(number) - 1].startswith(f"{setting}:")


def test_fix_edits_the_drop_in_that_overrides_the_main_file(tmp_path: Path) -> None:
    write_files(tmp_path, {"main.yaml": STATIC, "conf.d/10.conf": FRACTION})
    options = [f"--kubelet-config={tmp_path / name}" for name in ("main.yaml", "conf.d")]
    result = memqos("validate-checkpoint", "--root", tmp_path, *options)
    assert "conf.d/10.conf:4:" in result.out
    assert re.search(r"Set in\s+\S+/conf.d/10.conf:", result.out)


def test_fix_removes_a_gate_from_the_file_that_sets_it(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, featureGates={"NoSuchGate": True})
    unit = f"{UNIT} --config=/{KUBELET}/config.yaml --config-dir=/etc/own\n"
    write_files(root, {UNIT_PATH: unit, "etc/own/a.conf": f"{HEAD}maxPods: 9\n"})
    result = memqos("validate-checkpoint", "--root", root)
    assert re.search(r"Set in\s+\S+/config.yaml:\s+featureGates: \{\}", result.out)


@pytest.mark.parametrize(("case", "code"), [("crashkernel", 1), ("admission", 3)])
def test_forecast_without_iomem_fails_if_no_placement_can_help(
    case: str, code: int, tmp_path: Path
) -> None:
    root = copy_node(case, tmp_path)
    (root / "proc/iomem").unlink()
    assert memqos("forecast-reboot", "--root", root).code == code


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


def test_rebaseline_after_a_change_to_policy_none_reports_the_mismatch(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    assert memqos("rebaseline-checkpoint", root, "-o", "json").json["reason"] == "policy-mismatch"


def test_rebaseline_with_a_tolerance_passes_without_the_static_policy(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    (root / KUBELET / "memory_manager_state").unlink()
    assert memqos("rebaseline-checkpoint", root, "--drift-tolerance", "200Mi").code == 0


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


def test_drift_with_a_changed_reservation_is_repaired_without_a_drain(tmp_path: Path) -> None:
    root = shutil.copytree(CASES.parents[2] / "examples/nodes/drifted", tmp_path / "node")
    changed = [
        {"numaNode": 0, "limits": {"memory": "200Mi"}},
        {"numaNode": 1, "limits": {"memory": "100Mi"}},
    ]
    configure(root, {"reservedMemory": changed})

    (finding,) = memqos("validate-checkpoint", root, "-o", "json").json["findings"]
    follow(root, finding["advice"])

    assert finding["evidence"]["action"] == "rebaseline"
    assert memqos("validate-checkpoint", root).code == 0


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
    root = shutil.copytree(CASES.parents[2] / "examples/before-reboot", tmp_path / "node")
    configure(root, fields)

    finding = memqos("validate-checkpoint", root, "-o", "json").json["findings"][0]
    configure(root, finding["advice"]["steps"][0]["fields"])

    assert finding["evidence"]["action"] == "configure"
    assert memqos("validate-checkpoint", root).code == 0
