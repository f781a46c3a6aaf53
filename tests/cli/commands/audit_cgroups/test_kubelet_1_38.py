"""Tests for ``memqos audit-cgroups`` with kubelet 1.38."""

import shutil
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.kubelet.version_1_38 import configure, run


def test_audit_under_soft_accepts_only_memory_low(tmp_path: Path) -> None:
    case = shutil.copytree(CASES / "audit-cgroups/k138-audit-hard", tmp_path / "case")
    config = configure(case / "kubelet.yaml", memoryReservationPolicy="Soft")
    inputs = ("--root", case / "node", "-f", case / "pods.yaml", "--kubelet-config", config)
    command = ("audit-cgroups", *inputs, "--capacity=memory=8Gi", "--kubelet-version=1.38")
    assert run(*command)[0] == 1
    without_pods = ("--root", case / "node", "--kubelet-config", config, "--kubelet-version=1.38")
    assert "stale-protection" in run("audit-cgroups", *without_pods)[1]

    for path in case.rglob("memory.min"):
        path.with_name("memory.low").write_text(path.read_text())
        path.write_text("0\n")

    assert run(*command)[0] == 0


@pytest.mark.parametrize(("policy", "killed"), [("hard", {"gua", "single"}), ("soft", set())])
def test_audit_of_a_real_node_warns_only_about_the_pods_that_were_killed(
    policy: str, killed: set[str]
) -> None:
    capture = CASES.parent / "inputs/real-kubelet/1.38" / policy

    result = memqos(
        "audit-cgroups", capture / "node.tar.gz", "-f", capture / "pods.json", "-o", "json"
    )

    problems = [item for item in result.json["findings"] if item["severity"] != "info"]
    assert result.code == 0
    assert {(item["code"], item["pod"]) for item in problems} == {
        ("min-equals-max", f"Pod/default/{name}-node") for name in killed
    }
