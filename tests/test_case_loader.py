"""A regression case must be able to fail."""

import json
from pathlib import Path
from typing import Any

import pytest
from attrs import evolve

from tests.support.cases import CASES, Step, check_step, load_case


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
    ],
)
def test_loose_or_misspelled_step_is_rejected(
    step: dict[str, Any], error: str, tmp_path: Path
) -> None:
    write_case(tmp_path, steps=[{"run": ["doctor"], **step}])

    with pytest.raises(ValueError, match=rf"case\.json: .*{error}"):
        load_case(tmp_path)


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
        {"json": {"status": "OK"}},
        {"json": {"findings[0].misspelled": None}},
    ],
    ids=str,
)
def test_step_fails_if_one_expectation_is_wrong(
    wrong: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(CASES / "explain-oom/eviction-in-kubelet-log")
    step = Step(["explain-oom", "kubelet.log"], 1, findings={"eviction": "error"})
    check_step(step)

    with pytest.raises(AssertionError):
        check_step(evolve(step, **wrong))
