"""Mistyped kubelet settings get kubelet's verdict by every route, and a fix that keeps them."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.memory_manager.remediation.rebaseline import rebaseline
from memqos.memory_manager.reports.validation import validate_checkpoint
from tests.support.commands.program import memqos
from tests.support.inputs.vectors import VECTORS_DIR
from tests.support.memory_manager.nodes import copy_node, write_files
from tests.support.memory_manager.static_node import machine, reserved_memory, static_node


pytestmark = pytest.mark.usefixtures("in_tmp_path")


TABLE = json.loads((VECTORS_DIR / "kubelet-mistakes.json").read_text())
HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
KUBEADM = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "InitConfiguration"}
UNITS = {"": 1, "m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}
STATIC_CPU = {"cpuManagerPolicy": "static"}
UNCLEAR = {"qosReserved": {"memory": "50"}}
CPU_STATE = b'{"policyName":"none","defaultCpuSet":"","checksum":1353318690}'
#: The rows whose meaning is evident, so that their fields must get an edit.
EVIDENT = (
    "reserved-(gb|mb|gib|lower-gi?|mem|capital|upper-cpu|hugepages|empty-amount|space)"
    "|hard-(mb|lower-mi|typo|inodes-case|zero|operator-in-value)|soft-(gb|typo)|qos-cpu"
    "|enforce-(?!as-text).*|numa-(lower-static|missing-node|zero)|topology-.*|factor-.*|gate-locked"
    "|cpu-(capital|option-typo|list-offline)|swap-(unlimited|short)"
)


def talos(**kubelet: Any) -> str:
    return yaml.safe_dump({"machine": {"kubelet": kubelet}})


def answers(row: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield each way to ask about a row, with memqos' report."""
    flags, fields = row.get("flags", []), row.get("fields", {})
    config = yaml.safe_dump(HEADER | fields)
    words = " ".join(f"--{flag}" for flag in flags)
    environment = f'KUBELET_EXTRA_ARGS="{words}"\n'
    if flags:
        pairs = [flag.split("=", 1) for flag in flags]
        extra = [{"name": name, "value": value} for name, value in pairs]
        files = {
            "environment": environment,
            "k3s": yaml.safe_dump({"kubelet-arg": flags}),
            "talos": talos(extraArgs=dict(pairs)),
            "kubeadm": yaml.safe_dump(KUBEADM | {"nodeRegistration": {"kubeletExtraArgs": extra}}),
        }
    else:
        kubeadm = f"{yaml.safe_dump(KUBEADM)}---\n{config}"
        files = {"config": config, "talos": talos(extraConfig=fields), "kubeadm": kubeadm}
    routes = {
        name: ["plan-cgroups", "--kubelet-config", name, *TABLE["options"]] for name in files
    }
    routes["node"] = ["validate-checkpoint", "--root", "node", "--first-start"]
    if row.get("log"):
        files["log"] = "\n".join(row["log"]) + "\n"
        routes["log"] = ["validate-checkpoint", "log"]
    node = {"var/lib/kubelet/config.yaml": config, "etc/default/kubelet": environment}
    write_files(Path("node"), TABLE["node"] | node)
    write_files(Path(), files)
    for name, arguments in routes.items():
        if name not in row.get("skip", ()):
            yield name, memqos(*arguments, "--isolated", "-ojson").json


def edits(report: Any) -> list[tuple[str, Any]]:
    steps = (step for item in report["findings"] for step in item["advice"]["steps"])
    return [entry for step in steps for entry in (step["fields"] or {}).items()]


def keeps(advised: Any, meant: Any) -> bool:
    """Return whether a value has all that was meant. "?" is any value; 1G may stand for 1Gi."""
    if isinstance(meant, dict):
        return all(keeps((advised or {}).get(key), meant[key]) for key in meant)
    if isinstance(meant, list):
        return all(any(keeps(item, wanted) for item in advised or ()) for wanted in meant)
    new, old = (re.fullmatch(rf"([\d.]+)({'|'.join(UNITS)})", str(x)) for x in (advised, meant))
    if new and old:
        return float(new[1]) * UNITS[new[2]] == pytest.approx(float(old[1]) * UNITS[old[2]], 0.1)
    return bool(advised == meant or (meant == "?" and advised is not None))


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize(
    "row", TABLE["rows"], ids=lambda row: row["name"] + ("-flags" if "flags" in row else "")
)
def test_every_route_agrees_with_kubelet_and_keeps_what_was_meant(row: dict[str, Any]) -> None:
    for route, report in answers(row):
        status = report["status"]
        needs = {item["needs"] for item in report["notes"] + report["skippedChecks"]}
        asks = route not in ("node", "config") and needs & {
            "complete-kubelet-config",
            "reservations",
            "talos-machine-config",
        }
        if row["starts"]:
            assert status == "OK" or (status == "UNKNOWN" and asks), route
        elif status == "FAIL":
            for name, value in edits(report):
                assert keeps(value, row["meant"].get(name, {})), route
            if "fields" in row and route != "log" and re.fullmatch(EVIDENT, row["name"]):
                assert edits(report), route
        elif not (asks and row.get("curable")):
            said = " ".join(note["message"] for note in report["notes"])
            assert (status, route == "log", "configz" in said) == ("UNKNOWN", False, False), route
            assert any(f"--{flag.partition('=')[0]}" in said for flag in row["flags"]), route


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("others", "name", "value", "corrected"),
    [
        (
            STATIC_CPU,
            "kubeReserved",
            {"memory": "1GB", "CPU": "250m"},
            {"memory": "1G", "cpu": "250m"},
        ),
        (STATIC_CPU, "kubeReserved", {"CPU": "250m"}, {"cpu": "250m"}),
        (STATIC_CPU, "kubeReserved", {"memory": "10%"}, None),
        ({}, "enforceNodeAllocatable", ["pods", "none", "everything"], None),
        (
            {"evictionSoft": {"memory.available": "1Gi", "pid.available": "5%"}},
            "evictionSoftGracePeriod",
            {"memory.avaliable": "5m"},
            {"memory.available": "5m", "pid.available": "1m30s"},
        ),
    ],
)
def test_edit_corrects_every_mistake_in_its_setting_or_is_not_given(
    others: Any, name: str, value: Any, corrected: Any
) -> None:
    for route, report in answers({"fields": others | {name: value}, "skip": ["talos", "kubeadm"]}):
        expected = [(name, corrected)] * len(report["findings"]) if corrected else []
        assert (report["status"], edits(report)) == ("FAIL", expected), route


@pytest.mark.parametrize("drift", [0, 1 << 20])
@pytest.mark.parametrize(
    ("fields", "affects_checkpoint"),
    [
        ({"systemReserved": {"cpu": "500m", "memory": "10%"}}, True),
        ({"kubeReserved": {"ram": "1Gi"}}, True),
        ({"evictionHard": {"memory": "500Mi"}}, True),
        ({"memoryManagerPolicy": "Dynamic"}, True),
        ({"evictionHard": {"memory.available": "100Mi", "disk.available": "5%"}}, False),
        ({"qosReserved": {"memory": "50"}}, False),
        ({"kubeReserved": {"cpu": "500"}}, False),
        ({"cpuManagerPolicy": "dynamic"}, False),
        (STATIC_CPU | {"reservedSystemCPUs": "0..1"}, False),
        (STATIC_CPU | {"reservedSystemCPUs": "8, 9"}, False),
    ],
)
def test_setting_without_an_edit_resets_nothing_and_hides_no_unrelated_drift(
    fields: Any, affects_checkpoint: bool, drift: int
) -> None:
    node = static_node(
        fields,
        machine=machine((-drift, drift)),
        online_cpus=frozenset(range(4)),
        cpu_checkpoint=CPU_STATE,
    )
    is_repaired = bool(drift) and not affects_checkpoint

    findings = validate_checkpoint(node).report.findings

    assert len(findings) == 1 + is_repaired
    assert (rebaseline(node).checkpoint is not None) is is_repaired
    for finding in findings:
        commands = " ".join(str(step.command) for step in finding.advice.steps)
        assert not finding.advice.edits
        assert not re.search(r"\b(drain|mv|rm)\b", commands)
        assert ("rebaseline-checkpoint" in commands) is is_repaired
        assert is_repaired or "Run memqos again" in finding.advice.explanation


@pytest.mark.parametrize(
    ("fields", "corrected"),
    [
        ({"evictionHard": {"nodefs.inodesUsed": "95%"}}, None),
        ({"evictionHard": {"available": "1Gi"}}, None),
        ({"enforceNodeAllocatable": ["node"]}, None),
        ({"memorySwap": {"swapBehavior": "AllowSwap"}}, None),
        ({"memorySwap": {"swapBehavior": "None"}}, {"swapBehavior": "NoSwap"}),
        ({"topologyManagerPolicy": "unrestricted"}, None),
        ({"topologyManagerPolicy": "numa-node"}, "single-numa-node"),
        ({"kubeReserved": {"cup": "1"}}, {"cpu": "1"}),
    ],
)
def test_similar_name_with_another_meaning_is_not_advised(fields: Any, corrected: Any) -> None:
    validation = validate_checkpoint(static_node(fields))

    assert not validation.result.starts
    assert validation.remedy.fields == (dict.fromkeys(fields, corrected) if corrected else {})


@pytest.mark.parametrize("unclear", [UNCLEAR, {"cpuManagerPolicy": "dynamic"}])
def test_setting_without_an_edit_leaves_the_other_edits_complete(unclear: Any) -> None:
    mistakes = {
        "kubeReserved": {"memory": "1Gi"},
        "evictionSoft": {"memory.available": "1Gi", "pid.available": "5%"},
        "evictionSoftGracePeriod": {"memory.avaliable": "5m"},
    }

    validation = validate_checkpoint(static_node(unclear | mistakes))

    assert "reserved-memory-invalid" in {item.code for item in validation.report.findings}
    assert validation.remedy.fields == {
        "reservedMemory": reserved_memory("2Gi"),
        "evictionSoftGracePeriod": {"memory.available": "5m", "pid.available": "1m30s"},
    }
    assert not validation.remedy.state_files


def test_repair_of_a_drift_is_not_advised_for_a_stale_cpu_checkpoint() -> None:
    node = static_node(
        UNCLEAR | STATIC_CPU | {"reservedSystemCPUs": "0"},
        machine=machine((-4096, 4096)),
        cpu_checkpoint=CPU_STATE,
    )

    advice = {item.code: item.advice for item in validate_checkpoint(node).report.findings}

    assert advice["total-differs"].steps
    assert not advice["cpu-manager-state"].steps


def test_reserve_memory_promises_no_reset_behind_a_setting_without_an_edit(tmp_path: Path) -> None:
    root = copy_node(
        "admission",
        tmp_path,
        qosReserved={"memory": "50"},
        kubeReserved={"memory": "1Gi"},
        evictionMinimumReclaim={"memory.available": "1GB"},
    )

    screen = " ".join(memqos("reserve-memory", "--root", root).out.split())

    assert "Run memqos again" in screen
    assert "drain" not in screen


def test_field_that_two_talos_patches_set_is_removed_from_both() -> None:
    patch = talos(extraConfig={"qosReserved": {"cpu": "50%"}})
    write_files(Path(), {"a.yaml": patch, "b.yaml": patch})

    result = memqos(
        "validate-checkpoint",
        "--kubelet-config=a.yaml",
        "--kubelet-config=b.yaml",
        "--kubelet-version=1.37",
        "-ojson",
    )

    assert edits(result.json) == 2 * [("qosReserved", None)]
    assert all(name in str(result.json["findings"][0]["advice"]) for name in ("a.yaml", "b.yaml"))
