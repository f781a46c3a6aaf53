"""Tests for the selection of tests, and for the rule that CI cannot pass by skipping."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT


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
LONG_SWEEPS = """\
import pytest

@pytest.mark.sweep
@pytest.mark.parametrize("row", range(100))
def test_row(row): pass

@pytest.mark.parametrize("row", range(100))
def test_unsampled(row): pass
"""
FAILING_MODULE = """\
import subprocess
import pytest
from tests.support.guest.machine import GuestError

pytestmark = pytest.mark.{marker}

@pytest.fixture(scope="module")
def node():
    {setup}

def test_first(node):
    {call}

def test_second(node): pass

def test_third(node): pass
"""


def run_pytest(
    directory: Path, *options: str, ci: str = "", sample: str = ""
) -> subprocess.CompletedProcess[str]:
    """Run the tests in a directory with no other plugin."""
    plugin = "tests.support.plugins.ci_plugin"
    markers = "markers=cluster\nguest\nslow\nsource_build\nsweep"
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", plugin, "-o", markers, *options],
        env={
            "CI": ci,
            "SAMPLE_SWEEPS": sample,
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(ROOT),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        },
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
    assert ("slowest 10 durations" in result.stdout) == bool(ci)


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize(
    ("marker", "setup", "call", "summary"),
    [
        ("guest", "pass", "raise TimeoutError", "1 failed, 1 passed, 2 skipped in"),
        ("guest", "pass", "raise ConnectionRefusedError", "1 failed, 1 passed, 2 skipped in"),
        ("guest", "raise GuestError", "pass", "1 passed, 2 skipped, 1 error in"),
        ("guest", "pass", "assert False", "1 failed, 3 passed in"),
        ("cluster", "pass", "raise subprocess.TimeoutExpired('', 1)", "1 passed, 2 skipped in"),
        ("slow", "pass", "raise TimeoutError", "1 failed, 3 passed in"),
    ],
)
def test_only_a_stuck_machine_ends_its_module(
    marker: str, setup: str, call: str, summary: str, tmp_path: Path
) -> None:
    module = FAILING_MODULE.format(marker=marker, setup=setup, call=call)
    (tmp_path / "test_failing.py").write_text(module)
    (tmp_path / "test_next.py").write_text("def test_next(): pass\n")

    result = run_pytest(tmp_path, ci="true")

    assert result.returncode == 1
    assert summary in result.stdout


@pytest.mark.parametrize(("selection", "cases"), [("not slow", "acegh"), ("slow", "bdf")])
def test_sweep_is_slow_except_for_its_sample(selection: str, cases: str, tmp_path: Path) -> None:
    (tmp_path / "test_sweeps.py").write_text(SWEEPS)

    result = run_pytest(tmp_path, "--collect-only", "-q", "-m", selection)

    assert re.findall(r"\[(\w)\]", result.stdout) == list(cases)


def sample(directory: Path, sweeps: str, setting: str) -> list[set[str]]:
    """Return the selected rows of each test in a text such as `LONG_SWEEPS`."""
    (directory / "test_sweeps.py").write_text(sweeps)
    output = run_pytest(directory, "--collect-only", "-q", sample=setting).stdout
    return [set(re.findall(rf"test_{name}\[(\w+)\]", output)) for name in ("row", "unsampled")]


def test_sample_is_about_a_tenth_and_stays_the_same_if_a_case_is_added(tmp_path: Path) -> None:
    rows, unsampled = sample(tmp_path, LONG_SWEEPS, "true")

    more_rows, _ = sample(tmp_path, LONG_SWEEPS.replace("100", "101"), "true")

    assert (5 <= len(rows) <= 20, len(unsampled)) == (True, 100)
    assert more_rows - {"100"} == rows


def test_nothing_is_sampled_by_default(tmp_path: Path) -> None:
    assert list(map(len, sample(tmp_path, LONG_SWEEPS, ""))) == [100, 100]
