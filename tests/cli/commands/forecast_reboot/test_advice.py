"""Apply the fixes that forecast-reboot suggests, and check that the forecast then passes."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.fixes import fixes
from tests.support.program import memqos


EXAMPLE = Path(__file__).parents[4] / "examples" / "before-reboot"
STATE = "var/lib/kubelet/memory_manager_state"
CONFIG = "var/lib/kubelet/config.yaml"
GATE = "MemoryManagerDriftTolerance"


def configure(root: Path, fields: dict[str, Any]) -> None:
    """Set fields of kubelet's configuration."""
    config = yaml.safe_load((root / CONFIG).read_text())
    (root / CONFIG).write_text(yaml.safe_dump(config | fields))


def restart(root: Path, version: str, pod_bytes: int = 0) -> None:
    """Write a fresh checkpoint, optionally with one pod on NUMA node 1."""
    (root / STATE).unlink(missing_ok=True)
    arguments = ("--root", root, "--kubelet-version", version, "--first-start", "-o", "json")
    state = memqos("validate-checkpoint", *arguments).json["stateAfter"]
    block = {"numaAffinity": [1], "type": "memory", "size": pod_bytes}
    if pod_bytes:
        state["1"]["numberOfAssignments"] = 1
        state["1"]["memoryMap"]["memory"]["reserved"] += pod_bytes
        state["1"]["memoryMap"]["memory"]["free"] -= pod_bytes
    checkpoint = {
        "policyName": "Static",
        "machineState": state,
        "entries": {"uid-1": {"main": [block]}} if pod_bytes else {},
        "checksum": 0,
    }
    (root / STATE).write_text(json.dumps(checkpoint))


def keep_default(root: Path) -> None:
    """Keep the default configuration, which has no drift tolerance."""


def set_small_tolerance(root: Path) -> None:
    """Set a tolerance that is smaller than the kernel image."""
    options = {"memory-drift-tolerance": "10Mi"}
    configure(root, {"memoryManagerPolicyOptions": options, "featureGates": {GATE: True}})


def disable_gate(root: Path) -> None:
    """Set the KEP-6232 feature gate to false."""
    configure(root, {"featureGates": {GATE: False}})


def set_percent_threshold(root: Path) -> None:
    """Set a percentage eviction threshold, and a reservedMemory that matches it on this boot."""
    reserved = [(0, 157286400), (1, 155800987)]  # 5 % of 2018988 KiB, and 200 MiB
    configure(
        root,
        {
            "evictionHard": {"memory.available": "5%"},
            "reservedMemory": [
                {"numaNode": node, "limits": {"memory": size}} for node, size in reserved
            ],
        },
    )
    restart(root, "1.37")


def fill_numa_node(root: Path) -> None:
    """Assign all allocatable memory of NUMA node 1 to a pod."""
    restart(root, "1.37", 826155008)


def fill_numa_node_with_tolerance(root: Path) -> None:
    """Enable the automatic tolerance, and fill NUMA node 1 with a pod."""
    options = {"memory-drift-tolerance": "auto"}
    configure(root, {"memoryManagerPolicyOptions": options, "featureGates": {GATE: True}})
    restart(root, "1.39", 826155008)


def corrupt(root: Path) -> None:
    """Damage the checkpoint."""
    (root / STATE).write_text((root / STATE).read_text().replace("Static", "static", 1))


def shrink_memory(root: Path) -> None:
    """Simulate a memory loss by recording twice the node's memory in the checkpoint."""
    path = root / "sys/devices/system/node/node0/meminfo"
    text = path.read_text()
    path.write_text(text.replace("993060 kB", "1986120 kB"))
    restart(root, "1.37")
    path.write_text(text)


def over_reserve(root: Path) -> None:
    """Reserve more memory than the node has."""
    reserved = [{"numaNode": node, "limits": {"memory": "2Gi"}} for node in (0, 1)]
    configure(root, {"systemReserved": {"memory": "3896Mi"}, "reservedMemory": reserved})


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Copy a healthy node that has no drift tolerance."""
    return shutil.copytree(EXAMPLE, tmp_path / "node")


@pytest.mark.parametrize("version", ["1.36", "1.38", "1.39"])
@pytest.mark.parametrize(
    "prepare",
    [
        keep_default,
        disable_gate,
        set_small_tolerance,
        set_percent_threshold,
        fill_numa_node,
        fill_numa_node_with_tolerance,
        corrupt,
        shrink_memory,
        over_reserve,
    ],
)
def test_forecast_passes_after_the_suggested_fixes(
    root: Path, prepare: Callable[[Path], None], version: str
) -> None:
    """Version 1.39 represents a kubelet that may have KEP-6232."""
    prepare(root)
    arguments = ("forecast-reboot", "--root", root, "--kubelet-version", version)

    result = memqos(*arguments, "-o", "json")
    (node,) = result.json["nodes"]
    assert (result.code, node["outcome"]) == (1, "stays-down")

    for step in fixes(result.json):
        if step["action"] == "configure":
            configure(root, step["fields"])
        elif step["action"] == "rebaseline":
            unit = root / "etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service"
            unit.parent.mkdir(parents=True)
            unit.touch()
        else:
            assert step["action"] == "reset", step
            restart(root, version)

    rerun = memqos(*arguments)
    assert rerun.code == 0, rerun.out
    assert rerun.out.startswith("OK: the startup checks pass after a reboot.")


def test_reservation_above_capacity_fails_for_every_placement(root: Path) -> None:
    over_reserve(root)
    shutil.rmtree(root / "var/lib/memqos")  # estimate the image size from /proc/iomem only
    paths = [root / f"sys/devices/system/node/node{node}/meminfo" for node in (0, 1)]
    contents = [path.read_text() for path in paths]
    paths[0].write_text(contents[0].replace("993060 kB", "1029924 kB"))
    paths[1].write_text(contents[1].replace("1025928 kB", "989064 kB"))
    restart(root, "1.37")
    for path, text in zip(paths, contents, strict=True):
        path.write_text(text)

    (node,) = memqos("forecast-reboot", "--root", root, "-o", "json").json["nodes"]

    assert [placement["outcome"] for placement in node["landings"]] == ["stays-down"] * 2


def test_pod_within_the_safe_size_fits_after_any_reboot(root: Path) -> None:
    safe_bytes = memqos("reserve-memory", "--root", root, "-o", "json").json["numaNodes"][1][
        "podsBytes"
    ]
    command = ("forecast-reboot", "--root", root, "--rebaselined")

    restart(root, "1.37", safe_bytes)
    assert memqos(*command).code == 0

    restart(root, "1.37", safe_bytes + (16 << 20))  # the image needs 7 MiB less than it spans
    assert memqos(*command).code == 1
