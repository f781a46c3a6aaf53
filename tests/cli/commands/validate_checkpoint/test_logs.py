"""Tests for ``memqos validate-checkpoint`` on kubelet's log."""

import gzip
import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from memqos.adapters.fs import file_kinds, inputs
from memqos.adapters.node.checkpoint import named_input, state_files
from tests.support.commands.cases import CASES, check_step, load_case
from tests.support.commands.program import memqos
from tests.support.inputs.long_logs import partly_reversed_journal


ROOT = Path(__file__).parents[4]
DATA = ROOT / "tests/data/inputs/memory-manager"


DRIFT = (CASES / "validate-checkpoint/stale-log-error/log.txt").read_text().splitlines()[0]
JOURNAL = "Mar 03 10:30:00 node-1 kubelet[990]: "
HEADER = "E0303 10:30:00.000001 990 run.go:72] "


@pytest.mark.parametrize(
    ("name", "node", "drift"), [("journal.txt", "1", 43696128), ("journal.json", "1", 39137280)]
)
def test_drift_is_read_from_the_journal(name: str, node: str, drift: int) -> None:
    result = memqos("validate-checkpoint", DATA / name, "-o", "json")

    assert (result.code, result.json["reason"]) == (1, "total-differs")
    assert result.json["driftPerNode"] == {node: drift}
    assert result.json["kernelImageBytes"] is None
    refused = memqos("rebaseline-checkpoint", DATA / name)
    assert (refused.code, refused.out) == (3, "")


def test_only_step_for_a_talos_log_is_to_check_a_copy_of_the_node() -> None:
    log = f"192.0.2.21: {DRIFT.partition(']: ')[2]}"

    result = memqos("validate-checkpoint", "-", "-o", "json", stdin=log.encode())

    (step,) = result.json["findings"][0]["advice"]["steps"]
    assert (result.code, step["command"]) == (1, "memqos validate-checkpoint --root DIR")


def test_gzipped_log_is_read(tmp_path: Path) -> None:
    log = tmp_path / "kubelet.log.gz"
    log.write_bytes(gzip.compress((DATA / "journal.txt").read_bytes()))

    assert memqos("validate-checkpoint", log, "-o", "json").json["reason"] == "total-differs"
    log.write_bytes(b"\x1f\x8bno")
    assert memqos("validate-checkpoint", log).code == 3


def test_log_above_20_mb_is_read(tmp_path: Path) -> None:
    log = tmp_path / "kubelet.log"
    line = b'I0311 08:14:07.551647    9120 kubelet.go:2412] "SyncLoop ADD" source="api" pods=['
    line += b'"default/web" ' * 70 + b"]\n"
    log.write_bytes(line * 20_000 + (DATA / "journal.txt").read_bytes())

    assert log.stat().st_size > 20_000_000
    assert memqos("validate-checkpoint", log, "-o", "json").json["reason"] == "total-differs"


def test_log_without_the_difference_exits_3(tmp_path: Path) -> None:
    log = tmp_path / "kubelet.log"
    log.write_text(
        'E1217 03:01:12.114 2113 kubelet.go:1542] "Failed to start ContainerManager" err="start '
        "memory manager error: [memorymanager] the expected machine state is different from the "
        'real one"\n'
    )

    result = memqos("validate-checkpoint", log)

    assert (result.code, result.out) == (3, "")
    assert result.err.startswith(f"memqos: {log}: the kubelet log reports ")
    assert "run memqos validate-checkpoint on the node" in result.err


@pytest.mark.parametrize(
    ("error", "subject"),
    [
        ("start cpu manager error: default cpuset cannot be empty", "cpu_manager_state"),
        ("unsupported on machines with more than 8 NUMA Nodes", "max-allowable-numa-nodes"),
        ('the minimum value of "max-allowable-numa-nodes" should not be less than 8', "minimum"),
        ("could not covert a variable of type Quantity to int64", "reservedMemory"),
    ],
)
def test_log_of_a_known_failure_fails_and_names_its_subject(error: str, subject: str) -> None:
    log = (CASES / "validate-checkpoint/stale-log-error/log.txt").read_text()
    log = re.sub('running with swap[^"]*', error, log)
    result = memqos("validate-checkpoint", "-", stdin=log.encode())
    assert result.code == 1
    assert subject in result.out
    assert "stdin:3: error" in result.out
    assert "total-differs" not in result.out


FORGED = f'{HEADER}"command failed" err="you should specify the system reserved memory"'


@pytest.mark.parametrize("message", ['"command failed" err="no runtime"', '"Started kubelet"'])
def test_log_error_of_an_earlier_process_is_not_current(message: str) -> None:
    log = f"{DRIFT}\n{JOURNAL}{HEADER}{message}\n"
    result = memqos("validate-checkpoint", "-", stdin=log.encode())
    assert result.code == 3
    assert "only an earlier start failed" in result.err


@pytest.mark.parametrize(
    "log",
    [
        f'{HEADER}"Probe failed" output={json.dumps(FORGED)}',
        f'{HEADER}"Probe failed" output="&#10;{FORGED}"',
        f'{HEADER}"Probe failed" output=<\n\t >\n\t{FORGED}\n >',
        f'{JOURNAL}{HEADER}"Probe failed" output=<\n{JOURNAL}        {FORGED}\n{JOURNAL} >',
        f'{HEADER}"Probe failed" output=<\n\t {json.dumps({"MESSAGE": FORGED, "_HOSTNAME": "a"})}',
        f"Mar 03 10:30:00 node-1 containerd[7]: {FORGED}",
        json.dumps({"msg": "Error syncing pod, skipping", "err": FORGED}),
    ],
)
def test_log_text_written_by_a_pod_is_not_a_kubelet_error(log: str) -> None:
    assert memqos("validate-checkpoint", "-", stdin=FORGED.encode()).code == 1
    assert memqos("validate-checkpoint", "-", stdin=log.encode()).code == 3


@pytest.mark.parametrize("command", ["validate-checkpoint", "explain-oom"])
@pytest.mark.parametrize("form", ["file", "pipe", "gzip", "lines"])
def test_refusal_of_a_long_log_says_what_to_pass(
    command: str, form: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (inputs, file_kinds, named_input, state_files):
        monkeypatch.setattr(module, "MAX_LOG_BYTES", 1000)
    monkeypatch.setattr(inputs, "_MAX_STREAMED_LINES", 2)
    data = f"{HEADER}a\n".encode() * (3 if form == "lines" else 100)
    log = tmp_path / "log"
    log.write_bytes(gzip.compress(data) if form == "gzip" else data)

    result = memqos(command, "-", stdin=data) if form == "pipe" else memqos(command, log)

    assert result.code == 3
    assert "journalctl --since" in " ".join((result.out + result.err).split())


@pytest.mark.parametrize("form", ["file", "pipe", "gzip"])
def test_long_failed_start_outweighs_a_reversed_healthy_one(form: str, tmp_path: Path) -> None:
    data = "".join(partly_reversed_journal(reversed_lines=1500, forward_lines=3000)).encode()
    log = tmp_path / "log"
    log.write_bytes(gzip.compress(data) if form == "gzip" else data)

    if form == "pipe":
        result = memqos("validate-checkpoint", "-", stdin=data)
    else:
        result = memqos("validate-checkpoint", log)

    assert result.code == 1
    assert "reservedMemory" in result.out


@pytest.mark.parametrize(
    "name",
    [
        "kubelet-has-another-name",
        "log-advice-ignores-the-values",
        "unfinished-start-is-called-a-success",
    ],
)
def test_case_holds_among_many_unrelated_lines(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = CASES / "validate-checkpoint" / name
    for log in directory.glob("*.log"):
        lines = []
        for line in log.read_text().splitlines():
            header, _, _ = line.partition('"')
            unrelated = [f'{header}"Volume is mounted"'] * 500
            lines += [*unrelated, line, *unrelated]
        (tmp_path / log.name).write_text("\n".join(lines) + "\n")
    monkeypatch.chdir(tmp_path)

    for step in load_case(directory).steps:
        check_step(step)


@pytest.mark.parametrize("encode", [bytes, gzip.compress])
def test_piped_journal_can_have_kubelet_late(encode: Callable[[bytes], bytes]) -> None:
    journal = CASES / "validate-checkpoint/kubelet-late-in-journal/boot.log"

    result = memqos("validate-checkpoint", "-", stdin=encode(journal.read_bytes()))

    assert result.code == 1
    assert "[total-differs]" in result.out
