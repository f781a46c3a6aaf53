"""Tests for the log of a kubelet that implements KEP-6232."""

from pathlib import Path

import pytest

from tests.support.cases import CASES
from tests.support.program import memqos


def lines_of(case: str) -> list[str]:
    return (CASES / "validate-checkpoint" / case / "kubelet.log").read_text().splitlines()


DIFFERENCE, TOLERATED = lines_of("kep-log-tolerated-start")[-3:-1]
*_, INVALID_STATE, POLICY_ERROR, FATAL = lines_of("kep-log-names-the-cause")
PROBE = 'I1229 04:28:08.000000    5819 prober.go:120] "Probe failed" pod="a/b" output='


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([DIFFERENCE], "total-differs"),
        ([DIFFERENCE, TOLERATED], None),
        ([TOLERATED, DIFFERENCE], None),  # journalctl -r
        ([TOLERATED, DIFFERENCE.replace("04:28", "05:28")], "total-differs"),
        ([DIFFERENCE, PROBE + TOLERATED.partition("] ")[2]], "total-differs"),
        ([DIFFERENCE, TOLERATED, FATAL.replace("04:28", "05:28")], "memory-manager-failed"),
        ([INVALID_STATE], "memory-manager-failed"),
        ([POLICY_ERROR], "memory-manager-failed"),
        ([POLICY_ERROR.replace("[memorymanager]", "")], None),  # The CPU Manager logs it too.
        ([PROBE + FATAL.partition("err=")[2]], None),
    ],
)
def test_last_message_of_the_memory_manager_decides(
    tmp_path: Path, lines: list[str], reason: str | None
) -> None:
    log = tmp_path / "kubelet.log"
    log.write_text("\n".join(lines) + "\n")

    result = memqos("validate-checkpoint", log, "-o", "json")

    assert (result.code, result.json.get("reason")) == (1 if reason else 3, reason)
    assert not result.json.get("driftPerNode")
