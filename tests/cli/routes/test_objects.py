"""Tests that the Pods and Events of the regression cases show the same kills by every route."""

import json
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

from tests.support.commands.case_objects import as_list, objects_in
from tests.support.commands.cases import case_directories, load_case
from tests.support.commands.program import memqos
from tests.support.oom.logs import killed_pod, log_text


def case_inputs() -> Iterator[tuple[Path | None, Path | None]]:
    """Yield the log and the file of -f, for each step of explain-oom and doctor."""
    for directory in case_directories():
        for step in load_case(directory).steps:
            if step.run[0] in ("doctor", "explain-oom"):
                paths = {word: directory / name for word, name in pairwise(step.run)}
                after = {word: path for word, path in paths.items() if path.is_file()}
                yield after.get("--kernel-log") or after.get("explain-oom"), after.get("-f")


def explain(*arguments: str | Path, stdin: bytes) -> Any:
    return json.loads(memqos("explain-oom", *arguments, "-o", "json", stdin=stdin).out)


def answer(report: Any) -> tuple[int, set[str]]:
    """Return the number of kills and the codes of the errors."""
    errors = {item["code"] for item in report["findings"] if item["severity"] == "error"}
    return len(report["kills"]), errors


def test_objects_show_the_same_kills_with_f_as_they_do_as_the_log(tmp_path: Path) -> None:
    quiet_log = tmp_path / "dmesg.txt"
    quiet_log.write_text(log_text(["eth0: link is up"]))
    compared_kinds = set()
    for file in sorted({file for files in case_inputs() for file in files if file}):
        objects = objects_in(file)
        is_usable = all(item["kind"] == "Event" or "uid" in item["metadata"] for item in objects)
        if not (objects and is_usable):  # -f takes only pods from a cluster.
            continue
        as_log = explain("-", stdin=as_list(objects))
        nodes = {kill["node"] for kill in as_log.get("kills", ())}
        if len(nodes) != 1:
            continue
        healthy = killed_pod("healthy", uid="f", node=nodes.pop())
        healthy["status"] = {}

        with_f = explain(quiet_log, "-f", "-", stdin=as_list([*objects, healthy]))

        if "node-name" not in {item["needs"] for item in with_f["skippedChecks"]}:
            assert answer(with_f) == answer(as_log), file
            compared_kinds |= {item["kind"] for item in objects}
    assert compared_kinds == {"Pod", "Event"}


def test_log_and_pods_in_one_input_are_refused_or_show_the_same_kills_as_apart() -> None:
    compared = 0
    for log, pods in sorted({(log, pods) for log, pods in case_inputs() if log and pods}):
        objects = as_list(objects_in(pods))
        apart = explain(log, "-f", "-", stdin=objects)
        if not apart.get("kills"):
            continue

        joined = explain("-", stdin=log.read_bytes() + b"\n" + objects)

        assert joined["status"] == "UNKNOWN" or answer(joined) == answer(apart), (log, pods)
        compared += 1
    assert compared
