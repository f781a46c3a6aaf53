"""Confirm with a real systemd and kubelet what becomes of each node in `unit_nodes`."""

import json
from pathlib import Path

import pytest

from tests.support.guest.machine import Guest
from tests.support.kubelet.unit_nodes import HEALTHY_FILES, NODES, STARTS
from tests.support.tools.programs import conda_program


pytestmark = pytest.mark.root

SCRIPT = Path(__file__).parent / "scripts" / "unit_starts.py"


@pytest.fixture(scope="module")
def logs(guest: Guest) -> dict[str, str]:
    """Boot once, and return what systemctl and kubelet print for each node."""
    nodes = {name: HEALTHY_FILES | node.files for name, node in NODES.items()}
    files = {
        "kubelet": conda_program("kubelet", "kubernetes-node=1.34.3").read_bytes(),
        "nodes.json": json.dumps(nodes).encode(),
    }
    result = guest.run(SCRIPT, files=files, systemd=True, timeout=1200)
    assert result.status == 0, result.stderr[-4000:]
    return json.loads(result.files["answer"])


@pytest.mark.parametrize("name", NODES)
def test_systemd_and_kubelet_have_the_expected_outcome(logs: dict[str, str], name: str) -> None:
    expected = NODES[name].log

    assert expected in logs[name]
    assert (STARTS in logs[name]) == (expected == STARTS)
