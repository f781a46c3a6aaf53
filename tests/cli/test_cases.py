"""Run the regression cases in tests/data/reports. tests/support/cases.py defines their format."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cases import CASES, case_directories, check_step, load_case


def cases() -> Iterator[Any]:
    """Yield the name of each case. Those with ``renders`` need Helm or Kustomize."""
    for directory in case_directories():
        marks = [pytest.mark.tools] if load_case(directory).renders else []
        yield pytest.param(str(directory.relative_to(CASES)), marks=marks)


@pytest.mark.usefixtures("workstation")
@pytest.mark.parametrize("name", list(cases()))
def test_case(name: str, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """Each command produces the expected output when run in the case directory."""
    if request.node.get_closest_marker("tools"):
        request.getfixturevalue("renderers")
    monkeypatch.chdir(CASES / name)
    for step in load_case(CASES / name).steps:
        check_step(step)
