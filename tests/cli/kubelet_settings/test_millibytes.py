"""Every command warns about a reservation or an eviction threshold in millibytes."""

from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_HEADER


pytestmark = pytest.mark.usefixtures("workstation")

NODE = str(CASES / "audit-cgroups" / "audit-past-oom-kills" / "node")


def warned_settings(line: str, directory: Path, *command: str) -> list[str]:
    config = directory / "kubelet.yaml"
    config.write_text(f"{KUBELET_HEADER}{line}\n")
    findings = memqos(*command, "--kubelet-config", config, "-ojson").json["findings"]
    return [item["setting"] for item in findings if item["code"] == "reservation-in-millibytes"]


@pytest.mark.parametrize(
    "command",
    [
        ["plan-cgroups"],
        ["plan-cgroups", "--diff-version", "1.38"],
        ["reserve-memory", "--numa-node", "0"],
        ["audit-cgroups", "--root", NODE],
        ["doctor", "--root", NODE],
    ],
)
def test_each_command_warns_once(command: list[str], tmp_path: Path) -> None:
    assert warned_settings("kubeReserved: {memory: 512m}", tmp_path, *command) == ["kubeReserved"]


@pytest.mark.parametrize(
    ("line", "settings"),
    [
        ("systemReserved: {memory: 1048575000m}", ["systemReserved"]),
        ("systemReserved: {memory: 1048576000m}", []),
        ("systemReserved: {memory: 512M, cpu: 500m}", []),
        ("systemReserved: {memory: 0m}", []),
        ("systemReserved: {memory: 5mm}", []),
        ("reservedMemory: [{numaNode: 0, limits: {memory: 512m}}]", ["reservedMemory"]),
        ("reservedMemory: [{numaNode: 0, limits: {memory: 1.1Gi}}]", []),
        ("evictionHard: {memory.available: 100m}", ["evictionHard"]),
        ("evictionSoft: {memory.available: 100m}", ["evictionSoft"]),
        ("evictionSoftGracePeriod: {memory.available: 1m}", []),
    ],
)
def test_only_a_tiny_size_in_millibytes_is_reported(
    line: str, settings: list[str], tmp_path: Path
) -> None:
    assert warned_settings(line, tmp_path, "validate-checkpoint") == settings


@pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])
def test_no_edit_makes_reserved_memory_match_the_typo(command: str, tmp_path: Path) -> None:
    config = tmp_path / "kubelet.yaml"
    config.write_text(
        KUBELET_HEADER + "memoryManagerPolicy: Static\nkubeReserved: {memory: 512m}\n"
        "reservedMemory: [{numaNode: 0, limits: {memory: 612Mi}}]\n"
    )

    error, _ = memqos(command, "--kubelet-config", config, "-ojson").json["findings"]

    assert (error["code"], error["advice"]["steps"]) == ("reserved-memory-invalid", [])
