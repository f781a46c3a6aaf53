"""Tests for the selection of tests, and for the rule that CI cannot pass by skipping."""

import re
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
SWEEPS = """\
import pytest

@pytest.mark.sweep
@pytest.mark.parametrize("case", "ab")
def test_first(case): pass

@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("case", "cdef")
def test_sample(case): pass

@pytest.mark.parametrize("case", "gh")
def test_table(case): pass
"""


def run_pytest(directory: Path, *options: str, ci: str = "") -> subprocess.CompletedProcess[str]:
    """Run the tests in a directory with no other plugin."""
    support = Path(__file__).with_name("support")
    markers = "markers=slow\nsource_build\nsweep"
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "ci_plugin", "-o", markers, *options],
        env={"CI": ci, "PYTHONPATH": str(support), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        cwd=directory,
        capture_output=True,
        text=True,
        check=False,
    )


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

    result = run_pytest(tmp_path, "--continue-on-collection-errors", ci=ci)

    assert result.returncode == exit_code
    assert summary in result.stdout


@pytest.mark.parametrize(("selection", "cases"), [("not slow", "acegh"), ("slow", "bdf")])
def test_sweep_is_slow_except_for_its_sample(selection: str, cases: str, tmp_path: Path) -> None:
    (tmp_path / "test_sweeps.py").write_text(SWEEPS)

    result = run_pytest(tmp_path, "--collect-only", "-q", "-m", selection)

    assert re.findall(r"\[(\w)\]", result.stdout) == list(cases)
