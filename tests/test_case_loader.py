"""A regression case must be able to fail."""

import json
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from memqos import __version__
from tests.support.commands.cases import CASES, Step, check_step, load_case
from tests.support.commands.golden import check_golden_file, transcript
from tests.support.commands.json_paths import value_at
from tests.support.commands.program import CommandResult


REPORT = {
    "findings": [
        {"code": "tmpfs", "pod": "Pod/a/db", "severity": "error"},
        {"code": "eviction", "pod": "Pod/a/web.1", "severity": "warning"},
        {"code": "eviction", "pod": "Pod/a/db", "severity": "error"},
    ]
}


def write_case(directory: Path, **fields: Any) -> Path:
    """Write a case with these fields, and return its directory."""
    content = {"source": "a report", "about": "A requirement.", **fields}
    (directory / "case.json").write_text(json.dumps(content), encoding="utf-8")
    return directory


@pytest.mark.parametrize(
    "assertion", [{"says": ["OK"]}, {"json": {"kills": []}}, {"findings": {"eviction": "warning"}}]
)
def test_step_with_one_exit_code_and_a_positive_assertion_is_loaded(
    assertion: dict[str, Any], tmp_path: Path
) -> None:
    write_case(tmp_path, steps=[{"run": ["doctor"], "exit": 0, **assertion}])

    assert load_case(tmp_path).steps == [Step(["doctor"], 0, **assertion)]


@pytest.mark.parametrize(
    ("step", "error"),
    [
        ({"says": ["OK"]}, "'exit'"),
        ({"exit": [0, 1], "says": ["OK"]}, "one integer"),
        ({"exit": [0], "says": ["OK"]}, "one integer"),
        ({"exit": True, "says": ["OK"]}, "one integer"),
        ({"exit": 0, "never": ["FAIL"]}, "positive assertion"),
        ({"exit": 0, "says": [], "json": {}, "findings": {}}, "positive assertion"),
        ({"exit": 0, "says": [r"OK|\A(?!.*FAIL)"]}, "matches empty output"),
        ({"exit": 0, "says": "OK"}, "'says' must be"),
        ({"exit": 0, "says": ["OK"], "nevr": ["FAIL"]}, "'nevr'"),
        ({"exit": 0, "absent": ["eviction"]}, "positive assertion"),
        ({"exit": 0, "says": ["OK"], "absent": "eviction"}, "'absent' must be"),
        ({"exit": 0, "says": ["OK"], "absent": ["evictoin"]}, "'evictoin'"),
        ({"exit": 0, "findings": {"evictoin": "error"}}, "'evictoin'"),
        ({"exit": 0, "json": {"findings[code=evictoin]": []}}, "'evictoin'"),
        ({"exit": 0, "json": {"skippedChecks[check=pod-name]": []}}, "'pod-name'"),
        ({"exit": 0, "json": {"findings[eviction].pod": None}}, "not a path"),
        ({"exit": 0, "json": {"notes[needs=node-nam]": []}}, "'node-nam'"),
        ({"exit": 0, "says": ["OK"], "never": ["Pass the pod's status"]}, "four or more"),
        ({"exit": 0, "says": ["OK"], "never": [r"x|found\s+no\sOOM\W+kill"]}, "four or more"),
        ({"exit": 0, "says": ["OK"], "never": ["most memory is (?:held|used)"]}, "four or more"),
        ({"exit": 0, "says": ["OK"], "never": [r"Fix: Raise limits\.memory to"]}, "four or more"),
    ],
)
def test_loose_or_misspelled_step_is_rejected(
    step: dict[str, Any], error: str, tmp_path: Path
) -> None:
    write_case(tmp_path, steps=[{"run": ["doctor"], **step}])

    with pytest.raises(ValueError, match=rf"case\.json: .*{error}"):
        load_case(tmp_path)


@pytest.mark.parametrize(
    "pattern",
    ["kubectl get pods -A", r'limits\.memory:\s+"256Mi"', "kubectl drain|talosctl reset"],
)
def test_never_can_name_a_command_or_a_setting(pattern: str, tmp_path: Path) -> None:
    step = {"run": ["doctor"], "exit": 0, "says": ["OK"], "never": [pattern]}

    assert load_case(write_case(tmp_path, steps=[step])).steps[0].never == [pattern]


@pytest.mark.parametrize(("key", "value"), [("steps", []), ("render", True)])
def test_empty_or_misspelled_case_is_rejected(key: str, value: object, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=f"'{key}'"):
        load_case(write_case(tmp_path, **{key: value}))


@pytest.mark.parametrize(
    "wrong",
    [
        {"exit": 0},
        {"says": ["shop/other"]},
        {"never": ["shop/hog"]},
        {"findings": {"eviction": "warning"}},
        {"findings": {"process-memory": "error"}},
        {"absent": ["eviction"]},
        {"json": {"status": "OK"}},
        {"json": {"findings[code=eviction]": []}},
        {"json": {"findings[code=tmpfs].severity": "error"}},
        {"json": {"findings[0].misspelled": None}},
    ],
    ids=str,
)
def test_step_fails_if_one_expectation_is_wrong(
    wrong: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(CASES / "explain-oom/eviction-in-kubelet-log")
    step = Step(
        ["explain-oom", "kubelet.log"], 1, findings={"eviction": "error"}, absent=["tmpfs"]
    )
    check_step(step)

    with pytest.raises(AssertionError):
        check_step(evolve(step, **wrong))


@pytest.mark.parametrize(
    ("case", "run", "exit_code", "code"),
    [
        # The screen only counts an informational finding.
        ("doctor/tmpfs-fix-has-a-size", "explain-oom dmesg.txt -f pods.json", 1, "group-kill"),
        # A refusal has no report.
        (
            "validate-checkpoint/unfinished-start-is-called-a-success",
            "validate-checkpoint failing.log",
            3,
            "policy-mismatch",
        ),
    ],
)
def test_code_is_not_absent_if_only_the_report_or_only_the_screen_has_it(
    case: str, run: str, exit_code: int, code: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(CASES / case)
    step = Step(run.split(), exit_code, says=[r"\w"], absent=["eviction"])
    check_step(step)

    with pytest.raises(AssertionError, match=f"(has|names) {code}"):
        check_step(evolve(step, absent=[code]))


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("findings[1].pod", "Pod/a/web.1"),
        ("findings[code=tmpfs].pod", "Pod/a/db"),
        ("findings[code=eviction][1].pod", "Pod/a/db"),
        ("findings[code=eviction][pod=Pod/a/web.1].severity", "warning"),
        ("findings[code=bystander]", []),
    ],
)
def test_path_selects_by_position_or_by_field(path: str, value: object) -> None:
    assert value_at(REPORT, path) == value


@pytest.mark.parametrize(
    "path", ["findings[code=eviction].pod", "findings[code=bystander].pod", "findings[cod=tmpfs]"]
)
def test_ambiguous_empty_or_misspelled_selection_fails(path: str) -> None:
    with pytest.raises(AssertionError):
        value_at(REPORT, path)


@pytest.mark.parametrize(
    ("recorded", "actual"),
    [("OK\n", "FAIL\n"), (None, "OK\n"), ("OK\n", None), ("", None)],
    ids=["outdated", "missing", "orphaned", "orphaned and empty"],
)
def test_wrong_golden_file_fails_until_it_is_updated(
    recorded: str | None, actual: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("UPDATE_SCREENS", raising=False)
    file = tmp_path / "case.txt"
    if recorded is not None:
        file.write_text(recorded, encoding="utf-8")

    with pytest.raises(pytest.fail.Exception, match="make screens"):
        check_golden_file(file, actual)

    monkeypatch.setenv("UPDATE_SCREENS", "1")
    check_golden_file(file, actual)
    monkeypatch.delenv("UPDATE_SCREENS")
    check_golden_file(file, actual)


def test_transcript_has_both_streams_but_no_json_and_no_version() -> None:
    step = Step(["doctor", "my node"], 1, stdin="log", says=["FAIL"])
    screen = CommandResult(1, f"memqos {__version__}, chart {__version__}\n", "note\n")

    assert transcript([(step, screen), (step, CommandResult(1, "{}", ""))]) == (
        "$ memqos doctor 'my node' < log\n"
        f"memqos [VERSION], chart {__version__}\n"
        "--- standard error\nnote\n"
        "--- exit code 1\n"
    )
