"""Apply the suggested fix for every failure reason, after which the startup checks pass."""

import json
import os
import re
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

from memqos.memory_manager.reasons import Reason
from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.inputs.vectors import Case, v3_text, vectors
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.memory_manager.checkpoint_command import SEEN, inputs, settings
from tests.support.memory_manager.nodes import HEAD


ROOT = Path(__file__).parents[4]
NODE_CHECKPOINT = "/var/lib/kubelet/memory_manager_state"
#: reason to the steps that may help
STEPS = {
    "total-differs": ["rebaseline", "reset", "look"],
    "allocatable-differs": ["rebaseline", "reset", "look"],
    "drift-exceeds-bound": ["rebaseline", "configure", "reset", "look"],
    "system-reserved-differs": ["configure", "reset"],
    "hugepages-differ": ["reset"],
    "resource-set-differs": ["reset"],
    "node-set-differs": ["reset"],
    "cells-differ": ["reset"],
    "assignment-count-differs": ["configure", "reset"],
    "group-free-differs": ["rebaseline", "reset"],
    "group-reserved-differs": ["rebaseline", "reset", "look"],
    "memory-table-inconsistent": ["reset"],
    "assignment-numa-missing": ["reset"],
    "assignment-resource-missing": ["reset"],
    "assignment-does-not-fit": ["reset"],
    "machine-state-empty-with-assignments": ["reset"],
    "kubelet-would-panic": ["reset"],
    "checkpoint-corrupt": ["reset", "look"],
    "checkpoint-invalid-json": ["reset", "look"],
    "policy-mismatch": ["reset"],
    "unknown-policy": ["configure"],
    "policy-unavailable": ["configure"],
    "no-system-reserved-memory": ["configure"],
    "reserved-memory-mismatch": ["configure"],
    "reserved-memory-unknown-node": ["configure"],
    "option-unknown": ["configure"],
    "option-requires-gate": ["configure"],
    "option-bad-value": ["configure"],
    "option-negative": ["configure"],
    "option-unsupported-for-policy": ["configure"],
    "config-invalid": ["configure"],
    "cpu-manager-failed": ["look"],
    "memory-manager-failed": ["look"],
}


def follow(fix: dict[str, Any], config: Path, checkpoint: Path) -> None:
    """Apply a fix from the JSON output to a copied checkpoint, skipping its kubectl commands."""
    commands = [step["argv"] for step in fix["steps"] if step["argv"]]
    # A copy does not show how to stop and start kubelet. A re-baseline changes only the copy.
    assert fix["command"] is None or fix["action"] == "rebaseline"
    if fix["fields"] is not None:
        config.write_text(json.dumps(json.loads(config.read_text()) | fix["fields"]))
    for program, *arguments in commands:
        if program == "memqos":
            step_result = memqos(*arguments)
            assert step_result.code == 0, step_result
        elif program != "kubectl":
            assert [program, *arguments] == ["mv", NODE_CHECKPOINT, f"{NODE_CHECKPOINT}.old"]
            checkpoint.rename(f"{checkpoint}.old")


def memqos_step(document: dict[str, Any]) -> dict[str, Any]:
    """Return the only step of the first fix that has a command."""
    (step,) = (step for step in first_fix(document)["steps"] if step["command"])
    return dict(step)


def repair(command: list[str | Path], config: Path) -> str:
    """Apply the first fix, after which the checks must pass. Return the reason for the failure."""
    result = memqos(*command, "--kubelet-config", config, "-o", "json")
    document = result.json
    fix = first_fix(document)
    actions = {fix["action"], "configure"} if fix["fields"] else {fix["action"]}
    assert actions & {*STEPS[document["reason"]]}, document
    if fix["action"] == "look":
        # There is no safe fix for an unrelated file or an unknown kernel image.
        assert document["reason"].startswith("checkpoint-") or not document["kernelImageBytes"]
    elif not fix["steps"]:  # Only the operator knows the intended value.
        assert "Run memqos again" in document["findings"][0]["advice"]["explanation"]
    else:
        follow(fix, config, Path(command[1]))
        after = memqos(*command, *settings(config))
        # After a reset, only the node itself shows that a newer version accepts KEP-6232's gate.
        is_config_alone = "--root" not in command and not Path(command[1]).exists()
        is_unknown = is_config_alone and "MemoryManagerDriftTolerance" in after.out
        assert after.code == (3 if is_unknown else 0), document
    return str(document["reason"])


REFUSED = [
    param for param in SEEN if param.values[0]["expect"]["verdict"] in ("rejected", "error")
]


@pytest.mark.sweep(keep=7)
@pytest.mark.parametrize("case", REFUSED)
def test_fixes_resolve_each_failing_vector(case: Case, tmp_path: Path) -> None:
    assert repair(inputs(case, tmp_path), tmp_path / "kubelet.json")


GIB = 1 << 30
DRIFTED = ROOT / "examples/nodes/drifted"
RESERVED = [{"numaNode": 0, "limits": {"memory": "1Gi"}}]
CONFIG = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "memoryManagerPolicy": "Static",
    "systemReserved": {"memory": "924Mi"},
    "reservedMemory": RESERVED,
}
TABLE = {"total": 8 * GIB, "systemReserved": GIB, "allocatable": 7 * GIB, "free": 7 * GIB}


def state(**changes: Any) -> dict[str, Any]:
    """Return checkpoint content for one NUMA node with 8 GiB."""
    node = {"memoryMap": {"memory": TABLE}, "cells": [0]}
    return {"policyName": "Static", "machineState": {"0": node}} | changes


def pinned(node: int) -> dict[str, Any]:
    """Return checkpoint entries for one pod that is pinned to `node`."""
    return {"p": {"c": [{"numaAffinity": [node], "type": "memory", "size": 4096}]}}


TOLERANT = {
    "memoryManagerPolicyOptions": {"memory-drift-tolerance": "128Mi"},
    "featureGates": {"MemoryManagerDriftTolerance": True},
}
SHRUNK = {"0": {"memoryMap": {"memory": TABLE | {"total": 8 * GIB + 1, "free": 1}}, "cells": [0]}}
OTHERS: list[tuple[str, dict[str, Any], dict[str, Any]]] = [
    ("policy-unavailable", {"memoryManagerPolicy": "BestEffort"}, state()),
    ("unknown-policy", {"memoryManagerPolicy": "static"}, state()),
    ("reserved-memory-mismatch", {"kubeReserved": {"memory": "1Gi"}}, state()),
    ("reserved-memory-mismatch", {"evictionHard": {"memory.available": "5%"}}, state()),
    ("reserved-memory-mismatch", {"reservedMemory": []}, state()),
    ("config-invalid", {"featureGates": {"MemoryQOS": True}}, state()),
    ("config-invalid", {"systemReserved": {"memroy": "924Mi"}}, state()),
    ("config-invalid", {"evictionHard": {"memory.available": "101%"}}, state()),
    ("config-invalid", {"reservedMemory": RESERVED * 2}, state()),
    ("assignment-numa-missing", {}, state(entries=pinned(1))),
    ("machine-state-empty-with-assignments", {}, state(machineState={}, entries=pinned(0))),
    ("kubelet-would-panic", {}, state(machineState={"0": None})),
    ("memory-table-inconsistent", TOLERANT, state(machineState=SHRUNK)),
]


def test_every_failure_reason_is_tested() -> None:
    walked = {param.values[0]["expect"]["reason_kind"] for param in REFUSED}
    walked |= {reason for reason, _, _ in OTHERS}
    walked |= {"cpu-manager-failed", "memory-manager-failed"}  # These occur only in logs.
    starts = {"equal", "initialized", "policy-none-not-validated", "drift-within-bound"}

    assert set(STEPS) == walked == set(Reason) - starts


@pytest.mark.parametrize(("reason", "config", "content"), OTHERS)
def test_fixes_resolve_failures_that_no_vector_covers(
    reason: str, config: dict[str, Any], content: dict[str, Any], tmp_path: Path
) -> None:
    (tmp_path / "kubelet.json").write_text(json.dumps(CONFIG | config))
    (tmp_path / "state").write_text(v3_text(content))
    machine = {"topology": [{"node_id": 0, "memory": 8 * GIB}]}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    command: list[str | Path] = ["validate-checkpoint", tmp_path / "state"]
    command += ["--machine-info", tmp_path / "machine.json"]

    assert repair(command, tmp_path / "kubelet.json") == reason


@pytest.mark.parametrize(
    ("config", "corrected"),
    [
        ({"featureGates": {"MemoryQOS": True}}, {"featureGates": {"MemoryQoS": True}}),
        ({"systemReserved": {"memroy": "924Mi"}}, {"systemReserved": {"memory": "924Mi"}}),
        ({"memoryManagerPolicy": "static"}, {"memoryManagerPolicy": "Static"}),
    ],
)
def test_fix_corrects_only_the_misspelled_word(
    config: dict[str, Any], corrected: dict[str, Any], tmp_path: Path
) -> None:
    (tmp_path / "kubelet.json").write_text(json.dumps(CONFIG | config))
    machine = {"topology": [{"node_id": 0, "memory": 8 * GIB}]}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    (tmp_path / "state").write_text(v3_text(state()))

    options: list[str | Path] = ["--kubelet-config", tmp_path / "kubelet.json", "-o", "json"]
    options += ["--machine-info", tmp_path / "machine.json"]
    result = memqos("validate-checkpoint", tmp_path / "state", *options)

    assert first_fix(result.json)["fields"] == corrected


def test_reservation_above_capacity_is_resolved_once_the_operator_lowers_it(
    tmp_path: Path,
) -> None:
    config = tmp_path / "kubelet.json"
    reserved = [{"numaNode": 0, "limits": {"memory": "900Gi"}}]
    fields = {"systemReserved": {"memory": "921500Mi"}, "reservedMemory": reserved}
    config.write_text(json.dumps(CONFIG | fields))
    machine = {"topology": [{"node_id": 0, "memory": 8 * GIB}]}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    options: list[str | Path] = ["--machine-info", tmp_path / "machine.json"]
    options += ["--kubelet-config", config, "-o", "json"]
    command = ["validate-checkpoint", tmp_path / "state", "--first-start", *options]

    result = memqos(*command)
    assert (result.code, result.json["kubeletStarts"]) == (1, False)
    assert 'starts="false"' in memqos(*command, "-o", "prometheus").out
    assert "Simulation" not in memqos(*command, "-o", "wide").out
    step = first_fix(result.json)
    assert (step["action"], step["fields"]) == ("configure", None)
    config.write_text(json.dumps(CONFIG | fields | {"systemReserved": {"memory": "900Mi"}}))
    follow(first_fix(memqos(*command).json), config, tmp_path / "state")

    repaired = memqos(*command)
    assert (repaired.code, repaired.json["findings"]) == (0, [])


def test_drift_gets_no_reset_while_a_reservation_is_too_large(tmp_path: Path) -> None:
    (case,) = (
        case
        for case in vectors("validate")
        if case["name"] == "derived/drift-crosses-zero-allocatable"
    )
    command = inputs(case, tmp_path)
    config = tmp_path / "kubelet.json"
    fields = json.loads(config.read_text())
    fields["memoryManagerPolicyOptions"] = {"memory-drift-tolerance": "4Ki"}
    config.write_text(json.dumps(fields))
    iomem = ROOT / "examples/nodes/drifted/proc/iomem"
    command += ["--kubelet-config", config, "--iomem", iomem, "-o", "json"]

    step = first_fix(memqos(*command).json)

    assert (step["action"], list(step["fields"])) == ("configure", ["memoryManagerPolicyOptions"])


def test_fix_for_kubelet_arg_is_printed_as_a_flag(tmp_path: Path) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(
        "kubelet-arg:\n- memory-manager-policy=Static\n- kube-reserved=cpu=1,memory=2Gi\n"
        "- reserved-memory=0:memory=1Gi\n"
    )
    machine = {"topology": [{"node_id": node, "memory": 8 * GIB} for node in (0, 1)]}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    options = ("--machine-info", tmp_path / "machine.json", "--kubelet-config", config)

    result = memqos("validate-checkpoint", tmp_path / "state", "--first-start", *options)

    flag = "reserved-memory=0:memory=2Gi"
    assert f"Set in kubelet-arg of {config}: {flag} " in " ".join(result.out.split())


@pytest.mark.parametrize(
    ("field", "key"), [("evictionHard", "memory.available"), ("systemReserved", "memory")]
)
def test_fix_for_an_ambiguous_unit_keeps_the_checkpoint(
    field: str, key: str, tmp_path: Path
) -> None:
    node = EXAMPLES / "worker-1/rebooted"
    settings = json.loads((node / "var/lib/kubelet/config.yaml").read_text())
    config = tmp_path / "config.yaml"
    config.write_text(json.dumps({**settings, field: {key: "100MB"}}))

    advice = first_fix(
        memqos("validate-checkpoint", node, "--kubelet-config", config, "-ojson").json
    )

    assert advice["fields"] == {field: {key: "100Mi"}}
    assert [step for step in advice["steps"] if "drain" in (step["argv"] or ())] == []


@pytest.mark.parametrize(
    ("reserved", "typo", "fixed"),
    [("16384M", "16284MB", "16284M"), ("1Gi", "1.1GB", "1.1G")],  # 16384M is exactly 15625Mi.
)
def test_ambiguous_unit_stays_decimal_unless_binary_units_fit(
    reserved: str, typo: str, fixed: str, tmp_path: Path
) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(
        KUBELET_HEADER + "memoryManagerPolicy: Static\n"
        f"systemReserved: {{memory: {typo}}}\nevictionHard: {{memory.available: 100M}}\n"
        f"reservedMemory: [{{numaNode: 0, limits: {{memory: {reserved}}}}}]\n"
    )

    report = memqos("plan-cgroups", "--kubelet-config", config, "-ojson").json

    assert first_fix(report)["fields"] == {"systemReserved": {"memory": fixed}}


def test_fix_for_a_misspelled_unit_keeps_the_amount(tmp_path: Path) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(
        KUBELET_HEADER + "memoryManagerPolicy: Static\nkubeReserved: {memory: 2GB}\n"
        "evictionHard: {memory.available: 1 Gi}\n"
    )
    (tmp_path / "machine.json").write_text('{"topology": [{"node_id": 0, "memory": 17179869184}]}')
    options = ("--machine-info", tmp_path / "machine.json", "--kubelet-config", config)

    command = ("validate-checkpoint", tmp_path / "state", "--first-start", *options, "-o", "json")
    fields = first_fix(memqos(*command).json)["fields"]

    assert fields["kubeReserved"] == {"memory": "2G"}
    assert fields["evictionHard"] == {"memory.available": "1Gi"}


@pytest.mark.parametrize("is_root", [True, False])
@pytest.mark.parametrize("is_on_path", [True, False])
def test_command_uses_the_full_path_if_memqos_is_not_on_path(
    is_on_path: bool, is_root: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "bin" / "memqos"
    program.parent.mkdir()
    program.touch(0o755)
    monkeypatch.setattr(sys, "argv", [str(program)])
    monkeypatch.setattr(os, "geteuid", lambda: 0 if is_root else 1000)
    monkeypatch.setattr(os, "access", lambda _path, mode: mode != os.W_OK)
    bin_directory, other = str(program.parent), str(tmp_path)
    (tmp_path / "memqos").touch(0o755)  # Another installation.
    monkeypatch.setenv("PATH", bin_directory if is_root and is_on_path else other)
    monkeypatch.setattr(
        "memqos.adapters.program._SYSTEM_PATH", bin_directory if is_on_path else other
    )

    options = ["--root", str(DRIFTED), "--drift-tolerance", "off", "-o", "json"]
    step = memqos_step(memqos("validate-checkpoint", *options).json)
    executable = "memqos" if is_on_path else str(program)
    assert step["argv"] == [executable, "rebaseline-checkpoint", "--root", str(DRIFTED), "--write"]
    assert step["needsRoot"]


LOG = (
    'policy_static.go:7] "Memory states for the NUMA node and resource are different" '
    'node=0 resource="memory" field="TotalMemSize" TotalMemSize1=8589934592 '
    "TotalMemSize2=8589930496"
)


@pytest.mark.parametrize("is_root", [True, False])
@pytest.mark.parametrize("source", ["log", "archive", "hidden"])
def test_command_for_a_remote_node_has_no_local_paths(
    source: str, is_root: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0 if is_root else 1000)
    monkeypatch.setattr(os, "access", lambda _path, mode: mode != os.W_OK)
    monkeypatch.setattr(sys, "argv", [str(tmp_path / "bin" / "memqos")])
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "log").write_text(LOG)
    node = Path(shutil.copytree(DRIFTED, tmp_path / "node"))
    if source == "hidden":
        (node / "proc/iomem").write_text("00000000-00000000 : Kernel code\n")
    archive = shutil.make_archive(str(tmp_path / "node"), "tar", node)
    options = [tmp_path / "log"] if source == "log" else ["--root", archive]

    result = memqos("validate-checkpoint", *options, "--drift-tolerance", "off", "-o", "json")

    step = "rebaseline-checkpoint --write" if source == "archive" else "validate-checkpoint"
    assert memqos_step(result.json)["command"] == f"memqos {step}"
    assert memqos_step(result.json)["needsRoot"]


def test_hidden_kernel_addresses_suggest_sudo(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = tmp_path / "node"
    shutil.copytree(DRIFTED, root)
    (root / "proc/iomem").write_text("00000000-00000000 : Kernel code\n")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)

    options = ["--root", str(root), "--drift-tolerance", "off", "-o", "json"]
    document = memqos("validate-checkpoint", *options).json

    assert memqos_step(document)["command"] == f"memqos validate-checkpoint --root {root}"
    assert memqos_step(document)["needsRoot"]


def test_suggested_repair_repeats_the_kubelet_flags(tmp_path: Path) -> None:
    root = shutil.copytree(DRIFTED, tmp_path / "node")
    (root / "var/lib/kubelet/config.yaml").write_text(HEAD)
    flags = (
        *("--memory-manager-policy", "Static"),
        *("--reserved-memory", "0:memory=150Mi", "--reserved-memory", "1:memory=150Mi"),
        *("--kube-reserved", "cpu=1,memory=250Mi", "--eviction-hard", "memory.available=50Mi"),
        *("--feature-gates", "MemoryQoS=false"),
    )
    check = ("validate-checkpoint", "--root", root, *flags, "-o", "json")

    _, *arguments = memqos_step(memqos(*check).json)["argv"]

    assert memqos(*arguments, "-o", "json").json["written"]
    assert memqos(*check).code == 0


def test_fix_edits_the_flag_that_overrides_the_file(tmp_path: Path) -> None:
    root = tmp_path / "node"
    shutil.copytree(DRIFTED, root)
    process = root / "proc/7"
    process.mkdir()
    flags = "--config=/var/lib/kubelet/config.yaml\0--reserved-memory=0:memory=1Gi\0"
    (process / "status").write_text("Uid:\t0\t0\t0\t0\nNSpid:\t7\n")
    (process / "cgroup").write_text("0::/system.slice/kubelet.service\n")
    (process / "cmdline").write_text(f"/usr/bin/kubelet\0{flags}")

    result = memqos("validate-checkpoint", "--root", root)

    step = "Set in kubelet's flags:\n         --reserved-memory=0:memory=150Mi;1:memory=150Mi\n"
    assert step in result.out


@pytest.mark.parametrize("name", ["corrupt", "drifted"])
def test_checkpoint_named_in_a_snapshot_is_still_a_copy(name: str) -> None:
    root, path = ROOT / "examples/nodes" / name, "/var/lib/kubelet/memory_manager_state"

    result = memqos("validate-checkpoint", f"{root}{path}", "--root", root)

    assert f" {path} " in result.out  # The file on the node is moved or replaced.


def test_command_for_an_archive_targets_the_node(tmp_path: Path) -> None:
    node = Path("examples/nodes/drifted")
    archive = shutil.make_archive(str(tmp_path / "node"), "tar", node)

    command = ("validate-checkpoint", "--drift-tolerance", "off", "--root")

    assert "memqos rebaseline-checkpoint --write" in memqos(*command, archive).out
    assert f"rebaseline-checkpoint --root {node} --write" in memqos(*command, node).out


@pytest.mark.parametrize(
    "command",
    ["validate-checkpoint", "rebaseline-checkpoint", "reserve-memory"],
)
@pytest.mark.parametrize(
    ("config", "target"),
    [
        (b"kubelet --memory-manager-policy=Static --reserved-memory=0:memory=1Gi", "flags"),
        (b"kubelet --memory-manager-policy=Static --kube-reserved=memory=1Gi", "flags"),
        (f"{HEAD}memoryManagerPolicy: Static".encode(), "configuration file"),
    ],
)
def test_fix_for_piped_configuration_uses_its_syntax(
    command: str, config: bytes, target: str
) -> None:
    node = ROOT / "examples/nodes/drifted"

    result = memqos(command, "--root", node, "--kubelet-config", "-", stdin=config)

    assert f"Set in kubelet's {target}:" in result.out
    assert ("reserved-memory=0:" in result.out) == (target == "flags")


def test_piped_input_is_saved_before_kubelet_is_stopped() -> None:
    node = ROOT / "examples/nodes/drifted"
    config = (node / "var/lib/kubelet/config.yaml").read_bytes()
    command = ("validate-checkpoint", "--root", node, "--kubelet-config", "-", "-o", "json")

    (finding,) = memqos(*command, stdin=config).json["findings"]

    first, *others = finding["advice"]["steps"]
    assert "instead of '-'" in first["description"]
    assert any("--kubelet-config - " in str(step["command"]) for step in others)


@pytest.mark.parametrize(
    ("node", "old", "new", "is_offered"),
    [
        ("before-reboot", "memory: 100Mi", "memory: 200Mi", True),
        ("before-reboot", "memory: 100Mi", "memory: 50Mi", True),
        ("before-reboot", "available: 100Mi", "available: 1Gi", True),
        ("before-reboot", "memory: 1", "memory: 3", True),  # reservedMemory changes too.
        ("before-reboot", "memory: 150Mi", "memory: 1Gi", False),
        ("before-reboot", "available: 100Mi", "available: 1Gi\ncpuManagerPolicy: x", False),
        ("nodes/drifted", "available: 100Mi", "available: 1Gi", True),
    ],
)
def test_earlier_total_is_offered_only_if_it_starts_kubelet(
    node: str, old: str, new: str, is_offered: bool, tmp_path: Path
) -> None:
    root = shutil.copytree(EXAMPLES / node, tmp_path / "node")
    config = root / "var/lib/kubelet/config.yaml"
    config.write_text(config.read_text().replace(old, new))

    result = memqos("validate-checkpoint", "--root", root, "-o", "json")

    assert result.code == 1
    assert bool(re.search(r"without a drain.* 300Mi in total", result.out)) is is_offered
