"""Tests for memqos report-drift."""

from __future__ import annotations

import csv
import io
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.boots import running_node
from tests.support.program import PROGRAM, memqos, run_program, validator


COMMAND = "report-drift"
NODES = Path(__file__).parents[2] / "data" / "kep-6232-nodes"
# From the files of the examples: recorded totals against MemTotal, and the span of /proc/iomem.
DRIFTED, LOST = 38559744, -547006464
BOUND = 113246208


def unchecked(report: dict[str, Any]) -> list[str]:
    """Return the messages of the notes that make a report inconclusive."""
    return [note["message"] for note in report["notes"] if note["unchecked"]]


def problems(stderr: str) -> str:
    """Remove the note that every node in NODES assumes KEP-6232."""
    return "".join(line for line in stderr.splitlines(keepends=True) if "KEP-6232" not in line)


def results(count: int, **changes: Any) -> str:
    """Return JSON Lines results for `count` nodes with tolerated drift."""
    document = {
        "apiVersion": "memqos/v1",
        "kind": "CheckpointValidation",
        "verdict": "tolerated",
        "reason": "drift-within-bound",
        "message": "kubelet starts",
        "kernelImageBytes": BOUND - (64 << 20),
        "driftPerNode": {"0": -4096, "1": 4096},
    } | changes
    return "".join(json.dumps(document | {"name": f"n{n:05}"}) + "\n" for n in range(count))


def fleet(directory: Path, count: int) -> Path:
    """Copy the drifted node many times."""
    for number in range(count):
        shutil.copytree(NODES / "drifted", directory / f"n{number:03}")
    return directory


@pytest.mark.parametrize(
    ("option", "value"), [("--selector", 'pool="db"'), ("--at", "2026-12-17T03:00:00Z")]
)
def test_prometheus_option_without_prometheus_is_a_usage_error(option: str, value: str) -> None:
    result = memqos(COMMAND, NODES, option, value)

    assert (result.code, result.out) == (2, "")
    assert f"{option} needs --prometheus" in result.err


def test_json_has_counts_drift_and_histogram() -> None:
    result = memqos(COMMAND, NODES, "-o", "json")
    report = result.json

    assert result.code == 1
    assert "3 of 3 nodes: This verdict assumes a kubelet with KEP-6232" in result.err
    assert problems(result.err) == ""
    assert [Path(node["name"]).name for node in report["nodes"]] == [
        "corrupt",
        "drifted",
        "lost-dimm",
    ]
    assert report["nodes"][1]["driftPerNode"] == {"0": -DRIFTED, "1": DRIFTED}
    assert (report["snapshots"], report["unreadable"], report["refused"]) == (3, 0, 2)
    assert report["verdicts"] == {"exact": 0, "tolerated": 1, "rejected": 1, "error": 1}
    assert report["reasons"] == {
        "checkpoint-corrupt": 1,
        "drift-exceeds-bound": 1,
        "drift-within-bound": 1,
    }
    assert report["autoBoundBytes"] == {"min": BOUND, "max": BOUND}
    drift = report["drift"]
    assert (drift["numaNodes"], drift["unchanged"]) == (4, 0)
    assert (drift["graceUsedBytes"], drift["overBound"], drift["boundUnknown"]) == (0, 1, 0)
    assert (drift["minBytes"], drift["maxBytes"]) == (LOST, DRIFTED)
    # 38559744 / 2^20 = 36.8, 547006464 / 2^20 = 521.7
    assert [
        (bucket["fromBytes"] >> 20, bucket["toBytes"] >> 20, bucket["numaNodes"])
        for bucket in drift["histogram"]
    ] == [(36, 37, 3), (521, 522, 1)]
    assert [Path(node["name"]).name for node in report["attention"]] == [
        "lost-dimm",
        "corrupt",
        "drifted",
    ]


def test_node_results_match_validate_checkpoint() -> None:
    report = memqos(COMMAND, NODES, "-o", "json").json

    for node in report["nodes"]:
        single = memqos("validate-checkpoint", "--root", node["name"], "-o", "json").json
        same = (node.keys() & single.keys()) - {"name", "message"}
        assert len(same) == 7
        assert single["message"].startswith(node["message"])
        assert {key: node[key] for key in same} == {key: single[key] for key in same}
        assert node["autoBoundBytes"] == single["kernelImageBytes"] + (64 << 20)


@pytest.mark.parametrize("output", ["json", "yaml"])
def test_report_without_readable_inputs_matches_the_schema(output: str, tmp_path: Path) -> None:
    result = memqos(COMMAND, tmp_path / "no", "-o", output)
    report = yaml.safe_load(result.out)

    validator("DriftReport").validate(report)
    assert result.code == 3
    assert (report["nodes"], report["unreadable"]) == ([], 1)
    assert report["failures"][0]["name"] == str(tmp_path / "no")


def test_text_lists_the_worst_node_first_and_hides_the_histogram() -> None:
    result = memqos(COMMAND, NODES)

    assert result.code == 1
    verdict, _, _, first, *_ = result.out.splitlines()
    assert verdict == "FAIL: kubelet would refuse to start on 2 of 3 nodes."
    assert first.startswith(str(NODES / "lost-dimm"))
    assert first.split()[-3:] == ["fails", "drift-exceeds-bound", "-521.7Mi"]
    assert "drift-exceeds-bound       1" in result.out
    assert "Safety margin:  0 of 64Mi used" in result.out
    assert "Auto tolerance: 108Mi, exceeded by 1 NUMA node\n" in result.out
    assert "32Mi to 48Mi" not in result.out
    assert "32Mi to 48Mi 3 #" in " ".join(memqos(COMMAND, NODES, "-o", "wide").out.split())


def test_text_reports_unknown_tolerances_pod_order_and_assumptions() -> None:
    lines = (
        results(1, kernelImageBytes=None)
        + results(1, orderDependent=True, kernelImageBytes=64 << 20)
        + results(
            1,
            driftPerNode={"0": 1 << 31},
            skippedChecks=[{"check": "kubelet-startup", "needs": "kubelet-config"}],
        )
    )
    result = memqos(COMMAND, "-", "-o", "wide", stdin=lines.encode())

    assert "3 of 3 nodes: This verdict assumes a kubelet with KEP-6232" in result.err
    assert "unknown for 2 NUMA nodes" in " ".join(result.out.split())
    assert "108Mi to 128Mi, exceeded by 1 NUMA node" in result.out
    assert "decides the verdict on 1 of 3 nodes." in result.out
    assert "may fail" in result.out
    assert "1024Mi or more" in result.out
    assert "1 of 3 nodes: no kubelet configuration" in result.err


def test_csv_has_one_row_per_numa_node_in_input_order(tmp_path: Path) -> None:
    (tmp_path / "r.jsonl").write_text(results(1))
    result = memqos(
        COMMAND, NODES / "lost-dimm", tmp_path / "no", NODES / "corrupt", tmp_path / "r.jsonl",
        "-o", "csv",
    )  # fmt: skip
    rows = list(csv.reader(io.StringIO(result.out)))
    lost, bound = str(NODES / "lost-dimm"), str(BOUND)

    assert rows == [
        ["name", "verdict", "reason", "numaNode", "recordedBytes", "driftBytes",
         "toleranceBytes", "autoBoundBytes", "kubeletVersion", "kernelRelease"],
        [lost, "rejected", "drift-exceeds-bound", "0", "1055453184", str(LOST), bound, bound,
         "1.37", ""],
        [lost, "rejected", "drift-exceeds-bound", "1", "1011990528", str(DRIFTED), bound, bound,
         "1.37", ""],
        [str(tmp_path / "no"), *[""] * 9],
        [str(NODES / "corrupt"), "error", "checkpoint-corrupt", "", "", "", bound, bound,
         "1.37", ""],
        ["n00000", "tolerated", "drift-within-bound", "0", "", "-4096", "", bound, "", ""],
        ["n00000", "tolerated", "drift-within-bound", "1", "", "4096", "", bound, "", ""],
    ]  # fmt: skip
    assert result.code == 1
    assert result.err.startswith(f"memqos: {tmp_path}/no: No such file or directory\n")


@pytest.mark.parametrize(
    ("name", "cell"),
    [
        ("=1+1", "'=1+1"),
        ("+1", "'+1"),
        ("-1", "'-1"),
        ("-:1+cmd|' /C calc'!A0", "'-:1+cmd|' /C calc'!A0"),
        ("@SUM(A1)", "'@SUM(A1)"),
        ("\t=1", r"\t=1"),
        ("a=1", "a=1"),
        ("-:1", "-:1"),
        ("a\x1b[31m", r"a\x1b[31m"),
        ('"a", b\r\n', r'"a", b\r\n'),
    ],
)
def test_csv_escapes_formulas_and_control_characters(name: str, cell: str) -> None:
    document = json.loads(results(1)) | {"name": name}
    result = memqos(COMMAND, "-", "-o", "csv", stdin=json.dumps(document).encode())

    rows = list(csv.reader(io.StringIO(result.out, newline="")))
    assert [len(row) for row in rows] == [10, 10, 10]
    assert [row[0] for row in rows[1:]] == [cell, cell]
    assert rows[1][5] == "-4096"


@pytest.mark.parametrize("output", ["text", "json", "yaml", "csv"])
def test_file_name_with_invalid_utf8_is_printed(output: str, tmp_path: Path) -> None:
    shutil.copytree(NODES / "drifted", tmp_path / os.fsdecode(b"\xff"))

    result = memqos(COMMAND, tmp_path, "-o", output)

    assert result.code == 0
    assert f"{tmp_path}/" in result.out


def test_node_with_two_snapshots_counts_once(tmp_path: Path) -> None:
    root = running_node(tmp_path / "node")
    (tmp_path / "fleet").mkdir()
    for boot, name in (("first", "b-old.tar"), ("second", "a-new.tar")):
        (root / "proc/sys/kernel/random/boot_id").write_text(f"{boot}\n")
        assert memqos("record-boot", "--root", root).code == 0
        result = memqos("snapshot", tmp_path / "fleet" / name, "--root", root, "--no-cgroups")
        assert result.code == 0
    paths = [tmp_path / "fleet", NODES, NODES / "drifted"]

    for command in (COMMAND, "forecast-reboot"):
        result = memqos(command, *paths, "-o", "json")

        assert [Path(node["name"]).name for node in result.json["nodes"]] == [
            *("a-new.tar", "corrupt", "lost-dimm", "drifted"),
        ]
        assert "skipped 2 snapshots superseded by newer ones\n" in result.err


ZEROED = "00000000-00000000 : System RAM\n  00000000-00000000 : Kernel code\n"


def without_image(directory: Path, iomem: str | None) -> Path:
    """Copy the drifted node, and replace or remove its /proc/iomem."""
    shutil.copytree(NODES / "drifted", directory)
    (directory / "proc/iomem").unlink()
    if iomem is not None:
        (directory / "proc/iomem").write_text(iomem)
    return directory


@pytest.mark.parametrize("iomem", [None, "", ZEROED], ids=["missing", "empty", "zeroed"])
def test_verdict_is_unknown_without_kernel_addresses(iomem: str | None, tmp_path: Path) -> None:
    node = without_image(tmp_path / "node", iomem)

    result = memqos(COMMAND, node, "-o", "json")

    report = result.json
    assert result.code == 3
    assert report["status"] == "UNKNOWN"
    assert unchecked(report) == ["1 of 1 node: collected without /proc/iomem, which requires root"]
    assert (report["refused"], sum(report["verdicts"].values())) == (0, 0)
    assert report["unknown"]["kernel-image-not-collected"] == 1
    (only,) = report["nodes"]
    assert (only["verdict"], only["kubeletStarts"], only["toleranceBytes"]) == (None, None, None)
    assert only["driftPerNode"] == {"0": -DRIFTED, "1": DRIFTED}
    assert "Not checked: 1 of 1 node: collected without" in memqos(COMMAND, node).out


def test_exact_comparison_needs_no_kernel_addresses(tmp_path: Path) -> None:
    node = without_image(tmp_path / "node", ZEROED)

    assert memqos(COMMAND, node, "--drift-tolerance", "off").code == 1


def test_failing_node_exits_1_even_if_another_is_unknown(tmp_path: Path) -> None:
    without_image(tmp_path / "node", ZEROED)

    assert memqos(COMMAND, tmp_path, NODES / "lost-dimm").code == 1


@pytest.mark.parametrize("output", ["text", "json", "csv"])
def test_anonymous_report_has_drift_but_no_identifiers(output: str, tmp_path: Path) -> None:
    fleet(tmp_path / "secret-fleet", 3)
    shutil.copytree(NODES / "corrupt", tmp_path / "secret-fleet/n100")
    for node in (tmp_path / "secret-fleet").iterdir():
        (node / "proc/sys/kernel").mkdir(parents=True)
        (node / "proc/sys/kernel/osrelease").write_text("6.12.30-secret1\n")

    result = memqos(
        COMMAND, tmp_path / "secret-fleet", tmp_path / "no", "--anonymous", "-o", output
    )

    assert result.code == 1
    for word in ("secret", "n00", "n100", str(tmp_path), "1055453184"):
        assert word not in result.out + result.err
    if output == "json":
        report = result.json
        names = [node["name"] for node in report["nodes"]]
        assert names == sorted(set(names))
        assert {node["name"] for node in report["attention"]} == set(names)
        assert {node["kernelRelease"] for node in report["nodes"]} == {"6.12.30"}
        assert report["drift"]["maxBytes"] == DRIFTED
        second_report = memqos(
            COMMAND, tmp_path / "secret-fleet", "--anonymous", "-o", "json"
        ).json
        assert not {node["name"] for node in second_report["nodes"]} & set(names)


def test_saved_results_are_accepted_indented_or_compact() -> None:
    pretty = memqos("validate-checkpoint", "--root", NODES / "drifted", "-o", "json").out
    line = json.dumps(json.loads(pretty)) + "\n"

    report = memqos(COMMAND, "-", "-o", "json", stdin=(pretty + line).encode()).json

    assert [node["driftPerNode"] for node in report["nodes"]] == [
        {"0": -DRIFTED, "1": DRIFTED}
    ] * 2
    assert report["autoBoundBytes"] == {"min": BOUND, "max": BOUND}


@pytest.mark.parametrize(
    ("options", "verdict"),
    [
        ([], "tolerated"),
        (["--drift-tolerance", "off"], "rejected"),
        (["--drift-tolerance", "30Mi"], "rejected"),
        (["--drift-tolerance", "40Mi"], "tolerated"),
        (["--kubelet-version", "1.37"], "error"),  # 1.37 rejects the gate
    ],
)
def test_tolerance_and_version_options_change_the_verdict(
    options: list[str], verdict: str
) -> None:
    report = memqos(COMMAND, NODES / "drifted", "-o", "json", *options).json

    assert report["verdicts"][verdict] == 1


@pytest.mark.parametrize("option", ["--drift-tolerance=off", "--kubelet-version=1.38"])
def test_option_warns_once_for_a_directory_of_saved_results(option: str, tmp_path: Path) -> None:
    (tmp_path / "nodes.jsonl").write_text(results(2))

    assert memqos(COMMAND, tmp_path, option).err.count("has no effect on saved results") == 1


def test_tolerance_option_warns_for_saved_results() -> None:
    result = memqos(COMMAND, "-", "--drift-tolerance", "off", stdin=results(1).encode())

    assert result.code == 0
    assert "--drift-tolerance has no effect on saved results" in result.err


@pytest.mark.parametrize(("limit", "expected"), [("0", 0), ("2", 2), ("5", 3)])
def test_attention_limits_the_listed_nodes(limit: str, expected: int) -> None:
    result = memqos(COMMAND, NODES, "-o", "json", "--attention", limit)

    assert len(result.json["attention"]) == expected
    assert ("KUBELET" in memqos(COMMAND, NODES, "--attention", limit).out) == (expected > 0)


@pytest.mark.parametrize(
    ("names", "code"),
    [
        (["drifted"], 0),
        (["drifted", "no"], 3),
        (["no"], 3),
        (["lost-dimm"], 1),
        (["lost-dimm", "no"], 1),
        (["corrupt", "drifted"], 1),
    ],
)
@pytest.mark.parametrize("output", ["text", "json", "csv"])
def test_exit_code_prefers_failure_over_unreadable_input(
    names: list[str], code: int, output: str
) -> None:
    result = memqos(COMMAND, *(NODES / name for name in names), "-o", output)

    assert result.code == code
    assert (result.out if output == "text" else result.err).count(f"{NODES}/no:") == names.count(
        "no"
    )


def test_at_most_twenty_unreadable_inputs_are_listed() -> None:
    result = memqos(COMMAND, "-", "-o", "json", stdin=b"{}\n" * 23)

    *listed, others = unchecked(result.json)
    assert (result.code, result.json["unreadable"], len(listed)) == (3, 23, 20)
    assert others == "3 more inputs could not be read"


@pytest.mark.parametrize(
    ("fail_on", "status", "code"),
    [("error", "OK", 0), ("warning", "FAIL", 1), ("nodes-order-dependent", "FAIL", 1)],
)
def test_fail_on_selects_order_dependent_nodes(fail_on: str, status: str, code: int) -> None:
    lines = results(1, orderDependent=True).encode()
    result = memqos(COMMAND, "-", "--fail-on", fail_on, "-o", "json", stdin=lines)

    validator("DriftReport").validate(result.json)
    assert (result.code, result.json["status"]) == (code, status)
    assert [finding["code"] for finding in result.json["findings"]] == ["nodes-order-dependent"]
    assert memqos(COMMAND, "-", "--fail-on", fail_on, stdin=lines).out.startswith(f"{status}: ")


def test_failing_nodes_are_a_finding_even_if_none_is_listed() -> None:
    (finding,) = memqos(COMMAND, NODES, "--attention", "0", "-o", "json").json["findings"]

    assert (finding["code"], finding["evidence"]) == ("nodes-fail-to-start", {"nodes": 2})


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        ["-", "-"],
        [NODES, "--jobs", "0"],
        [NODES, "--jobs", "x"],
        [NODES, "--attention", "-1"],
        [NODES, "-o", "prometheus"],
        [NODES, "--kubelet-version", "2.0"],
        [NODES, "--plot", "drift.pdf"],
        [NODES, "--plot", "svg"],
    ],
)
def test_usage_error_exits_2_with_one_line(arguments: list[str | Path]) -> None:
    result = memqos(COMMAND, *arguments)

    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)


@pytest.mark.parametrize("output", ["text", "json", "csv"])
def test_directory_without_snapshots_exits_3(output: str, tmp_path: Path) -> None:
    for extra in ([], [NODES / "drifted"]):
        result = memqos(COMMAND, tmp_path, *extra, "-o", output)

        assert result.code == 3
        assert "contains no snapshots or results" in " ".join((result.out + result.err).split())


@pytest.mark.parametrize("output", ["text", "json", "yaml", "csv"])
def test_output_is_independent_of_the_number_of_jobs(output: str, tmp_path: Path) -> None:
    fleet(tmp_path, 40)
    shutil.copytree(NODES / "lost-dimm", tmp_path / "n020x")
    (tmp_path / "n030x.tar").write_bytes(b"broken")

    serial, parallel = (
        run_program(COMMAND, tmp_path, "-o", output, "--jobs", n) for n in ("1", "3")
    )

    assert serial.returncode == 1
    assert (parallel.returncode, parallel.stdout, parallel.stderr) == (
        serial.returncode,
        serial.stdout,
        serial.stderr,
    )


def test_closed_pipe_exits_141_silently(tmp_path: Path) -> None:
    (tmp_path / "r.jsonl").write_text(results(20_000))
    with subprocess.Popen(
        [PROGRAM, COMMAND, tmp_path / "r.jsonl", "-o", "csv", "--jobs", "2"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        assert process.stdout
        assert process.stdout.readline().startswith(b"name,")
        process.stdout.close()
        assert process.stderr
        assert (process.stderr.read(), process.wait(60)) == (b"", 141)


@contextmanager
def running_report(directory: Path, jobs: str) -> Iterator[subprocess.Popen[bytes]]:
    """Start a report, and yield it once it has printed a line and is waiting for input."""
    with subprocess.Popen(
        [PROGRAM, COMMAND, "-", "-o", "csv", "--jobs", jobs],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        cwd=directory,
        start_new_session=True,
    ) as process:
        assert process.stdin
        assert process.stdout
        process.stdin.write(results(400).encode())
        process.stdin.flush()
        process.stdout.readline()
        yield process


@pytest.mark.parametrize("group", [True, False])
@pytest.mark.parametrize("jobs", ["1", "2"])
def test_interrupt_exits_130_and_stops_the_workers(jobs: str, group: bool, tmp_path: Path) -> None:
    with running_report(tmp_path, jobs) as process:
        (os.killpg if group else os.kill)(process.pid, signal.SIGINT)
        _, err = process.communicate(timeout=60)

    assert (process.returncode, err) == (130, b"")
    with pytest.raises(ProcessLookupError):
        os.killpg(process.pid, 0)


def test_workers_exit_when_the_parent_is_killed(tmp_path: Path) -> None:
    with running_report(tmp_path, "2") as process:
        process.kill()
        process.wait()
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline:
            try:
                os.killpg(process.pid, 0)
            except ProcessLookupError:
                return
            time.sleep(0.1)
    pytest.fail("workers are still there")


@pytest.mark.parametrize("output", ["text", "json", "csv"])
@pytest.mark.parametrize("ending", ["svg", "html"])
def test_plot_names_failing_nodes_and_leaves_the_output_unchanged(
    ending: str, output: str, tmp_path: Path
) -> None:
    file = tmp_path / f"drift.{ending}"
    result = memqos(COMMAND, NODES, "-o", output, "--plot", file)
    plot = file.read_text("utf-8")

    assert result.out == memqos(COMMAND, NODES, "-o", output).out
    assert result.code == 1
    for label in (
        "Memory drift of 4 NUMA nodes in 3 snapshots",
        "0 exact, 1 tolerated, 1 rejected, 1 error",
        "safety margin 64Mi",
        "auto tolerance 108.0Mi",
        "exceeds auto tolerance: 1",
        "lost-dimm (-521.7Mi)",
    ):
        assert label in plot.replace("&#x27;", "'")


def test_plot_without_matplotlib_is_a_usage_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("memqos_cli.output.plot.find_spec", lambda _name: None)

    result = memqos(COMMAND, tmp_path / "no", "--plot", tmp_path / "drift.svg")

    assert (result.code, result.out, result.err.count("\n")) == (2, "", 1)
    assert "pip install matplotlib" in result.err


def test_matplotlib_is_not_imported_without_plot() -> None:
    program = (
        "import sys; from memqos_cli.run import run; "
        f"run(['report-drift', {str(NODES)!r}, '--jobs', '1']); "
        "print('matplotlib' in sys.modules)"
    )
    process = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60
    )

    assert process.stdout.endswith("\nFalse\n")


def test_skipped_checks_are_listed_in_text_and_json() -> None:
    skipped = memqos(COMMAND, NODES, "-o", "json").json["skippedChecks"]

    assert "cpu-manager-state" in [item["check"] for item in skipped]
    assert "cpu_manager_state file. Affects 3 nodes." in " ".join(
        memqos(COMMAND, NODES).out.split()
    )
