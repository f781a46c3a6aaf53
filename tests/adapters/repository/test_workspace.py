"""Tests for the copy that Helm and Kustomize get, with a shell script in their place."""

import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

import pytest

from memqos.adapters.repository import workspace
from tests.support.commands.program import PROGRAM
from tests.support.repository.repositories import CHART, plan, unchecked, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

FIND = shutil.which("find")
SLEEP = shutil.which("sleep")
# The last argument is "." for Kustomize, and a directory in the copy for Helm.
TO_COPY = f'for last; do :; done; cd "${{last%%/{workspace.COPY}*}}/{workspace.COPY}"'


@pytest.fixture
def tools(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the only directory on PATH. Its tools write what is in the copy to ``seen``."""
    directory = tmp_path / "bin"
    directory.mkdir()
    for name in ("helm", "kustomize"):
        script = f"{TO_COPY} && {FIND} . ! -type d -printf '%y:%P ' > {directory}/seen"
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(directory))
    return directory


@pytest.mark.parametrize(
    ("files", "needed"),
    [
        (
            {"Chart.yaml": CHART, ".helmignore": "# Not these!\n/docs/\n*.bin\n.*", "a/b.bin": ""},
            ["Chart.yaml", ".helmignore", "app/link"],
        ),
        ({"app/Chart.yaml": CHART, "app/.git": "gitdir: .."}, ["app/Chart.yaml", "app/link"]),
        (
            {"app/kustomization.yaml": "configMapGenerator: [{files: [link]}]", "app/other": ""},
            ["app/kustomization.yaml", "app/link"],
        ),
    ],
)
def test_tool_sees_only_the_regular_files_of_its_target(
    files: dict[str, str], needed: list[str], tools: Path
) -> None:
    write_files({**files, ".git/config": "hunter2", "docs/text": ""})
    Path("app").mkdir(exist_ok=True)
    Path("app/link").symlink_to("../docs/text")

    assert unchecked(plan("--allow-empty")) == []
    assert set((tools / "seen").read_text().split()) == {f"f:{name}" for name in needed}


def test_link_that_python_leaves_unresolved_is_not_followed(tools: Path) -> None:
    write_files({"Chart.yaml": CHART, ".helmignore": "loop\nout", "../secret/a": "hunter2"})
    Path("loop").symlink_to("loop")
    Path("out").symlink_to("../secret")
    Path("data").symlink_to("loop/../out/a")

    (reason,) = unchecked(plan("--allow-empty"))

    assert "outside the repository" in reason
    assert not (tools / "seen").exists()


@pytest.mark.parametrize("path", ["../../repository-1/a.yaml", "{root}/a.yaml"])
def test_path_that_leaves_the_copy_is_refused(
    path: str, tools: Path, work_tree: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = work_tree.rename(work_tree.with_name("repository-1"))
    monkeypatch.chdir(root)
    write_files({"app/kustomization.yaml": f"resources: [{path.format(root=root)}]", "a.yaml": ""})

    (reason,) = unchecked(plan("--allow-empty"))

    assert "outside the repository" in reason
    assert not (tools / "seen").exists()


@pytest.mark.parametrize(
    ("limit", "value"), [("MAX_FILES", 3), ("MAX_BYTES", 2500), ("_MAX_DEPTH", 2)]
)
def test_copies_of_a_linked_file_count_toward_the_limits(
    limit: str, value: int, tools: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(workspace, limit, value)
    write_files({"app/Chart.yaml": CHART, "data": "a" * 1000})
    for name in "abc":
        Path("app", name).symlink_to("../data")

    (reason,) = unchecked(plan("--allow-empty"))

    assert f" {value} " in reason
    assert not (tools / "seen").exists()


@pytest.mark.usefixtures("tools")
def test_long_list_of_bases_is_complete_only_with_verbose() -> None:
    write_files({f"base-{name}/kustomization.yaml": "" for name in "abcdefg"})
    write_files({"kustomization.yaml": f"resources: {[f'base-{name}' for name in 'abcdefg']}"})

    short, complete = (plan("--allow-empty", *options) for options in ([], ["-v"]))

    assert "base-e and 2 more" in short.out
    assert "base-" not in short.err
    assert complete.err.count("base-") == 7


def _thread_that_waits_for_the_tool(pid: int) -> int:
    """Return the ID of the other thread of memqos, after the main thread has gone to sleep."""
    while "State:\tS" not in Path(f"/proc/{pid}/status").read_text():
        time.sleep(0.01)
    (thread,) = {int(task.name) for task in Path(f"/proc/{pid}/task").iterdir()} - {pid}
    return thread


@pytest.mark.parametrize("wakes_main_thread", [True, False])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_signal_stops_the_tool_and_removes_the_copy(
    number: signal.Signals, wakes_main_thread: bool, tools: Path, tmp_path: Path
) -> None:
    write_files({"Chart.yaml": CHART})
    os.mkfifo(tools / "pid")
    (tools / "helm").write_text(f"#!/bin/sh\necho $$ > {tools}/pid\nexec {SLEEP} 600\n")
    (tmp_path / "tmp").mkdir()

    with subprocess.Popen(
        [PROGRAM, "plan-cgroups", "."],
        env={**os.environ, "TMPDIR": str(tmp_path / "tmp")},
        # A background job ignores SIGINT, and nohup ignores SIGHUP.
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # noqa: PLW1509 - no threads
    ) as process:
        pid = int((tools / "pid").read_text())
        # Linux prefers the thread that is addressed. The effect is that of a signal which arrives
        # just before the main thread sleeps.
        receiver = (
            process.pid if wakes_main_thread else _thread_that_waits_for_the_tool(process.pid)
        )
        os.kill(receiver, number)

        assert process.wait(100) == 128 + number
    assert not Path(f"/proc/{pid}").exists()
    assert list((tmp_path / "tmp").iterdir()) == []
