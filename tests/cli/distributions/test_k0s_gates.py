"""Follow the hint for a feature gate that k0s gives to every component."""

import re
from pathlib import Path

import pytest

from tests.support.commands.program import memqos


CLUSTER = "apiVersion: k0s.k0sproject.io/v1beta1\nkind: ClusterConfig\nspec:\n"


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
def test_copy_with_the_printed_profile_fails_on_a_misspelled_gate(
    command: str, tmp_path: Path
) -> None:
    deployed, copy = tmp_path / "k0s.yaml", tmp_path / "copy.yaml"
    deployed.write_text(f"{CLUSTER}  featureGates: [{{name: MemoryQos, enabled: true}}]")
    check = (command, "--kubelet-version=1.34", "--kubelet-config")
    refusal = memqos(*check, deployed)
    (profile,) = re.findall("'(workerProfiles: .*)' under spec", refusal.err)

    copy.write_text(f"{CLUSTER}  {profile.replace('GATE: VALUE', 'MemoryQos: true')}")
    result = memqos(*check, copy, "-ojson")

    assert (refusal.code, result.code) == (3, 1)
    assert [finding["code"] for finding in result.json["findings"]] == ["gate-invalid"]
