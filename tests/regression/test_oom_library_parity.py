"""The library, select-victim and explain-oom give the same answers for the same input."""

import json
from pathlib import Path
from typing import Any

import pytest

from memqos import oom
from memqos.adapters.fs.roots import open_host
from memqos.adapters.manifests import read_manifests
from memqos.adapters.oom.reader import read_oom_tree
from memqos.errors import InputError
from memqos.manifests import ManifestReader
from tests.support.program import memqos


ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "examples"


def cases(command: str, *examples: list[str]) -> list[Any]:
    """List the directory and arguments of each example and regression case of a command."""
    return [pytest.param(EXAMPLES, arguments, id=arguments[-1]) for arguments in examples] + [
        pytest.param(case.parent, step["run"][1:], id=case.parent.name)
        for case in sorted(ROOT.glob("tests/data/reports/*/*/case.json"))
        for step in json.loads(case.read_bytes())["steps"]
        if step["run"][0] == command
    ]


@pytest.mark.parametrize(("directory", "arguments"), cases("explain-oom", ["dmesg.txt"]))
def test_explain_oom_matches_the_cli(
    directory: Path, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    reader = ManifestReader()
    if "-f" in arguments:
        read_manifests([arguments[arguments.index("-f") + 1]], reader)
    report = oom.explain_oom(Path(arguments[0]).read_text(encoding="utf-8"), reader.running())

    answer = memqos("explain-oom", *arguments, "-o", "json")
    assert answer.code == (0 if report.events else 1)
    assert answer.json["notes"] == list(report.notes)
    for printed, group in zip(answer.json["groups"], report.groups, strict=True):
        diagnosis = group.example.diagnoses[0]
        assert printed["workload"] == group.example.workload
        assert printed["count"] == len(group.events)
        assert (printed["diagnosis"], printed["certain"]) == (diagnosis.code, diagnosis.certain)


def call_library(arguments: list[str]) -> oom.Selection:
    """Translate the arguments of select-victim into library calls."""
    options = dict(zip(arguments[::2], arguments[1::2], strict=True))
    source = Path(options["--config"]).read_bytes() if "--config" in options else None
    host = open_host(options["--root"])
    return oom.select_victim_in_tree(
        oom.parse_config(source), read_oom_tree(host), has_real_paths=not host.is_rounded
    )


@pytest.mark.parametrize(
    ("directory", "arguments"),
    cases("select-victim", ["--root", "worker-1/after.tar.gz"], ["--root", "memory-qos.tar.gz"]),
)
def test_select_victim_matches_the_cli(
    directory: Path, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    answer = memqos("select-victim", *arguments, "-o", "json")
    if answer.code == 3:
        with pytest.raises(InputError) as raised:
            call_library(arguments)
        assert str(raised.value) in " ".join(answer.err.split())
        return
    selection = call_library(arguments)
    victim = answer.json["victim"]
    assert (victim and victim["path"]) == (selection.victim and selection.victim.candidate.path)
    assert [
        (item["path"], item["score"], item["reason"]) for item in answer.json["candidates"]
    ] == [(item.candidate.path, item.score, item.eligibility) for item in selection.scored]


@pytest.mark.parametrize(("literal", "count"), [("postgres", 1), ("besteffort", 0)])
def test_name_in_path_gets_the_same_warning_from_both_commands(literal: str, count: int) -> None:
    ranking = f'path.contains("{literal}") ? 0.0 : 1.0'
    config = {"apiVersion": "v1alpha1", "kind": "OOMConfig", "cgroupRankingExpression": ranking}
    for arguments in (
        ("select-victim", "--root", EXAMPLES / "worker-1/after.tar.gz"),
        ("list-killable", "-f", EXAMPLES / "worker-1/pods.json"),
    ):
        answer = memqos(*arguments, "--config", "-", stdin=json.dumps(config).encode())
        assert answer.code == 0
        assert answer.err.count(f"warning: '{literal}' cannot identify a pod") == count
