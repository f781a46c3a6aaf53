"""Test that doctor leaves out the evictions that its input places on another node."""

import json
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

CASE = CASES / "doctor/eviction-on-another-node"
TABLE = (CASE / "events.txt").read_text()
LOGS = {
    "table": TABLE,
    "table with pressure": TABLE
    + "28s   Warning   EvictionThresholdMet   node/HOST   Attempting to reclaim memory\n"
    + "27s   Normal    NodeHasInsufficientMemory   node/HOST   Node HOST status is now: "
    "NodeHasInsufficientMemory\n",
    "journal": "2026-12-26T07:08:03+0000 HOST kubelet[812]: I1226 07:08:03.000000     812 "
    'eviction_manager.go:627] "Eviction manager: pod is evicted successfully" '
    'pod="shop/api-5694f64c75-aaak7"\n',
}


@pytest.mark.parametrize(("node", "exit_code"), [("other", 0), ("node", 1)])
@pytest.mark.parametrize("pod", ["api-5694f64c75-aaak7", "db-0"])
@pytest.mark.parametrize("log", LOGS)
def test_only_the_node_of_an_eviction_fails(
    log: str, pod: str, node: str, exit_code: int, tmp_path: Path
) -> None:
    pods = json.loads((CASE / "pods.json").read_text())
    evicted = pods["items"][-1]
    evicted["spec"]["nodeName"] = node
    text = LOGS[log].replace("HOST", node).replace(evicted["metadata"]["name"], pod)
    evicted["metadata"]["name"] = pod
    (tmp_path / "pods.json").write_text(json.dumps(pods))
    (tmp_path / "log.txt").write_text(text)
    files = ("-f", tmp_path / "pods.json", "--kernel-log", tmp_path / "log.txt")

    result = memqos("doctor", CASE / "node.tar.gz", *files, "--kubelet-version=1.34", "-o", "json")

    assert result.code == exit_code
    skipped = [item["check"] for item in result.json["skippedChecks"]]
    assert ("kernel-kills" in skipped) == (node == "other")
