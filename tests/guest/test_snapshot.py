"""Compare a real node with its snapshot."""

import json
from pathlib import Path

from tests.support.commands.program import memqos
from tests.support.guest.machine import Guest


SCRIPT = Path(__file__).parent / "scripts" / "memory_manager.py"


def test_snapshot_has_same_verdict_as_node(guest: Guest, tmp_path: Path) -> None:
    result = guest.run(SCRIPT, "snapshot")
    assert result.status == 0, result.stderr
    results = json.loads(result.files["answer"])
    archive = tmp_path / "snapshot.tar"
    archive.write_bytes(result.files["snapshot.tar"])
    outside = memqos(
        "validate-checkpoint", "--root", archive, "--drift-tolerance", "auto", "-o", "json"
    )
    assert outside.json == results["inside"]["document"]
    assert (outside.code, outside.json["verdict"]) == (results["inside"]["code"], "exact")
    assert outside.json["kernelImageBytes"] > 0
    assert results["snapshot"]["document"]["missing"] == []
