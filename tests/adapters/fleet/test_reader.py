"""Tests for finding and reading snapshots and result documents."""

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
from memqos.memory_manager import Verdict
from memqos.memory_manager.fleet.results import NodeFailure, NodeResult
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


def list_inputs(name: str | Path) -> list[Input]:
    """Return the inputs at a path."""
    return list(find_inputs(str(name)))


# Input discovery


@pytest.mark.parametrize("directory", ["proc", "sys", "var"])
def test_directory_with_proc_sys_or_var_is_one_snapshot(directory: str, tmp_path: Path) -> None:
    (tmp_path / directory).mkdir()
    (tmp_path / "other").mkdir()

    assert list_inputs(tmp_path) == [Snapshot(str(tmp_path))]


def test_other_directory_yields_its_entries_by_name(tmp_path: Path) -> None:
    for name in ("b", ".hidden"):
        (tmp_path / name).mkdir()
    for name in ("c.tar", "a.tar.gz", "d.tgz", "e.Tar.XZ", "README", ".x.tar"):
        (tmp_path / name).touch()
    (tmp_path / "e.json").write_text(LINE)

    assert list_inputs(tmp_path) == [
        *(
            Snapshot(str(tmp_path / name))
            for name in ("a.tar.gz", "b", "c.tar", "d.tgz", "e.Tar.XZ")
        ),
        ResultDocument(str(tmp_path / "e.json"), 1, LINE.encode()),
    ]


def test_missing_path_is_a_node_failure(tmp_path: Path) -> None:
    for name in ("no", "no.json"):
        path = str(tmp_path / name)
        assert list_inputs(path) == [NodeFailure(path, f"{path}: No such file or directory")]
    (failure,) = list_inputs("a\0b")
    assert isinstance(failure, NodeFailure)
    assert "null" in failure.message


def test_unlistable_directory_is_a_node_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_path: str) -> list[str]:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(os, "listdir", fail)

    assert list_inputs(tmp_path) == [NodeFailure(str(tmp_path), f"{tmp_path}: Permission denied")]


def test_unreadable_entry_does_not_hide_the_others(tmp_path: Path) -> None:
    (tmp_path / "a.json").symlink_to("nowhere")
    (tmp_path / "b.json").write_text(LINE)
    os.mkfifo(tmp_path / "c.json")

    kinds = [type(item) for item in list_inputs(tmp_path)]

    assert kinds == [NodeFailure, ResultDocument, NodeFailure]


@pytest.mark.parametrize("name", ["a.json", "a.jsonl"])
def test_empty_result_file_is_a_node_failure(name: str, tmp_path: Path) -> None:
    (tmp_path / name).touch()

    (failure,) = find_inputs(str(tmp_path))

    assert failure == NodeFailure(
        f"{tmp_path}/{name}", f"{tmp_path}/{name}: the file is empty: nothing was collected"
    )


def test_file_may_mix_json_lines_and_indented_documents(tmp_path: Path) -> None:
    pretty = json.dumps(RESULT, indent=2)
    path = tmp_path / "r.jsonl"
    path.write_text(f"\ufeff{LINE}\r\n\n{pretty}\n{LINE}\n{{\n", encoding="utf-8")

    lines = len(pretty.splitlines())
    assert list_inputs(path) == [
        ResultDocument(str(path), 1, LINE.encode()),
        ResultDocument(str(path), 3, pretty.encode()),
        ResultDocument(str(path), 3 + lines, LINE.encode()),
        ResultDocument(str(path), 4 + lines, b"{"),
    ]


def test_indented_array_is_one_document(tmp_path: Path) -> None:
    text = json.dumps([RESULT, RESULT], indent=2)
    path = tmp_path / "r.json"
    path.write_text(text + "\n")

    assert list_inputs(path) == [ResultDocument(str(path), 1, text.encode())]


@pytest.mark.parametrize("text", ["x" * 101, "{\n" + " \n" * 60])
def test_oversized_document_is_a_node_failure(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fleet, "MAX_INPUT_BYTES", 100)
    path = tmp_path / "r.jsonl"
    path.write_text(text)

    (failure,) = list_inputs(path)

    assert isinstance(failure, NodeFailure)
    assert failure.message.startswith(
        f"{path}: line 1: the JSON document is larger than 100 bytes"
    )


def test_dash_reads_documents_from_stdin(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(LINE.encode())))
    assert list_inputs("-") == [ResultDocument("-", 1, LINE.encode())]
    monkeypatch.setattr(sys, "stdin", None)
    assert list_inputs("-") == [NodeFailure("-", "standard input: is closed")]


def test_read_error_ends_the_stream_with_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    class Broken(io.BytesIO):
        def readline(self, _size: int | None = -1) -> bytes:
            raise OSError(5, "Input/output error")

    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(Broken()))

    assert list_inputs("-") == [NodeFailure("-", "-: Input/output error")]


# Reading


def test_internal_error_fails_only_that_node(monkeypatch: pytest.MonkeyPatch) -> None:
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
def test_document_is_named_by_file_and_line(source: str, line: int, name: str) -> None:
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
def test_malformed_document_failure_names_file_and_line(text: bytes, message: str) -> None:
    outcome = read_one(ResultDocument("r.jsonl", 3, text), OPTIONS)

    assert isinstance(outcome, NodeFailure)
    assert outcome.message.startswith(message)


# Parallel reading


def documents(count: int) -> list[Input]:
    """Create sequentially numbered result documents."""
    return [ResultDocument("r.jsonl", number, LINE.encode()) for number in range(count)]


@pytest.mark.parametrize("jobs", [1, 2, 3])
@pytest.mark.parametrize("count", [0, 1, 16, 17, 300])
def test_parallel_results_keep_the_input_order(count: int, jobs: int) -> None:
    outcomes = read_fleet(documents(count), OPTIONS, jobs=jobs)

    assert [outcome.name for outcome in outcomes] == [
        f"r.jsonl:{number}" for number in range(count)
    ]


def test_read_ahead_is_bounded() -> None:
    taken = 0

    def endless() -> Iterator[Input]:
        nonlocal taken
        while True:
            taken += 1
            yield ResultDocument("r.jsonl", taken, LINE.encode())

    outcomes = read_fleet(endless(), OPTIONS, jobs=2)
    for number in range(1, 200):
        next(outcomes)
        assert taken <= number + 10 * 16
    outcomes.close()


def test_fork_failure_raises_and_leaves_no_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_args: object) -> None:
        raise BlockingIOError(11, "Resource temporarily unavailable")

    monkeypatch.setattr(ProcessPoolExecutor, "submit", fail)
    with pytest.raises(HostIOError, match="a worker process: cannot be started: Resource"):
        list(read_fleet(documents(40), OPTIONS, jobs=2))
    assert multiprocessing.active_children() == []


def test_closing_the_iterator_stops_the_workers() -> None:
    before = threading.active_count()
    outcomes = read_fleet(documents(2000), OPTIONS, jobs=2)
    next(outcomes)
    outcomes.close()

    assert multiprocessing.active_children() == []
    assert threading.active_count() == before


def test_killed_worker_raises_instead_of_hanging() -> None:
    outcomes = read_fleet(documents(2000), OPTIONS, jobs=2)
    next(outcomes)
    for worker in multiprocessing.active_children():
        os.kill(worker.pid or 0, signal.SIGKILL)

    with pytest.raises(HostIOError, match="a worker process: was killed"):
        list(outcomes)


def test_available_cores_is_between_one_and_the_cpu_count() -> None:
    assert 1 <= available_cores() <= (os.cpu_count() or 1)


# Deduplication


def node_result(name: str, *boot_ids: str) -> NodeResult:
    """Create a node's result with the given boot IDs."""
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
def test_only_the_newest_snapshot_of_each_node_is_kept(
    boots: dict[str, str], kept: list[str]
) -> None:
    nodes = LatestPerNode([node_result(name, *ids) for name, ids in boots.items()])

    assert [node.name for node in nodes] == kept
    assert nodes.skipped_count == len(boots) - len(kept)


def test_results_without_boot_ids_are_streamed() -> None:
    taken = []

    def endless() -> Iterator[NodeResult]:
        while True:
            taken.append(1)
            yield node_result("n")

    assert next(iter(LatestPerNode(endless()))).name == "n"
    assert len(taken) == 1
