"""Test the GitHub workflow and the pre-commit hook."""

import re
import shlex
from typing import Any

import pytest
import yaml

from tests.support.examples import EXAMPLES, check_command, documents
from tests.support.program import memqos


CI = EXAMPLES / "ci"
HOOKS = EXAMPLES.parent / ".pre-commit-hooks.yaml"


def test_workflow_runs_a_valid_command_and_uploads_its_sarif() -> None:
    (workflow,) = documents(CI / "github-workflow.yaml")
    (job,) = workflow["jobs"].values()

    assert workflow["permissions"]["security-events"] == "write"
    steps: list[dict[str, Any]] = job["steps"]
    (step,) = (step for step in steps if "memqos plan-cgroups" in step.get("run", ""))
    assert step["shell"] == "bash"
    build, plan = step["run"].split(" | ")
    words = shlex.split(plan)
    assert build == "kustomize build deploy"
    assert words[-2] == ">"
    check_command(words[1:-2])
    upload = steps[-1]
    assert upload["uses"].startswith("github/codeql-action/upload-sarif@")
    assert upload["with"]["sarif_file"] == words[-1]
    assert upload["if"].startswith("always()")


def test_pre_commit_hook_plans_the_working_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    (hook,) = yaml.safe_load(HOOKS.read_text(encoding="utf-8"))
    entry = shlex.split(hook["entry"])

    assert (hook["id"], hook["language"], entry[0]) == ("memqos-plan-cgroups", "python", "memqos")
    assert hook["pass_filenames"] is False
    assert re.search(hook["files"], "deploy/web.yml")
    monkeypatch.chdir(CI)
    answer = memqos(*entry[1:], *hook["args"])
    assert answer.code == 0
    assert "shop/db" in answer.out
