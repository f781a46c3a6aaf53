"""Test that the Memory Manager's answers are about the node, whatever was passed of it."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.commands.permissions import unreadable
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES


REPORTS = Path(__file__).parents[3] / "data" / "reports"
STATE = REPORTS / "validate-checkpoint/checkpoint-without-its-node/state.json"
TALOS = "version: v1alpha1\nmachine:\n  type: worker\n"
# From the test "Restore checkpoint with migration" of kubelet's CPU Manager.
FIRST_FORMAT = {
    "policyName": "none",
    "defaultCpuSet": "1-3",
    "entries": {"containerID1": "4-6", "containerID2": "1-3"},
    "checksum": 3680390589,
}
CPU_STATE = "var/lib/kubelet/cpu_manager_state"

pytestmark = pytest.mark.usefixtures("workstation")


@pytest.fixture
def node(tmp_path: Path) -> Path:
    """Copy a node whose kernel image moved."""
    return shutil.copytree(EXAMPLES / "worker-1/rebooted", tmp_path / "node")


def test_copied_checkpoint_has_contents_but_no_verdict() -> None:
    document = memqos("validate-checkpoint", STATE, "-o", "json").json

    assert (document["status"], document["checkpoint"]["checksum"]) == ("UNKNOWN", "valid")
    assert document["recordedState"] == json.loads(STATE.read_text())["machineState"]
    assert "kubeletStarts" not in document


def test_tolerance_of_off_prevents_a_rebaseline(node: Path) -> None:
    (node / "memqos/kubelet-release").unlink()
    config = node / "var/lib/kubelet/config.yaml"
    settings = json.loads(config.read_text()) | {
        "featureGates": {"MemoryManagerDriftTolerance": True},
        "memoryManagerPolicyOptions": {"memory-drift-tolerance": "off"},
    }
    config.write_text(json.dumps(settings))

    document = memqos("rebaseline-checkpoint", node, "--write", "-o", "json").json

    assert (document["toleranceSource"], document["written"]) == ("off", False)


@pytest.mark.parametrize(("name", "covers"), [("drifted", True), ("lost-dimm", False)])
def test_failed_comparison_shows_the_automatic_tolerance(name: str, covers: bool) -> None:
    result = memqos("validate-checkpoint", EXAMPLES / "nodes" / name)

    text = " ".join(result.out.split())
    assert ("within the 108Mi" in text, "at most 108Mi" in text) == (covers, not covers)


@pytest.mark.parametrize("command", ["validate-checkpoint", "rebaseline-checkpoint"])
@pytest.mark.parametrize("iomem", ["", "00000000-f7fffffff : System RAM\n"])
def test_unknown_tolerance_names_its_option(node: Path, command: str, iomem: str) -> None:
    (node / "proc/iomem").write_text(iomem)

    result = memqos(command, node)

    assert "--drift-tolerance" in result.out + result.err
    assert "as root" not in result.out + result.err


@pytest.mark.parametrize("evidence", ["kernel", "configuration"])
def test_advice_for_talos_has_no_shell_command_or_unit(node: Path, evidence: str) -> None:
    options: list[str | Path] = []
    if evidence == "kernel":
        (node / "proc/sys/kernel/osrelease").write_text("6.18.1-talos\n")
    else:
        (node / "talos.yaml").write_text(
            TALOS + "  kubelet: {extraConfig: {memoryManagerPolicy: None}}\n"
        )
        options = ["--kubelet-config", node / "talos.yaml"]

    findings = memqos("validate-checkpoint", node, *options, "-o", "json").json["findings"]

    steps = [step for finding in findings for step in finding["advice"]["steps"]]
    assert findings
    assert {step["argv"][0] for step in steps if step["argv"]} <= {"kubectl"}
    assert ".service" not in json.dumps(findings)


def test_upgrade_of_talos_before_a_repair_keeps_the_extensions(node: Path) -> None:
    """Without --image, talosctl upgrade installs the stock image, which has no extensions."""
    (node / "proc/sys/kernel/osrelease").write_text("6.18.9-talos\n")

    result = memqos("validate-checkpoint", node, "-o", "json")

    (finding,) = result.json["findings"]
    assert (result.code, finding["code"]) == (1, "total-differs")
    upgrade = finding["advice"]["steps"][0]["description"]
    assert "talosctl upgrade" in upgrade
    assert "schematic" in upgrade


@pytest.mark.parametrize("reason", ["UnexpectedAdmissionError", "TopologyAffinityError"])
def test_log_with_a_rejected_pod_names_the_command(reason: str) -> None:
    log = f'I1021 22:44:38.101202 2001 kubelet.go:2400] "Pod admission denied" reason="{reason}"\n'

    assert "--pod-size" in memqos("validate-checkpoint", "-", stdin=log.encode()).err


def test_checkpoint_on_standard_input_is_a_copy_in_any_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "pods").mkdir()
    monkeypatch.chdir(tmp_path)
    state = STATE.read_bytes()

    reservation = memqos("reserve-memory", "-", "--pod-size", "80Gi", "-o", "json", stdin=state)

    assert reservation.json["pod"]["numaNodes"] == [1]
    assert memqos("validate-checkpoint", "-", stdin=state).code == 3


def test_incomplete_copy_is_not_taken_for_lost_memory(node: Path) -> None:
    (node / "sys/devices/system/node/node0/meminfo").unlink()

    document = memqos("validate-checkpoint", node, "-o", "json").json

    assert (document["status"], document["findings"]) == ("UNKNOWN", [])


@pytest.mark.parametrize(
    ("version", "checksum", "loads"),
    [
        ("1.36", 3680390589, True),
        ("1.36", 0, True),
        ("1.36", 1, False),
        ("1.37", 3680390589, False),
    ],
)
def test_first_cpu_format_with_assignments_depends_on_the_containers(
    node: Path, version: str, checksum: int, loads: bool
) -> None:
    (node / CPU_STATE).write_text(json.dumps(FIRST_FORMAT | {"checksum": checksum}))

    document = memqos("validate-checkpoint", node, "--kubelet-version", version, "-o", "json").json

    skipped = {"check": "cpu-manager-state", "needs": "runtime-containers"}
    assert (skipped in document["skippedChecks"]) is loads
    assert ("cpu-manager-state" in [item["code"] for item in document["findings"]]) is not loads


@pytest.mark.parametrize("content", [b"garbage\n", b"\xff\xfe\x01", b"[]"])
def test_cpu_state_that_is_not_a_json_object_is_rejected(node: Path, content: bytes) -> None:
    (node / CPU_STATE).write_bytes(content)

    findings = memqos("validate-checkpoint", node, "-o", "json").json["findings"]

    assert "cpu-manager-state" in [item["code"] for item in findings]


def test_forbidden_cpu_state_is_unknown(tmp_path: Path) -> None:
    node = shutil.copytree(EXAMPLES / "before-reboot", tmp_path / "node")
    (node / CPU_STATE).write_text("")

    with unreadable(node / CPU_STATE):
        assert memqos("validate-checkpoint", node).code == 3
