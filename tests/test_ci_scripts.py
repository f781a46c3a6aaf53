"""Check the table of CI steps, and run the CI scripts on a repository with a small table."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from hack.ci.steps import read_steps
from tests.support.paths import ROOT
from tests.support.tools.git import commit


STEPS = {step.name: step for step in read_steps(ROOT)}
# Each step logs its variables, and fails if a file has its name.
SMALL_TABLE = """\
[first]
run = "sh step first"

[left]
run = "sh step left"
shared = true

[right]
run = "sh step right"
shared = true

[long]
run = "sh step long"
only_full = true

[last]
run = "sh step last"
"""
STEP = 'echo "ran $1 CI=$CI sample=$SAMPLE_SWEEPS slot=$GUEST_SLOT"; test ! -e "../fail-$1"\n'
LANDING = {"first", "left", "right", "last"}


def collect(command: str) -> set[str]:
    """Return the tests that a command would run in .ci/full."""
    variables = {"CI": "true", "SAMPLE_SWEEPS": "", "PYTEST_ADDOPTS": "--collect-only -q"}
    # The make that runs this test must not pass on its own PYTEST_ARGS.
    variables |= {"MAKEFLAGS": "", "PYTEST_ARGS": ""}
    output = subprocess.check_output(
        ["/bin/sh", "-c", command], cwd=ROOT, env=os.environ | variables, text=True
    )
    return {line for line in output.splitlines() if "::" in line}


def test_each_test_belongs_to_a_step() -> None:
    everything = collect(".venv/bin/python -m pytest")

    selected = [collect(step.run) for step in STEPS.values() if step.run.startswith("make test")]

    assert everything
    assert set().union(*selected) == everything


def test_every_change_is_tested_on_the_guests_for_the_writer_and_the_kill_path() -> None:
    at_each_landing = {name for name, step in STEPS.items() if not step.only_full}

    assert at_each_landing >= {"kubelet", "cluster-node", "cluster", "audit", "kill"}


@pytest.mark.parametrize(
    "pattern",
    [
        "**/test_*priva*.py",
        "**/test_*secret*.py",
        "test_security.py",
        "adapters/node/checkpoint/*.py",
        "cli/commands/rebaseline_checkpoint/*.py",
        "adapters/oom/*.py",
        "cli/commands/test_watch_oom.py",
        "unit/core/*.py",
    ],
)
def test_secrets_writer_and_kill_path_are_never_sampled(pattern: str) -> None:
    files = list((ROOT / "tests").glob(pattern))

    assert files
    assert [file for file in files if "mark.sweep" in file.read_text()] == []


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Enter a directory that has the small table, and the script that it names."""
    files = {
        ".ci/steps.toml": SMALL_TABLE,
        ".gitignore": ".cache\n",
        "step": STEP,
    }
    root = tmp_path / "project"
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    monkeypatch.chdir(root)
    return root


def ci(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "hack.ci.main", *arguments],
        env=os.environ | {"PYTHONPATH": str(ROOT), "SAMPLE_SWEEPS": "inherited"},
        capture_output=True,
        text=True,
        check=False,
    )


def ran(result: subprocess.CompletedProcess[str]) -> set[str]:
    return set(re.findall(r"ran (\w+) CI=true", result.stdout))


@pytest.mark.usefixtures("project")
def test_run_takes_the_same_steps_and_a_sample_without_git() -> None:
    result = ci("run")

    assert (result.returncode, ran(result)) == (0, LANDING)
    assert set(re.findall(r"sample=(\S*)", result.stdout)) == {"true"}


@pytest.mark.usefixtures("project")
def test_full_runs_and_times_every_step_without_a_sample() -> None:
    result = ci("full")

    timed = re.findall(r"^ *\d+ min \d\d s  (.*)", result.stdout, re.MULTILINE)
    assert (result.returncode, result.stderr) == (0, "")
    assert ran(result) == LANDING | {"long"}
    assert set(timed) == ran(result) | {"in total"}
    assert set(re.findall(r"sample=(\S*)", result.stdout)) == {""}


def test_shared_steps_run_at_once_in_different_slots(project: Path) -> None:
    # Opening a pipe waits for the other end.
    os.mkfifo(project / "pipe")
    meet = "case $1 in left) timeout 60 cat pipe ;; right) timeout 60 tee pipe </dev/null ;; esac"
    (project / "step").write_text(f"set -e; {meet}\n{STEP}")

    result = ci("full", "left", "right")

    assert (result.returncode, ran(result)) == (0, {"left", "right"})
    assert len(set(re.findall(r"slot=(\S+)", result.stdout))) == 2


@pytest.mark.parametrize("script", ["run", "full"])
@pytest.mark.parametrize("failing", ["first", "left", "right", "last"])
def test_any_failing_step_fails_the_script_and_ends_it(
    script: str, failing: str, project: Path
) -> None:
    (project.parent / f"fail-{failing}").touch()

    result = ci(script)

    assert result.returncode == 1
    assert f" s  {failing} (failed)" in result.stdout
    assert ("last" in ran(result)) == (failing == "last")


def test_continue_skips_only_the_steps_whose_last_run_passed_at_this_commit(project: Path) -> None:
    commit(project, "area: change")
    failure = project.parent / "fail-long"
    ci("full", "long")
    failure.touch()
    assert ci("full").returncode == 1
    failure.unlink()

    assert ran(ci("full", "--continue")) == {"long", "last"}

    commit(project, "area: another change")

    assert ran(ci("full", "--continue")) == LANDING | {"long"}


def test_run_with_uncommitted_changes_is_not_remembered(project: Path) -> None:
    commit(project, "area: change")
    (project / "new.py").touch()
    ci("full")

    assert ci("full", "--continue").returncode == 2

    (project / "new.py").unlink()

    assert ran(ci("full", "--continue")) == LANDING | {"long"}


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize(("argument", "exit_code"), [("unknown", 2), ("--list", 0)])
def test_unknown_name_or_listing_runs_nothing(argument: str, exit_code: int) -> None:
    result = ci("full", "first", argument)

    assert (result.returncode, ran(result)) == (exit_code, set())
