"""Tests for usage errors, crashes, signals and unusable output streams."""

import os
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest

from memqos_cli.options.kubelet import CheckpointOptions
from tests.support.commands.program import PROGRAM, memqos, run_program
from tests.support.memory_manager.boots import boots


ROOT = boots("2node-6.12-cloud")[0].root
CORRUPT = Path(__file__).parents[3] / "examples" / "nodes" / "corrupt"
DERIVE = ("derive-tolerance", "--root", str(ROOT))


@pytest.mark.parametrize(
    "arguments",
    [
        ["no-such-command"],
        ["--no-such-option"],
        ["validate-checkpoint", "--no-such-option"],
        ["validate-checkpoint", "a", "b"],
        ["validate-checkpoint", "-o", "xml"],
        ["validate-checkpoint", "--kubelet-version", "2.0"],
        ["validate-checkpoint", "--kubelet-version", "1.x"],
        ["validate-checkpoint", "--kubelet-version", "1.3"],
        ["validate-checkpoint", "--kubelet-version", "1.\u0663"],
        ["validate-checkpoint", "--kubelet-version", ""],
        ["validate-checkpoint", "--reserved-memory", "memory=1Gi"],
        ["validate-checkpoint", "--reserved-memory", "0:memory"],
        ["validate-checkpoint", "--reserved-memory", "0:memory=1Zi"],
        ["validate-checkpoint", "--reserved-memory", "-1:memory=1Gi"],
        ["validate-checkpoint", "--system-reserved", "memory"],
        ["validate-checkpoint", "--eviction-hard", "memory.available"],
        ["validate-checkpoint", "--feature-gates", "X=maybe"],
        ["validate-checkpoint", "--feature-gates", "X"],
        ["derive-tolerance", "--iomem"],
        ["derive-tolerance", "snapshot", "extra"],
        ["validate-checkpoint", "a\0b"],
    ],
)
def test_usage_error_exits_2_with_one_line(arguments: list[str]) -> None:
    result = memqos(*arguments)

    assert (result.code, result.out) == (2, "")
    assert result.err.count("\n") == 1
    assert "Traceback" not in result.err


@pytest.mark.parametrize(
    "command", [[], ["validate-checkpoint"], ["derive-tolerance"], ["schema"]]
)
@pytest.mark.parametrize("option", ["-h", "--help"])
def test_help_includes_an_example(command: list[str], option: str) -> None:
    result = memqos(*command, option)

    assert result.code == 0
    assert "Example" in result.out
    assert f"memqos {' '.join(command)}".strip() in result.out


def test_completion_variable_prints_the_script() -> None:
    result = run_program(env={**os.environ, "_MEMQOS_COMPLETE": "fish_source"})

    assert result.returncode == 0
    assert "_MEMQOS_COMPLETE" in result.stdout


def test_internal_error_exits_3_unless_debug_is_set(monkeypatch: pytest.MonkeyPatch) -> None:

    def crash(*_args: Any, **_options: Any) -> None:
        raise ZeroDivisionError("first\nsecond")

    monkeypatch.setattr(CheckpointOptions, "read", crash)

    result = memqos("validate-checkpoint")

    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert "internal error: ZeroDivisionError" in result.err
    with pytest.raises(ZeroDivisionError):
        memqos("validate-checkpoint", "--debug")


@pytest.mark.parametrize(
    ("error", "code"), [(KeyboardInterrupt(), 130), (MemoryError(), 3), (RecursionError(), 3)]
)
def test_interrupt_or_exhaustion_exits_without_a_traceback(
    error: BaseException, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:

    def end(*_args: Any, **_options: Any) -> None:
        raise error

    monkeypatch.setattr(CheckpointOptions, "read", end)

    result = memqos("validate-checkpoint")

    assert result.code == code
    assert result.err.count("\n") <= 1


def test_sigint_while_reading_stdin_exits_130_silently() -> None:
    with subprocess.Popen(
        [PROGRAM, "derive-tolerance", "--iomem", "-"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        assert process.stdin
        process.stdin.write(b"x" * 200_000)  # more than a pipe holds: it is reading now
        process.stdin.flush()
        process.send_signal(signal.SIGINT)
        out, err = process.communicate(timeout=60)

    assert (process.returncode, out, err.strip()) == (130, b"", b"")


def test_closed_pipe_exits_141_silently() -> None:
    read, write = os.pipe()
    os.close(read)
    try:
        result = run_program(
            "schema",
            "CheckpointValidation",
            stdout=write,
            stderr=subprocess.PIPE,
            capture_output=False,
        )
    finally:
        os.close(write)

    assert (result.returncode, result.stderr) == (141, "")


@pytest.mark.sweep
@pytest.mark.parametrize("arguments", [["--help"], ["plan-cgroups", "--help"]])
def test_plugin_help_handles_a_closed_pipe_and_a_full_disk(arguments: list[str]) -> None:
    plugin = [str(PROGRAM.with_name("kubectl-memqos")), *arguments]
    read, closed = os.pipe()
    os.close(read)
    with Path("/dev/full").open("wb") as full, os.fdopen(closed, "wb") as pipe:
        ended, failed = (
            subprocess.run(plugin, stdout=out, stderr=subprocess.PIPE, text=True, check=False)
            for out in (pipe, full)
        )

    assert (ended.returncode, ended.stderr) == (141, "")
    assert (failed.returncode, failed.stderr.count("\n")) == (3, 1)


@pytest.mark.parametrize("arguments", [DERIVE, ("schema",), ("--version",), ("-h",)])
def test_full_stdout_exits_3_with_one_line(arguments: tuple[str, ...]) -> None:
    with Path("/dev/full").open("wb") as full:
        result = run_program(*arguments, stdout=full, stderr=subprocess.PIPE, capture_output=False)

    assert result.returncode == 3
    assert result.stderr.count("\n") == 1, result.stderr
    assert "No space left" in result.stderr


def test_full_stderr_does_not_change_the_exit_code() -> None:
    with Path("/dev/full").open("wb") as full:
        result = run_program("-h", stdout=subprocess.PIPE, stderr=full, capture_output=False)
        wrong = run_program("--no", stdout=subprocess.PIPE, stderr=full, capture_output=False)

    assert (result.returncode, wrong.returncode) == (0, 2)


@pytest.mark.parametrize(("descriptor", "option", "code"), [(1, "--help", 3), (2, "-n", 2)])
def test_plugin_with_a_closed_stream_prints_no_traceback(
    descriptor: int, option: str, code: int
) -> None:
    plugin = PROGRAM.with_name("kubectl-memqos")
    result = subprocess.run(
        ["sh", "-c", f'exec "$@" {descriptor}>&-', "sh", plugin, option],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )

    assert (result.returncode, "Traceback" in result.stderr) == (code, False)


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("descriptor", [0, 1, 2])
@pytest.mark.parametrize(
    "arguments", [DERIVE, ("derive-tolerance", "--iomem", "-"), ("--version",)]
)
def test_closed_stream_causes_no_traceback_or_false_success(
    descriptor: int, arguments: tuple[str, ...]
) -> None:
    result = subprocess.run(
        ["sh", "-c", f'exec "$@" {descriptor}>&-', "sh", PROGRAM, *arguments],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
        stdin=subprocess.DEVNULL,
    )

    assert "Traceback" not in result.stderr
    assert "internal error" not in result.stderr
    if descriptor == 1:
        assert result.returncode == 3
    elif "-" in arguments:
        assert result.returncode == (3 if descriptor == 0 else 1)
    else:
        assert result.returncode == 0


@pytest.mark.parametrize("locale", ["C", "POSIX", "C.UTF-8"])
def test_non_utf8_file_name_is_reported_in_any_locale(locale: str, tmp_path: Path) -> None:
    path = os.fsencode(tmp_path) + b"/\xff\xc3\xa9"
    environment = {"PATH": os.environ["PATH"], "LC_ALL": locale, "PYTHONUTF8": "0"}
    environment["PYTHONCOERCECLOCALE"] = "0"

    result = subprocess.run(
        [os.fsencode(PROGRAM), b"derive-tolerance", b"--iomem", path],
        capture_output=True,
        check=False,
        env=environment,
        timeout=60,
    )

    assert result.returncode == 3
    assert result.stderr.count(b"\n") == 1
    assert b"Traceback" not in result.stderr
    assert b"internal error" not in result.stderr
    assert b"No such file" in result.stderr


def on_a_terminal(**environment: str) -> str:
    """Validate a corrupt checkpoint on a pseudoterminal and return the output."""
    leader, follower = os.openpty()
    env = {key: value for key, value in os.environ.items() if key != "NO_COLOR"}
    try:
        subprocess.run(
            [PROGRAM, "validate-checkpoint", "--root", CORRUPT],
            stdout=follower,
            stderr=subprocess.DEVNULL,
            check=False,
            env=env | {"TERM": "xterm"} | environment,
            timeout=60,
        )
        return os.read(leader, 1 << 16).decode()
    finally:
        os.close(leader)
        os.close(follower)


def test_color_is_used_only_on_a_capable_terminal() -> None:
    assert "\x1b[31m\x1b[1mFAIL\x1b[0m: " in on_a_terminal()
    assert "\x1b" not in on_a_terminal(NO_COLOR="1")
    assert "\x1b" not in on_a_terminal(TERM="dumb")
    piped = run_program("validate-checkpoint", "--root", CORRUPT)
    assert "\x1b" not in piped.stdout
