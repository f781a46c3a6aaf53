"""Tests for the first kubelet whose row in the version table lists KEP-6232."""

from pathlib import Path
from shutil import copytree
from typing import Any

import pytest

from memqos.base import versions
from memqos.base.versions import LAST_WITHOUT_KEP_6232, Feature
from tests.conformance.queries import vector_queries
from tests.support.commands.fixes import first_fix
from tests.support.commands.program import memqos
from tests.support.inputs.vectors import policy_options, vectors
from tests.support.kubelet.conformance import memqos_response
from tests.support.kubelet.version_1_38 import DRIFT_GATE, configure


NODE = Path(__file__).parents[3] / "examples" / "kep-6232"
CONFIG = "var/lib/kubelet/config.yaml"
MINOR = LAST_WITHOUT_KEP_6232 + 1
COMMANDS = pytest.mark.parametrize("command", ["validate-checkpoint", "plan-cgroups"])


@pytest.fixture(autouse=True)
def _release(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(versions._INTRODUCED_IN, Feature.DRIFT_TOLERANCE, MINOR)


def check(command: str, root: Path) -> Any:
    source = ("--kubelet-config", root / CONFIG) if command == "plan-cgroups" else ("--root", root)
    return memqos(command, *source, f"--kubelet-version=1.{MINOR}", "-o", "json").json


@COMMANDS
def test_tolerance_applies_without_an_assumption(command: str) -> None:
    result = check(command, NODE)

    assert result["status"] == "OK"
    assert "KEP-6232" not in str(result)
    assert "memoryManagerPolicyOptions" not in str(result["notes"])


@COMMANDS
def test_option_without_its_gate_is_fixed_by_the_gate(command: str, tmp_path: Path) -> None:
    root = copytree(NODE, tmp_path / "node")
    configure(root / CONFIG, featureGates={DRIFT_GATE: False})

    fields = first_fix(check(command, root))["fields"]
    configure(root / CONFIG, **fields)

    assert fields == {"featureGates": {DRIFT_GATE: True}}
    assert check(command, root)["status"] == "OK"


@pytest.mark.parametrize(
    ("gates", "codes"),
    [({DRIFT_GATE: False}, ["manager-policy-invalid"]), ({DRIFT_GATE: True}, [])],
)
def test_reserve_memory_accepts_the_option_only_with_its_gate(
    gates: dict[str, bool], codes: list[str], tmp_path: Path
) -> None:
    root = copytree(NODE, tmp_path / "node")
    configure(root / CONFIG, featureGates=gates)

    assert [finding["code"] for finding in check("reserve-memory", root)["findings"]] == codes


def test_conformance_queries_include_the_tolerance_vectors() -> None:
    queries, earlier = dict(vector_queries(MINOR)), dict(vector_queries(MINOR - 1))
    verdicts = {
        f"validate/{case['name']}": case["expect"]["verdict"]
        for case in vectors("validate")
        if policy_options(case)
    }

    assert "tolerated" in verdicts.values()
    assert queries.keys() - earlier.keys() == verdicts.keys()
    for name, verdict in verdicts.items():
        if response := memqos_response(queries[name], MINOR):
            assert response["starts"] is (verdict in ("exact", "tolerated")), name
