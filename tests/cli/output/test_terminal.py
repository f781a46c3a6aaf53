"""Tests for progress bars and wrapped messages on a pseudoterminal."""

import fcntl
import os
import select
import struct
import subprocess
import sys
import termios
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES


ERASE = "\r\x1b[K"
PODS = "worker-1/pods.json"
# Runs memqos with almost no delay before the bar. One function stays busy until stdin is closed.
SLOW_MEMQOS = """
import pkgutil, select, sys
from unittest.mock import patch
from memqos_cli.output import progress
from memqos_cli.run import run

target, *arguments = sys.argv[1:]
original = pkgutil.resolve_name(target)

def slow(*args, **kwargs):
    while not select.select([0], [], [], 0)[0]:
        sum(range(10000))
    return original(*args, **kwargs)

progress.DELAY_SECONDS = 0.01
with patch(target, slow):
    sys.exit(run(arguments))
"""


@contextmanager
def on_terminal(
    *arguments: str, columns: int = 80
) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Start Python on a pseudoterminal. Yield the process and the descriptor of its screen."""
    screen, terminal = os.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, columns, 0, 0))
    with subprocess.Popen(
        [sys.executable, *arguments],
        stdin=subprocess.PIPE,
        stdout=terminal,
        stderr=terminal,
        cwd=EXAMPLES,
        env=os.environ | {"TERM": "xterm", "NO_COLOR": "1"},
    ) as process:
        os.close(terminal)
        try:
            yield process, screen
        finally:
            process.kill()
            os.close(screen)


def read(screen: int, until: str | None = None) -> str:
    """Read until a text appears or the process exits."""
    data = b""
    with suppress(OSError):  # Linux reports the exit as EIO
        while until is None or until.encode() not in data:
            assert select.select([screen], [], [], 120)[0], data
            data += os.read(screen, 4096)
    return data.decode().replace("\r\n", "\n")


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("function", "command", "label"),
    [
        ("memqos.manifests.reader.parse_workload", f"plan-cgroups {PODS}", "Reading manifests"),
        ("memqos.adapters.plan.plan_targets", f"plan-cgroups {PODS}", "Planning"),
        ("memqos.triage.postmortem.report.parse_log", "explain-oom dmesg.txt", "Working"),
    ],
)
def test_slow_step_shows_a_bar_that_leaves_no_trace(
    function: str, command: str, label: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(EXAMPLES)
    with on_terminal("-c", SLOW_MEMQOS, function, *command.split()) as (process, screen):
        text = read(screen, until=f"{label}  [")
        assert process.stdin is not None
        process.stdin.close()
        text += read(screen)

    visible = "\n".join(line.rpartition(ERASE)[2] for line in text.split("\n"))
    piped = memqos(*command.split())
    assert f"{ERASE}{label}  [" in text
    assert visible.split() == (piped.out + piped.err).split()
    assert ERASE not in piped.err


@pytest.mark.parametrize("arguments", [[], ["-q"]])
def test_bar_counts_items_unless_quiet(arguments: list[str]) -> None:
    script = """
import click, sys
from memqos_cli.options.common import verbosity_options
from memqos_cli.output.progress import progress, progress_bar

@click.command()
@verbosity_options
def command():
    print(*progress("ab", "Reading", immediately=True))

with progress_bar():
    command()
"""
    with on_terminal("-c", script, *arguments) as (_, screen):
        text = read(screen)

    assert "a b\n" in text
    assert ("Reading  [##########----------]  1/2" in text) == (not arguments)


@pytest.mark.parametrize("columns", [60, 200])
def test_usage_error_wraps_without_splitting_commands(columns: int) -> None:
    with on_terminal("-m", "memqos_cli", "plan-cgroups", "-k", columns=columns) as (_, screen):
        text = read(screen).rpartition(ERASE)[2]

    assert max(map(len, text.splitlines())) <= min(columns, 80)
    assert "'kubectl kustomize DIR | memqos plan-cgroups -f -'" in text
    assert "(see memqos plan-cgroups --help)" in text


def test_error_keeps_a_long_path_on_one_line() -> None:
    path = "no-such-directory/" * 6 + "dmesg.txt"
    with on_terminal("-m", "memqos_cli", "explain-oom", path) as (_, screen):
        assert f"{path}:\n  No such file" in read(screen)


def run_with_bar(statements: str, columns: int = 80) -> str:
    """Run Python statements under a progress bar, and return what the terminal receives."""
    script = f"""
import fcntl, os, signal, termios, tty
from memqos_cli.output.progress import progress, progress_bar, start_stage
from memqos_cli.output.terminal import note, write

def tick():
    signal.raise_signal(signal.SIGALRM)

with progress_bar():
    {statements}
"""
    with on_terminal("-c", script, columns=columns) as (process, screen):
        text = read(screen)
        assert process.wait() == 0, text
    return text


TO_A_FILE = "import tempfile; file = tempfile.TemporaryFile(); os.dup2(file.fileno(), 1)"
FOREGROUND = "os.setsid(); fcntl.ioctl(2, termios.TIOCSCTTY, 0)"
BACKGROUND = f"{FOREGROUND}; os.fork() and os._exit(bool(os.wait()[1])); os.setpgid(0, 0)"


@pytest.mark.parametrize(
    ("setup", "is_drawn"),
    [
        pytest.param(FOREGROUND, True, id="foreground"),
        pytest.param(BACKGROUND, False, id="background"),
        pytest.param("tty.setcbreak(2)", False, id="pager-or-password-prompt"),
        pytest.param("os.dup2(os.pipe()[1], 1); write('row')", False, id="output-to-a-pipe"),
        pytest.param(f"{TO_A_FILE}; write('row')", True, id="output-to-a-file"),
    ],
)
def test_bar_is_drawn_only_if_nothing_else_uses_the_terminal(setup: str, is_drawn: bool) -> None:
    assert (ERASE in run_with_bar(f"{setup}; tick()")) == is_drawn


def test_bar_does_not_wrap_on_a_narrow_terminal() -> None:
    assert max(map(len, run_with_bar("tick()", columns=20).split(ERASE))) == 19


@pytest.mark.parametrize(
    ("statements", "is_running"),
    [
        ("start_stage('Waiting', waits=True); note('started')", True),
        ("start_stage('Waiting', waits=True); next(progress('ab', '', waits=False))", False),
    ],
)
def test_bar_runs_while_idle_unless_input_may_be_typed(statements: str, is_running: bool) -> None:
    text = run_with_bar(f"{statements}; print(signal.getitimer(signal.ITIMER_REAL)[0] > 0)")

    assert f"{is_running}\n" in text


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("trigger", "expected"),
    [
        ("true", "would kill shop/report-worker-1 (score 45.9Mi)"),
        ("qos_memory_full_avg10[System] > 5.0", "enable PSI"),
    ],
)
def test_watcher_dry_run_uses_pod_names_and_fits_80_columns(
    trigger: str, expected: str, tmp_path: Path
) -> None:
    subprocess.run(["tar", "-xf", EXAMPLES / "worker-1/before.tar.gz"], cwd=tmp_path, check=True)
    config = tmp_path / "oom.yaml"
    config.write_text(f"apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: '{trigger}'\n")
    arguments = ["watch-oom", f"--root={tmp_path}", f"--config={config}", "--once"]
    arguments.append("--no-skip-static-pods")  # The example has no others.
    with on_terminal("-m", "memqos_cli", *arguments) as (_, screen):
        text = read(screen)

    assert expected in text
    assert max(map(len, text.splitlines())) <= 80
