"""No release accepts the feature gate of KEP-6232, so it does not pass without a version."""

import shutil
from pathlib import Path

import pytest

from memqos import plan_cgroups
from memqos.adapters import validate_node
from tests.support.commands.program import memqos
from tests.support.memory_manager.nodes import GATE_WITHOUT_VERSION
from tests.support.memory_qos.cgroups import capture


@pytest.mark.parametrize("value", [True, False])
def test_plan_does_not_say_that_kubelet_starts(value: bool) -> None:
    config = {"featureGates": {"MemoryManagerDriftTolerance": value}}

    for plan in (plan_cgroups(config), plan_cgroups({}, proposed_config=config)):
        assert (plan.to_dict()["status"], plan.kubelet_starts) == ("UNKNOWN", False)


@pytest.mark.parametrize("has_checkpoint", [True, False])
def test_node_is_unknown_unless_a_tolerance_is_simulated(has_checkpoint, tmp_path: Path) -> None:
    root = shutil.copytree(GATE_WITHOUT_VERSION, tmp_path / "node")
    if not has_checkpoint:
        (root / "var/lib/kubelet/memory_manager_state").unlink()

    metrics = memqos("validate-checkpoint", "--root", root, "-o", "prometheus")

    assert not validate_node(root).report.is_conclusive
    assert metrics.code == 3
    assert "memqos_kubelet_starts" not in metrics.out
    assert validate_node(root, drift_tolerance="auto").report.is_conclusive
    for command in ("reserve-memory", "rebaseline-checkpoint"):
        notes = memqos(command, "--root", root, "-o", "json").json["notes"]
        assert not any(note["unchecked"] for note in notes if "KEP-6232" in note["message"])


def test_other_error_is_not_attributed_to_a_release() -> None:
    config = {"featureGates": {"MemoryManagerDriftTolerance": True}, "memoryThrottlingFactor": 2}

    (finding,) = plan_cgroups(config).report.findings

    assert finding.code == "factor-range"
    assert "1.37" not in finding.message


@pytest.mark.parametrize(
    ("command", "code"), [("validate-checkpoint", 3), ("rebaseline-checkpoint", 0)]
)
def test_result_that_assumes_the_kep_names_only_a_known_version(command: str, code: int) -> None:
    run = (command, "--root", GATE_WITHOUT_VERSION, "-o", "json")
    unknown = memqos(*run)

    assert (unknown.code, unknown.json["kubeletVersion"]) == (code, None)
    assert memqos(*run, "--kubelet-version", "1.99").json["kubeletVersion"] == "1.99"


def test_details_of_a_result_that_assumes_the_kep_name_no_version() -> None:
    screen = memqos("validate-checkpoint", "--root", GATE_WITHOUT_VERSION, "-v").out

    assert "Format" in screen
    assert "1.37" not in screen


@pytest.mark.parametrize(
    ("settings", "version"),
    [
        ("featureGates: {MemoryManagerDriftTolerance: true}", None),
        ("featureGates: {MemoryManagerDriftTolerance: false}\nport: text", None),
        ("memoryManagerPolicyOptions: {memory-drift-tolerance: auto}", None),
        ("maxPods: 200", "1.37"),
    ],
)
def test_assumed_version_is_null_only_with_the_settings_of_the_kep(
    settings: str, version: str | None, tmp_path: Path
) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(
        f"apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n{settings}\n"
    )
    audit = ["audit-cgroups", "--cgroup-root", capture(tmp_path / "cgroup", "idle-systemd", "t0")]

    for run in (["validate-checkpoint"], ["plan-cgroups"], audit):
        result = memqos(*run, "--kubelet-config", config, "-o", "json")
        assert result.json["kubeletVersion"] == version
