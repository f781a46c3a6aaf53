"""Tests for the pods whose admission by the Memory Manager is listed as not checked."""

from pathlib import Path

import pytest

from tests.support.cases import CASES
from tests.support.program import memqos


CASE = CASES / "plan-cgroups" / "pod-level-memory-leaves-no-shared-pool"


@pytest.mark.parametrize(
    ("old", "new", "is_listed"),
    [
        ("single-numa-node", "best-effort", True),
        ("  - {name: shipper", "  initContainers:\n  - {name: shipper", True),
        ("  - {name: shipper", "  ephemeralContainers:\n  - {name: shipper", False),
        ("  - {name: shipper, image: shipper}", "", False),
        ("limits: {cpu: 3", "limits: {cpu: 4", False),
        ("single-numa-node", "none", False),
        ("Managers: true", "Managers: false", False),
        ("Static", "None", False),
    ],
)
def test_admission_is_listed_only_if_kubelet_divides_the_memory_of_a_pod(
    old: str, new: str, is_listed: bool, tmp_path: Path
) -> None:
    pod, config = tmp_path / "pod.yaml", tmp_path / "kubelet.yaml"
    for file in (pod, config):
        file.write_text((CASE / file.name).read_text().replace(old, new))

    result = memqos("plan-cgroups", pod, "--kubelet-config", config, "-ojson")

    skipped = {item["check"] for item in result.json["skippedChecks"]}
    assert (result.code, "pod-shared-pool" in skipped) == (0, is_listed)
