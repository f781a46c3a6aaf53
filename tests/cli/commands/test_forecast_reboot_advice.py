"""What forecast-reboot says to do is done, and the reboot forecast again."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.program import memqos


EXAMPLE = Path(__file__).parents[3] / "examples" / "before-reboot"
STATE = "var/lib/kubelet/memory_manager_state"
CONFIG = "var/lib/kubelet/config.yaml"
GATE = "MemoryManagerDriftTolerance"


def configure(root: Path, fields: dict[str, Any]) -> None:
    """Set fields of kubelet's configuration."""
    config = yaml.safe_load((root / CONFIG).read_text())
    (root / CONFIG).write_text(yaml.safe_dump(config | fields))


def restart(root: Path, release: str, pod_bytes: int = 0) -> None:
    """Write the checkpoint of a kubelet that has started without one; a pod is on NUMA node 1."""
    (root / STATE).unlink(missing_ok=True)
    asked = ("--root", root, "--kubelet-version", release, "--first-start", "-o", "json")
    state = memqos("validate-checkpoint", *asked).json["stateAfter"]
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


def exact(root: Path) -> None:
    """Leave the node as it is: it compares exactly."""


def small_tolerance(root: Path) -> None:
    """Tolerate less than the kernel image."""
    options = {"memory-drift-tolerance": "10Mi"}
    configure(root, {"memoryManagerPolicyOptions": options, "featureGates": {GATE: True}})


def gate_off(root: Path) -> None:
    """Have the gate, and switch it off."""
    configure(root, {"featureGates": {GATE: False}})


def share(root: Path) -> None:
    """Evict at a share of the memory, and reserve to the byte what that is today."""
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


def full(root: Path) -> None:
    """Let a pod have all that NUMA node 1 has for pods."""
    restart(root, "1.37", 826155008)


def tolerant_and_full(root: Path) -> None:
    """The same with a tolerance, which makes no room; kubelets up to 1.38 refuse its gate."""
    options = {"memory-drift-tolerance": "auto"}
    configure(root, {"memoryManagerPolicyOptions": options, "featureGates": {GATE: True}})
    restart(root, "1.39", 826155008)


def corrupt(root: Path) -> None:
    """Damage the checkpoint."""
    (root / STATE).write_text((root / STATE).read_text().replace("Static", "static", 1))


def shrunk(root: Path) -> None:
    """Write the checkpoint with twice the memory."""
    path = root / "sys/devices/system/node/node0/meminfo"
    text = path.read_text()
    path.write_text(text.replace("993060 kB", "1986120 kB"))
    restart(root, "1.37")
    path.write_text(text)


def greedy(root: Path) -> None:
    """Set aside more than there is."""
    reserved = [{"numaNode": node, "limits": {"memory": "2Gi"}} for node in (0, 1)]
    configure(root, {"systemReserved": {"memory": "3896Mi"}, "reservedMemory": reserved})


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Copy a healthy node that compares exactly."""
    return shutil.copytree(EXAMPLE, tmp_path / "node")


@pytest.mark.parametrize("release", ["1.36", "1.38", "1.39"])
@pytest.mark.parametrize(
    "prepare",
    [exact, gate_off, small_tolerance, share, full, tolerant_and_full, corrupt, shrunk, greedy],
)
def test_the_steps_let_kubelet_start(
    root: Path, prepare: Callable[[Path], None], release: str
) -> None:
    """1.39 stands for a version that may have KEP-6232."""
    prepare(root)
    asked = ("forecast-reboot", "--root", root, "--kubelet-version", release)

    answer = memqos(*asked, "-o", "json")
    (node,) = answer.json["nodes"]
    assert (answer.code, node["outcome"]) == (1, "stays-down")

    for step in node["next"]:
        if step["action"] == "configure":
            configure(root, step["kubeletConfiguration"])
        elif step["action"] == "rebaseline":
            unit = root / "etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service"
            unit.parent.mkdir(parents=True)
            unit.touch()
        else:
            assert step["action"] == "reset", step
            restart(root, release)

    again = memqos(*asked)
    assert again.code == 0, again.out
    assert again.out.startswith("OK: the startup checks pass after a reboot.")


def test_no_landing_makes_room(root: Path) -> None:
    """More is reserved than there is, also where the image lies as when the file was written."""
    greedy(root)
    shutil.rmtree(root / "var/lib/memqos")  # /proc/iomem alone bounds what the image takes
    paths = [root / f"sys/devices/system/node/node{node}/meminfo" for node in (0, 1)]
    texts = [path.read_text() for path in paths]
    paths[0].write_text(texts[0].replace("993060 kB", "1029924 kB"))
    paths[1].write_text(texts[1].replace("1025928 kB", "989064 kB"))
    restart(root, "1.37")
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)

    (node,) = memqos("forecast-reboot", "--root", root, "-o", "json").json["nodes"]

    assert [landing["outcome"] for landing in node["landings"]] == ["stays-down"] * 2


def test_pods_as_small_as_reserve_memory_says_fit(root: Path) -> None:
    """It leaves out what the kernel image may take there."""
    room = memqos("reserve-memory", "--root", root, "-o", "json").json["numaNodes"][1]["podsBytes"]
    ask = ("forecast-reboot", "--root", root, "--rebaselined")

    restart(root, "1.37", room)
    assert memqos(*ask).code == 0

    restart(root, "1.37", room + (16 << 20))  # the image needs 7 MiB less than it spans
    assert memqos(*ask).code == 1
