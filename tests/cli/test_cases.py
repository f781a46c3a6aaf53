"""Run the regression cases in tests/data/reports.

Each directory holds input files and a `case.json` with the commands, their exit codes, required
and forbidden output patterns, and expected JSON values.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.cases import CASES
from tests.support.program import memqos


def value_at(value: Any, path: str) -> Any:
    """Return the value at a path such as ``cgroups[0].files``, or None if it is missing."""
    for key, index in re.findall(r"([^.\[\]]+)|\[(\d+)\]", path):
        try:
            value = value[int(index)] if index else value[key]
        except (KeyError, IndexError, TypeError):
            return None
    return value


def cases() -> Iterator[Any]:
    """Yield the name of each case. Those with ``renders`` need Helm or Kustomize."""
    for case in sorted(CASES.glob("*/*/case.json")):
        renders = json.loads(case.read_text(encoding="utf-8")).get("renders")
        name = str(case.parent.relative_to(CASES))
        yield pytest.param(name, marks=[pytest.mark.tools] if renders else [])


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize("name", list(cases()))
def test_case(name: str, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """Each command produces the expected output when run in the case directory."""
    if request.node.get_closest_marker("tools"):
        request.getfixturevalue("renderers")
    monkeypatch.chdir(CASES / name)
    for step in json.loads(Path("case.json").read_text(encoding="utf-8"))["steps"]:
        stdin = Path(step["stdin"]) if "stdin" in step else b""
        result = memqos(*step["run"], stdin=stdin)
        text = result.out + result.err

        codes = step.get("exit", 0)
        assert result.code in (codes if isinstance(codes, list) else [codes]), (
            step["run"],
            result.err,
        )
        for pattern in step.get("says", []):
            assert re.search(pattern, text, re.IGNORECASE | re.DOTALL), (step["run"], pattern)
        for pattern in step.get("never", []):
            assert not re.search(pattern, text, re.IGNORECASE | re.DOTALL), (step["run"], pattern)
        for path, expected in step.get("json", {}).items():
            assert value_at(json.loads(result.out), path) == expected, (step["run"], path)
