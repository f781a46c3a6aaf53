"""memqos report-drift."""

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


def problems(stderr: str) -> str:
    """Remove the note that every node in NODES assumes KEP-6232."""
    return "".join(line for line in stderr.splitlines(keepends=True) if "KEP-6232" not in line)


def results(count: int, **changes: Any) -> str:
    """Write result lines of nodes that start."""
    document = {
        "apiVersion": "memqos/v1",
        "kind": "CheckpointValidation",
        "verdict": "tolerated",
        "reason": "drift_within_bound",
        "message": "kubelet starts",
        "kernelImageBytes": BOUND - (64 << 20),
        "driftPerNode": {"0": -4096, "1": 4096},
    } | changes
    return "".join(json.dumps(document | {"name": f"n{n:05}"}) + "\n" for n in range(count))


def fleet(folder: Path, count: int) -> Path:
    """Copy the drifted node many times."""
    for number in range(count):
        shutil.copytree(NODES / "drifted", folder / f"n{number:03}")
    return folder


# --- the report ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("option", "value"), [("--selector", 'pool="db"'), ("--at", "2026-12-17T03:00:00Z")]
)
def test_options_of_prometheus_alone(option: str, value: str) -> None:
    """What only Prometheus can choose is refused for snapshots, not passed over."""
    answer = memqos(COMMAND, NODES, option, value)

    assert (answer.code, answer.out) == (2, "")
    assert f"{option} needs --prometheus" in answer.err


def test_json() -> None:
    """The examples, figure by figure."""
    answer = memqos(COMMAND, NODES, "-o", "json")
    report = answer.json

    assert answer.code == 1
    assert "3 of 3 nodes: This verdict assumes a kubelet with KEP-6232" in answer.err
    assert problems(answer.err) == ""
    assert [Path(node["name"]).name for node in report["nodes"]] == [
        "corrupt",
        "drifted",
        "lost-dimm",
    ]
    assert report["nodes"][1]["driftPerNode"] == {"0": -DRIFTED, "1": DRIFTED}
    assert (report["snapshots"], report["unreadable"], report["refused"]) == (3, 0, 2)
    assert report["verdicts"] == {"exact": 0, "tolerated": 1, "rejected": 1, "error": 1}
    assert report["reasons"] == {
        "checkpoint_corrupt": 1,
        "drift_exceeds_bound": 1,
        "drift_within_bound": 1,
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


def test_same_as_validate_checkpoint() -> None:
    """Each node's verdict is that of validate-checkpoint on the same root."""
    report = memqos(COMMAND, NODES, "-o", "json").json

    for node in report["nodes"]:
        single = memqos("validate-checkpoint", "--root", node["name"], "-o", "json").json
        same = (node.keys() & single.keys()) - {"name"}
        assert len(same) == 8
        assert {key: node[key] for key in same} == {key: single[key] for key in same}
        assert node["autoBoundBytes"] == single["kernelImageBytes"] + (64 << 20)


@pytest.mark.parametrize("output", ["json", "yaml"])
def test_document_without_nodes(output: str, tmp_path: Path) -> None:
    """A report on unreadable inputs alone is a whole document too."""
    answer = memqos(COMMAND, tmp_path / "no", "-o", output)
    report = yaml.safe_load(answer.out)

    validator("DriftReport").validate(report)
    assert answer.code == 3
    assert (report["nodes"], report["unreadable"]) == ([], 1)
    assert report["failures"][0]["name"] == str(tmp_path / "no")


def test_text() -> None:
    """Text names verdicts, distribution, limits, and the nodes to look at."""
    answer = memqos(COMMAND, NODES)

    assert answer.code == 1
    verdict, _, _, first, *_ = answer.out.splitlines()
    assert verdict == "FAIL: kubelet would refuse to start on 2 of 3 nodes."
    assert first.startswith(str(NODES / "lost-dimm"))
    assert first.split()[-3:] == ["fails", "drift_exceeds_bound", "-521.7Mi"]
    assert "drift_exceeds_bound       1" in answer.out
    assert "Safety margin:  0 of 64Mi used" in answer.out
    assert "Auto tolerance: 108Mi, exceeded by 1 NUMA node\n" in answer.out
    assert "32Mi to 48Mi" not in answer.out
    assert "32Mi to 48Mi 3 #" in " ".join(memqos(COMMAND, NODES, "-o", "wide").out.split())


def test_text_of_odd_results() -> None:
    """Unknown bounds, a range of bounds, and order-dependent results are said."""
    lines = (
        results(1, kernelImageBytes=None)
        + results(1, orderDependent=True, kernelImageBytes=64 << 20)
        + results(1, driftPerNode={"0": 1 << 31}, assumptions=["none found"])
    )
    answer = memqos(COMMAND, "-", "-o", "wide", stdin=lines.encode())

    assert "3 of 3 nodes: This verdict assumes a kubelet with KEP-6232" in answer.out
    assert "unknown for 2 NUMA nodes" in " ".join(answer.out.split())
    assert "108Mi to 128Mi, exceeded by 1 NUMA node" in answer.out
    assert "decides the verdict on 1 node\n" in answer.out
    assert "may fail" in answer.out
    assert "1024Mi or more" in answer.out
    assert "1 of 3 nodes: no kubelet configuration" in answer.out


def test_csv(tmp_path: Path) -> None:
    """One row per snapshot and NUMA node, in the order given; unknown is empty."""
    (tmp_path / "r.jsonl").write_text(results(1))
    answer = memqos(
        COMMAND, NODES / "lost-dimm", tmp_path / "no", NODES / "corrupt", tmp_path / "r.jsonl",
        "-o", "csv",
    )  # fmt: skip
    rows = list(csv.reader(io.StringIO(answer.out)))
    lost, bound = str(NODES / "lost-dimm"), str(BOUND)

    assert rows == [
        ["name", "verdict", "reason", "numaNode", "recordedBytes", "driftBytes",
         "toleranceBytes", "autoBoundBytes", "kubeletVersion", "kernelRelease"],
        [lost, "rejected", "drift_exceeds_bound", "0", "1055453184", str(LOST), bound, bound,
         "1.37", ""],
        [lost, "rejected", "drift_exceeds_bound", "1", "1011990528", str(DRIFTED), bound, bound,
         "1.37", ""],
        [str(tmp_path / "no"), *[""] * 9],
        [str(NODES / "corrupt"), "error", "checkpoint_corrupt", "", "", "", bound, bound,
         "1.37", ""],
        ["n00000", "tolerated", "drift_within_bound", "0", "", "-4096", "", bound, "", ""],
        ["n00000", "tolerated", "drift_within_bound", "1", "", "4096", "", bound, "", ""],
    ]  # fmt: skip
    assert answer.code == 1
    assert problems(answer.err) == f"memqos: {tmp_path}/no: No such file or directory\n"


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
def test_csv_for_spreadsheets(name: str, cell: str) -> None:
    """No name is a formula to a spreadsheet or steers a terminal, and each stays one field."""
    document = json.loads(results(1)) | {"name": name}
    answer = memqos(COMMAND, "-", "-o", "csv", stdin=json.dumps(document).encode())

    rows = list(csv.reader(io.StringIO(answer.out, newline="")))
    assert [len(row) for row in rows] == [10, 10, 10]
    assert [row[0] for row in rows[1:]] == [cell, cell]
    assert rows[1][5] == "-4096"


@pytest.mark.parametrize("output", ["text", "json", "yaml", "csv"])
def test_odd_names(output: str, tmp_path: Path) -> None:
    """A file name that is no UTF-8 is shown as well as it can be."""
    shutil.copytree(NODES / "drifted", tmp_path / os.fsdecode(b"\xff"))

    answer = memqos(COMMAND, tmp_path, "-o", output)

    assert (answer.code, problems(answer.err)) == (0, "")
    assert f"{tmp_path}/" in answer.out


def test_a_node_counts_once(tmp_path: Path) -> None:
    """Two snapshots of one node are one node, and so is a path that is given twice."""
    root = running_node(tmp_path / "node")
    (tmp_path / "fleet").mkdir()
    for boot, name in (("first", "b-old.tar"), ("second", "a-new.tar")):
        (root / "proc/sys/kernel/random/boot_id").write_text(f"{boot}\n")
        assert memqos("record-boot", "--root", root).code == 0
        done = memqos("snapshot", tmp_path / "fleet" / name, "--root", root, "--no-cgroups")
        assert done.code == 0
    places = [tmp_path / "fleet", NODES, NODES / "drifted"]

    for command in (COMMAND, "forecast-reboot"):
        answer = memqos(command, *places, "-o", "json")

        assert [Path(node["name"]).name for node in answer.json["nodes"]] == [
            *("a-new.tar", "corrupt", "lost-dimm", "drifted"),
        ]
        assert "skipped 2 snapshots superseded by newer ones\n" in answer.err


# --- what was not seen ---------------------------------------------------------------------------

ZEROED = "00000000-00000000 : System RAM\n  00000000-00000000 : Kernel code\n"


def without_image(folder: Path, iomem: str | None) -> Path:
    """Copy the node that drifted within its bound, with another /proc/iomem or none."""
    shutil.copytree(NODES / "drifted", folder)
    (folder / "proc/iomem").unlink()
    if iomem is not None:
        (folder / "proc/iomem").write_text(iomem)
    return folder


@pytest.mark.parametrize("iomem", [None, "", ZEROED], ids=["missing", "empty", "zeroed"])
def test_a_kernel_image_that_was_not_seen(iomem: str | None, tmp_path: Path) -> None:
    """A node that is tolerated is not called rejected for want of addresses: it is unknown."""
    node = without_image(tmp_path / "node", iomem)

    answer = memqos(COMMAND, node, "-o", "json")

    report = answer.json
    assert answer.code == 3
    assert answer.err == "memqos: 1 of 1 node: collected without /proc/iomem (not root?)\n"
    assert (report["refused"], sum(report["verdicts"].values())) == (0, 0)
    assert report["unknown"]["kernel_image_not_collected"] == 1
    (only,) = report["nodes"]
    assert (only["verdict"], only["kubeletStarts"], only["toleranceBytes"]) == (None, None, None)
    assert only["driftPerNode"] == {"0": -DRIFTED, "1": DRIFTED}  # which is known
    assert (
        "Unknown for 1 of 1 node: collected without /proc/iomem (not root?)"
        in memqos(COMMAND, node).out
    )


def test_an_answer_that_needs_no_kernel_image(tmp_path: Path) -> None:
    """With exact comparison the image does not matter, and the refusal is certain."""
    node = without_image(tmp_path / "node", ZEROED)

    assert memqos(COMMAND, node, "--drift-tolerance", "off").code == 1


def test_refused_counts_before_unknown(tmp_path: Path) -> None:
    """Where one kubelet is known to refuse, the exit status says so."""
    without_image(tmp_path / "node", ZEROED)

    assert memqos(COMMAND, tmp_path, NODES / "lost-dimm").code == 1


# --- a report to share ---------------------------------------------------------------------------


@pytest.mark.parametrize("output", ["text", "json", "csv"])
def test_anonymous(output: str, tmp_path: Path) -> None:
    """No name, path, pod or total is left; the figures are."""
    fleet(tmp_path / "secret-fleet", 3)
    shutil.copytree(NODES / "corrupt", tmp_path / "secret-fleet/n100")
    for node in (tmp_path / "secret-fleet").iterdir():
        (node / "proc/sys/kernel").mkdir(parents=True)
        (node / "proc/sys/kernel/osrelease").write_text("6.12.30-secret1\n")

    answer = memqos(
        COMMAND, tmp_path / "secret-fleet", tmp_path / "no", "--anonymous", "-o", output
    )

    assert answer.code == 1
    for word in ("secret", "n00", "n100", str(tmp_path), "1055453184"):
        assert word not in answer.out + answer.err
    if output == "json":
        report = answer.json
        names = [node["name"] for node in report["nodes"]]
        assert names == sorted(set(names))
        assert {node["name"] for node in report["attention"]} == set(names)  # stable within it
        assert {node["kernelRelease"] for node in report["nodes"]} == {"6.12.30"}
        assert report["drift"]["maxBytes"] == DRIFTED
        again = memqos(COMMAND, tmp_path / "secret-fleet", "--anonymous", "-o", "json").json
        assert not {node["name"] for node in again["nodes"]} & set(names)


# --- inputs and options --------------------------------------------------------------------------


def test_own_results() -> None:
    """What validate-checkpoint prints is a result, indented or on one line."""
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
        (["--kubelet-version", "1.37"], "error"),  # it does not know the gate
    ],
)
def test_what_if(options: list[str], verdict: str) -> None:
    """Tolerance and release are those asked for."""
    report = memqos(COMMAND, NODES / "drifted", "-o", "json", *options).json

    assert report["verdicts"][verdict] == 1


def test_what_if_of_results() -> None:
    """Results are decided already, which a tolerance cannot change; that is said."""
    answer = memqos(COMMAND, "-", "--drift-tolerance", "off", stdin=results(1).encode())

    assert answer.code == 0
    assert "--drift-tolerance has no effect on saved results" in answer.err


@pytest.mark.parametrize(("limit", "expected"), [("0", 0), ("2", 2), ("5", 3)])
def test_attention(limit: str, expected: int) -> None:
    """No more nodes are named than asked for."""
    answer = memqos(COMMAND, NODES, "-o", "json", "--attention", limit)

    assert len(answer.json["attention"]) == expected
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
def test_exit_status(names: list[str], code: int, output: str) -> None:
    """A refusal is 1, else an unreadable input is 3, else it is 0."""
    answer = memqos(COMMAND, *(NODES / name for name in names), "-o", output)

    assert answer.code == code
    assert problems(answer.err).count("\n") == names.count("no")
    assert answer.out.count("Unreadable inputs") == (output == "text" and "no" in names)


def test_failures_are_named_up_to_twenty() -> None:
    """Standard error is one line; the report names twenty failures and counts the rest."""
    answer = memqos(COMMAND, "-", stdin=b"{}\n" * 23)

    assert (answer.code, answer.err.count("\n")) == (3, 1)
    assert answer.err.startswith("memqos: -: line 1: $: not a CheckpointValidation")
    assert "(and 22 more that could not be read)" in answer.err
    assert answer.out.count("not a CheckpointValidation") == 20
    assert "  and 3 more\n" in answer.out


def test_no_answer_is_one_line(tmp_path: Path) -> None:
    """With exit status 3, notes on the rest do not hide what could not be read."""
    lines = results(1, assumptions=["none found"]) + "{}\n"
    answer = memqos(COMMAND, tmp_path, "-", "--drift-tolerance", "off", stdin=lines.encode())

    assert (answer.code, answer.err.count("\n")) == (3, 1)
    assert answer.err.startswith("memqos: -: line 2:")
    assert "1 of 1 node: no kubelet configuration" in answer.out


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
def test_wrong_usage(arguments: list[str | Path]) -> None:
    """Wrong usage is 2, with one line and nothing on stdout."""
    answer = memqos(COMMAND, *arguments)

    assert (answer.code, answer.out, answer.err.count("\n")) == (2, "", 1)


@pytest.mark.parametrize("output", ["text", "json", "csv"])
def test_no_snapshots(output: str, tmp_path: Path) -> None:
    """A directory without snapshots is no fleet without a problem, alone or beside others."""
    for more in ([], [NODES / "drifted"]):
        answer = memqos(COMMAND, tmp_path, *more, "-o", output)

        assert answer.code == 3
        assert answer.err == f"memqos: {tmp_path}: contains no snapshots or results\n"


# --- many ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("output", ["text", "json", "yaml", "csv"])
def test_jobs_do_not_matter(output: str, tmp_path: Path) -> None:
    """One process and three workers print the same bytes."""
    fleet(tmp_path, 40)
    shutil.copytree(NODES / "lost-dimm", tmp_path / "n020x")
    (tmp_path / "n030x.tar").write_bytes(b"broken")

    one, three = (run_program(COMMAND, tmp_path, "-o", output, "--jobs", n) for n in ("1", "3"))

    assert one.returncode == 1
    assert (three.returncode, three.stdout, three.stderr) == (
        one.returncode,
        one.stdout,
        one.stderr,
    )


def test_closed_pipe(tmp_path: Path) -> None:
    """`| head` ends quietly, workers and all."""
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
def at_work(folder: Path, jobs: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a report that has written a line, and waits for more results."""
    with subprocess.Popen(
        [PROGRAM, COMMAND, "-", "-o", "csv", "--jobs", jobs],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        cwd=folder,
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
def test_interrupt(jobs: str, group: bool, tmp_path: Path) -> None:
    """Ctrl-C ends at once with 130 and no traceback, whether or not workers get it as well."""
    with at_work(tmp_path, jobs) as process:
        (os.killpg if group else os.kill)(process.pid, signal.SIGINT)
        _, err = process.communicate(timeout=60)

    assert (process.returncode, err) == (130, b"")
    with pytest.raises(ProcessLookupError):
        os.killpg(process.pid, 0)


def test_workers_die_with_their_parent(tmp_path: Path) -> None:
    """Workers of a killed report do not stay behind."""
    with at_work(tmp_path, "2") as process:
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


# --- the picture ---------------------------------------------------------------------------------


@pytest.mark.parametrize("output", ["text", "json", "csv"])
@pytest.mark.parametrize("ending", ["svg", "html"])
def test_plot(ending: str, output: str, tmp_path: Path) -> None:
    """The picture comes beside the output, and says the same."""
    file = tmp_path / f"drift.{ending}"
    answer = memqos(COMMAND, NODES, "-o", output, "--plot", file)
    picture = file.read_text("utf-8")

    assert answer.out == memqos(COMMAND, NODES, "-o", output).out
    assert (answer.code, problems(answer.err)) == (1, "")
    for words in (
        "Memory drift of 4 NUMA nodes in 3 snapshots",
        "0 exact, 1 tolerated, 1 rejected, 1 error",
        "safety margin 64 MiB",
        "auto tolerance 108.0 MiB",
        "exceeds auto tolerance: 1",
        "lost-dimm (-521.7Mi)",
    ):
        assert words in picture.replace("&#x27;", "'")


def test_plot_that_cannot_be_written(tmp_path: Path) -> None:
    """A place that cannot be written to is no answer, with one line."""
    answer = memqos(COMMAND, NODES, "--plot", tmp_path / "no" / "drift.svg")

    assert (answer.code, answer.out, answer.err.count("\n")) == (3, "", 1)


def test_plot_without_the_library(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without matplotlib one line says what to install, before any work is done."""
    monkeypatch.setattr("memqos_cli.output.plot.find_spec", lambda _name: None)

    answer = memqos(COMMAND, tmp_path / "no", "--plot", tmp_path / "drift.svg")

    assert (answer.code, answer.out, answer.err.count("\n")) == (2, "", 1)
    assert "pip install matplotlib" in answer.err


def test_only_a_plot_loads_the_library() -> None:
    """Without --plot, matplotlib is not imported."""
    program = (
        "import sys; from memqos_cli.run import run; "
        f"run(['report-drift', {str(NODES)!r}, '--jobs', '1']); "
        "print('matplotlib' in sys.modules)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60
    )

    assert done.stdout.endswith("\nFalse\n")


def test_skipped_checks_are_listed_in_text_and_json() -> None:
    (skipped,) = memqos(COMMAND, NODES, "-o", "json").json["skippedChecks"]

    assert skipped["check"] == "cpu-manager-state"
    assert "Skipped on 3 nodes: cpu-manager-state." in memqos(COMMAND, NODES).out
