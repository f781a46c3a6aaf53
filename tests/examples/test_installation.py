"""Follow the installation instructions in a fresh clone. These tests download packages."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from memqos import __version__
from tests.support.examples import EXAMPLES
from tests.support.screens import ROOT
from tests.support.snippets import run_shell, snippet, verdicts


pytestmark = pytest.mark.tools

#: Has Python on PATH, but not the memqos of the development environment.
NEW_USER = os.environ | {"PATH": f"{sys.base_prefix}/bin:{os.defpath}"}
NEW_USER.pop("SOURCE_DATE_EPOCH", None)  # Exported by the make that runs the tests.


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """Copy the tracked files, without Git metadata, as a source archive has them."""
    names = subprocess.check_output(["git", "ls-files", ":!tests"], cwd=ROOT, text=True)
    for name in names.splitlines():
        target = tmp_path / "memqos" / name
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, target)
    return tmp_path / "memqos"


def test_make_demo_installs_only_runtime_dependencies(clone: Path) -> None:
    make_demo, make_test = snippet("README.md", "make demo").splitlines()

    output = run_shell(make_demo, clone, NEW_USER)

    assert verdicts(output) == ["OK", "FAIL", "OK", "OK", "OK", "FAIL", "OK"]
    assert not (clone / ".venv/bin/pytest").exists()
    # The test suite cannot run itself, so CI must.
    assert make_test.partition("#")[0].strip() in (ROOT / ".ci/run").read_text().splitlines()


def test_pip_installs_the_program_the_plugin_and_completion(clone: Path) -> None:
    install = snippet("docs/installation.md", "pip install")
    completion = snippet("docs/installation.md", "completion")
    inspect = "memqos version; command -v kubectl-memqos; complete -p memqos"

    output = run_shell(install + completion + inspect, clone, NEW_USER)

    assert __version__ in output
    assert f"{clone}/venv/bin/kubectl-memqos" in output
    assert output.splitlines()[-1].startswith("complete ")


@pytest.mark.parametrize("installer", ["pipx", "uv"])
def test_installer_puts_the_program_and_the_plugin_on_the_path(
    installer: str, clone: Path, tmp_path: Path
) -> None:
    commands = snippet("docs/installation.md", "pipx install").splitlines()
    (install,) = (command for command in commands if command.startswith(installer))
    assert snippet("README.md", "pipx install") == f"{commands[0]}   # Or: {commands[1]}\n"
    script = f"""
        python -m venv '{tmp_path}/installer'
        '{tmp_path}/installer/bin/pip' install -q {installer}
        export PATH='{tmp_path}/bin:{tmp_path}/installer/bin':$PATH
        export PIPX_HOME='{tmp_path}/pipx' PIPX_BIN_DIR='{tmp_path}/bin'
        export UV_TOOL_DIR='{tmp_path}/uv' UV_TOOL_BIN_DIR='{tmp_path}/bin'
        {install}
        cd /
        memqos version; kubectl-memqos --help
    """

    output = run_shell(script, clone, NEW_USER)

    assert __version__ in output
    assert "Usage: kubectl memqos" in output


def test_pre_commit_installs_and_runs_the_hook(clone: Path, tmp_path: Path) -> None:
    identity = "-c user.name=test -c user.email=test@example.com"
    commit = f"git init -q; git add .; git {identity} commit -qm test; git rev-parse HEAD"
    config = snippet("docs/ci.md", "hooks:")
    config = config.replace("https://github.com/OWNER/memqos", str(clone))
    config = config.replace("COMMIT", run_shell(commit, clone).strip())
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/.pre-commit-config.yaml").write_text(config)
    script = f"""
        install -D '{EXAMPLES}/ci/pods.yaml' deploy/pods.yaml
        install -D '{EXAMPLES}/ci/kubelet-next.yaml' node/kubelet.yaml
        git init -q; git add .
        export PYTHONPATH='{tmp_path}/site' PRE_COMMIT_HOME='{tmp_path}/cache'
        python -m pip install -q --target "$PYTHONPATH" pre-commit==4.7.0
        python -m pre_commit run --verbose
    """

    output = run_shell(script, tmp_path / "shop")

    assert "deploy/pods.yaml:34: warning[min-equals-max]" in output
