"""Test that the fix for a stall agrees with the fix for a kill at the same limit."""

from pathlib import Path

import pytest

from tests.support.archives import extract_archive
from tests.support.cases import CASES
from tests.support.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

CASE = CASES / "doctor/capped-runaway-is-doubled"
POD = "sys/fs/cgroup/kubepods/burstable/pod9f3fb505-a92c-451a-803a-3dab68b00c79"
STALL = "avg10=40.00 avg60=40.00 avg300=10.00 total=37349900"


@pytest.mark.parametrize(("pods", "is_doubled"), [("evicted.json", False), ("small.json", True)])
def test_stall_does_not_double_a_limit_that_contains_a_runaway(
    tmp_path: Path, pods: str, is_doubled: bool
) -> None:
    extract_archive(CASE / "node.tar.gz", tmp_path)
    (tmp_path / POD / "memory.current").write_text(f"{128 << 20}\n")
    (tmp_path / POD / "memory.pressure").write_text(f"some {STALL}\nfull {STALL}\n")
    inputs = "--kernel-log", CASE / "limit-dmesg.txt", "-f", CASE / pods

    report = memqos("doctor", tmp_path, *inputs, "-o", "json").json

    (stall,) = (item for item in report["findings"] if item["code"] == "pressure")
    assert ("256Mi" in stall["advice"]["explanation"]) is is_doubled
