"""Run the CI scripts with a stand-in for make."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.paths import ROOT


# Prints its slot and its arguments, and fails if they contain $FAILING.
MAKE = """\
#!/bin/sh
echo "ran in ${GUEST_SLOT:-main}: $*"
case "$*" in *"$FAILING"*) exit 2 ;; esac
"""


def run_full(directory: Path, failing: str = "nothing") -> subprocess.CompletedProcess[str]:
    """Run a copy of .ci/full."""
    scripts = shutil.copytree(ROOT / ".ci", directory / ".ci")
    for name in ("make", "stranger"):
        (scripts / name).write_text(MAKE)
        (scripts / name).chmod(0o755)
    return subprocess.run(
        [scripts / "full"],
        env={"PATH": f"{scripts}:{os.environ['PATH']}", "FAILING": failing},
        capture_output=True,
        text=True,
        check=False,
    )


def test_full_starts_with_make_test_and_times_each_step(tmp_path: Path) -> None:
    result = run_full(tmp_path)

    started = re.findall(r"==> (.*)", result.stdout)
    assert (result.returncode, result.stderr) == (0, "")
    assert started[:3] == [".ci/run", "make test", "make lint"]
    assert set(started) < set(re.findall(r"^ *\d+ min \d\d s  (.*)", result.stdout, re.MULTILINE))
    assert "ran in tools: test-tools" in result.stdout
    assert "ran in kubelets: test-guest" in result.stdout


@pytest.mark.parametrize(
    "failing",
    [
        "test-slow",
        "test-tools",
        "docs",
        "not full and not alone",
        "--ignore",
        "and full and alone",
    ],
)
def test_any_failing_step_fails_the_script(failing: str, tmp_path: Path) -> None:
    result = run_full(tmp_path, failing)

    assert result.returncode == 2
    assert re.search(rf" s  make .*{failing}.* \(failed\)", result.stdout)
