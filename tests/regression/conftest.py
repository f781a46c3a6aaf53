"""Check that the library agrees with every command that a regression test runs."""

import pytest

from tests.cli.commands import test_audit_cgroups
from tests.support.parity import run_and_compare


#: test_library_matches_cli.py compares these commands itself.
ALREADY_COMPARED = ("test_cases.py", "test_library_matches_cli.py")


@pytest.fixture(autouse=True)
def compare_with_library(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace `memqos` in the test's module, and in the module of the `audit` helper."""
    if request.path.name not in ALREADY_COMPARED:
        for module in (request.module, test_audit_cgroups):
            monkeypatch.setattr(module, "memqos", run_and_compare, raising=False)
