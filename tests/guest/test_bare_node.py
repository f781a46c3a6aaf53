"""Repair a checkpoint on a node that has neither pip nor memqos installed."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.guest.scripts.kubelet import CONFIG
from tests.hack.release.test_zipapp import build_here
from tests.support.debian import APT_FAILED
from tests.support.guest import Guest, GuestResult
from tests.support.program import memqos
from tests.support.snippets import run_shell, snippet, verdicts


ROOT = Path(__file__).parents[2]
SCRIPT = Path(__file__).parent / "scripts" / "bare_node.py"


def build_binary(directory: Path) -> dict[str, bytes]:
    """Build the standalone binary. Return no files if it cannot be built here."""
    if os.geteuid() != 0:
        return {}
    command = [ROOT / "hack" / "release" / "binary.sh", directory / "memqos"]
    process = subprocess.run(command, check=False, env={**os.environ, "PYTHON": sys.executable})
    assert process.returncode in (0, APT_FAILED)
    return {path.name: path.read_bytes() for path in directory.iterdir()}


@pytest.fixture(scope="module")
def result(guest: Guest, tmp_path_factory: pytest.TempPathFactory) -> GuestResult:
    """Run the scenario once."""
    files = build_binary(tmp_path_factory.mktemp("binary"))
    files |= {
        "dist/memqos.pyz": build_here(tmp_path_factory.mktemp("zipapp")).read_bytes(),
        "examples/collect.sh": (ROOT / "examples" / "collect.sh").read_bytes(),
        "collect": snippet("docs/any-node.md", "collect.sh").encode(),
        "copy": snippet("docs/any-node.md", "scp").encode(),
        "install": snippet("docs/installation.md", "sudo install").encode(),
    }
    process = guest.run(SCRIPT, files=files, timeout=1200)
    assert process.status == 0, process.stderr
    return process


@pytest.fixture(scope="module")
def answer(result: GuestResult) -> dict[str, Any]:
    """Return the result of each command."""
    results: dict[str, Any] = json.loads(result.files["answer"])
    return results


def test_node_has_neither_memqos_nor_pip(answer: dict[str, Any]) -> None:
    assert "No module named 'memqos'" in answer["memqos"]["err"]
    assert "No module named 'pip'" in answer["pip"]["err"]


def test_copied_zipapp_prints_a_repair_command_that_uses_it(answer: dict[str, Any]) -> None:
    assert answer["copied"]["code"] == 1, answer["copied"]["err"]
    assert "memqos.pyz rebaseline-checkpoint --write" in answer["copied"]["out"]


def test_zipapp_repairs_rejected_checkpoint(answer: dict[str, Any]) -> None:
    assert answer["before"]["code"] == 1, answer["before"]["err"]
    before = json.loads(answer["before"]["out"])
    assert (before["verdict"], before["reason"]) == ("rejected", "total_differs")
    assert set(before["driftPerNode"].values()) == {40 << 20}
    assert answer["written"]["code"] == 0, answer["written"]["err"]
    assert json.loads(answer["after"]["out"])["verdict"] == "exact"


def test_collected_archive_has_same_verdict_as_node(
    result: GuestResult, answer: dict[str, Any], tmp_path: Path
) -> None:
    assert answer["collected"]["code"] == 0, answer["collected"]["err"]
    archive = tmp_path / "node.tar"
    archive.write_bytes(result.files["node.tar"])
    config = tmp_path / "config.yaml"
    config.write_text(CONFIG)
    archive_result = memqos(
        "validate-checkpoint", "--root", archive, "--kubelet-config", config, "-o", "json"
    )
    node_output = answer["before"]["out"].replace("/usr/bin/python3 /job/in/memqos.pyz", "memqos")
    node_output = node_output.replace('"/usr/bin/python3",', "").replace(
        "/job/in/memqos.pyz", "memqos"
    )  # argv
    assert archive_result.json == json.loads(node_output)


def test_collected_archive_is_repaired_as_documented(result: GuestResult, tmp_path: Path) -> None:
    (tmp_path / "node.tar").write_bytes(result.files["node.tar"])
    (tmp_path / "kubelet.yaml").write_text(CONFIG)
    validate = snippet("docs/any-node.md", "--root node.tar")

    assert "total_differs" in run_shell(validate, tmp_path, exit_code=1)
    run_shell(snippet("docs/any-node.md", "rebaseline-checkpoint"), tmp_path)
    assert verdicts(run_shell(validate.replace("node.tar", "node"), tmp_path)) == ["OK"]


def test_binary_matches_zipapp_without_python(answer: dict[str, Any]) -> None:
    if "binary" not in answer:
        pytest.skip("it is built by root, with the packages of Debian 11")
    assert answer["binary"] == answer["after"]
