"""An unknown field of a kubelet configuration is a finding if it resembles a modeled one."""

import json
import shutil
from pathlib import Path

import pytest

from memqos.base.versions import NEWEST_KUBELET
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.kubelet.files import make_node, static_config
from tests.support.kubelet.header import KUBELET_HEADER
from tests.support.memory_manager.nodes import add_unit, validate


pytestmark = pytest.mark.usefixtures("workstation")

CODE = "unknown-kubelet-field"
HEADER = KUBELET_HEADER + "maxPods: 110\n"
NODE = CASES / "audit-cgroups" / "audit-past-oom-kills" / "node"


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """Return a configuration whose third line is misspelled."""
    path = tmp_path / "kubelet.yaml"
    path.write_text(HEADER + "memoryThrotlingFactor: 0.8\n")
    return path


@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
@pytest.mark.parametrize(
    ("line", "setting"),
    [
        ("memoryThrotlingFactor: 0.8", "memoryThrotlingFactor"),
        ("MemoryManagerPolicy: Static", "MemoryManagerPolicy"),
        ("systemReserve: {memory: 1Gi}", "systemReserve"),
        ("memorySwap: {swapBehaviour: NoSwap}", "swapBehaviour"),
    ],
)
def test_misspelled_setting_is_an_error_at_its_line(
    command: str, line: str, setting: str, config: Path
) -> None:
    config.write_text(f"{HEADER}{line}\n")

    result = memqos(command, "--kubelet-config", config, "-o", "json")
    gate = memqos(command, "--kubelet-config", config)

    (finding,) = result.json["findings"]
    assert (result.code, finding["code"], finding["setting"]) == (1, CODE, setting)
    assert finding["location"]["line"] == 4
    assert gate.code == 1
    assert setting in gate.out.splitlines()[0]


@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
@pytest.mark.parametrize("name", ["podsPerCores", "fieldOfANewerKubelet"])
def test_other_unknown_field_is_a_note(command: str, name: str, config: Path) -> None:
    config.write_text(f"{HEADER}{name}: 1\n")

    result = memqos(command, "--kubelet-config", config, "--fail-on", "warning")

    assert result.code == 0
    assert name in result.err


def test_preview_warns_about_the_proposed_file_only(config: Path) -> None:
    fixed = config.with_name("fixed.yaml")
    fixed.write_text(HEADER)

    def preview(current: Path, proposed: Path) -> int:
        result = memqos(
            "plan-cgroups", "--kubelet-config", current, "--diff", proposed, "--fail-on", CODE
        )
        assert "memoryThrotlingFactor" in result.out + result.err
        return result.code

    assert (preview(config, fixed), preview(fixed, config)) == (0, 1)


@pytest.mark.parametrize(
    ("is_proposed", "codes"), [(False, set()), (True, {"factor-range", CODE})]
)
def test_misspelling_in_a_rejected_file_is_a_finding_only_if_it_is_proposed(
    is_proposed: bool, codes: set[str], tmp_path: Path
) -> None:
    valid, rejected = tmp_path / "valid.yaml", tmp_path / "rejected.yaml"
    valid.write_text(HEADER)
    rejected.write_text(HEADER + "memoryThrottlingFactor: 2\nsystemReserve: {memory: 1Gi}\n")
    current, proposed = (valid, rejected) if is_proposed else (rejected, valid)

    result = memqos("plan-cgroups", "--kubelet-config", current, "--diff", proposed, "-o", "json")

    assert {finding["code"] for finding in result.json["findings"]} == codes


@pytest.mark.parametrize("command", ["audit-cgroups", "doctor", "plan-cgroups"])
def test_node_command_warns_once(command: str, config: Path) -> None:
    root = shutil.copytree(NODE, config.with_name("node"), symlinks=True)
    (root / "var/lib/kubelet").mkdir(parents=True)
    config.rename(root / "var/lib/kubelet/config.yaml")

    findings = memqos(command, "--root", root, "-o", "json").json["findings"]

    assert [item["severity"] for item in findings if item["code"] == CODE] == ["warning"]


def severities(*arguments: str | Path) -> list[str]:
    findings = memqos(*arguments, "-o", "json").json["findings"]
    return [item["severity"] for item in findings if item["code"] == CODE]


@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
@pytest.mark.parametrize(
    ("minor", "severity"), [(NEWEST_KUBELET, "error"), (NEWEST_KUBELET + 1, "warning")]
)
def test_unverified_kubelet_may_have_the_field(
    command: str, minor: int, severity: str, config: Path
) -> None:
    assert severities(command, "--kubelet-config", config, f"--kubelet-version=1.{minor}") == [
        severity
    ]


def test_checkpoint_of_a_node_only_warns(config: Path) -> None:
    root = shutil.copytree(EXAMPLES / "before-reboot", config.with_name("node"))
    config.rename(root / "var/lib/kubelet/config.yaml")
    add_unit(root)

    assert severities("validate-checkpoint", "--root", root) == ["warning"]


def test_fix_asks_for_a_check_because_the_corrected_field_can_stop_kubelet(tmp_path: Path) -> None:
    """Once kubeReserved takes effect, reservedMemory no longer adds up to the reservations."""
    root, reservation = tmp_path / "node", {"memory": "500Mi"}
    settings = json.loads(static_config())
    config = make_node(root, [json.dumps(settings | {"kubeReserve": reservation})])

    misspelled = validate(root)
    config.write_text(json.dumps(settings | {"kubeReserved": reservation}))
    corrected = validate(root)

    (advice,) = (item["advice"] for item in misspelled.json["findings"] if item["code"] == CODE)
    assert (misspelled.code, corrected.code) == (0, 1)
    assert "validate-checkpoint on a node before kubelet restarts" in advice["explanation"]


def test_proposal_for_a_node_is_an_error(config: Path) -> None:
    root = EXAMPLES / "worker-1/after.tar.gz"

    assert severities("plan-cgroups", "--root", root, "--diff", config) == ["error"]
