"""Tests for ``memqos validate-checkpoint`` with kubelet 1.38 and the drift tolerance gate."""

import re
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.base.versions import LAST_WITHOUT_KEP_6232, NEWEST_KUBELET, Feature, kubelet_has
from tests.support.commands.cases import CASES
from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos
from tests.support.inputs.releases import NEXT_RELEASE
from tests.support.kubelet.version_1_38 import DRIFT_GATE, configure, run
from tests.support.memory_manager.nodes import GATE_WITHOUT_VERSION


EXAMPLES = Path(__file__).parents[4] / "examples"
CONFIG = "var/lib/kubelet/config.yaml"
OPTION = {"memory-drift-tolerance": "auto"}
IS_RELEASED = kubelet_has(NEWEST_KUBELET, Feature.DRIFT_TOLERANCE)


def validate(root: Path, *options: str) -> Any:
    return memqos("validate-checkpoint", "--root", root, "-o", "json", *options).json


@pytest.fixture
def drifted(tmp_path: Path) -> Path:
    return shutil.copytree(EXAMPLES / "nodes" / "drifted", tmp_path / "node")


def test_main_example_is_rejected_then_rebaselined_then_accepted(drifted: Path) -> None:
    assert validate(drifted)["verdict"] == "rejected"
    assert run("rebaseline-checkpoint", "--root", drifted, "--write")[0] == 0
    assert validate(drifted)["verdict"] == "exact"


@pytest.mark.parametrize(("version", "enabled"), [("1.31", True), ("1.37", True), ("1.38", False)])
def test_drift_gate_stops_a_known_version(drifted: Path, version: str, *, enabled: bool) -> None:
    (drifted / "memqos/kubelet-release").write_text(f"Kubernetes v{version}.1\n")
    configure(
        drifted / CONFIG, featureGates={DRIFT_GATE: enabled}, memoryManagerPolicyOptions=OPTION
    )

    result = validate(drifted)

    assert (result["kubeletVersion"], result["kubeletStarts"]) == (version, False)
    assert f"unrecognized feature gate: {DRIFT_GATE}" in result["message"]
    assert first_fix(result)["fields"] == {"featureGates": {}}


@pytest.mark.parametrize("version", ["1.37", "1.38"])
def test_drift_option_alone_is_ignored_by_a_known_version(drifted: Path, version: str) -> None:
    configure(drifted / CONFIG, memoryManagerPolicyOptions=OPTION)

    result = validate(drifted, "--kubelet-version", version)

    assert result["reason"] == "total-differs"
    assert f"kubelet {version} ignores memoryManagerPolicyOptions" in str(result["notes"])


@pytest.mark.parametrize("version", [(), ("--kubelet-version", NEXT_RELEASE)])
@pytest.mark.parametrize(
    "command",
    [
        ("validate-checkpoint", "--root", GATE_WITHOUT_VERSION),
        ("plan-cgroups", "--kubelet-config", EXAMPLES / "kep-6232" / CONFIG),
    ],
    ids=lambda command: command[0],
)
def test_drift_gate_on_an_unverified_version_states_the_assumption(
    command: tuple[str | Path, ...], version: tuple[str, ...]
) -> None:
    status, output = run(*command, *version)

    assert status == (0 if version else 3)
    assert ("newer than the versions" if version else "--kubelet-version") in output
    assumption = re.search(rf"assumes .*KEP-6232.* up to 1\.{LAST_WITHOUT_KEP_6232} rej", output)
    assert bool(assumption) is not (bool(version) and IS_RELEASED)


@pytest.mark.parametrize("options", [{}, OPTION])
def test_drift_gate_is_never_advised_on_an_assumption(
    drifted: Path, options: dict[str, str]
) -> None:
    configure(drifted / CONFIG, memoryManagerPolicyOptions=options)

    status, output = run(
        "validate-checkpoint", "--root", drifted, "--kubelet-version", NEXT_RELEASE
    )

    assert status == 1
    assert bool(re.search(rf"{DRIFT_GATE}\W+true", output)) is (bool(options) and IS_RELEASED)


def test_drift_tolerance_option_is_labeled_as_a_simulation(drifted: Path) -> None:
    result = validate(drifted, "--drift-tolerance", "auto")

    assert result["verdict"] == "tolerated"
    assert "simulation assumes a kubelet with the drift tolerance" in result["message"]


@pytest.mark.parametrize(
    ("error", "gate"),
    [
        ("unrecognized feature gate: NodeSwap", "NodeSwap"),
        (
            "cannot set feature gate PodLevelResources to false, feature is locked to true",
            "PodLevelResources",
        ),
    ],
)
def test_gate_panic_in_a_log_names_the_gate(tmp_path: Path, error: str, gate: str) -> None:
    text = (CASES / "validate-checkpoint/k138-gate-panic-log" / "kubelet.log").read_text()
    log = tmp_path / "kubelet.log"
    log.write_text(text.replace(f"unrecognized feature gate: {DRIFT_GATE}", error))

    status, output = run("validate-checkpoint", log)

    assert status == 1
    assert f"{gate} from featureGates" in output


@pytest.mark.parametrize("amount", ["0", "2Mi", "2MiB", "64Gi"])
def test_fix_for_wrong_hugepages_keeps_the_checkpoint(tmp_path: Path, amount: str) -> None:
    root = shutil.copytree(
        CASES / "validate-checkpoint/k138-hugepages-reserved" / "node", tmp_path / "node"
    )
    reserved = yaml.safe_load((root / CONFIG).read_text())["systemReserved"]
    configure(root / CONFIG, systemReserved=reserved | {"hugepages-2Mi": amount})

    result = validate(root)
    configure(root / CONFIG, **first_fix(result)["fields"])

    assert not result["kubeletStarts"]
    assert "hugepages-2Mi" in result["message"]
    assert validate(root)["reason"] == "equal"


def test_recorded_hugepages_are_not_removed_for_an_assumed_version(tmp_path: Path) -> None:
    root = shutil.copytree(
        CASES / "validate-checkpoint/k138-hugepages-reserved" / "node", tmp_path / "node"
    )
    (root / "memqos/kubelet-release").unlink()

    result = validate(root)

    assert (result["status"], result["findings"]) == ("UNKNOWN", [])
