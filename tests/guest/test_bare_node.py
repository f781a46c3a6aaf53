"""The story of docs/any-node.md: a kubelet crash-loops where there is neither pip nor memqos."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.guest.scripts.kubelet import CONFIG
from tests.support.debian import APT_FAILED
from tests.support.guest import Guest, GuestResult
from tests.support.program import memqos
from tests.test_zipapp import build_here


ROOT = Path(__file__).parents[2]
SCRIPT = Path(__file__).parent / "scripts" / "bare_node.py"


def build_binary(folder: Path) -> dict[str, bytes]:
    """Return the program of `make binary`, or nothing where it cannot be built."""
    if os.geteuid() != 0:
        return {}
    command = [ROOT / "hack" / "release" / "binary.sh", folder / "memqos"]
    done = subprocess.run(command, check=False, env={**os.environ, "PYTHON": sys.executable})
    assert done.returncode in (0, APT_FAILED)
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.fixture(scope="module")
def result(guest: Guest, tmp_path_factory: pytest.TempPathFactory) -> GuestResult:
    """Go through the story once."""
    files = build_binary(tmp_path_factory.mktemp("binary"))
    files |= {
        "memqos.pyz": build_here(tmp_path_factory.mktemp("zipapp")).read_bytes(),
        "collect.sh": (ROOT / "examples" / "collect.sh").read_bytes(),
    }
    done = guest.run(SCRIPT, files=files, timeout=1200)
    assert done.status == 0, done.stderr
    return done


@pytest.fixture(scope="module")
def answer(result: GuestResult) -> dict[str, Any]:
    """Return what the commands answered."""
    found: dict[str, Any] = json.loads(result.files["answer"])
    return found


def test_nothing_is_installed(answer: dict[str, Any]) -> None:
    """The node has Python, and neither memqos nor pip."""
    assert "No module named 'memqos'" in answer["memqos"]["err"]
    assert "No module named 'pip'" in answer["pip"]["err"]


def test_one_file_mends_it(answer: dict[str, Any]) -> None:
    """memqos.pyz says why kubelet refuses, writes the checkpoint, and finds it exact."""
    assert answer["before"]["code"] == 1, answer["before"]["err"]
    before = json.loads(answer["before"]["out"])
    assert (before["verdict"], before["reason"]) == ("rejected", "total_differs")
    assert set(before["driftPerNode"].values()) == {40 << 20}
    assert answer["written"]["code"] == 0, answer["written"]["err"]
    assert json.loads(answer["after"]["out"])["verdict"] == "exact"


def test_the_collected_node_gets_the_same_answer(
    result: GuestResult, answer: dict[str, Any], tmp_path: Path
) -> None:
    """What busybox collected is judged elsewhere as the node itself, by another program."""
    assert answer["collected"]["code"] == 0, answer["collected"]["err"]
    archive = tmp_path / "node.tar"
    archive.write_bytes(result.files["node.tar"])
    config = tmp_path / "config.yaml"
    config.write_text(CONFIG)
    there = memqos(
        "validate-checkpoint", "--root", archive, "--kubelet-config", config, "-o", "json"
    )
    here = answer["before"]["out"].replace("/usr/bin/python3 /job/in/memqos.pyz", "memqos")
    here = here.replace('"/usr/bin/python3",', "").replace("/job/in/memqos.pyz", "memqos")  # argv
    assert there.json == json.loads(here)


def test_the_binary_needs_no_python(answer: dict[str, Any]) -> None:
    """The program of `make binary` gives the answer of memqos.pyz after Python is gone."""
    if "binary" not in answer:
        pytest.skip("it is built by root, with the packages of Debian 11")
    assert answer["binary"] == answer["after"]
