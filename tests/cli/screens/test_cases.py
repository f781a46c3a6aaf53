"""Run the regression cases in tests/data/reports.

tests/support/commands/cases.py defines their format.
"""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.commands.cases import CASES, case_directories, check_step, load_case
from tests.support.commands.golden import SCREENS, check_golden_file, golden_file, transcript


def cases() -> Iterator[Any]:
    """Yield the name of each case. Those with ``renders`` need Helm or Kustomize."""
    for directory in case_directories():
        marks = [pytest.mark.tools] if load_case(directory).renders else []
        yield pytest.param(str(directory.relative_to(CASES)), marks=marks)


@pytest.mark.usefixtures("as_root", "workstation")
@pytest.mark.parametrize("name", list(cases()))
def test_case(name: str, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> None:
    """Each command produces the expected output when run in the case directory."""
    if request.node.get_closest_marker("tools"):
        request.getfixturevalue("renderers")
    else:
        monkeypatch.setenv("PATH", "/nonexistent")  # This machine might have Helm or kubectl.
    monkeypatch.chdir(CASES / name)
    results = [(step, check_step(step)) for step in load_case(CASES / name).steps]

    check_golden_file(golden_file(CASES / name), transcript(results))


def test_every_golden_file_has_a_case() -> None:
    files = {path for path in SCREENS.rglob("*") if path.is_file()}

    for orphan in files - set(map(golden_file, case_directories())):
        check_golden_file(orphan, None)
