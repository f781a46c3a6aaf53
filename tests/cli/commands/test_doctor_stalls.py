"""Test which stalls doctor reports, and that their fixes agree with those for kills."""

from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.archives import extract_archive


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


@pytest.mark.parametrize(
    ("is_pod", "file", "text", "is_stalled"),
    [
        (False, "memory.events", "high 9\nmax 0\n", False),
        (False, "memory.events", "high 0\nmax 0\n", True),
        (False, "memory.events", "high 9\nmax 1\n", True),
        (True, "memory.events", "high 9\nmax 1\n", True),
        (False, "memory.high", f"{511 << 20}\n", True),
        (False, "memory.high", None, True),
        (True, "memory.events", None, True),
    ],
)
def test_only_a_cleared_memory_high_explains_a_stall_away(
    tmp_path: Path, is_pod: bool, file: str, text: str | None, is_stalled: bool
) -> None:
    extract_archive(CASES / "doctor/released-container-is-still-stalled/node.tar.gz", tmp_path)
    pressures = tmp_path.rglob("*.scope/memory.pressure")
    (container,) = (path.parent for path in pressures if "avg10=16.26" in path.read_text())
    path = (container.parent if is_pod else container) / file
    path.unlink()
    if text:
        path.write_text(text)

    report = memqos("doctor", tmp_path, "-o", "json").json

    assert ("pressure" in [item["code"] for item in report["findings"]]) is is_stalled
