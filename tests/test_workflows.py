"""Check the project's GitHub workflows, and the example for users."""

import subprocess

import pytest

from tests.support.paths import ROOT
from tests.support.tools.programs import conda_program


@pytest.mark.tools
@pytest.mark.parametrize(
    "workflow",
    [
        ".github/workflows/release.yaml",
        ".github/workflows/test.yaml",
        "examples/ci/github-workflow.yaml",
    ],
)
def test_actionlint_has_no_findings(workflow: str) -> None:
    actionlint = conda_program("actionlint", "actionlint=1.7.12")
    # This release of actionlint is older than the runner.
    command = [actionlint, "-ignore", 'label "ubuntu-26.04" is unknown', workflow]

    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert (process.returncode, process.stdout, process.stderr) == (0, "", "")
