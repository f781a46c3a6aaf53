"""Tests for the log of a kubelet that implements KEP-6232."""

import json
import re
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.vectors import VECTORS_DIR


def lines_of(case: str) -> list[str]:
    return (CASES / "validate-checkpoint" / case / "kubelet.log").read_text().splitlines()


DIFFERENCE, TOLERATED = lines_of("kep-log-tolerated-start")[-3:-1]
*_, INVALID_STATE, POLICY_ERROR, FATAL = lines_of("kep-log-names-the-cause")
PROBE = 'I1229 04:28:08.000000    5819 prober.go:120] "Probe failed" pod="a/b" output='
RESPONSES = json.loads((VECTORS_DIR / "kep-6232-responses.json").read_bytes())["cases"]
# One error of each form, except the one that refers to a logged difference.
ERRORS = {
    re.sub(r"\d+", "N", error): error
    for case in RESPONSES
    if (error := case["response"].get("error")) and "expected machine state" not in error
}


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ([DIFFERENCE], "total-differs"),
        ([DIFFERENCE, TOLERATED], None),
        ([TOLERATED, DIFFERENCE], None),  # journalctl -r
        ([TOLERATED, DIFFERENCE.replace("04:28", "05:28")], "total-differs"),
        ([DIFFERENCE, PROBE + TOLERATED.partition("] ")[2]], "total-differs"),
        ([DIFFERENCE, TOLERATED, FATAL.replace("04:28", "05:28")], "memory-manager-failed"),
        ([DIFFERENCE, FATAL.replace("04:28", "05:28")[:160] + ">"], "memory-manager-failed"),
        ([FATAL.split('"')[-2]], "memory-manager-failed"),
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


@pytest.mark.parametrize("error", ERRORS.values())
def test_error_of_the_implementation_is_quoted(tmp_path: Path, error: str) -> None:
    message, prefix = "command failed", "failed to run Kubelet: "
    if error.startswith("[memorymanager]"):
        message, prefix = "Failed to start ContainerManager", "start memory manager error: "
    log = tmp_path / "kubelet.log"
    log.write_text(f'{FATAL.partition("] ")[0]}] "{message}" err={json.dumps(prefix + error)}\n')

    result = memqos("validate-checkpoint", log, "-o", "json")

    assert result.code == 1
    assert error.lower() in result.json["findings"][0]["message"].lower()


@pytest.mark.parametrize("end", [r"amount \"", r"1Gi\""])
def test_known_error_that_is_wrapped_after_a_quote_stays_known(tmp_path: Path, end: str) -> None:
    line = (
        "E1229 04:28:07.387044    5819 container_manager_linux.go:340] "
        r'"Failed to initialize memory manager" err="the total amount \"1Gi\" of type \"memory\" '
        r'is not equal to the value \"1124Mi\" determined by Node Allocatable feature"'
    )
    log = tmp_path / "kubelet.log"
    log.write_text(line.replace(end, f"{end}\n"))

    result = memqos("validate-checkpoint", log, "-o", "json")

    assert result.json["reason"] == "reserved-memory-mismatch"
