"""Check that the OOM commands follow the release of Talos that a node shows."""

from pathlib import Path

import pytest

from memqos.adapters.oom.reader import select_node_victim
from tests.support.commands.program import memqos
from tests.support.oom.commands import config_file


MOUNT = "/sys/fs/cgroup"
POD = f"{MOUNT}/kubepods/besteffort/pod1"
CONTAINER = f"{MOUNT}/taloscontainers/db"
PRESSURE = "".join(
    f"{kind} avg10=0.00 avg60=0.00 avg300=0.00 total=0\n" for kind in ("some", "full")
)
VICTIMS = [("v1.12.3", POD), ("v1.14.9", POD), ("v1.15.0", CONTAINER), ("dev", CONTAINER)]


def make_node(directory: Path, release: str) -> Path:
    """Create a node on which a container of Talos is larger than the only pod."""
    files = {
        "/etc/os-release": f'PRETTY_NAME="Talos ({release})"\n',
        f"{MOUNT}/memory.pressure": PRESSURE,
        f"{MOUNT}/cgroup.controllers": "memory\n",
    }
    for path, size in ((POD, 100), (CONTAINER, 900), (f"{MOUNT}/podruntime/kubelet", 50)):
        files |= {
            f"{path}/memory.current": f"{size}\n",
            f"{path}/memory.max": "max\n",
            f"{path}/cgroup.events": "populated 1\n",
        }
    for name, text in files.items():
        file = directory / f"node{name}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    return directory / "node"


@pytest.mark.parametrize(("release", "victim"), VICTIMS)
def test_victim_is_that_of_the_release(tmp_path: Path, release: str, victim: str) -> None:
    node = make_node(tmp_path, release)

    assert memqos("select-victim", node, "-o", "json").json["victim"]["path"] == victim
    assert select_node_victim(node).to_dict()["victim"]["path"] == victim


def test_snapshot_keeps_the_release(tmp_path: Path) -> None:
    node, snapshot = make_node(tmp_path, "v1.14.9"), tmp_path / "node.tar"
    memqos("snapshot", "--root", node, "--allow-incomplete", snapshot)

    assert memqos("select-victim", snapshot, "-o", "json").json["victim"]["path"] == POD


def test_stated_version_wins(tmp_path: Path) -> None:
    node = make_node(tmp_path, "v1.14.9")

    result = memqos("select-victim", node, "--talos-version=1.15", "-o", "json")

    assert result.json["victim"]["path"] == CONTAINER


@pytest.mark.parametrize(("release", "victim"), VICTIMS)
def test_watcher_takes_the_candidates_of_the_release_but_not_its_bugs(
    tmp_path: Path, release: str, victim: str
) -> None:
    # Talos 1.12.3 would ignore a trigger that comes without a ranking.
    config = config_file(tmp_path, triggerExpression="true", sampleInterval="20ms")
    node, actions = make_node(tmp_path, release), tmp_path / "actions.jsonl"

    memqos("watch-oom", "--root", node, "--config", config, "--once", "--actions", actions)

    assert victim in actions.read_text()
