"""Finding and reading snapshots and result documents."""

from __future__ import annotations

import io
import json
import multiprocessing
import os
import signal
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import pytest

from memqos.adapters.fleet import reader as fleet
from memqos.adapters.fleet.reader import (
    FleetOptions,
    Input,
    LatestPerNode,
    ResultDocument,
    Snapshot,
    available_cores,
    find_inputs,
    read_fleet,
    read_one,
)
from memqos.errors import HostIOError
from memqos.memory_manager import NodeFailure, NodeResult, Verdict
from memqos.memory_manager.reasons import Reason


OPTIONS = FleetOptions()
RESULT = {
    "apiVersion": "memqos/v1",
    "kind": "CheckpointValidation",
    "verdict": "exact",
    "reason": "equal",
    "message": "",
}
LINE = json.dumps(RESULT)


def found(name: str | Path) -> list[Input]:
    """Find the inputs behind a name."""
    return list(find_inputs(str(name)))


# --- finding -------------------------------------------------------------------------------------


@pytest.mark.parametrize("folder", ["proc", "sys", "var"])
def test_snapshot_directory(folder: str, tmp_path: Path) -> None:
    """A directory with any folder of a root is one snapshot."""
    (tmp_path / folder).mkdir()
    (tmp_path / "other").mkdir()

    assert found(tmp_path) == [Snapshot(str(tmp_path))]


def test_directory_of_snapshots(tmp_path: Path) -> None:
    """In other directories, each directory, archive and document is an input, in order of name."""
    for name in ("b", ".hidden"):
        (tmp_path / name).mkdir()
    for name in ("c.tar", "a.tar.gz", "d.tgz", "e.Tar.XZ", "README", ".x.tar"):
        (tmp_path / name).touch()
    (tmp_path / "e.json").write_text(LINE)

    assert found(tmp_path) == [
        *(
            Snapshot(str(tmp_path / name))
            for name in ("a.tar.gz", "b", "c.tar", "d.tgz", "e.Tar.XZ")
        ),
        ResultDocument(str(tmp_path / "e.json"), 1, LINE.encode()),
    ]


def test_missing(tmp_path: Path) -> None:
    """What is not there is a failure with the system's words."""
    for name in ("no", "no.json"):
        path = str(tmp_path / name)
        assert found(path) == [NodeFailure(path, f"{path}: No such file or directory")]
    (failure,) = found("a\0b")
    assert isinstance(failure, NodeFailure)
    assert "null" in failure.message


def test_unlistable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A directory that may not be listed is a failure."""

    def refuse(_path: str) -> list[str]:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(os, "listdir", refuse)

    assert found(tmp_path) == [NodeFailure(str(tmp_path), f"{tmp_path}: Permission denied")]


def test_broken_link_in_a_directory(tmp_path: Path) -> None:
    """A document that is a broken link is one failure among the others."""
    (tmp_path / "a.json").symlink_to("nowhere")
    (tmp_path / "b.json").write_text(LINE)
    os.mkfifo(tmp_path / "c.json")

    kinds = [type(item) for item in found(tmp_path)]

    assert kinds == [NodeFailure, ResultDocument, NodeFailure]


@pytest.mark.parametrize("name", ["a.json", "a.jsonl"])
def test_empty_results_in_a_directory(name: str, tmp_path: Path) -> None:
    """The node behind them did not answer: it must not be missing from the report in silence."""
    (tmp_path / name).touch()

    (found,) = find_inputs(str(tmp_path))

    assert found == NodeFailure(
        f"{tmp_path}/{name}", f"{tmp_path}/{name}: the file is empty: nothing was collected"
    )


def test_lines(tmp_path: Path) -> None:
    """Each line is a document, blank ones aside; an indented document ends at its brace."""
    pretty = json.dumps(RESULT, indent=2)
    path = tmp_path / "r.jsonl"
    path.write_text(f"\ufeff{LINE}\r\n\n{pretty}\n{LINE}\n{{\n", encoding="utf-8")

    lines = len(pretty.splitlines())
    assert found(path) == [
        ResultDocument(str(path), 1, LINE.encode()),
        ResultDocument(str(path), 3, pretty.encode()),
        ResultDocument(str(path), 3 + lines, LINE.encode()),
        ResultDocument(str(path), 4 + lines, b"{"),
    ]


def test_array(tmp_path: Path) -> None:
    """An indented array, as `jq -s` makes it, is one document, not a failure for each line."""
    text = json.dumps([RESULT, RESULT], indent=2)
    path = tmp_path / "r.json"
    path.write_text(text + "\n")

    assert found(path) == [ResultDocument(str(path), 1, text.encode())]


@pytest.mark.parametrize("text", ["x" * 101, "{\n" + " \n" * 60])
def test_endless_document(text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A document without an end is a failure, not a full memory."""
    monkeypatch.setattr(fleet, "MAX_INPUT_BYTES", 100)
    path = tmp_path / "r.jsonl"
    path.write_text(text)

    (failure,) = found(path)

    assert isinstance(failure, NodeFailure)
    assert failure.message.startswith(f"{path}: line 1: larger than 100 bytes")


def test_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    """`-` is documents on standard input; a closed one is a failure."""
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(LINE.encode())))
    assert found("-") == [ResultDocument("-", 1, LINE.encode())]
    monkeypatch.setattr(sys, "stdin", None)
    assert found("-") == [NodeFailure("-", "standard input: is closed")]


def test_failing_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    """An error while reading ends the stream with a failure."""

    class Broken(io.BytesIO):
        def readline(self, _size: int | None = -1) -> bytes:
            raise OSError(5, "Input/output error")

    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(Broken()))

    assert found("-") == [NodeFailure("-", "-: Input/output error")]


# --- reading -------------------------------------------------------------------------------------


def test_a_bug_is_one_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    """A crash over one snapshot does not end the report."""

    def crash(*_args: object, **_options: object) -> None:
        raise ZeroDivisionError("what")

    monkeypatch.setattr(fleet, "read_node_inputs", crash)

    assert read_one(Snapshot("n"), OPTIONS) == NodeFailure(
        "n", "n: internal error: ZeroDivisionError: what"
    )


@pytest.mark.parametrize(
    ("source", "line", "name"),
    [("r.jsonl", 1, "r.jsonl:1"), ("n.json", 1, "n.json"), ("n.json", 2, "n.json:2")],
)
def test_names_of_documents(source: str, line: int, name: str) -> None:
    """A document is named by file and line, and by the file alone if that holds just it."""
    outcome = read_one(ResultDocument(source, line, LINE.encode()), OPTIONS)

    assert outcome.name == name


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (b"{", "r.jsonl: line 3: not JSON: "),
        (b"\xff", "r.jsonl: line 3: not JSON: "),
        (b"[" * 100_000, "r.jsonl: line 3: not JSON: "),
        (b"[1]", "r.jsonl: line 3: $: expected an object, got an array"),
        (b"{}", "r.jsonl: line 3: $: not a CheckpointValidation document"),
    ],
)
def test_broken_documents(text: bytes, message: str) -> None:
    """A broken document is a failure that names file and line."""
    outcome = read_one(ResultDocument("r.jsonl", 3, text), OPTIONS)

    assert isinstance(outcome, NodeFailure)
    assert outcome.message.startswith(message)


# --- in parallel ---------------------------------------------------------------------------------


def documents(count: int) -> list[Input]:
    """Make some documents with names in order."""
    return [ResultDocument("r.jsonl", number, LINE.encode()) for number in range(count)]


@pytest.mark.parametrize("jobs", [1, 2, 3])
@pytest.mark.parametrize("count", [0, 1, 16, 17, 300])
def test_order(count: int, jobs: int) -> None:
    """Outcomes come in the order of the inputs, whoever read them."""
    outcomes = read_fleet(documents(count), OPTIONS, jobs=jobs)

    assert [outcome.name for outcome in outcomes] == [
        f"r.jsonl:{number}" for number in range(count)
    ]


def test_bounded_in_flight() -> None:
    """However many inputs there are, few are taken ahead of what was given back."""
    taken = 0

    def endless() -> Iterator[Input]:
        nonlocal taken
        while True:
            taken += 1
            yield ResultDocument("r.jsonl", taken, LINE.encode())

    outcomes = read_fleet(endless(), OPTIONS, jobs=2)
    for given in range(1, 200):
        next(outcomes)
        assert taken <= given + 10 * 16
    outcomes.close()


def test_workers_that_cannot_be_started(monkeypatch: pytest.MonkeyPatch) -> None:
    """Where no process can be made, the message says so."""

    def refuse(*_args: object) -> None:
        raise BlockingIOError(11, "Resource temporarily unavailable")

    monkeypatch.setattr(ProcessPoolExecutor, "submit", refuse)
    with pytest.raises(HostIOError, match="a worker process: cannot be started: Resource"):
        list(read_fleet(documents(40), OPTIONS, jobs=2))
    assert multiprocessing.active_children() == []


def test_early_end_leaves_no_worker() -> None:
    """Closing the iterator ends the workers and their thread."""
    before = threading.active_count()
    outcomes = read_fleet(documents(2000), OPTIONS, jobs=2)
    next(outcomes)
    outcomes.close()

    assert multiprocessing.active_children() == []
    assert threading.active_count() == before


def test_a_killed_worker_is_an_error() -> None:
    """A worker that the kernel kills is no answer, and nothing hangs."""
    outcomes = read_fleet(documents(2000), OPTIONS, jobs=2)
    next(outcomes)
    for worker in multiprocessing.active_children():
        os.kill(worker.pid or 0, signal.SIGKILL)

    with pytest.raises(HostIOError, match="a worker process: was killed"):
        list(outcomes)


def test_cores() -> None:
    """There is at least one core, and no more than the machine has."""
    assert 1 <= available_cores() <= (os.cpu_count() or 1)


# --- each node once ------------------------------------------------------------------------------


def told(name: str, *boot_ids: str) -> NodeResult:
    """Make the result of a node with these boots."""
    return NodeResult(
        name=name,
        verdict=Verdict.EXACT,
        starts=True,
        reason=Reason.EQUAL,
        message=None,
        boot_ids=boot_ids,
    )


@pytest.mark.parametrize(
    ("boots", "kept"),
    [
        ({"old": "ab", "new": "abc"}, ["new"]),
        ({"new": "abc", "old": "ab"}, ["new"]),
        ({"newest": "cd", "older": "abc", "oldest": "a"}, ["newest"]),
        ({"first": "ab", "last": "ab"}, ["last"]),
        ({"one": "xa", "two": "xb"}, ["one", "two"]),  # one image, whose build was recorded
        (
            {"result": "", "other": "", "node": "a", "third": ""},
            ["result", "other", "node", "third"],
        ),
    ],
)
def test_the_newest_snapshot_of_a_node_counts(boots: dict[str, str], kept: list[str]) -> None:
    """It has the last boot of the older ones in its record, wherever it is given."""
    nodes = LatestPerNode([told(name, *ids) for name, ids in boots.items()])

    assert [node.name for node in nodes] == kept
    assert nodes.left_out == len(boots) - len(kept)


def test_results_without_boots_do_not_wait() -> None:
    """What is not a snapshot is passed on before the next one is there."""
    taken = []

    def endless() -> Iterator[NodeResult]:
        while True:
            taken.append(1)
            yield told("n")

    assert next(iter(LatestPerNode(endless()))).name == "n"
    assert len(taken) == 1
