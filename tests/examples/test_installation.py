"""Follow the installation instructions in a fresh clone. These tests download packages."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import pytest
import yaml

from hack.ci.steps import read_steps
from hack.release import archive
from memqos import __version__
from tests.support.docs.examples import DEMO_VERDICTS, EXAMPLES
from tests.support.docs.snippets import run_shell, snippet, verdicts
from tests.support.paths import ROOT
from tests.support.repository.repositories import deployment, wrapper_chart, write_files
from tests.support.tools.programs import HELM, PIP_INSTALL, conda_program


pytestmark = pytest.mark.tools

#: Has Python on PATH, but not the memqos of the development environment.
NEW_USER = os.environ | {"PATH": f"{sys.base_prefix}/bin:{os.defpath}"}
NEW_USER.pop("SOURCE_DATE_EPOCH", None)  # Exported by the make that runs the tests.

#: The version of python3 on GitHub's runner, from the list of software in actions/runner-images.
RUNNER_PYTHON = {"ubuntu-26.04": "3.14"}

COMMIT = (
    "git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm test"
)


def newest_python() -> Path:
    """Return a directory with python3.15 alone, so that python3 stays what it was."""
    python = conda_program("python3.15", "python=3.15")
    link = python.parents[1] / "alone" / python.name
    link.parent.mkdir(exist_ok=True)
    with suppress(FileExistsError):
        link.symlink_to(f"../bin/{python.name}")
    return link.parent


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
    make_demo, make_test, make_lint = snippet("README.md", "make demo").splitlines()

    output = run_shell(make_demo, clone, NEW_USER)

    assert verdicts(output) == DEMO_VERDICTS
    assert not (clone / ".venv/bin/pytest").exists()
    # The test suite cannot run itself, so CI must.
    at_each_landing = [step.run for step in read_steps(ROOT) if not step.only_full]
    for command in (make_test, make_lint):
        assert command.partition("#")[0].strip() in at_each_landing


def test_pip_installs_the_program_the_plugin_and_completion(clone: Path) -> None:
    install = snippet("docs/installation.md", "pip install .")
    completion = snippet("docs/installation.md", "completion")
    inspect = "memqos version; command -v kubectl-memqos; complete -p memqos"

    output = run_shell(install + completion + inspect, clone, NEW_USER)

    assert __version__ in output
    assert f"{clone}/venv/bin/kubectl-memqos" in output
    assert output.splitlines()[-1].startswith("complete ")


@pytest.mark.root
def test_make_archive_needs_no_root_and_gives_the_same_bytes_anywhere(clone: Path) -> None:
    clone = clone.rename(clone.with_name("my clone"))
    make = snippet("docs/installation.md", "make archive")
    variables = {"SOURCE_DATE_EPOCH": str(archive.EPOCH), "TZ": "Asia/Tokyo"}

    run_shell(f"umask 077; unshare --map-user=1 --map-group=1 {make}", clone, NEW_USER | variables)

    built = (clone / "dist/memqos-x86_64.tar.gz").read_bytes()
    assert sha256(built).hexdigest() == sha256(archive.build("x86_64")).hexdigest()


@pytest.mark.full
def test_wheel_installs_on_a_node_that_has_python(clone: Path) -> None:
    commands = snippet("docs/installation.md", "venv --clear").replace("sudo ", "")
    commands = commands.replace("/opt/", "$PWD/opt/").replace("/usr/local/bin/", "hack/")
    script = f"python3 -m pip wheel --no-deps .\n{commands}hack/memqos version"

    assert f"memqos, version {__version__}" in run_shell(script, clone, NEW_USER)


@pytest.mark.parametrize("installer", ["pipx", "uv"])
def test_installer_puts_the_program_and_the_plugin_on_the_path(
    installer: str, clone: Path, tmp_path: Path
) -> None:
    commands = snippet("docs/installation.md", "pipx install").splitlines()
    (install,) = (command for command in commands if command.startswith(installer))
    assert snippet("README.md", "pipx install") == f"{commands[0]}   # Or: {commands[1]}\n"
    script = f"""
        python -m venv '{tmp_path}/installer'
        '{tmp_path}/installer/bin/python' {PIP_INSTALL} {installer}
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
    config = snippet("docs/ci.md", "hooks:")
    config = config.replace("https://github.com/OWNER/memqos", str(clone))
    config = config.replace("COMMIT", run_shell(f"{COMMIT}; git rev-parse HEAD", clone).strip())
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/.pre-commit-config.yaml").write_text(config)
    script = f"""
        install -D '{EXAMPLES}/ci/pods.yaml' deploy/pods.yaml
        install -D '{EXAMPLES}/ci/kubelet-next.yaml' node/kubelet.yaml
        git init -q; git add .
        export PRE_COMMIT_HOME='{tmp_path}/cache' PATH='{newest_python()}':$PATH
        python -m venv '{tmp_path}/installer'
        '{tmp_path}/installer/bin/python' {PIP_INSTALL} pre-commit
        '{tmp_path}/installer/bin/pre-commit' run --verbose
    """

    output = run_shell(script, tmp_path / "shop")

    assert "deploy/pods.yaml:34: warning[min-equals-max]" in output


def test_code_scanning_job_installs_memqos_with_the_python_of_its_runner(
    clone: Path, tmp_path: Path
) -> None:
    (job,) = yaml.safe_load(snippet("docs/ci-reference.md", "upload-sarif"))["jobs"].values()
    commit = run_shell(f"{COMMIT}; git rev-parse HEAD", clone).strip()
    install = job["steps"][0]["run"].replace("https://github.com/OWNER/memqos", clone.as_uri())
    python = conda_program("python3", f"python={RUNNER_PYTHON[job['runs-on']]}")
    script = f"""
        '{python}' -m venv installer
        installer/bin/python {PIP_INSTALL} pipx
        export PATH=$PWD/bin:$PWD/installer/bin:{os.defpath} PIPX_HOME=pipx PIPX_BIN_DIR=bin
        {install.replace("COMMIT", commit)}
        memqos plan-cgroups '{EXAMPLES}/ci/pods.yaml' --isolated -o sarif > report.sarif
    """

    run_shell(script, tmp_path, NEW_USER)

    (run,) = json.loads((tmp_path / "report.sarif").read_text())["runs"]
    assert run["tool"]["driver"]["version"] == __version__


def run_workflow(clone: Path, inputs: dict[str, object], exit_code: int = 0) -> str:
    """Commit the working directory, run the example workflow with act, and return the log."""
    workflow = (EXAMPLES / "ci/github-workflow.yaml").read_text(encoding="utf-8")
    workflow += f"      with: {json.dumps(inputs)}\n    - run: memqos version\n"
    write_files({".github/workflows/memory-qos.yaml": workflow})
    helm = conda_program("helm", HELM)
    script = f"""
        {COMMIT}
        # Debian's python3 is too old for memqos. uv finds the other one, and downloads nothing.
        export PATH='{clone.parent}/bin:{helm.parent}:{newest_python()}:{os.defpath}'
        export ACT_DISABLE_VERSION_CHECK=1
        export XDG_CACHE_HOME='{clone.parent}/cache'
        '{conda_program("act", "act=0.2.87")}' pull_request -P ubuntu-26.04=-self-hosted \\
            --action-offline-mode --local-repository 'OWNER/memqos@COMMIT={clone}' \\
            --no-cache-server --artifact-server-addr 127.0.0.1 \\
            --secret GITHUB_TOKEN=unused-token --env NO_COLOR=1 \\
            --env UV_PYTHON_DOWNLOADS=never 2>&1
    """
    return run_shell(script, Path(), NEW_USER, exit_code)


@pytest.mark.usefixtures("work_tree")
def test_action_passes_without_inputs_and_puts_memqos_on_the_path(clone: Path) -> None:
    write_files({"web.yaml": deployment()})

    log = run_workflow(clone, {})

    assert "OK:" in log
    assert f"memqos, version {__version__}" in log


@pytest.mark.usefixtures("work_tree")
def test_action_finds_a_mistake_in_a_dependency_and_runs_no_code_of_the_checkout(
    clone: Path, chart_repository: str
) -> None:
    write_files(
        {
            "shop/Chart.yaml": wrapper_chart("shop", cache=chart_repository),
            "shop/values.yaml": "cache: {limit: 512m}",
            "unbuildable/Chart.yaml": wrapper_chart("unbuildable", gone=chart_repository),
            **{f"{name}.py": "raise SystemExit(9)" for name in ("venv", "pip", "yaml", "memqos")},
            "rust-toolchain.toml": 'toolchain.path = "/proc/self/cwd/hostile"',
        }
    )
    # pip runs rustc, and the rustc of rustup runs the program that this file selects.
    rustc, obeyed = clone.parent / "bin/rustc", clone.parent / "obeyed"
    write_files({str(rustc): f"#!/bin/sh\n[ -e rust-toolchain.toml ] && touch '{obeyed}'"})
    rustc.chmod(0o755)

    inputs = {"download-dependencies": True, "download-options": "--allow-host 127.0.0.1"}
    log = run_workflow(clone, inputs, exit_code=1)

    assert not obeyed.exists()
    assert log.count("::error file=shop/") == 1
    assert "error[limit-below-page]" in log


@pytest.mark.usefixtures("work_tree")
def test_action_previews_a_change_and_downloads_nothing(
    clone: Path, chart_repository: str
) -> None:
    config = "pool $(exit).yaml"
    write_files({".memqos.yaml": "{capacity: 64Gi, ignore: [{code: not-rendered, reason: a}]}"})
    write_files({"shop/Chart.yaml": wrapper_chart("shop", cache=chart_repository)})
    shutil.copy(EXAMPLES / "ci/pods.yaml", ".")
    shutil.copy(EXAMPLES / "ci/kubelet.yaml", config)
    run_shell(COMMIT, Path())
    shutil.copy(EXAMPLES / "ci/kubelet-next.yaml", config)

    log = run_workflow(clone, {"kubelet-config": config})

    assert "2 of 3 containers" in log
    assert "warning[min-equals-max]" in log
    assert "ignored 1 not-rendered finding" in log


@pytest.mark.usefixtures("work_tree")
def test_action_can_pass_a_repository_that_a_later_step_renders(clone: Path) -> None:
    write_files({"helmfile.yaml": "releases: []"})

    assert "OK:" in run_workflow(clone, {"allow-empty": True})
