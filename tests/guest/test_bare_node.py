"""Repair a checkpoint on a node that has neither Python nor memqos."""

import json
from pathlib import Path
from typing import Any

import pytest

from hack.release.archive import build
from tests.guest.scripts.kubelet import CONFIG
from tests.support.commands.program import memqos
from tests.support.docs.snippets import copy_kubelet_files, run_shell, snippet, verdicts
from tests.support.guest.machine import Guest, GuestResult
from tests.support.memory_manager.nodes import write_files


ROOT = Path(__file__).parents[2]
SCRIPT = Path(__file__).parent / "scripts" / "bare_node.py"


@pytest.fixture(scope="module")
def result(guest: Guest) -> GuestResult:
    """Run the scenario once."""
    files = {
        "dist/memqos-x86_64.tar.gz": build("x86_64"),
        "examples/collect.sh": (ROOT / "examples" / "collect.sh").read_bytes(),
        "collect": snippet("docs/any-node.md", "collect.sh").encode(),
        "copy": snippet("docs/any-node.md", "scp").encode(),
        "install": snippet("docs/installation.md", "sudo tar").encode(),
    }
    process = guest.run(SCRIPT, files=files, timeout=1200)
    assert process.status == 0, process.stderr
    return process


@pytest.fixture(scope="module")
def scenario_results(result: GuestResult) -> dict[str, Any]:
    """Return the result of each command."""
    results: dict[str, Any] = json.loads(result.files["answer"])
    return results


def test_node_has_neither_memqos_nor_python(scenario_results: dict[str, Any]) -> None:
    assert [scenario_results[name]["code"] for name in ("memqos", "python3")] == [127, 127]


def test_copied_archive_prints_a_repair_command_that_uses_it(
    scenario_results: dict[str, Any],
) -> None:
    assert scenario_results["copied"]["code"] == 1, scenario_results["copied"]["err"]
    assert "/memqos/bin/memqos rebaseline-checkpoint --write" in scenario_results["copied"]["out"]


def test_archive_repairs_rejected_checkpoint(scenario_results: dict[str, Any]) -> None:
    assert scenario_results["before"]["code"] == 1, scenario_results["before"]["err"]
    before = json.loads(scenario_results["before"]["out"])
    assert (before["verdict"], before["reason"]) == ("rejected", "total-differs")
    assert set(before["driftPerNode"].values()) == {40 << 20}
    assert scenario_results["written"]["code"] == 0, scenario_results["written"]["err"]
    assert json.loads(scenario_results["after"]["out"])["verdict"] == "exact"


def test_collected_archive_has_same_verdict_as_node(
    result: GuestResult, scenario_results: dict[str, Any], tmp_path: Path
) -> None:
    assert scenario_results["collected"]["code"] == 0, scenario_results["collected"]["err"]
    archive = tmp_path / "node.tar"
    archive.write_bytes(result.files["node.tar"])
    config = tmp_path / "config.yaml"
    config.write_text(CONFIG)
    archive_result = memqos(
        "validate-checkpoint", "--root", archive, "--kubelet-config", config, "-o", "json"
    )
    documents = [archive_result.json, json.loads(scenario_results["before"]["out"])]
    # The script does not collect kubelet's flags, and the report says so.
    skipped = documents[0]["skippedChecks"]
    documents[0]["skippedChecks"] = [item for item in skipped if item["needs"] != "kubelet-flags"]
    for document in documents:
        del document["notes"]  # the archive has no kubelet version
        for finding in document["findings"]:
            del finding["location"], finding["advice"]  # these name files and programs
    assert documents[0] == documents[1]


def test_collected_archive_is_repaired_as_documented(result: GuestResult, tmp_path: Path) -> None:
    (tmp_path / "node.tar").write_bytes(result.files["node.tar"])
    write_files(tmp_path / "remote", {"var/lib/kubelet/config.yaml": CONFIG})
    copy_kubelet_files(tmp_path)
    validate = snippet("docs/any-node.md", "validate-checkpoint --root node --kubelet-version")

    assert "total-differs" in run_shell(validate, tmp_path, exit_code=1)
    run_shell(snippet("docs/any-node.md", "--write --kubelet-version"), tmp_path)
    assert verdicts(run_shell(validate, tmp_path)) == ["OK"]
