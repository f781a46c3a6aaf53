"""Reproduce and repair drift on a real kernel whose image moves to another NUMA node."""

import json
import sys
from pathlib import Path
from typing import Any

import pytest
from attrs import frozen

from tests.support.commands.program import validator
from tests.support.guest.machine import Guest


SCRIPT = Path(__file__).parent / "scripts" / "memory_manager.py"

# KASLR picks either NUMA node with about equal probability. The odds of this many consecutive
# boots on one node are 1 in 4,000.
MAX_BOOTS = 13


@frozen
class Reboot:
    """Results from two boots with the kernel image on different NUMA nodes."""

    first: dict[str, Any]
    later: dict[str, Any]


@pytest.fixture(scope="module")
def reboot(guest: Guest) -> Reboot:
    """Record a checkpoint in one boot, and boot until the image is on the other node."""
    first: dict[str, Any] = {}
    for boots in range(1, MAX_BOOTS + 1):
        if not first:
            results = boot(guest, "record", {})
            first = results if results["image"]["node"] else {}
            continue
        image_node = first["image"]["node"]
        files = {"checkpoint": first["checkpoint"].encode(), "node": image_node.encode()}
        later = boot(guest, "drift", files)
        if later["image"]["node"] not in ("", image_node):
            print_measurements(first, later, boots)
            return Reboot(first, later)
    pytest.fail(f"the kernel image stayed on one NUMA node for {MAX_BOOTS} boots")


def boot(guest: Guest, command: str, files: dict[str, bytes]) -> dict[str, Any]:
    """Boot and run the script."""
    result = guest.run(SCRIPT, command, files=files)
    assert result.status == 0, result.stderr
    results: dict[str, Any] = json.loads(result.files["answer"])
    return results


def print_measurements(first: dict[str, Any], later: dict[str, Any], boots: int) -> None:
    """Print the measurements, which pytest shows with -s."""
    for name, results in (("recorded", first), (f"boot {boots}", later)):
        image = results["image"]
        totals = ", ".join(f"node {node} {size}" for node, size in results["totals"].items())
        location = f"image at {image['start']}-{image['end']} on node {image['node']}"
        sys.stdout.write(f"\n{name}: MemTotal {totals} bytes; {location}")
    sys.stdout.write("\n")
    for name in ("exact", "tolerant", "refused", "rebaselined", "after"):
        document = later[name]["document"]
        picked = {
            key: document[key]
            for key in ("verdict", "reason", "toleranceBytes", "kernelImageBytes", "driftPerNode")
        }
        sys.stdout.write(f"{name}: exit {later[name]['code']}, {json.dumps(picked)}\n")


def document(results: dict[str, Any], code: int) -> dict[str, Any]:
    """Assert the exit code of a command and return its JSON output."""
    assert results["code"] == code, results["stderr"]
    report: dict[str, Any] = results["document"]
    validator(report["kind"]).validate(report)
    return report


def moved(reboot: Reboot) -> dict[str, int]:
    """Calculate each NUMA node's drift from /sys."""
    before, now = reboot.first["totals"], reboot.later["totals"]
    return {node: now[node] - before[node] for node in before}


def test_checkpoint_matches_exactly_before_reboot(reboot: Reboot) -> None:
    assert document(reboot.first["exact"], 0)["verdict"] == "exact"


def test_drift_is_about_the_kernel_image_size(reboot: Reboot) -> None:
    image = document(reboot.later["exact"], 1)["kernelImageBytes"]
    gained, lost = reboot.first["image"]["node"], reboot.later["image"]["node"]
    assert image / 2 < moved(reboot)[gained] < image * 2
    assert image / 2 < -moved(reboot)[lost] < image * 2


def test_exact_comparison_rejects_drift(reboot: Reboot) -> None:
    report = document(reboot.later["exact"], 1)
    assert (report["verdict"], report["reason"]) == ("rejected", "total-differs")
    assert report["checkpoint"]["format"] == "v3"
    assert report["driftPerNode"] == moved(reboot)


def test_auto_tolerance_accepts_drift(reboot: Reboot) -> None:
    report = document(reboot.later["tolerant"], 0)
    assert report["verdict"] == "tolerated"
    assert report["toleranceBytes"] == report["kernelImageBytes"] + (64 << 20)
    assert max(map(abs, moved(reboot).values())) <= report["toleranceBytes"]


def test_dry_run_reports_changes_without_writing(reboot: Reboot) -> None:
    report = document(reboot.later["shown"], 0)
    assert (report["verdict"], report["written"]) == ("tolerated", False)


def test_write_is_rejected_while_kubelet_runs(reboot: Reboot) -> None:
    results = reboot.later["refused"]
    assert document(results, 1)["written"] is False
    assert results["checkpoint"] == reboot.first["checkpoint"]


def test_rebaseline_updates_totals_and_keeps_assignments(reboot: Reboot) -> None:
    assert document(reboot.later["rebaselined"], 0)["written"] is True
    before, now = (json.loads(boot["checkpoint"]) for boot in (reboot.first, reboot.later))
    assert now["entries"] == before["entries"] != {}
    for node, size in reboot.later["totals"].items():
        table = now["machineState"][node]["memoryMap"]["memory"]
        assert table["total"] == size
        assert table["reserved"] == (256 << 20 if node == "0" else 128 << 20)
    assert json.loads(now["data"])["machineState"] == now["machineState"]


def test_exact_comparison_accepts_rebaselined_checkpoint(reboot: Reboot) -> None:
    report = document(reboot.later["after"], 0)
    assert (report["verdict"], report["checkpoint"]["format"]) == ("exact", "v3")
