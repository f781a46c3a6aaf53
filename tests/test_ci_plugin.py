"""Tests for the rule that CI cannot pass by skipping."""

import subprocess
import sys
from pathlib import Path

import pytest


SUITE = """\
import pytest

@pytest.fixture
def guest():
    pytest.skip("no packages")

def test_fixture(guest): pass

def test_body():
    pytest.skip("no tool")

@pytest.mark.source_build
def test_source_build(): pass

@pytest.mark.xfail
def test_known_failure():
    assert False
"""


@pytest.mark.parametrize(
    ("ci", "exit_code", "summary"),
    [
        ("", 0, "1 passed, 3 skipped, 1 xfailed"),
        ("true", 1, "1 failed, 1 deselected, 1 xfailed, 2 errors"),
    ],
)
def test_skip_fails_only_in_ci(ci: str, exit_code: int, summary: str, tmp_path: Path) -> None:
    """A skip in a fixture, a test or a module is a failure when CI=true."""
    (tmp_path / "test_suite.py").write_text(SUITE)
    (tmp_path / "test_module.py").write_text("import pytest\npytest.importorskip('absent')\n")
    options = ["-p", "ci_plugin", "-o", "markers=source_build", "--continue-on-collection-errors"]
    support = Path(__file__).with_name("support")

    result = subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        env={"CI": ci, "PYTHONPATH": str(support), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )

    assert result.returncode == exit_code
    assert summary in result.stdout
